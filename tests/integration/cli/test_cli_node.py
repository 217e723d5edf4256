"""`palaver dev` and `palaver serve` as processes: printed addresses, signals and startup errors."""

import asyncio
import json
import re
import signal
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from harness.processes.command import clean_environ
from harness.processes.process import DEBUG_BUILD, dev_node
from harness.rtc.whip import ENCODER, PLAYER, ask
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS
from unit.gateway.raw_websocket import knock, request

pytestmark = pytest.mark.real_start

Start = Callable[..., subprocess.Popen[str]]
DEV = ("dev", "--port", "0", "--http-port", "0", "--json")
SECRET = "0123456789abcdef0123456789abcdef"


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    pytest.importorskip("palaver.core", reason="the native core is not built")
    started: list[subprocess.Popen[str]] = []

    def start_process(*arguments: str, state: Path | str = tmp_path / "state") -> subprocess.Popen[str]:
        process = subprocess.Popen(
            [sys.executable, "-m", "palaver.cli", *arguments],
            env=clean_environ(PALAVER_STATE_DIR=str(state), PALAVER_CLUSTER__PORT="0"),
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        started.append(process)
        return process

    yield start_process
    for process in started:
        process.kill()
        process.communicate()


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Any]]:
    """Output of one development server for all tests that only connect to it. Each test uses other identities."""
    with dev_node(tmp_path_factory.mktemp("state")) as welcome:
        yield welcome


def announced(process: subprocess.Popen[str]) -> dict[str, Any]:
    assert process.stdout is not None
    line = process.stdout.readline()
    assert line, process.communicate()[1]
    result: dict[str, Any] = json.loads(line)
    return result


def ended(process: subprocess.Popen[str]) -> tuple[int, str, str]:
    """Its exit code, and the rest of what it wrote to stdout and stderr."""
    out, err = process.communicate(timeout=TIMEOUT_SECONDS)
    assert "Traceback" not in err
    return process.returncode, out, err


@pytest.mark.parametrize("number", [*for_soak(signal.SIGTERM), signal.SIGINT])
def test_development_server_prints_its_addresses_and_stops_on_a_signal(start: Start, number: signal.Signals) -> None:
    process = start(*DEV, "--room", "lab")
    welcome = announced(process)
    assert welcome["room"] == "lab"
    assert [one["identity"] for one in welcome["participants"]] == ["alice", "bob"]
    with urllib.request.urlopen(f"{welcome['http']}/livez") as answer:
        assert answer.status == 200
    process.send_signal(number)
    assert ended(process)[:2] == (0, "")


def test_development_server_accepts_websockets_only_from_the_origin_of_its_own_page(shared: dict[str, Any]) -> None:
    assert upgrade(shared["gateway"], shared["http"]) == 101
    assert upgrade(shared["gateway"], shared["http"].replace("127.0.0.1", "localhost")) == 101
    assert upgrade(shared["gateway"], "http://evil.example") == 403


def test_running_node_accepts_a_token_from_the_token_command(shared: dict[str, Any], start: Start) -> None:
    command = start("token", "--room", "demo", "--identity", "carol", "--json", state=shared["stateDir"])
    token = json.loads(command.communicate()[0])["token"]
    assert upgrade(shared["gateway"], None, f"palaver.v1, bearer.{token}") == 101


def test_bot_command_finds_and_joins_the_local_node_through_their_shared_state_directory(
    shared: dict[str, Any], start: Start
) -> None:
    bot = start("bot", "--room", shared["room"], "--address", "127.0.0.1", "--json", state=shared["stateDir"])
    joined = announced(bot)
    assert (joined["event"], joined["room"], joined["identity"]) == ("joined", shared["room"], "bot")
    bot.send_signal(signal.SIGINT)
    assert ended(bot)[0] == 0


def test_development_server_accepts_a_whip_publisher_at_the_url_that_it_prints(shared: dict[str, Any]) -> None:
    begun = asyncio.run(ask(shared["whip"], body=ENCODER))
    assert begun.headers["Location"].startswith("/whip/demo/")
    watching = asyncio.run(ask(shared["whip"].replace("/whip/", "/whep/"), body=PLAYER))
    assert watching.status == 201


def test_livekit_sdk_connects_with_the_environment_variables_that_the_development_server_prints(
    shared: dict[str, Any],
) -> None:
    from livekit import api  # which only this test needs

    variables = shared["livekit"]

    async def list_rooms() -> list[str]:
        async with api.LiveKitAPI(*variables.values()) as livekit:
            await livekit.room.create_room(api.CreateRoomRequest(name="garden"))
            return [room.name for room in (await livekit.room.list_rooms(api.ListRoomsRequest())).rooms]

    assert "garden" in asyncio.run(list_rooms())


