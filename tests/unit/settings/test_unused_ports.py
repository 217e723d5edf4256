"""A port that was set is used, or the operator is told."""

import socket
from pathlib import Path

import msgspec
import pytest

from palaver.cli.service_manager import warn_of_unused_host, warn_of_unused_port
from palaver.settings import Settings, dev_settings
from palaver.settings.remarks import remarks


@pytest.mark.parametrize(
    ("groups", "warning"),
    [
        ({"gateway": {"port": 7883}, "media": {"port": 7883}}, "media.port (7883) is also gateway.port"),
        ({"turn": {"port": 9000}}, "turn.port has no effect while turn.enabled is false"),
        ({"media": {"engine": "aiortc", "port": 9000}}, "media.port has no effect"),
        ({"media": {"engine": "aiortc", "advertise_port": 443}}, "media.advertise_port has no effect"),
        ({"cluster": {"enabled": True, "nats": "nats://localhost", "port": 9000}}, "cluster.port has no effect"),
    ],
)
def test_a_port_without_effect_causes_a_warning(groups: dict, warning: str) -> None:
    assert warning in " ".join(remarks(msgspec.convert(groups, Settings)))


def test_the_default_ports_cause_no_warning() -> None:
    assert ".port" not in " ".join(remarks(Settings()))


def test_a_development_node_warns_if_it_replaces_a_given_port(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        assert dev_settings(state=tmp_path, environ={"PALAVER_CLUSTER__PORT": str(port)}).cluster.port == 0
    assert f"cluster.port {port} is taken" in caplog.text


def test_a_socket_unit_with_another_port_causes_a_warning(capsys: pytest.CaptureFixture[str]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        for port in (0, listener.getsockname()[1], 443):
            warn_of_unused_port([listener], port)
            assert ("gateway.port" in capsys.readouterr().err) == (port == 443)


def test_a_socket_unit_with_another_address_causes_a_warning(capsys: pytest.CaptureFixture[str]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        for host, is_unused in ((None, False), ("localhost", False), ("10.0.0.11", True), ("::", True)):
            warn_of_unused_host([listener], host)
            assert ("gateway.host" in capsys.readouterr().err) == is_unused
