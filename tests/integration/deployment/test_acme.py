"""Certificates by ACME, from Pebble, as a client that verifies them sees them."""

import asyncio
import errno
import os
import re
import shutil
import signal
import socket
import ssl
import stat
import time
from contextlib import asynccontextmanager, suppress
from datetime import UTC, datetime
from urllib.parse import urlsplit

import aiohttp
import pytest
import trustme
from aiohttp import web

from harness.clients.operator import ask, metrics
from harness.clients.raw_client import connected_client
from harness.inputs.doctor import VALID_SETTINGS, doctor
from harness.networks.host_network import HostNetwork, needs_hosts
from harness.networks.ports import free_port
from harness.processes.node import running_node
from harness.processes.process import serving_process
from harness.services.pebble import DOMAIN, FINALIZATION, needs_pebble, pebble
from harness.services.tinyproxy import OUTSIDE_HOST, needs_tinyproxy, tinyproxy
from harness.services.tls import trusting_anybody
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until, wait_until
from palaver.base.storage import private_file
from palaver.errors import SettingsError
from palaver.gateway.certificates import manager
from palaver.gateway.certificates.schedule import DAY, HOUR
from palaver.gateway.certificates.store import CertificateStore
from palaver.settings import AcmeSettings

pytestmark = needs_pebble


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    with pebble(tmp_path_factory.mktemp("authority"), failing="") as server:
        yield server


class Site:
    """State directory and authority of a node that a test starts several times."""

    def __init__(self, authority, directory, trust):
        self.authority, self.directory, self.files, self.trust = authority, directory, directory / "acme", trust
        self._earlier_orders = authority.count_orders()

    @property
    def orders(self):
        return self.authority.count_orders() - self._earlier_orders

    @asynccontextmanager
    async def run(self, *, port=None, **acme):
        async with running_node(
            source=lambda: node.node.settings,
            state_dir=str(self.directory),
            gateway={"port": self.authority.challenge_port if port is None else port},
            media={"embedded": False},
            acme=self.authority.settings() | acme,
        ) as node:
            yield node

    async def get_certificate(self, name=DOMAIN, **acme):
        """Run a node until it has a certificate, and return the serial number."""
        async with self.run(**acme) as node, asyncio.timeout(TIMEOUT_SECONDS):
            await node.node.wait_for_certificate()
            return await self.read_serial(name)

    async def read_serial(self, name=DOMAIN):
        return await asyncio.to_thread(read_serial, self.authority, self.authority.challenge_port, name)

    @asynccontextmanager
    async def front(self, **handlers):
        """Yield the URL of a directory that is Pebble's, except for these resources. Debian's Pebble has no ARI and no limits."""
        async with (
            aiohttp.ClientSession() as session,
            session.get(self.authority.directory_url, ssl=self.trust) as response,
        ):
            resources = await response.json()
        port, issuer, context = free_port(), trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        issuer.issue_cert("127.0.0.1", OUTSIDE_HOST).configure_cert(context)
        issuer.cert_pem.write_to_path(os.environ["SSL_CERT_FILE"], append=True)
        resources.pop("renewalInfo", None)
        resources |= {name: f"https://127.0.0.1:{port}/{name}" for name in handlers}

        async def handle(request):
            handler = handlers.get(request.path.split("/")[1])
            return web.json_response(resources) if handler is None else await handler(request)

        runner = web.ServerRunner(web.Server(handle, handler_cancellation=True))
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", port, ssl_context=context).start()
        try:
            yield f"https://127.0.0.1:{port}/dir"
        finally:
            await runner.cleanup()


@pytest.fixture
def site(authority, tmp_path, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(shutil.copy(authority.api_authority_file, tmp_path / "trusted.pem")))
    monkeypatch.setattr(manager, "CHECK_SECONDS", 0.01)
    monkeypatch.setattr(manager, "RETRY_SECONDS", (0.01, 0.01))
    monkeypatch.setattr(manager, "RECORD_SECONDS", 0.01)
    authority.recover()
    return Site(authority, tmp_path, ssl.create_default_context(cafile=authority.api_authority_file))