@pytest.mark.soak  # test_readme_commands.py starts a development server without the flag
def test_development_server_prints_its_urls_as_text_without_the_json_flag(start: Start) -> None:
    process = start("dev", "--port", "0", "--http-port", "0")
    assert process.stdout is not None
    lines = iter(process.stdout.readline, "")
    assert next(lines).startswith("gateway    ws://127.0.0.1:")
    assert any(line.startswith("bob (participant): http://127.0.0.1:") for line in lines)
    assert any(re.match(r"OBS and FFmpeg .*: http://127.0.0.1:\d+/whip/\w+$", line) for line in lines)
    assert any(re.match(r'PeerJS +new Peer\({"host": "127.0.0.1", "port": [1-9]', line) for line in lines)


def test_serve_command_takes_its_settings_from_the_file_and_flags(start: Start, tmp_path: Path) -> None:
    config = tmp_path / "palaver.toml"
    config.write_text(
        f"[gateway]\nport = 1\npath = '/ws'\n[http]\nport = 0\n[auth.keys]\na = '{SECRET}'\n[media]\nembedded = false\n"
    )
    process = start("serve", "--config", str(config), "--port", "0", "--set", "log.level=warning", "--json")
    where = announced(process)
    assert where["gateway"].endswith("/ws")
    assert upgrade(where["gateway"], None) == 101
    process.terminate()
    code, output, log = ended(process)
    assert (code, output) == (0, "")
    assert [line for line in log.splitlines() if DEBUG_BUILD not in line] == []


def test_second_sigterm_stops_a_draining_node_at_once(start: Start) -> None:
    process = start(*DEV, "--set", "gateway.drain_seconds=3600")
    where = announced(process)
    with connected(where["gateway"]) as one, connected(where["gateway"]):
        process.terminate()
        assert one.recv(2)[:1] == b"\x88"  # a CLOSE frame: it drains, and neither client answers
        process.terminate()
        assert ended(process)[0] == 0


def test_clients_that_ignore_the_close_frame_do_not_block_shutdown(start: Start) -> None:
    """For how long they hold it up is judged in test_node_stop.py."""
    process = start(*DEV, "--set", "gateway.drain_seconds=0")
    where = announced(process)
    with connected(where["gateway"]) as one, connected(where["gateway"]) as two:
        process.terminate()
        assert [client.recv(2)[:1] for client in (one, two)] == [b"\x88", b"\x88"]
        assert ended(process)[0] == 0


def test_node_startup_reports_a_port_in_use_in_one_line(start: Start) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        _, out, err = ended(start("dev", "--port", str(port), "--http-port", "0"))
    assert out == ""
    assert str(port) in err.splitlines()[-1]


def test_serve_command_without_token_signing_keys_exits_with_code_2(start: Start) -> None:
    code, _, err = ended(start("serve"))
    assert code == 2
    assert "auth.keys is empty, so no client could join" in err
    assert len(err.splitlines()) == 1


def test_weak_signing_secret_is_refused_by_the_serve_command_but_not_by_the_development_server(start: Start) -> None:
    weak = ("--set", "auth.keys.weak=short")
    code, _, err = ended(start("serve", *weak))
    assert code == 2
    assert "auth.keys.weak must be a secret of at least 32 bytes" in err
    assert len(err.splitlines()) == 1
    assert "http" in announced(start(*DEV, *weak))


@pytest.mark.soak  # another test here starts a node on a port in use
def test_second_node_on_a_port_fails_and_the_first_keeps_serving(start: Start, tmp_path: Path) -> None:
    config = tmp_path / "palaver.toml"
    config.write_text(f"[auth.keys]\na = '{SECRET}'\n[media]\nembedded = false\n")
    first = ("serve", "--config", str(config), "--port", "0", "--http-port", "0", "--json")
    where = announced(start(*first))
    port = where["gateway"].split("/")[2].rsplit(":", 1)[1]
    code, out, err = ended(start(*first, "--port", port, "--state-dir", str(tmp_path / "another")))
    assert (code, out) == (1, "")
    assert f"127.0.0.1:{port}: the port is taken" in err.splitlines()[-1]
    assert upgrade(where["gateway"], None) == 101, "the first goes on"


def test_cli_reports_a_missing_native_extension_module_in_one_line(tmp_path: Path) -> None:
    code = (
        "import sys; sys.modules['palaver.core._native'] = None;"
        f"from palaver.cli import main; main(['dev', '--state-dir', {str(tmp_path)!r}])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert done.stderr == "palaver: the native core is not built for this Python; run `make setup`\n"


def upgrade(url: str, origin: str | None, protocols: str = "palaver.v1") -> int:
    """The status with which the gateway answers a WebSocket handshake."""
    client, status = handshake(url, origin, protocols)
    client.close()
    return status


def connected(url: str) -> socket.socket:
    """An upgraded socket."""
    client, status = handshake(url)
    assert status == 101
    return client


def handshake(url: str, origin: str | None = None, protocols: str = "palaver.v1") -> tuple[socket.socket, int]:
    there = urlsplit(url)
    extra = [("Sec-WebSocket-Protocol", protocols), *([("Origin", origin)] if origin else [])]
    raw = request(there.path, replace={"Host": there.netloc}, extra=extra)
    return knock((str(there.hostname), int(there.port or 0)), raw)
