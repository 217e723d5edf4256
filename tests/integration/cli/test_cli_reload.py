"""SIGHUP makes `palaver serve` reload its settings. Invalid settings never affect its clients."""

import signal
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
import trustme

from harness.processes.process import NodeProcess, serving_process, write_settings
from harness.services.tls import certificate, trusting
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until
from palaver.auth.tokens import mint
from unit.gateway.raw_websocket import knock, request

OLD, NEW = "the old secret, of more than 32 bytes", "the new secret, of more than 32 bytes"


class Node:
    """`palaver serve` with a file that the test rewrites."""

    def __init__(self, config: Path, running: NodeProcess) -> None:
        self.config = config
        self.running = running
        host, _, port = running.url.split("/")[2].rpartition(":")
        self.address = (host, int(port))

    def reload(self, text: str, *, until: str) -> dict[str, Any]:
        """Rewrites the file, sends SIGHUP and returns the log entry whose event begins with `until`."""
        self.config.write_text(text)
        return self.running.reload(until)


@pytest.fixture
def files(tmp_path: Path) -> Iterator[Any]:
    config = tmp_path / "node.toml"
    with ExitStack() as stack:

        def start(text: str, *flags: str) -> Node:
            config.write_text(text)
            there = ("--config", str(config), "--set", "media.embedded=false", *flags)
            return Node(config, stack.enter_context(serving_process(tmp_path, "", *there)))

        yield start


def keys(secret: str, more: str = "") -> str:
    return f"[auth.keys]\nprod = '{secret}'\n{more}"


def token(secret: str) -> str:
    return mint("prod", secret, identity="alice", now=time.time())


def open_socket(node: Node, origin: str = "", bearer: str = "", tls: ssl.SSLContext | None = None) -> Any:
    """Asks for an upgrade; the socket, and the status of its answer."""
    extra = [("Origin", origin)] if origin else []
    extra += [("Sec-WebSocket-Protocol", f"palaver.v1, bearer.{bearer}")] if bearer else []
    return knock(node.address, request(extra=extra), tls)


def heartbeat(client: socket.socket) -> int:
    """The first byte of what the node answers: 0x81 for a text frame, 0x88 for a CLOSE."""
    message = b'{"jsonrpc":"2.0","id":1,"method":"heartbeat","params":{"t":1}}'
    client.sendall(bytes([0x81, 0x80 | len(message)]) + bytes(4) + message)
    return client.recv(65536)[0]


def admitted(node: Node, secret: str) -> bool:
    client, status = open_socket(node, bearer=token(secret))
    with client:
        assert status == 101
        return heartbeat(client) == 0x81


@pytest.mark.real_start
def test_config_reload_rotates_token_signing_keys_and_keeps_connected_clients(files: Any) -> None:
    node = files(keys(OLD))
    client, _ = open_socket(node, bearer=token(OLD))
    with client:
        assert heartbeat(client) == 0x81
        entry = node.reload(keys(NEW), until="settings reloaded")
        assert entry["changed"] == ["auth.keys"]
        assert heartbeat(client) == 0x81
    assert not admitted(node, OLD)
    assert admitted(node, NEW)


def test_reload_reads_the_file_of_a_secret_again_and_keeps_the_secret_if_the_file_is_empty(
    files: Any, tmp_path: Path
) -> None:
    (file := tmp_path / "secret").write_text(f"{OLD}\r\n", "utf-8-sig")
    node = files(keys(f"file:{file}"))
    file.write_text("")
    assert f"auth.keys.prod: the file '{file}' is empty" in node.running.reload("the settings were not")["event"]
    assert admitted(node, OLD)
    file.write_text(f"{NEW}\n")
    assert node.running.reload()["changed"] == ["auth.keys"]
    assert (admitted(node, OLD), admitted(node, NEW)) == (False, True)
    assert OLD not in str(node.running.logs) and NEW not in str(node.running.logs)


def test_reload_of_an_invalid_config_file_keeps_the_old_settings_and_logs_the_faulty_line(files: Any) -> None:
    node = files(keys(OLD))
    entry = node.reload(
        keys(NEW, "[gateway]\nprot = 1\n"), until="the settings were not reloaded, and the previous ones stay in effect"
    )
    where = f"{node.config}:4: unknown key gateway.prot; did you mean port?"
    assert entry["event"] == f"the settings were not reloaded, and the previous ones stay in effect: {where}"
    assert entry["level"] == "error"
    assert admitted(node, OLD)
    node.reload(keys(NEW), until="settings reloaded")
    assert admitted(node, NEW)


