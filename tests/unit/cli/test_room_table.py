"""The room table with long, wide and unprintable names."""

import io
from typing import Any

import pytest
from rich.cells import cell_len
from rich.console import Console

from palaver.cli.columns import MARGIN
from palaver.cli.rooms import CALL_COLUMNS, PARTICIPANT_COLUMNS, ROOM_COLUMNS, headline, participant_row, room_row

NODE = {"id": "5" * 32, "name": "node-1"}


def room(name: str, **facts: Any) -> dict[str, Any]:
    return {
        "id": name, "participants": 3, "suspended": 1, "locked": False, "node": NODE, "successor": {**NODE, "name": "node-2"},
        "term": 2, "since": 1, **facts,
    }  # fmt: skip


def shown(rooms: list[dict[str, Any]], width: int = 80, lines: int | None = None) -> list[str]:
    out = io.StringIO()
    Console(width=width, file=out).print(ROOM_COLUMNS.table([room_row(each) for each in rooms], width, lines))
    return out.getvalue().splitlines()


def test_cli_room_table_prints_one_line_per_room() -> None:
    heading, line = shown([room("demo")])
    assert heading.split() == ["room", "node", "successor", "people", "term", "since", "media", "direct"]
    assert line.split() == ["demo", "node-1", "node-2", "3", "(1", "away)", "2", "1970-01-01", "-", "-"]


@pytest.mark.parametrize("name", ["0b9d6f5e-6c1b-4b5e-8a53-0f4a52a5a8f1", "x" * 128, "部屋" * 64])
def test_long_room_name_does_not_push_the_node_column_out_of_the_room_table(name: str) -> None:
    heading, line = shown([room(name)])
    assert heading.split()[:2] == ["room", "node"]
    assert "node-1" in line
    assert cell_len(line.rstrip()) <= 80 - MARGIN


@pytest.mark.parametrize("evil", ["\x1b[2J", "\x9b2J", "\r\n", "\u202egnp.exe", "\x1b]0;title\x07"])
def test_room_table_escapes_control_characters_in_room_names(evil: str) -> None:
    views = [shown([room(f"a{evil}")])[1], ROOM_COLUMNS.plain([room_row(room(f"a{evil}"))]).split("\n")[1]]
    for line in views:
        assert line.startswith("a\\")
        assert not set(line) & {"\x1b", "\x9b", "\r", "\x07", "\u202e"}


def test_room_table_keeps_markup_cjk_and_emoji_in_room_names() -> None:
    name = "[red]x[/] 会議\u3000👩\u200d💻"
    assert name in shown([room(name)])[1]


def test_room_table_columns_stay_aligned_with_double_width_characters() -> None:
    lines = ROOM_COLUMNS.plain([room_row(room("会議室")), room_row(room("demo"))]).split("\n")
    assert len({cell_len(line[: line.index("node")]) for line in lines}) == 1


def test_room_table_of_a_standalone_node_shows_dashes_in_the_cluster_columns() -> None:
    alone = {"id": "demo", "participants": 1, "locked": True}
    assert room_row(alone) == ("demo", "-", "-", "1", "-", "-", "-", "-")
    assert headline(alone) == "demo: 1 in it; locked"


def test_room_table_shows_media_nodes_with_participant_and_inter_node_pipe_counts() -> None:
    nodes = [{**NODE, "participants": 2, "pipes": 1}, {**NODE, "name": "node-2", "participants": 1, "pipes": 2}]
    assert headline(room("demo", mediaNodes=nodes)).endswith("; media at node-1 (2), node-2 (1), 3 pipes")
    assert room_row(room("demo", mediaNodes=nodes))[-2] == "node-1 (2), node-2 (1)"


def test_participant_table_shows_each_participants_signaling_node_and_media_node() -> None:
    one = {"identity": "alice", "role": "owner", "state": "joined", "node": NODE, "peer": "p_1", "mediaNode": "node-3"}
    away = {"identity": "bob", "role": "observer", "hidden": True, "state": "suspended", "peer": "p_2"}
    lines = PARTICIPANT_COLUMNS.plain([participant_row(one), participant_row(away)]).split("\n")
    assert lines[1].split() == ["alice", "owner", "node-1", "-", "p_1", "node-3", "-"]
    assert lines[2].split() == ["bob", "observer,", "hidden", "none", "now", "-", "p_2", "-", "-"]


def test_tables_count_direct_connections_and_those_with_data() -> None:
    player = {"identity": "alice", "role": "participant", "state": "joined", "peer": "p_1", "links": 2, "dataLinks": 2}
    assert participant_row(player)[-1] == "2 (2 with data)"
    assert [room_row(room("demo", links=3, **more))[-1] for more in ({}, {"dataLinks": 1})] == ["3", "3 (1 with data)"]


def test_narrow_terminal_loses_the_chart_of_a_long_call_but_neither_its_rating_nor_its_loss() -> None:
    row = ("2026-12-31 16:16", "Ben", "60", "▃" * 24, "poor", "36% receiving", "4 ms", "udp", "Chrome/156")
    out = io.StringIO()
    Console(width=60, file=out).print(CALL_COLUMNS.table([row], 60))
    assert out.getvalue().splitlines()[1].split() == ["2026-12-31", "16:16", "Ben", "poor", "36%", "receiving"]