def read_serial(authority, port, name=DOMAIN):
    """Return the serial number of the verified certificate at a port."""
    with (
        socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS) as plain,
        authority.client_context().wrap_socket(plain, server_hostname=name) as secure,
    ):
        return secure.getpeercert()["serialNumber"]


def certificates_of(node):
    return node.node._parts.clients.certificates


def move_clock(node, seconds):
    certificates_of(node).wall_clock = lambda: time.time() + seconds


def issue_text(node):
    return " ".join(issue.message for issue, _ in node.node.health.current_issues() if issue.kind == "certificate")


async def wait_for_issue(node, text):
    await wait_until(lambda: text in issue_text(node), lambda: issue_text(node))
    return issue_text(node)


async def wait_for_checks(node):
    """Return after the node has decided several times whether to order."""
    certificates, calls = certificates_of(node), []
    check = certificates._check
    certificates._check = lambda: calls.append(None) or check()
    await wait_until(lambda: len(calls) > 3)


def refusing(kind, status=400, **headers):
    """Return a handler that answers with an ACME error, and the list of its requests."""
    requests = []

    async def refuse(request):
        requests.append(request)
        problem = {"type": f"urn:ietf:params:acme:error:{kind}", "detail": "said the authority"}
        return web.json_response(problem, status=status, headers=headers)

    return refuse, requests


async def test_certificate_is_stored_privately_and_survives_restart_and_reload(site):
    serial = await site.get_certificate(email="admin@example.org")
    modes = {file.name: stat.S_IMODE(file.stat().st_mode) for file in site.files.iterdir()}
    assert modes == {"account.pem": 0o600, "certificate.pem": 0o600, "orders.json": 0o600}
    async with site.run() as node:
        assert await site.read_serial() == serial
        assert await node.node.reload()
        await wait_for_checks(node)
        assert (await site.read_serial(), site.orders, issue_text(node)) == (serial, 1, "")
        samples = await asyncio.to_thread(metrics, node.http)
        (end,) = (value for name, value in samples.items() if 'setting="acme.domain"' in name)
        assert 89 * DAY < end - time.time() < 91 * DAY


async def test_renewal_follows_a_jump_of_the_clock_and_keeps_connections(site):
    serial = await site.get_certificate()
    url, how = f"wss://127.0.0.1:{site.authority.challenge_port}/v1", site.authority.client_context()
    async with (
        site.run(email="new@example.org") as node,
        connected_client(url, ssl=how, server_hostname=DOMAIN) as client,
    ):
        await client.call("join", room="room", token=node.token("alice"))
        move_clock(node, 55 * DAY)
        await wait_for_checks(node)
        assert site.orders == 1
        before = node.node.gateway.certificate
        move_clock(node, 65 * DAY)
        await wait_until(lambda: node.node.gateway.certificate != before, lambda: issue_text(node))
        assert await site.read_serial() != serial
        assert "result" in await client.ask("leave")
        await wait_for_checks(node)
        assert site.orders == 2, "a clock that is ahead causes no series of orders"