def test_reload_of_a_missing_config_file_keeps_the_old_settings(files: Any) -> None:
    node = files(keys(OLD))
    node.config.unlink()
    assert (
        "cannot be read"
        in node.running.reload("the settings were not reloaded, and the previous ones stay in effect")["event"]
    )
    assert admitted(node, OLD)


def test_reload_of_a_config_without_token_signing_keys_is_refused(files: Any) -> None:
    node = files(keys(OLD))
    assert (
        "auth.keys is empty"
        in node.reload("", until="the settings were not reloaded, and the previous ones stay in effect")["event"]
    )


def test_config_reload_changes_the_allowed_origins_and_the_log_level(files: Any) -> None:
    node = files(keys(OLD))
    assert open_socket(node, "https://a.example")[1] == 403
    text = keys(OLD, "[gateway]\norigins = ['https://a.example']\n[log]\nlevel = 'debug'\n")
    entry = node.reload(text, until="settings reloaded")
    assert entry["changed"] == ["gateway.origins", "log.level"]
    assert open_socket(node, "https://a.example")[1] == 101
    assert open_socket(node, "https://evil.example")[1] == 403
    assert poll_until(lambda: node.running.logged("handshake from"))[0]["level"] == "debug"


def test_config_reload_changes_the_connection_limit(files: Any) -> None:
    node = files(keys(OLD))
    node.reload(keys(OLD, "[gateway]\nmax_connections = 1\n"), until="settings reloaded")
    client, status = open_socket(node)
    with client:
        assert status == 101
        assert open_socket(node)[1] == 503


def test_config_reload_warns_about_settings_that_need_a_restart(files: Any) -> None:
    node = files(keys(OLD))
    entry = node.reload(keys(NEW, "[gateway]\npath = '/other'\n[node]\nregion = 'x'\n"), until="these settings")
    assert entry["event"] == "these settings only take effect after a restart: node.region, gateway.path"
    assert entry["level"] == "warning"
    assert admitted(node, NEW)


def test_flags_override_the_config_file_after_a_reload(files: Any) -> None:
    node = files(keys(OLD), "--set", "gateway.max_connections=1")
    node.reload(keys(OLD, "[gateway]\nmax_connections = 5\n"), until="settings reloaded")
    client, _ = open_socket(node)
    with client:
        assert open_socket(node)[1] == 503


def test_config_reload_replaces_the_tls_certificate_and_keeps_connections(files: Any, tmp_path: Path) -> None:
    old, new = trustme.CA(), trustme.CA()
    file = certificate(tmp_path, old)["tls_key"]
    text = keys(OLD, f"[gateway]\ntls_certificate = '{file}'\ntls_key = '{file}'\n")
    node = files(text)
    client, _ = open_socket(node, bearer=token(OLD), tls=trusting(old))
    with client:
        assert heartbeat(client) == 0x81
        certificate(tmp_path, new)
        node.reload(text, until="settings reloaded")
        assert heartbeat(client) == 0x81
    with pytest.raises(ssl.SSLCertVerificationError):
        open_socket(node, tls=trusting(old))
    assert open_socket(node, tls=trusting(new))[1] == 101
    Path(file).write_text("rubbish")
    assert (
        "gateway.tls"
        in node.reload(text, until="the settings were not reloaded, and the previous ones stay in effect")["event"]
    )
    assert open_socket(node, tls=trusting(new))[1] == 101


def test_sighup_during_node_startup_reloads_the_settings_after_the_start(tmp_path: Path) -> None:
    config = write_settings(tmp_path)
    serve = ("serve", "-c", str(config), "--port", "0", "--http-port", "0", "--state-dir", str(tmp_path))
    with socket.create_server(("127.0.0.1", 0)) as issuer:
        issuer.settimeout(TIMEOUT_SECONDS)
        keys = f"auth.jwks=http://127.0.0.1:{issuer.getsockname()[1]}/keys"
        process = subprocess.Popen(
            [sys.executable, "-m", "palaver.cli", *serve, "--set", keys], stderr=subprocess.PIPE, text=True
        )
        with issuer.accept()[0]:  # asked for its keys: the node has read its settings, and does not serve yet
            process.send_signal(signal.SIGHUP)
    assert process.stderr is not None
    try:
        assert any("settings reloaded" in line for line in process.stderr)
        process.terminate()
        assert process.wait(TIMEOUT_SECONDS) == 0
    finally:
        process.kill()
        process.communicate()
