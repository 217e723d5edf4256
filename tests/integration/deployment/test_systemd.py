"""The units of deploy/systemd/: systemd's checks, and a node that is started as the units specify."""

import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest
import trustme

from harness.deployment.installation import drop_ins
from harness.deployment.machine import PYTHON, needs_machines, running_machine
from harness.deployment.service import ONE_SERVER_UNIT, UNITS, ServiceManagerStub, Unit
from harness.networks.host_network import HostNetwork, needs_hosts
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.manual import code_blocks
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.auth.tokens import mint
from palaver.client import connect
from palaver.cluster import Authority
from palaver.settings import Settings
from unit.gateway.raw_websocket import request

SETTINGS = "[gateway]\nport = 0\n[http]\nport = 0\n[media]\nembedded = false\n"
WATCHDOG_SECONDS = 0.6

analyzes = pytest.mark.skipif(
    shutil.which("systemd-analyze") is None, reason="systemd-analyze is not installed (Debian: systemd)"
)


def token(identity: str) -> str:
    return mint(KEY_ID, SECRET, identity=identity, ttl_seconds=60, now=time.time())


@pytest.fixture
def service(tmp_path: Path) -> Iterator[ServiceManagerStub]:
    service = ServiceManagerStub(tmp_path, SETTINGS, {f"auth.keys.{KEY_ID}": SECRET})
    yield service
    service.close()


@analyzes
def test_units_pass_systemd_analyze_verify(tmp_path: Path) -> None:
    for unit in (*UNITS.glob("palaver.*"), ONE_SERVER_UNIT):
        text = unit.read_text().replace("/opt/palaver/bin/palaver", sys.executable)
        (tmp_path / unit.name).write_text(text)
    command = ["systemd-analyze", "verify", "--man=no", *map(str, sorted(tmp_path.iterdir()))]
    run = subprocess.run(command, capture_output=True, text=True)
    assert (run.returncode, run.stdout, [line for line in run.stderr.splitlines() if "palaver" in line]) == (
        0,
        "",
        [],
    )


@analyzes
def test_systemd_service_has_a_security_exposure_score_below_2() -> None:
    command = ["systemd-analyze", "security", "--offline=true", "--threshold=19", "--no-pager"]
    run = subprocess.run([*command, str(UNITS / "palaver.service")], capture_output=True, text=True)
    assert run.returncode == 0, run.stdout + run.stderr


def test_unit_for_one_server_is_the_service_with_low_ports_and_a_domain() -> None:
    def directives(*units: Path) -> set[str]:
        lines = (line for unit in units for line in unit.read_text().splitlines())
        return {line for line in lines if "=" in line and not line.startswith("#")}

    expected = directives(UNITS / "palaver.service", UNITS / "low-ports.conf")
    actual = {
        line.replace(" --domain %i", "").replace(" PALAVER_NODE__DOMAIN=%i", "") for line in directives(ONE_SERVER_UNIT)
    }
    removed, added = ({line.partition("=")[0] for line in lines} for lines in (expected - actual, actual - expected))
    assert removed == {"Description", "Requires", "After", "CapabilityBoundingSet", "PrivateUsers"}
    assert added == {"Description", "After", "ConfigurationDirectory", "ConfigurationDirectoryMode", "ExecStartPre"}
    assert directives(UNITS / "low-ports.conf") <= actual


def test_systemd_stop_timeout_exceeds_half_the_watchdog_interval() -> None:
    unit = Unit("palaver.service")["Service"]
    assert int(unit["TimeoutStopSec"]) > int(unit["WatchdogSec"]) / 2, "the first request for more time comes before"


def test_systemd_socket_activation_queues_clients_during_a_restart(service: ServiceManagerStub) -> None:
    """Its port is systemd's. Reloads and the end are told, too."""
    address = service.port.getsockname()
    with service.started() as process:
        process.send_signal(signal.SIGHUP)
        service.wait_for_notification("RELOADING")
        service.wait_for_notification("READY")
        assert service.stop(process) == 0
        service.wait_for_notification("STOPPING")
    with socket.create_connection(address, timeout=TIMEOUT_SECONDS) as client:
        client.sendall(request())
        with service.started():
            assert client.recv(4096).startswith(b"HTTP/1.1 101 ")


def test_socket_unit_listens_at_the_default_address_of_the_gateway() -> None:
    gateway = Settings().gateway
    assert Unit("palaver.socket")["Socket"]["ListenStream"] == f"{gateway.host}:{gateway.port}"


def test_gateway_host_limits_a_socket_that_listens_at_all_addresses(tmp_path: Path) -> None:
    def answer_at(host: str) -> bytes:
        address = host, service.port.getsockname()[1]
        with socket.create_connection(address, timeout=TIMEOUT_SECONDS) as client, suppress(ConnectionError):
            client.sendall(request())
            return client.recv(12)
        return b""

    settings = SETTINGS.replace("[gateway]", '[gateway]\nhost = "127.0.0.2"')
    service = ServiceManagerStub(tmp_path, settings, {f"auth.keys.{KEY_ID}": SECRET}, host="0.0.0.0")
    with closing(service), service.started():
        assert (answer_at("127.0.0.2"), answer_at("127.0.0.1")) == (b"HTTP/1.1 101", b"")


