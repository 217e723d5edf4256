"""`palaver doctor` inspects a running node and queries its health issues."""

import socket
import ssl
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import trustme

from harness.clients.operator import ADMIN_TOKEN
from harness.inputs.doctor import DoctorSetup, doctor
from harness.processes.process import serving_process
from harness.services.nats import needs_nats
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until
from palaver.base.net.outgoing import create_trust
from palaver.cli.doctor.gateway_url import check_handshake_status
from palaver.cluster import Authority

HOP_BY_HOP = ("upgrade", "connection")


@contextmanager
def forgetful_proxy(target: list[str], trusted: ssl.SSLContext | None = None) -> Iterator[int]:
    """Run a proxy that drops Upgrade and Connection, as proxies without WebSocket configuration do (RFC 9110 § 7.6.1).

    Yield its port on 127.0.0.1. It forwards requests to the URL in `target[0]`, which may be set later.
    """

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            kept = {name: value for name, value in self.headers.items() if name.lower() not in HOP_BY_HOP}
            request = urllib.request.Request(target[0] + self.path, headers=kept)
            try:
                with urllib.request.urlopen(request, context=trusted, timeout=TIMEOUT_SECONDS) as answer:
                    status = answer.status
            except urllib.error.HTTPError as refused:
                status = refused.code
                refused.close()
            self.send_response(status)
            self.end_headers()

        def log_message(self, format: str, *args: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
            thread.join()


WAITS = "from palaver.node import reload\nreload.CHECK_SECONDS = 3_600\n"


@pytest.fixture
def inattentive(scene: DoctorSetup) -> dict[str, str]:
    """The environment of a node that does not look by itself whether there is a new certificate."""
    (scene.directory / "sitecustomize.py").write_text(WAITS)  # Python imports it at its start
    return {"PYTHONPATH": str(scene.directory)}


def test_doctor_reports_origin_proxy_and_certificate_problems_of_a_running_node(
    scene: DoctorSetup, inattentive: dict[str, str]
) -> None:
    """A page is turned away, a proxy keeps a header to itself, and a new certificate was not read."""
    authority = scene.trusted_authority()
    scene.set_certificate(authority.issue_cert("127.0.0.1"))
    trusted, inside = create_trust(), [""]
    port = scene.stack.enter_context(forgetful_proxy(inside, trusted))
    scene.set(f"gateway.url=ws://127.0.0.1:{port}/v1 http.admin_token={ADMIN_TOKEN}")
    node = scene.stack.enter_context(serving_process(scene.directory, "", *scene.assignments, **inattentive))
    inside[0] = node.url.replace("wss://", "https://").removesuffix("/v1")

    page = urllib.request.Request(f"{inside[0]}/v1", headers={"Origin": "https://app.example"})
    with pytest.raises(urllib.error.HTTPError, match="403"):
        urllib.request.urlopen(page, context=trusted)
    scene.set_certificate(authority.issue_cert("127.0.0.1"))

    told = doctor("--state-dir", str(scene.state))
    (certificate,) = told.warnings
    refused, way = told.errors
    assert "clients still receive the previous one" in certificate
    assert "answers 426 to clients instead of opening a WebSocket: a proxy removed Upgrade" in way
    assert "proxy_set_header Upgrade" in way
    assert "a page from 'https://app.example' may not connect: add its origin to gateway.origins" in refused


@needs_nats
def test_doctor_reports_servers_that_a_running_node_cannot_reach(scene: DoctorSetup) -> None:
    """Who it is to them is its secret, so nobody can ask for it."""
    port = scene.silent_port()
    nats = f"nats://somebody:whatever@127.0.0.1:{port}"
    scene.set(f"cluster.enabled=true cluster.nats={nats} events.nats={nats}")
    scene.set(f"tracing.endpoint=http://127.0.0.1:{port}/v1/traces http.admin_token={ADMIN_TOKEN}")
    node = scene.stack.enter_context(serving_process(scene.directory, "", *scene.assignments))
    poll_until(lambda: sum("Connection refused" in each["event"] for each in node.logs) == 2)
    told = doctor("--state-dir", str(scene.state))
    joining, events, cluster = told.errors
    assert "has not joined its cluster yet (NATS cannot be reached" in joining
    (traces,) = told.warnings
    assert "events.nats: events are waiting" in events and "Connection refused" in events
    assert "this node is alone, as NATS cannot be reached" in cluster and "see that nats://127.0.0.1:" in cluster
    assert "tracing.endpoint" in traces and "Connection refused" in traces


@pytest.mark.parametrize("flags", [*for_soak(()), ("--workers", "2")], ids=["one process", "workers"])
def test_doctor_reports_that_the_admin_http_port_still_serves_a_replaced_certificate(
    scene: DoctorSetup, inattentive: dict[str, str], flags: tuple[str, ...]
) -> None:
    """And whom to tell: workers hear of it by their supervisor."""

    scene.set_certificate(trustme.CA().issue_cert("127.0.0.1"), "http")
    scene.set(f"http.admin_token={ADMIN_TOKEN}")
    node = scene.stack.enter_context(serving_process(scene.directory, "", *scene.assignments, *flags, **inattentive))
    assert doctor("--state-dir", str(scene.state)).warnings == []
    scene.set_certificate(trustme.CA().issue_cert("127.0.0.1"), "http")
    (message,) = doctor("--state-dir", str(scene.state)).warnings
    assert message.startswith("http.tls_certificate (") and "has been replaced" in message
    assert message.endswith(f"kill -HUP {node.process.pid}")


def test_doctor_reports_invalid_settings_and_an_expiring_invitation_of_a_running_node(scene: DoctorSetup) -> None:
    """Its settings went bad, and its ticket for the cluster ends soon."""
    authority = Authority.create(scene.directory / "authority", "palaver")
    invitation = authority.invite(name="", ttl_seconds=30 * 86_400)
    scene.set(f"cluster.enabled=true cluster.port=0 cluster.invitation={invitation.token()}")
    scene.set(f"http.admin_token={ADMIN_TOKEN}")
    node = scene.stack.enter_context(serving_process(scene.directory, "", *scene.assignments))
    with (scene.directory / "palaver.toml").open("a") as file:
        file.write("[gateway]\nprot = 1\n")
    node.reload("the settings were not reloaded")
    told = doctor("--state-dir", str(scene.state))
    (settings,), (ticket,) = told.errors, told.warnings
    assert "the settings cannot be reloaded" in settings and "did you mean port?" in settings
    assert "cluster.invitation expires on" in ticket and "palaver cluster invite" in ticket


def test_doctor_advises_http_1_1_for_a_proxy_that_uses_http_1_0(scene: DoctorSetup) -> None:
    """As nginx does where it has not been told otherwise; the answer is the node's own."""
    scene.set(f"http.admin_token={ADMIN_TOKEN}")
    node = scene.stack.enter_context(serving_process(scene.directory, "", *scene.assignments))
    host, port = node.url.removeprefix("ws://").removesuffix("/v1").split(":")
    with socket.create_connection((host, int(port))) as line:
        line.sendall(b"GET /v1 HTTP/1.0\r\nHost: call.example\r\nConnection: close\r\n\r\n")
        status = int(line.makefile("rb").readline().split()[1])
    (finding,) = check_handshake_status(status, "wss://call.example/v1", node.url)
    assert "proxy_http_version 1.1" in finding.message
