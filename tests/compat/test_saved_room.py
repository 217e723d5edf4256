"""Rooms that earlier releases saved or locked reopen whole. Releases before 0.4 stored neither; see write_saved_room.py."""

from pathlib import Path

import msgspec
import pytest

from harness.simulation.plane import Stage, make_plane
from palaver.records.replicated_store import VersionedEntry
from palaver.rooms.standings import RETURN_SECONDS
from unit.records.test_saved_rooms import assert_locked_out, restart

FOLDER = Path(__file__).parent / "saved-rooms"


def start_after(release: str) -> Stage:
    stage, stored = Stage(), bytes.fromhex((FOLDER / f"{release}.hex").read_text("ascii"))
    stage.plane.register.apply_replicated(msgspec.msgpack.decode(stored, type=list[VersionedEntry]))
    stage.plane = make_plane(stage)
    return stage


@pytest.mark.parametrize("release", sorted(file.stem for file in FOLDER.iterdir()))
def test_saved_room_reopens_with_all_rules_also_after_a_further_restart(release: str) -> None:
    stage = start_after(release)
    for _ in range(2):
        assert_locked_out(stage, "eve")
        mona = stage.connect().join(token=stage.token("mona", role="moderator"))["you"]
        assert (mona["role"], mona["grants"]["canSubscribe"]) == ("participant", False)
        stage.enter("paul")
        joined = stage.connect().join(token=stage.token("dave"))
        assert [(peer["role"], sorted(peer.get("muted", ()))) for peer in joined["peers"]] == [
            ("participant", ["camera", "microphone"]),
            ("participant" if release == "0.4" else "presenter", []),  # 0.4 saved no promotions
        ]
        room = joined["room"]
        assert room["attributes"] == {"planned": "yes", "title": "Plenum"}
        assert (room["lock"], room["maxPeers"], room["listedPeers"], room["chat"]) == ("knock", 5, 4, "moderators")
        assert [deletion["identity"] for deletion in joined["deletions"]] == ["mona"]
        restart(stage)


def test_lock_of_release_0_6_outlasts_the_saved_room() -> None:
    stage = start_after("0.6")
    stage.advance(RETURN_SECONDS + 1)
    assert_locked_out(stage, "eve")
    assert stage.enter("paul").call("roomInfo")["room"]["maxPeers"] == 9