async def test_damaged_files_and_another_domain_lead_to_new_orders(site, caplog):
    first = await site.get_certificate()
    store = CertificateStore(site.directory, AcmeSettings(**site.authority.settings()))
    content = store.certificate_file.read_bytes()
    store.certificate_file.write_bytes(content.replace(b"\n", b"\r\n"))
    assert store.read_certificate().is_from_directory
    store.certificate_file.write_bytes(re.sub(rb"SHA-256: .*\n", b"", content))  # as release 0.5 wrote it
    assert store.read_certificate().is_from_directory
    last_block = content.rindex(b"-----BEGIN")
    other_signature = content[:-60] + content[-60:-40].swapcase() + content[-40:]
    for damaged in (content[:last_block], other_signature, b""):
        store.certificate_file.write_bytes(damaged)
        assert store.read_certificate() is None
    store.certificate_file.write_bytes(content)
    for file in site.files.iterdir():
        file.write_bytes(file.read_bytes()[:-40])
    warnings = " ".join((await run_doctor(site)).warnings)
    assert "certificate.pem is not used" in warnings and "orders.json is damaged" in warnings
    caplog.clear()
    assert await site.get_certificate() != first
    assert all(file.name in caplog.text for file in site.files.iterdir())
    await site.get_certificate("xn--fa-hia.localhost", domain="Faß.localhost")
    assert site.orders == 3


async def test_other_directory_leads_to_a_new_order_and_its_renewal_information_is_followed(site):
    first, window = await site.get_certificate(), time.time() + 10 * DAY

    async def advise(request):
        start, end = (datetime.fromtimestamp(window + seconds, UTC).isoformat() for seconds in (0, HOUR))
        return web.json_response({"suggestedWindow": {"start": start, "end": end}})

    async with site.front(renewalInfo=advise) as url:
        assert await site.get_certificate(directory=url) != first
        async with site.run(directory=url) as node:
            await wait_for_checks(node)
            assert site.orders == 2
            before = node.node.gateway.certificate
            move_clock(node, 11 * DAY)
            await wait_until(lambda: node.node.gateway.certificate != before, lambda: issue_text(node))


async def test_closed_port_is_explained_and_a_restart_orders_at_once(site):
    async with site.run(port=0) as node:
        text = await wait_for_issue(node, "open TCP port 443")
        assert f"the gateway listens at port {node.node.gateway_address[1]}" in text
        assert "or at once after a reload" in text
        assert (await node.ask("/readyz")).status == 200, "a load balancer must pass the challenge on"
        with pytest.raises((ConnectionError, ssl.SSLError)):
            await asyncio.to_thread(read_serial, site.authority, node.node.gateway_address[1])
    assert "open TCP port 443" in " ".join((await run_doctor(site)).warnings)
    await site.get_certificate()


async def test_reload_orders_at_once_within_five_failures_an_hour_and_an_outage_costs_no_certificates(site):
    site.authority.fail(FINALIZATION)
    failed = site.authority.count_failed_requests()
    async with site.run() as node:
        for attempts in (1, 2, 3, 4, 5, 5):
            await wait_until(lambda n=attempts: site.authority.count_failed_requests() == failed + n)
            await wait_for_checks(node)
            assert await node.node.reload()
        await wait_for_checks(node)
        assert site.authority.count_failed_requests() == failed + 5
        assert "outage" in issue_text(node) and "at once" not in issue_text(node)
        site.authority.recover()
        move_clock(node, 1.1 * HOUR)
        await wait_until(lambda: not issue_text(node), lambda: issue_text(node))
        await site.read_serial()


@pytest.mark.parametrize(
    "path",
    [
        "/certZ",
        *(
            pytest.param(path, marks=pytest.mark.soak)
            for path in ("/dir", "/nonce", "/sign-me-up", "/order-plz", "/authZ", "/chalZ", "/my-order", FINALIZATION)
        ),
    ],
)
async def test_outage_of_hours_at_any_request_ends_with_one_certificate(site, path):
    authority = site.authority
    authority.fail(path)
    failed, issued = authority.count_failed_requests(), authority.count_certificates()
    async with site.run() as node:
        for hours in range(6):
            move_clock(node, hours * 1.1 * HOUR)
            await wait_until(lambda n=hours: authority.count_failed_requests() > failed + n)
            await wait_for_issue(node, "outage")
        await wait_for_checks(node)
        authority.recover()
        assert await node.node.reload()
        await wait_until(lambda: not issue_text(node), lambda: issue_text(node))
        await site.read_serial()
    assert authority.count_certificates() == issued + 1


