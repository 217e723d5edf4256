"""Choice of a node's media engine and media port."""

import socket
import sys
from collections.abc import Iterator

import pytest

from harness.rtc.media import LOOPBACK, RecordedMediaEvents
from palaver.errors import StartError
from palaver.media import engine_choice, media_node, with_free_port
from palaver.media.native import NativeMediaNode
from palaver.media.node import AiortcMediaNode
from palaver.settings import GatewaySettings, MediaSettings, Settings


@pytest.fixture(params=[socket.SOCK_STREAM, socket.SOCK_DGRAM], ids=["tcp", "udp"])
def taken(request: pytest.FixtureRequest) -> Iterator[int]:
    """A port that another program has."""
    with socket.socket(socket.AF_INET, request.param) as other:
        other.bind((LOOPBACK[0], 0))
        if request.param == socket.SOCK_STREAM:
            other.listen()
        yield other.getsockname()[1]


def settings(engine: str = "auto", **more: object) -> MediaSettings:
    return MediaSettings(**{"engine": engine, "addresses": LOOPBACK, "port": 0} | more)


async def test_native_media_engine_is_the_default() -> None:
    node = media_node(settings(), "n1", RecordedMediaEvents())
    assert isinstance(node, NativeMediaNode)
    await node.close()


@pytest.mark.parametrize(
    ("setting", "cores", "threads"), [(0, 16, 16), (0, 2.5, 3), (0, 0.3, 1), (0, 96, 64), (3, 1, 3)]
)
async def test_media_threads_follow_the_available_cores_unless_they_are_set(
    setting: int, cores: float, threads: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine_choice, "available_cores", lambda: cores)
    node = media_node(settings(threads=setting), "n1", RecordedMediaEvents())
    assert len(node.thread_loads()) == threads
    await node.close()


@pytest.mark.parametrize("pipes", [True, False])
async def test_media_node_advertises_an_inter_node_pipe_address_unless_pipes_are_disabled(pipes: bool) -> None:
    node = media_node(settings(pipes=pipes), "n1", RecordedMediaEvents())
    assert node.pipe_addresses == ((f"127.0.0.1:{node.port}",) if pipes else ())
    await node.close()


async def test_default_media_port_in_use_falls_back_to_a_free_port(
    taken: int, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(engine_choice, "DEFAULT_PORT", taken)
    node = media_node(settings(port=taken), "n1", RecordedMediaEvents())
    assert isinstance(node, NativeMediaNode)
    assert node.port not in (0, taken)
    assert f"media.port {taken} is taken, so media use port {node.port}" in caplog.text
    await node.close()


def test_default_media_port_yields_to_a_gateway_on_the_same_port() -> None:
    assert with_free_port(Settings(gateway=GatewaySettings(port=7883))).port == 0
    assert with_free_port(Settings()).port == 7883


@pytest.mark.parametrize("engine", ["auto", "native"])
def test_node_fails_to_start_if_an_explicitly_configured_media_port_is_in_use(engine: str, taken: int) -> None:
    with pytest.raises(StartError, match=f"^media.port {taken} cannot be opened .* it is taken; set another port"):
        media_node(settings(engine, port=taken), "n1", RecordedMediaEvents())


def test_node_without_aiortc_reports_why_the_native_engine_cannot_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "aiortc", None)
    with pytest.raises(StartError, match=r"media cannot use 192\.0\.2\.1"):
        media_node(MediaSettings(addresses=("192.0.2.1",), port=0), "n1", RecordedMediaEvents())


async def test_missing_native_media_engine_falls_back_to_aiortc_unless_required(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.delitem(sys.modules, "palaver.media.native")
    monkeypatch.setitem(sys.modules, "palaver.media._engine", None)
    node = media_node(settings(), "n1", RecordedMediaEvents())
    assert isinstance(node, AiortcMediaNode)
    assert "media use aiortc" in caplog.text
    await node.close()
    with pytest.raises(StartError, match="`make engine` builds it"):
        media_node(settings("native"), "n1", RecordedMediaEvents())


async def test_media_node_refuses_to_start_on_an_address_of_another_machine_and_names_it() -> None:
    with pytest.raises(StartError, match=r"^media cannot use 192\.0\.2\.1: media\.addresses must be addresses of this"):
        media_node(settings("native", addresses=("192.0.2.1",)), "n1", RecordedMediaEvents())


async def test_media_node_with_an_advertised_address_binds_only_its_configured_addresses(taken: int) -> None:
    chosen = settings("native", addresses=("127.0.0.2",), advertise=("203.0.113.7",), port=taken)
    node = media_node(chosen, "n1", RecordedMediaEvents())
    assert isinstance(node, NativeMediaNode) and node.port == taken
    await node.close()


async def test_default_media_port_in_use_has_no_fallback_if_an_external_port_is_advertised(
    taken: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine_choice, "DEFAULT_PORT", taken)
    with pytest.raises(StartError, match="it is taken"):
        media_node(settings(port=taken, advertise_port=443), "n1", RecordedMediaEvents())