def test_systemd_reload_with_invalid_settings_fails_without_signaling_the_node(
    service: ServiceManagerStub, tmp_path: Path
) -> None:
    with service.started() as process:
        (tmp_path / "palaver.toml").write_text(SETTINGS + "[gatway]\n")
        refused = service.reload(process)
        assert refused.returncode == 2
        assert "did you mean gateway" in refused.stderr
        (tmp_path / "palaver.toml").write_text(SETTINGS + "[limits]\n")
        assert service.reload(process).returncode == 0
        service.wait_for_notification("RELOADING")


@pytest.mark.soak  # another test here passes the socket to one process
async def test_workers_share_the_socket_passed_by_systemd(service: ServiceManagerStub) -> None:
    url = "ws://{}:{}/v1".format(*service.port.getsockname())
    with service.started("--workers=2"):
        assert service.wait_for_notification("STATUS") == "workers: 2 of 2"
        async with (
            connect(url, token("ann")) as ann,
            connect(url, token("bob")) as bob,
        ):
            await ann.join("room")
            await bob.join("room")
            assert len(bob.room.peers) == 1


def test_hung_event_loop_misses_the_systemd_watchdog_and_dumps_a_traceback(service: ServiceManagerStub) -> None:
    with service.started(watchdog_seconds=WATCHDOG_SECONDS) as process:
        assert service.wait_for_notification("STATUS") == "clients: 0, rooms: 0"
        process.send_signal(signal.SIGUSR1)
        service.wait_for_silence(WATCHDOG_SECONDS)
        process.send_signal(signal.SIGABRT)  # as systemd does then
        _, log = process.communicate(timeout=TIMEOUT_SECONDS)
    assert process.returncode == -signal.SIGABRT
    assert "most recent call first" in log
    assert "uvloop" in log or "running.py" in log


@needs_hosts()
@needs_machines()
async def test_service_under_real_systemd_reads_relative_paths_and_opens_port_443_with_the_drop_in(
    tmp_path: Path,
) -> None:
    (install_drop_in,) = code_blocks("docs/media-and-turn.md", "sh", "Clients that only have port 443")
    invitation = Authority.create(tmp_path / "authority", "test").invite(name="a", ttl_seconds=3_600)
    files = {
        "/opt/palaver/bin/palaver": f'#!/bin/sh\nexec {PYTHON} -P -m palaver "$@"',
        "/etc/palaver/palaver.toml": '[media]\nport = 443\n[cluster]\nenabled = true\ninvitation = "file:a.token"',
        "/etc/palaver/a.token": invitation.token(),
        "/etc/palaver/secrets/auth.keys.prod": SECRET,
    }
    with closing(HostNetwork()) as network:
        network.add(1)
        async with running_machine(network.command(1), tmp_path / "a", files) as machine:
            await machine.run("cd /clone; cp deploy/systemd/palaver.* /etc/systemd/system; ! systemctl start palaver")
            assert "install the drop-in deploy/systemd/low-ports.conf" in machine.log
            await machine.run(install_drop_in)
            listeners = await machine.run("ss --no-header --listening --tcp --udp sport = 443")
            assert {line.split()[0] for line in listeners.splitlines()} == {"tcp", "udp"}


@needs_hosts()
@needs_machines()
@pytest.mark.soak
async def test_port_is_on_loopback_until_drop_ins_of_the_manual_open_it_and_the_certificate_files(
    tmp_path: Path,
) -> None:
    open_port, share_files = drop_ins()
    authority = trustme.CA()
    issued = authority.issue_cert("127.0.0.1")
    files = {
        "/opt/palaver/bin/palaver": f'#!/bin/sh\nexec {PYTHON} -P -m palaver "$@"',
        "/etc/palaver/palaver.toml": "",
        "/etc/palaver/secrets/auth.keys.prod": SECRET,
        "/opt/tls/authority.pem": authority.cert_pem.bytes().decode(),
        "/opt/tls/fullchain.pem": issued.cert_chain_pems[0].bytes().decode(),
        "/opt/tls/privkey.pem": issued.private_key_pem.bytes().decode(),
    }
    settings = '[gateway]\ntls_certificate = "tls/fullchain.pem"\ntls_key = "tls/privkey.pem"'
    with closing(HostNetwork()) as network:
        network.add(1)
        async with running_machine(network.command(1), tmp_path / "a", files) as machine:
            await machine.run("cp /clone/deploy/systemd/palaver.* /etc/systemd/system; systemctl start palaver")
            show_listeners = "ss --no-header --listening --tcp --numeric sport = 7880"
            (listener,) = (await machine.run(show_listeners)).splitlines()
            assert "127.0.0.1:7880" in listener
            await machine.run(open_port)
            assert "0.0.0.0:7880" in await machine.run(show_listeners)
            await machine.run(f"cd /opt/tls; echo '{settings}' > /etc/palaver/palaver.toml\n{share_files}")
            await machine.run("curl -sSf --cacert authority.pem https://127.0.0.1:7880/")
