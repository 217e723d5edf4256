"""`palaver doctor` reports each misconfiguration with its remedy, using real files, ports, certificates and servers."""

import asyncio
import fcntl
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta

import pytest
import trustme

from harness.inputs.doctor import DoctorResult, DoctorSetup, doctor, doctor_process
from harness.processes.settings import KEY_ID
from harness.services.coturn import coturn, needs_coturn
from harness.services.nats import nats_server, needs_nats
from palaver.base.net.listening import LOW_PORT_ADVICE
from palaver.cluster import Authority
from palaver.cluster.membership.identity import Credentials, IdentityStore
from palaver.core import KeyManager


def test_doctor_reports_nothing_for_a_correct_setup(scene: DoctorSetup) -> None:
    scene.set_certificate(scene.trusted_authority().issue_cert("localhost"))
    scene.set("gateway.url=wss://localhost:8443/v1 gateway.origins=https://app.example")
    assert doctor(*scene.flags) == DoctorResult(0, [], [])
    assert not scene.state.exists(), "it only looks"


def test_doctor_accepts_a_port_held_by_systemd_socket_activation(scene: DoctorSetup) -> None:
    manager = scene.directory / "systemd"
    manager.symlink_to(os.path.realpath(sys.executable))
    listen = (
        "import socket; own = socket.create_server(('127.0.0.1', 0)); print(own.getsockname()[1], flush=True); input()"
    )
    with subprocess.Popen([manager, "-c", listen], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        scene.set(f"gateway.port={process.stdout.readline()}")
        assert doctor(*scene.flags) == DoctorResult(0, [], [])
        process.communicate("\n")


# --- mistakes ---


def certificate_that_has_ended(scene: DoctorSetup, group: str = "gateway") -> None:
    now = datetime.now(UTC)
    issued = scene.trusted_authority().issue_cert(
        "localhost", not_before=now - timedelta(9), not_after=now - timedelta(2)
    )
    scene.set_certificate(issued, group)


def certificate_that_ends_soon(scene: DoctorSetup, group: str = "gateway") -> None:
    scene.set_certificate(
        scene.trusted_authority().issue_cert("localhost", not_after=datetime.now(UTC) + timedelta(5, 60)),
        group,
    )


def certificate_of_the_side_port_that_has_ended(scene: DoctorSetup) -> None:
    certificate_that_has_ended(scene, "http")


def certificate_of_the_side_port_that_ends_soon(scene: DoctorSetup) -> None:
    certificate_that_ends_soon(scene, "http")


def certificate_for_another_name(scene: DoctorSetup) -> None:
    scene.set_certificate(scene.trusted_authority().issue_cert("old.example"))
    scene.set("gateway.url=wss://localhost/v1")


def certificate_without_its_chain(scene: DoctorSetup) -> None:
    scene.set_certificate(scene.trusted_authority().create_child_ca().issue_cert("localhost"), part=slice(1))


def whole_chain_of_a_private_authority(scene: DoctorSetup) -> None:
    scene.set_certificate(trustme.CA().create_child_ca().issue_cert("localhost"))


def chain_in_the_wrong_order(scene: DoctorSetup) -> None:
    scene.set_certificate(
        scene.trusted_authority().create_child_ca().issue_cert("localhost"), part=slice(None, None, -1)
    )


def key_of_another_certificate(scene: DoctorSetup) -> None:
    authority = trustme.CA()
    scene.set_certificate(authority.issue_cert("localhost"), key_of=authority.issue_cert("localhost"))


def file_where_state_should_be(scene: DoctorSetup) -> None:
    scene.state.write_text("")
    scene.state /= "below"


def secret_that_others_may_read(scene: DoctorSetup) -> None:
    scene.state.mkdir()
    (scene.state / "devkey").write_text("a secret")
    (scene.state / "devkey").chmod(0o644)


def state_of_another_node(scene: DoctorSetup) -> None:
    scene.state.mkdir()
    lock = scene.stack.enter_context((scene.state / "node.lock").open("w"))
    fcntl.flock(lock, fcntl.LOCK_EX)


def invite(scene: DoctorSetup, seconds: int, public_key: bytes | None = None, seeds: Sequence[str] = ()) -> None:
    authority = Authority.create(scene.directory / "authority", "palaver")
    invitation = authority.invite(name="", ttl_seconds=seconds, seeds=seeds, public_key=public_key)
    scene.set(f"cluster.enabled=true cluster.port=0 cluster.invitation={invitation.token()}")


def seed_of_an_invitation_that_is_down(scene: DoctorSetup) -> None:
    invite(scene, 365 * 86_400, seeds=[f"127.0.0.1:{scene.silent_port()}"])


def invitation_that_has_run_out(scene: DoctorSetup) -> None:
    invite(scene, -60)


def invitation_that_runs_out_soon(scene: DoctorSetup) -> None:
    invite(scene, 30 * 86_400 + 60)


def stored_ticket_that_has_expired(scene: DoctorSetup) -> None:
    """The invitation's file was deleted after the first start, as the manual advises."""
    store = IdentityStore(scene.state / "cluster")
    authority = Authority.create(scene.directory / "authority", "palaver")
    store.save(Credentials.of(authority.invite(name="", ttl_seconds=-60, public_key=store.keys().public_key)))
    scene.set(f"{CLUSTER} cluster.invitation=file:{scene.directory / 'deleted'}")


def invitation_for_another_node(scene: DoctorSetup) -> None:
    invite(scene, 365 * 86_400, KeyManager().public_key)


CLUSTER = "cluster.enabled=true cluster.port=0"
NATS = "nats://somebody:whatever@127.0.0.1:SILENT"
PAGE = "gateway.origins=https://app.example"
MISTAKES: dict[str | Callable[[DoctorSetup], None], tuple[str, str]] = {
    "gateway.port=TAKEN": (f"taken by process {os.getpid()} (", "stop it, or set another gateway.port"),
    "http.host=192.0.2.1 http.port=7881": (
        "cannot listen on 192.0.2.1",
        "set http.host to an address of this machine",
    ),
    certificate_that_has_ended: ("it has expired", "get a new one"),
    certificate_that_ends_soon: ("expires in 5 days", "renew it"),
    certificate_of_the_side_port_that_has_ended: ("http.tls_certificate", "get a new one"),
    certificate_of_the_side_port_that_ends_soon: ("http.tls_certificate", "renew it"),
    certificate_for_another_name: ("it is not for localhost", "get one for that name"),
    certificate_without_its_chain: ("intermediate certificates are missing", "store the whole chain"),
    whole_chain_of_a_private_authority: ("the authority is private", "SSL_CERT_FILE"),
    chain_in_the_wrong_order: ("is number 2 in its file", "move it to the front"),
    key_of_another_certificate: ("the key belongs to another", "use two files that were created together"),
    f"gateway.url=ws://192.0.2.1:7880/v1 media.embedded=false {PAGE}": (
        "only let a page of",
        "terminate TLS in a proxy",
    ),
    "gateway.trusted_proxies=127.0.0.1": ("gateway.url is empty behind a proxy", "invitation links"),
    f"gateway.url=wss://localhost/v1 {PAGE}": (
        "all clients count as one address",
        "add the address of the proxy",
    ),
    "gateway.trusted_proxies=127.0.0.1 gateway.ping_ms=90000 gateway.url=ws://localhost/v1": (
        "close connections that are silent for 60 s",
        "proxy_read_timeout",
    ),
    "media.addresses=127.0.0.1 media.port=TAKEN": ("over UDP and TCP: it is taken", "set another port"),
    "media.addresses=192.0.2.1 media.engine=native": (
        "media cannot use 192.0.2.1",
        "must be addresses of this machine",
    ),
    "gateway.url=ws://203.0.113.7/v1 media.addresses=127.0.0.1": (
        "to 127.0.0.1, which is only reachable in this network",
        "set media.advertise",
    ),
    "media.turn_servers=turn:127.0.0.1:SILENT media.turn_secret=a-secret": (
        "does not answer (Connection refused)",
        "start the server",
    ),
    "media.ice_servers=stun:127.0.0.1:SILENT": ("does not answer (Connection refused)", "media.ice_servers"),
    "media.stun_server=stun:127.0.0.1:SILENT": ("over IPv4 failed (Connection refused)", "allow outgoing UDP"),
    "auth.keys.prod=hunter2": ("(it has 7 bytes)", "must be a secret of at least 32 bytes"),
    f"auth.keys.prod={'1234' * 10}": ("4 different characters", "openssl rand -base64 32"),
    "auth.keys.prod=${THE_SECRET_THAT_SIGNS_OUR_TOKENS}": (
        "the name of a variable instead of its value",
        "set the secret in the environment",
    ),
    "auth.jwks=http://127.0.0.1:SILENT/jwks.json": (
        "are refused",
        "make the source reachable from this machine",
    ),
    file_where_state_should_be: ("the state directory cannot be used", "set node.state_dir"),
    secret_that_others_may_read: ("other users can read it", "chmod 600"),
    state_of_another_node: (f"another node (process {os.getpid()}", "choose another directory"),
    f"{CLUSTER} cluster.seeds=127.0.0.1:SILENT": ("no seed answers", "start one of them"),
    seed_of_an_invitation_that_is_down: ("no seed answers", "start one of them"),
    f"webhooks.urls=http://127.0.0.1:SILENT/a-secret webhooks.key={KEY_ID}": (
        "is unreachable (Connection refused)",
        "make sure that the server runs",
    ),
    f"auth.ask=http://127.0.0.1:SILENT/a-secret auth.ask_key={KEY_ID}": (
        "and whoever joins is refused",
        "make sure that the application runs",
    ),
    f"events.nats={NATS}": (
        "no server can be used (nats://127.0.0.1:",
        "start one, correct the address",
    ),
    "tracing.endpoint=http://127.0.0.1:SILENT/v1/traces": (
        "does not answer (Connection refused), so there are no traces",
        "start the collector",
    ),
    f"cluster.enabled=true cluster.nats={NATS}": (
        "so this node would be alone",
        "start one, correct the address",
    ),
    f"{CLUSTER} cluster.invitation=file:/none": ("cluster.invitation", "cannot be read: No such file"),
    invitation_that_has_run_out: ("cluster.invitation has expired", "palaver cluster invite"),
    invitation_that_runs_out_soon: ("expires in 30 days", "palaver cluster invite"),
    stored_ticket_that_has_expired: ("ticket of this node for its cluster has expired", "palaver cluster invite"),
    invitation_for_another_node: ("is for another node", "palaver cluster invite --key"),
    f"{CLUSTER} cluster.admission=authorities": ("this node has no ticket", "palaver cluster invite"),
}
"""Settings, or what makes more of it → what is said of the mistake: its cause, and its cure."""


@pytest.mark.parametrize("mistake", MISTAKES, ids=lambda mistake: getattr(mistake, "__name__", mistake))
def test_doctor_reports_a_misconfiguration_with_its_remedy(
    scene: DoctorSetup, mistake: str | Callable[[DoctorSetup], None]
) -> None:
    mistake(scene) if callable(mistake) else scene.set(mistake)
    told = doctor(*scene.flags)
    (message,) = told.errors or told.warnings
    cause, cure = MISTAKES[mistake]
    assert cause in message
    assert cure in message


@needs_nats
def test_doctor_reports_nats_without_jetstream_or_a_stream(scene: DoctorSetup) -> None:
    with nats_server(scene.directory) as server:
        scene.set(f"events.nats={server.url}")
        assert "start the server with --jetstream" in doctor(*scene.flags).errors[0]
    with nats_server(scene.directory, "--jetstream", "--store_dir", str(scene.directory)) as server:
        scene.set(f"events.nats={server.url}")
        assert "nats stream add palaver-events" in doctor(*scene.flags).errors[0]


@needs_nats
def test_doctor_reports_missing_nats_permissions_only_if_the_node_needs_them(scene: DoctorSetup) -> None:
    """Nodes say and hear what is below the cluster's name; for events it is enough to publish."""
    accounts = scene.directory / "accounts.conf"
    accounts.write_text(
        """authorization { users = [
            { user: node, password: one, permissions: { publish: "palaver.ours.>", subscribe: "palaver.ours.>" } }
            { user: events, password: two, permissions: { publish: "palaver-events.>", subscribe: "_INBOX.>" } }
        ] }"""
    )
    flags = ("--config", str(accounts), "--jetstream", "--store_dir", str(scene.directory))
    with nats_server(scene.directory, *flags) as server:
        where = server.url.removeprefix("nats://")
        node, events = f"nats://node:one@{where}", f"nats://events:two@{where}"
        scene.set(f"cluster.enabled=true cluster.name=ours cluster.nats={node} events.nats={events}")
        assert doctor(*scene.flags) == DoctorResult(0, [], [])
        scene.set("cluster.name=theirs")
        assert 'subscription to "palaver.theirs.' in doctor(*scene.flags).errors[0]


@needs_coturn
@pytest.mark.usefixtures("programs")
async def test_doctor_reports_a_turn_secret_mismatch(scene: DoctorSetup) -> None:
    async with coturn(scene.directory) as (host, port):
        scene.set(f"media.turn_servers=turn:{host}:{port} media.turn_secret=not-that-of-coturn")
        (message,) = (await asyncio.to_thread(doctor, *scene.flags)).errors
    assert re.search(r"refuses the credentials that clients receive \(401( Unauthorized)?\)", message)
    assert "media.turn_secret must equal its static-auth-secret" in message


POOR_MACHINE = """
mount -t tmpfs -o size=64k tmpfs state
head -c 65536 /dev/zero > state/full
ip link set lo up
echo 128 > /proc/sys/net/core/somaxconn
ulimit -n 100
exec setpriv --bounding-set=-net_bind_service "$@"
"""


@pytest.mark.skipif(
    os.geteuid() != 0 or not all(map(shutil.which, ("unshare", "setpriv", "ip"))),
    reason="needs root, util-linux and iproute2",
)
def test_doctor_reports_insufficient_system_resources(scene: DoctorSetup) -> None:
    """In namespaces of its own: a full disk, a low port that is not for this user, few files, a short backlog."""
    scene.state.mkdir()
    scene.set("gateway.port=443")
    told = doctor_process(scene, "unshare", "--net", "--mount", "sh", "-ec", POOR_MACHINE, "sh")
    assert [each.partition(": ")[2] for each in told.errors] == [
        f"not permitted; run the node as the service of docs/one-server.md, or {LOW_PORT_ADVICE}",
        "the state directory cannot be used: No space left on device; "
        "set node.state_dir to a writable directory, or use --state-dir",
    ]
    files, backlog = told.warnings
    assert "100 files here, which is enough for 68 clients" in files
    assert "LimitNOFILE" in files
    assert "queues at most 128 new connections" in backlog
    assert "sysctl -w net.core.somaxconn=4096" in backlog