@pytest.mark.parametrize("is_damaged", [False, pytest.param(True, marks=pytest.mark.soak)])
async def test_restart_fetches_the_certificate_of_an_interrupted_order(site, is_damaged):
    site.authority.fail("/certZ")
    issued, order_file = site.authority.count_certificates(), site.files / "order.json"
    async with site.run() as node:
        await wait_for_issue(node, "outage")
        assert stat.S_IMODE(order_file.stat().st_mode) == 0o600, "a kill would find the order on the disk, too"
    if is_damaged:
        order_file.write_bytes(order_file.read_bytes()[:-20])
    site.authority.recover()
    await site.get_certificate()
    assert site.authority.count_certificates() == issued + 1 + is_damaged
    assert not order_file.exists()


async def test_rate_limit_is_reported_with_its_end_and_obeyed_after_a_restart(site):
    refuse, requests = refusing("rateLimited", 429, **{"Retry-After": f"{2 * DAY:.0f}"})
    async with site.front(newOrder=refuse) as url:
        async with site.run(directory=url) as node:
            text = await wait_for_issue(node, "a rate limit")
            end = datetime.strptime(text[-23:], "%Y-%m-%d %H:%M:%S UTC").replace(tzinfo=UTC)
            assert DAY < end.timestamp() - time.time() <= 2 * DAY
        async with site.run(directory=url) as node:
            move_clock(node, DAY)
            await wait_for_checks(node)
            assert len(requests) == 1
            move_clock(node, 2 * DAY + 1)
            await wait_until(lambda: len(requests) == 2)


@pytest.mark.parametrize(
    ("kind", "cause"),
    [("caa", "a CAA record"), ("connection", "cannot connect to port 443"), ("new", "(new: said the authority)")],
)
async def test_refusal_of_the_authority_is_explained(site, kind, cause):
    async with site.front(newOrder=refusing(kind)[0]) as url, site.run(directory=url) as node:
        await wait_for_issue(node, cause)


async def test_response_that_is_not_acme_is_explained(site):
    async def serve_page(request):
        return web.Response(text="<html>")

    async with site.front(newNonce=serve_page) as url, site.run(directory=url) as node:
        await wait_for_issue(node, "is not ACME")


async def test_untrusted_authority_is_explained(site, monkeypatch):
    monkeypatch.delenv("SSL_CERT_FILE")
    async with site.run() as node:
        await wait_for_issue(node, "SSL_CERT_FILE")


@pytest.fixture
def records(monkeypatch):
    """Addresses that this process finds for call.example.org."""
    addresses, resolve = [], socket.getaddrinfo

    def resolve_locally(host, *arguments, **options):
        if host != "call.example.org":
            return resolve(host, *arguments, **options)
        if not addresses:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(0, 0, 0, "", (address, 0)) for address in addresses]

    monkeypatch.setattr(socket, "getaddrinfo", resolve_locally)
    return addresses


async def run_doctor(site, **acme):
    settings = VALID_SETTINGS | {f"acme.{name}": value for name, value in (site.authority.settings() | acme).items()}
    flags = [word for name, value in settings.items() for word in ("--set", f"{name}={value}")]
    return await asyncio.to_thread(doctor, "--state-dir", str(site.directory), *flags)


async def test_order_waits_for_a_record_which_may_point_elsewhere(site, records):
    async with site.run(domain="call.example.org") as node:
        await wait_for_issue(node, "has no A or AAAA record")
        assert site.orders == 0
        records.append("203.0.113.7")
        await wait_until(lambda: not issue_text(node), lambda: issue_text(node))
        await site.read_serial("call.example.org")


async def test_doctor_names_what_keeps_the_challenge_away(site, records):
    assert "has no A or AAAA record" in " ".join((await run_doctor(site, domain="call.example.org")).errors)
    records.append("203.0.113.7")
    warnings = " ".join((await run_doctor(site, domain="call.example.org")).warnings)
    for text in ("points to 203.0.113.7", "forward port 443", "listens only at 127.0.0.1"):
        assert text in warnings


@pytest.mark.parametrize(("file", "orders"), [("orders.json", 0), ("certificate.pem", 1)])
async def test_full_disk_causes_no_further_orders(site, monkeypatch, file, orders):
    write = private_file.write_atomically

    def write_unless_full(path, data):
        if path.name == file:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        write(path, data)

    monkeypatch.setattr(private_file, "write_atomically", write_unless_full)
    async with site.run() as node:
        await wait_for_issue(node, f"{file}: cannot be written")
        move_clock(node, DAY)
        await wait_for_checks(node)
        assert site.orders == orders
        file = ""
        await wait_until(lambda: not issue_text(node), lambda: issue_text(node))
        await site.read_serial()
    assert site.orders == 1


async def test_hanging_authority_does_not_delay_the_stop(site, monkeypatch):
    monkeypatch.setattr(manager, "REQUEST_SECONDS", 10 * TIMEOUT_SECONDS)
    asked = asyncio.Event()

    async def hang(request):
        asked.set()
        await asyncio.Future()

    async with site.front(newOrder=hang) as url, asyncio.timeout(TIMEOUT_SECONDS), site.run(directory=url) as node:
        await asked.wait()
        assert "the node is ordering one" in issue_text(node)


async def test_node_without_a_state_directory_is_refused(authority):
    with pytest.raises(SettingsError, match=r"requires node\.state_dir"):
        async with running_node(acme=authority.settings(), media={"embedded": False}):
            pass


def shake_hands_in_pieces(port, protocol):
    """Send a ClientHello in pieces of two records, finish the handshake, and return the certificate and the chosen protocol."""
    context, incoming, outgoing = trusting_anybody(), ssl.MemoryBIO(), ssl.MemoryBIO()
    context.set_alpn_protocols([protocol])
    tls = context.wrap_bio(incoming, outgoing, server_hostname=DOMAIN)
    with suppress(ssl.SSLWantReadError):
        tls.do_handshake()
    hello = outgoing.read()
    records = b"".join(hello[:3] + len(part).to_bytes(2) + part for part in (hello[5:45], hello[45:]))
    with socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS) as client:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for piece in (records[:2], records[2:20], records[20:47], records[47:-1], records[-1:]):
            client.sendall(piece)
            yield None
        while True:
            assert incoming.write(client.recv(65_536))
            with suppress(ssl.SSLWantReadError):
                tls.do_handshake()
                break
        client.sendall(outgoing.read())
        yield ssl.DER_cert_to_PEM_cert(tls.getpeercert(binary_form=True)), tls.selected_alpn_protocol()


async def test_pending_challenge_is_told_from_other_clients_whose_hellos_arrive_in_pieces(site):
    serial, port = await site.get_certificate(), site.authority.challenge_port
    async with site.run() as node:
        await wait_for_checks(node)
        proof = trustme.CA().issue_cert(DOMAIN)
        proof.private_key_and_cert_chain_pem.write_to_path(site.files / "challenge.pem")
        answers = {}
        for protocol in ("acme-tls/1", "http/1.1"):
            steps = shake_hands_in_pieces(port, protocol)
            while (answer := await asyncio.to_thread(next, steps)) is None:
                assert await site.read_serial() == serial
            steps.close()
            answers[protocol] = answer
        assert answers["acme-tls/1"] == (proof.cert_chain_pems[0].bytes().decode(), "acme-tls/1")
        assert answers["http/1.1"][0].strip() == node.node.gateway.certificate


async def test_unfinished_hello_during_a_challenge_counts_as_half_open_until_its_deadline(site):
    await site.get_certificate()
    async with running_node(
        state_dir=str(site.directory),
        gateway={"handshake_seconds": 0.3, "max_half_open": 1},
        media={"embedded": False},
        acme=site.authority.settings(),
    ) as node:
        await wait_for_checks(node)
        trustme.CA().issue_cert(DOMAIN).private_key_and_cert_chain_pem.write_to_path(site.files / "challenge.pem")
        reader, writer = await asyncio.open_connection(*node.node.gateway_address)
        writer.write(bytes.fromhex("1603010200"))
        with suppress(ConnectionResetError):
            assert await asyncio.wait_for(reader.read(), TIMEOUT_SECONDS) == b""
        writer.close()
        await asyncio.to_thread(read_serial, site.authority, node.node.gateway_address[1])


def serial_or_none(authority, port):
    with suppress(OSError):
        return read_serial(authority, port)


@pytest.mark.soak  # other tests here order and store a certificate in one process
def test_workers_share_one_order_also_after_a_restart_of_the_first(tmp_path):
    port = free_port()
    flags = ("--port", str(port), "--workers", "2")
    with (
        pebble(tmp_path, challenge_port=port) as authority,
        serving_process(tmp_path, authority.toml(), *flags, **authority.environment) as node,
    ):
        first, second = (urlsplit(worker["ownGateway"]) for worker in node.where["workers"])
        assert (urlsplit(node.url).scheme, first.scheme) == ("wss", "wss")
        serial = poll_until(lambda: serial_or_none(authority, first.port), lambda: str(node.logs))
        assert read_serial(authority, second.port) == serial
        os.kill(node.where["workers"][0]["pid"], signal.SIGKILL)
        poll_until(lambda: node.logged("a worker has been replaced"))
        assert read_serial(authority, first.port) == serial
        assert authority.count_orders() == 1
        node.stop()


@pytest.mark.soak
def test_second_worker_answers_the_challenges_of_the_first_and_loads_the_renewal(tmp_path):
    port = free_port()
    with (
        pebble(tmp_path, challenge_port=port + 20, validity_seconds=9) as authority,  # the second worker's own port
        serving_process(
            tmp_path, authority.toml(), "--port", str(port), "--workers", "2", **authority.environment
        ) as node,
    ):
        poll_until(lambda: serial_or_none(authority, port + 20) or node.logged("cannot get a certificate"))
        if node.logged("cannot get a certificate"):  # the first worker has ordered before the second one listened
            node.reload()
        serial = poll_until(lambda: serial_or_none(authority, port + 20), lambda: str(node.logs))
        poll_until(lambda: serial_or_none(authority, port + 20) not in (serial, None), lambda: str(node.logs))
        node.stop()


@pytest.mark.soak
@needs_tinyproxy
async def test_requests_pass_the_proxy(site, tmp_path, monkeypatch):
    with tinyproxy(tmp_path) as proxy:
        async with site.front() as url:
            monkeypatch.setenv("https_proxy", proxy.url())
            monkeypatch.setenv("no_proxy", "")
            await site.get_certificate(directory=url.replace("127.0.0.1", OUTSIDE_HOST))


@pytest.mark.soak
@needs_hosts()
def test_node_at_port_443_gets_its_certificate_from_another_host(tmp_path):
    network = HostNetwork()
    try:
        network.add(1)
        network.add(2)
        where = {"host": network.address(2), "resolves_to": network.address(1), "before": network.command(2)}
        flags = ("--host", "0.0.0.0", "--port", "443")
        with (
            pebble(tmp_path, challenge_port=443, **where) as authority,
            serving_process(
                tmp_path, authority.toml(), *flags, before=network.command(1), **authority.environment
            ) as node,
            network.inside(1),
        ):
            poll_until(lambda: serial_or_none(authority, 443), lambda: str(node.logs))
            poll_until(lambda: "certificate" not in ask(node.http, "/readyz").text)
    finally:
        network.close()
