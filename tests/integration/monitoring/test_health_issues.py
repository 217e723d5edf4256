"""Health issues of a node: each is provoked, and appears in the admin API, the doctor, metrics, alerts and the log."""

import asyncio
import gc
import os
import re
import resource
import shutil
import socket
import sqlite3
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, ExitStack, asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import trustme
from aiohttp import WSServerHandshakeError

from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import connected_client, joined_client
from harness.deployment.alerts import RULES, firing_alerts, needs_promtool
from harness.inputs.doctor import doctor
from harness.inputs.old_records import session_ends, store_entries
from harness.networks.unreachable_addresses import UNUSED_ADDRESS
from harness.processes.cluster import kill_together
from harness.processes.counters import assert_metrics
from harness.processes.node import RunningNode, running_node
from harness.processes.overload import overloaded
from harness.processes.process import serving_process
from harness.processes.settings import KEY_ID, SECRET, node_settings
from harness.services import tls
from harness.suite.suites import soak_for
from harness.suite.waiting import wait_until
from palaver.auth.tokens import mint
from palaver.base.net.acceptor import RESERVED_DESCRIPTORS
from palaver.cli.doctor.certificate import check as check_certificates
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.cluster import check_ticket
from palaver.cli.local_node import store_connection_info
from palaver.client import connect
from palaver.cluster import Authority, ClusterMember
from palaver.core import events as told
from palaver.errors import PalaverError
from palaver.media import engine_choice
from palaver.node import SignalingNode
from palaver.node.expiry import TICKET_WARNING_SECONDS, WARNING_SECONDS
from palaver.node.health import ISSUE_RULES, HealthIssue, HealthReport
from palaver.settings import ClusterSettings, Source, load

pytestmark = pytest.mark.uvloop

DOCS = Path(__file__).parents[3] / "docs/monitoring.md"
ALERTS = {
    "draining": "PalaverDrainForgotten",
    "joining": "PalaverNotReady",
    "displaced": "PalaverNotReady",
    "descriptors": "PalaverNotReady",
    "disk": "PalaverNotReady",
    "overload": "PalaverOverloaded",
    "busy": "PalaverBusy",
    "full": "PalaverFull",
    "certificate": "PalaverCertificateEnds",
    "state": "PalaverStateLost",
    "records": "PalaverRecordsEvicted",
    "settings": "PalaverSettingsBroken",
    "keys": "PalaverKeySetMissing",
    "tokens": "PalaverRefusesTokens",
    "clock": "PalaverClockWrong",
    "banned": "PalaverBanned",
    "expired": "PalaverNotReady",
    "ticket": "PalaverTicketsInvalid",
    "alone": "PalaverAlone",
    "parted": "PalaverNotReady",
    "majority": "PalaverNoMajority",
    "voters": "PalaverVoteLost",
    "name": "PalaverSameName",
    "app": "PalaverAppDiffers",
    "members": "PalaverUnreachable",
    "release": "PalaverLinksMissing",
    "links": "PalaverLinksMissing",
    "media": "PalaverMediaHindered",
    "connectivity": "PalaverMediaFail",
    "joins": "PalaverJoinsUndecided",
    "webhooks": "PalaverWebhooksWait",
    "nats": "PalaverBusAway",
    "tracing": "PalaverSpansLost",
    "refusals": "PalaverTurnsPagesAway",
    "recording": "PalaverRecordsNothing",
}
"""Each kind of trouble, and the alert that tells of it."""
LOOKED_AT = {
    "alone": "this node is alone; no seed has answered",
    "banned": "this node is banned from its cluster",
    "members": "1 member is out of reach: see that these nodes run",
    "links": "no link",
    "joins": "auth.ask: ",
    "webhooks": "webhooks.urls: ",
    "nats": "events.nats: ",
    "tracing": "tracing.endpoint",
}
"""What `palaver doctor` says where it looks for itself instead of repeating the node."""


Scene = AbstractAsyncContextManager[RunningNode]


def watched(**parts: Any) -> Scene:
    return running_node(**{"http": {"admin_token": ADMIN_TOKEN}, "media": {"embedded": False}, **parts})


async def attention(node: RunningNode) -> dict[str, dict[str, Any]]:
    """By kind."""
    report = (await node.ask("/v1/node")).json
    return {each["kind"]: each for each in report.get("attention", ())}


async def diagnosis(node: RunningNode, directory: Path) -> list[str]:
    """What `palaver doctor` says on the machine of the node."""
    with store_connection_info(str(directory), node.http, ADMIN_TOKEN):
        told = await asyncio.to_thread(doctor, "--state-dir", str(directory))
    return [*told.errors, *told.warnings]


async def troubled(node: RunningNode, kind: str) -> None:
    """Waits until the node has that trouble."""
    await wait_until(lambda: kind in {trouble.kind for trouble in node.node.health._find_issues()})


# --- scenes ---


@asynccontextmanager
async def draining(directory: Path) -> AsyncIterator[RunningNode]:
    async with watched() as node:
        node.node.begin_drain(0)
        yield node


@asynccontextmanager
async def descriptors(directory: Path) -> AsyncIterator[RunningNode]:
    """Only a few are left, which are not for clients."""
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    async with watched() as node:
        host, port = node.node.gateway_address
        # Earlier tests leave open descriptors with gaps between them. With the gaps filled, all reserved numbers are free.
        gc.collect()
        highest, fillers = max(map(int, os.listdir("/dev/fd"))), []
        while (free := os.dup(0)) <= highest:
            fillers.append(free)
        os.close(free)
        resource.setrlimit(resource.RLIMIT_NOFILE, (free + RESERVED_DESCRIPTORS, before[1]))
        try:
            _, writer = await asyncio.open_connection(host, port)
            yield node
            writer.close()
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, before)
            for descriptor in fillers:
                os.close(descriptor)


@asynccontextmanager
async def disk(directory: Path) -> AsyncIterator[RunningNode]:
    async with watched(state_dir=str(directory)) as node:
        webhooks = node.node.webhooks
        assert webhooks is not None
        await webhooks._journal_writer.read(lambda journal: journal._database.execute("PRAGMA query_only = ON"))
        async with joined_client(node, "alice"):
            yield node


@asynccontextmanager
async def overload(directory: Path) -> AsyncIterator[RunningNode]:
    with pytest.MonkeyPatch.context() as patch:
        for name in ("BEGIN_SECONDS", "MIN_OVERLOADED_SECONDS"):
            patch.setattr(f"palaver.node.overload.{name}", 0)
        async with watched() as node, overloaded(node):
            yield node
            assert (await node.ask("/readyz")).text.startswith("ok: the node is overloaded (memory")
            await assert_metrics(node.http, {'palaver_node_overload{cause="memory"}': 1})


@asynccontextmanager
async def busy(directory: Path) -> AsyncIterator[RunningNode]:
    """A node whose event loop lags for as long as the test looks at it."""

    async def block_loop() -> None:
        while True:
            if node.node.lag.seconds < 0.2:
                time.sleep(0.3)
            await asyncio.sleep(0.06)

    async with watched() as node:
        blocking = asyncio.create_task(block_loop())
        try:
            await wait_until(lambda: node.node.lag.seconds > 0.15)
            yield node
        finally:
            blocking.cancel()


@asynccontextmanager
async def full(directory: Path) -> AsyncIterator[RunningNode]:
    async with watched(limits={"sessions": 1}) as node, joined_client(node, "alice"):
        yield node


def certificate(directory: Path) -> Scene:
    soon = datetime.now(UTC) + timedelta(days=3, hours=1)
    return watched(gateway=tls.certificate(directory, trustme.CA(), not_after=soon))


@asynccontextmanager
async def state(directory: Path) -> AsyncIterator[RunningNode]:
    async with watched(state_dir=str(directory / "state")) as node:
        shutil.rmtree(directory / "state")
        yield node


@asynccontextmanager
async def records(directory: Path) -> AsyncIterator[RunningNode]:
    store_entries(directory / "state", session_ends(3, time.time()))
    async with watched(state_dir=str(directory / "state"), limits={"prepared": 1}) as node:
        await node.ask("/v1/rooms", "POST", {"id": "garden"})
        kind = '{kind="session ends"}'
        await assert_metrics(node.http, {f"palaver_records_evicted_total{kind}": 2, f"palaver_records_ended{kind}": 1})
        yield node


@asynccontextmanager
async def settings(directory: Path) -> AsyncIterator[RunningNode]:
    file = directory / "palaver.toml"
    sound = (
        f"[auth.keys]\n{KEY_ID} = '{SECRET}'\n[gateway]\nport = 0\n[http]\nport = 0\nadmin_token = '{ADMIN_TOKEN}'\n"
    )
    file.write_text(sound + "[media]\nembedded = false\n")
    async with running_node(load(file), Source(lambda: load(file), (file,))) as node:
        file.write_text(sound + "[media]\nembeded = false\n")
        await node.node.reloader.needs_reload()
        yield node


def keys(directory: Path) -> Scene:
    return watched(auth={"jwks": (f"http://{UNUSED_ADDRESS}/keys?key=hidden",)})


async def shows(node: RunningNode, token: str) -> None:
    """Twelve times, and is turned away."""
    for _ in range(12):
        with pytest.raises(PalaverError):
            async with connect(node.url, token) as client:
                await client.join("room")


@asynccontextmanager
async def tokens(directory: Path) -> AsyncIterator[RunningNode]:
    """The clock of the node, or that of whoever mints them, is two days off."""
    async with watched() as node:
        await shows(node, mint(KEY_ID, SECRET, identity="alice", now=time.time() + 2 * 86_400))
        yield node


@asynccontextmanager
async def long_tokens(directory: Path) -> AsyncIterator[RunningNode]:
    """An issuer puts many roles into them."""
    async with watched() as node:
        await shows(node, node.token("alice") + "x" * 5_000)
        yield node


@asynccontextmanager
async def banned(directory: Path) -> AsyncIterator[RunningNode]:
    async with watched(cluster={"enabled": True}) as node:
        node.node.cluster._handle(told.Stopped(0, "banned"))  # type: ignore[union-attr]
        yield node


def joining(directory: Path) -> Scene:
    return watched(cluster={"enabled": True, "seeds": (UNUSED_ADDRESS,)})


@asynccontextmanager
async def displaced(directory: Path) -> AsyncIterator[RunningNode]:
    """A second node uses the invitation of the first."""
    invitation = Authority.create(directory / "authority", "palaver").invite(name="a", ttl_seconds=365 * 86_400)
    cluster = {"enabled": True, "invitation": invitation.token()}
    async with (
        watched(cluster=cluster) as first,
        watched(cluster=cluster | {"seeds": (first.node.cluster.address,)}) as node,
    ):
        yield node


@asynccontextmanager
async def valid_and_expired(directory: Path) -> AsyncIterator[tuple[RunningNode, RunningNode]]:
    authority = Authority.create(directory / "authority", "palaver")

    def invited(name: str, ttl_seconds: int, *seeds: str) -> Scene:
        token = authority.invite(name=name, ttl_seconds=ttl_seconds, seeds=seeds).token()
        return watched(cluster={"enabled": True, "invitation": token})

    async with invited("a", 365 * 86_400) as first, invited("b", 3, first.node.cluster.address) as second:
        yield first, second


@asynccontextmanager
async def ticket(directory: Path) -> AsyncIterator[RunningNode]:
    async with valid_and_expired(directory) as (node, _):
        yield node


@asynccontextmanager
async def expired(directory: Path) -> AsyncIterator[RunningNode]:
    async with valid_and_expired(directory) as (_, node):
        yield node


@asynccontextmanager
async def alone(directory: Path) -> AsyncIterator[RunningNode]:
    """A node that has founded a cluster restarts with a silent seed."""
    async with watched(state_dir=str(directory), cluster={"enabled": True}):
        pass
    async with watched(state_dir=str(directory), cluster={"enabled": True, "seeds": (UNUSED_ADDRESS,)}) as node:
        yield node


@asynccontextmanager
async def name(directory: Path) -> AsyncIterator[RunningNode]:
    async with watched(cluster={"enabled": True}) as first:
        assert first.node.cluster is not None
        seeds = (first.node.cluster.address,)
        async with watched(cluster={"enabled": True, "seeds": seeds}) as second:
            await troubled(first, "name")
            yield second


def app(directory: Path) -> Scene:
    return watched(cluster={"enabled": True, "app": "school"})


@asynccontextmanager
async def clock(directory: Path) -> AsyncIterator[RunningNode]:
    """The clock of the second node is five minutes ahead."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("palaver.cluster.rooms.records.SYNC_SECONDS", 0.1)
        async with watched(cluster={"enabled": True}) as first:
            assert first.node.cluster is not None
            seeds = (first.node.cluster.address,)
            async with watched(cluster={"enabled": True, "seeds": seeds}) as second:
                second.node.plane.administration.wall = lambda: time.time() + 300
                yield second


@asynccontextmanager
async def media(directory: Path) -> AsyncIterator[RunningNode]:
    """Another program has the usual port."""
    with socket.create_server(("127.0.0.1", 0)) as other, pytest.MonkeyPatch.context() as patch:
        port = other.getsockname()[1]
        patch.setattr(engine_choice, "DEFAULT_PORT", port)
        async with watched(media={"port": port}) as node:
            yield node


@asynccontextmanager
async def joins(directory: Path) -> AsyncIterator[RunningNode]:
    asking = {"ask": f"http://{UNUSED_ADDRESS}/joins?key=hidden", "ask_key": KEY_ID}
    async with watched(auth=asking) as node:
        with pytest.raises(KeyError):
            async with joined_client(node, "alice"):
                pass
        yield node


@asynccontextmanager
async def webhooks(directory: Path) -> AsyncIterator[RunningNode]:
    """Events that wait since half an hour for one of two receivers on one machine."""
    hooks = {"urls": (f"http://{UNUSED_ADDRESS}/a?key=hidden", f"http://{UNUSED_ADDRESS}/b?key=hidden"), "key": KEY_ID}
    async with watched(state_dir=str(directory), webhooks=hooks) as node, joined_client(node, "alice"):
        pass
    with sqlite3.connect(directory / "events.sqlite") as journal:
        journal.execute("UPDATE events SET created = created - 1800")
        journal.execute("DELETE FROM pending WHERE url = ?", (hooks["urls"][0],))
    async with watched(state_dir=str(directory), webhooks=hooks) as node:
        yield node


def nats(directory: Path) -> Scene:
    return watched(events={"nats": f"nats://{UNUSED_ADDRESS}"})


@asynccontextmanager
async def bereaved(directory: Path, count: int, spared: int = 0, **parts: Any) -> AsyncIterator[RunningNode]:
    """A node with `count` members, of which all but `spared` were killed."""
    async with watched(cluster={"enabled": True}, **parts) as node:
        cluster = node.node.cluster
        assert cluster is not None
        others = []
        with ExitStack() as stack:
            for number in range(count):
                place = directory / str(number)
                place.mkdir()
                other = serving_process(place, "", "--join", cluster.address, "--gossip-port", "0")
                others.append(await asyncio.to_thread(stack.enter_context, other))
            await wait_until(lambda: len(node.node.rooms.statuses()) > count and node.node.rooms.is_formed)
            kill_together(others[spared:])
            yield node


def voters(directory: Path) -> Scene:
    return bereaved(directory, 2, spared=1)


def members(directory: Path) -> Scene:
    return bereaved(directory, 1)


def majority(directory: Path) -> Scene:
    return bereaved(directory, 2)


def parted(directory: Path) -> Scene:
    """To the last of three it looks as if it were on the smaller side of a cut."""
    return bereaved(directory, 2, rooms={"partition": "refuse"})


@asynccontextmanager
async def release(directory: Path) -> AsyncIterator[RunningNode]:
    """Another node announces no features, as release 0.2 does."""
    async with watched(cluster={"enabled": True}) as node:
        cluster = {"enabled": True, "seeds": (node.node.cluster.address,)}
        async with watched(node={"name": "old"}, cluster=cluster) as old:
            old.node.rooms.router.roster.set_status(features=frozenset())
            await troubled(node, "release")
            (told,) = (each for each in await diagnosis(node, directory) if "old" in each.split())
            assert "start it with this release" in told
            yield node


@asynccontextmanager
async def links(directory: Path) -> AsyncIterator[RunningNode]:
    """Gossip goes through, and nobody takes a link."""
    async with watched(cluster={"enabled": True}) as node:
        assert node.node.cluster is not None
        seeds = (node.node.cluster.address,)
        other = ClusterMember(ClusterSettings(port=0, seeds=seeds), name="other", directory=directory)
        await other.start()
        try:
            yield node
        finally:
            await other.close()


@asynccontextmanager
async def tracing(directory: Path) -> AsyncIterator[RunningNode]:
    async with (
        watched(tracing={"endpoint": f"http://{UNUSED_ADDRESS}/v1/traces"}) as node,
        joined_client(node, "alice"),
    ):
        yield node


@asynccontextmanager
async def refusals(directory: Path) -> AsyncIterator[RunningNode]:
    async with watched(gateway={"origins": ()}) as node:
        for _ in range(20):
            with pytest.raises(WSServerHandshakeError, match="403"):
                async with connected_client(node.url, origin="https://app.example"):
                    pass
        yield node


@asynccontextmanager
async def connectivity(directory: Path) -> AsyncIterator[RunningNode]:
    async with watched() as node, joined_client(node, "alice") as alice, joined_client(node, "bob") as bob:
        await alice.call("networkQuality", peer=bob.peer, connection="failed")
        await bob.call("networkQuality", peer=alice.peer, connection="failed")
        yield node


def recording(directory: Path) -> Scene:
    """Where the recordings are to go there is a file."""
    file = directory / "file"
    file.touch()
    return watched(recording={"folder": str(file)})


SCENES: dict[str, Callable[[Path], Scene]] = {kind: globals()[kind] for kind in ISSUE_RULES}
"""Each kind of trouble has one of its name above."""
FOR_SOAK = {
    *("expired", "ticket", "parted", "voters", "release", "links", "banned", "clock", "app"),
    *("busy", "records", "settings", "keys", "tokens", "webhooks", "tracing", "refusals"),
}
"""Kinds that take the same path to the reports as the others, which CI checks."""


@needs_promtool
@pytest.mark.parametrize("kind", soak_for(FOR_SOAK, SCENES))
async def test_each_node_health_issue_appears_in_admin_api_doctor_metrics_alerts_and_log(
    kind: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with watched() as well:
        before = (await well.ask("/metrics")).text
    async with SCENES[kind](tmp_path) as node:
        await troubled(node, kind)
        node.node.health.current_issues()
        node.node.health.wall_clock = lambda: time.time() + ISSUE_RULES[kind].report_after_seconds
        message = (await attention(node))[kind]["message"]
        assert "hidden" not in (await node.ask("/v1/node")).text, "no secret is told"
        told = await diagnosis(node, tmp_path)
        assert any(LOOKED_AT.get(kind, message) in each for each in told), told
        after = (await node.ask("/metrics")).text
        assert f'palaver_node_attention{{kind="{kind}"}} 1.0' in after
        assert ("palaver_node_ready 0.0" in after) == ISSUE_RULES[kind].refuses_clients
        assert ALERTS[kind] in firing_alerts(tmp_path, before, after)
        node.node.health.wall_clock = lambda: (
            time.time() + ISSUE_RULES[kind].report_after_seconds + ISSUE_RULES[kind].log_after_seconds
        )
        node.node.health.log_issues()
        assert caplog.text.count(f"needs attention: {message.partition(': ')[0]}: ") == 1


@needs_promtool
async def test_oversized_tokens_raise_the_health_issue_and_alert_for_refused_tokens(tmp_path: Path) -> None:
    async with watched() as well:
        before = (await well.ask("/metrics")).text
    async with long_tokens(tmp_path) as node:
        assert "gateway.max_message_bytes_before_auth" in (await attention(node))["tokens"]["message"]
        assert ALERTS["tokens"] in firing_alerts(tmp_path, before, (await node.ask("/metrics")).text)


async def test_doctor_blames_no_firewall_for_the_waiting_connections_of_an_overloaded_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("BEGIN_SECONDS", "MIN_OVERLOADED_SECONDS"):
        monkeypatch.setattr(f"palaver.node.overload.{name}", 0)
    with socket.create_server(("127.0.0.1", 0)) as backlog:
        async with watched(gateway={"url": f"ws://127.0.0.1:{backlog.getsockname()[1]}/v1"}) as node, overloaded(node):
            findings = " ".join(await diagnosis(node, tmp_path))
    assert "the node is overloaded" in findings
    assert "unreachable" not in findings


def test_each_kind_of_health_issue_has_an_alert() -> None:
    assert ALERTS.keys() == ISSUE_RULES.keys()
    assert set(ALERTS.values()) <= set(re.findall(r"alert: (\w+)", RULES.read_text()))
    rows = re.findall(r"^\| `(\w+)` \|.*\| `(Palaver\w+)`.*\|$", DOCS.read_text("utf-8"), re.MULTILINE)
    assert dict(rows) == ALERTS
    (not_ready,) = re.findall(r'palaver_node_attention\{kind=~"([a-z|]+)"\}', RULES.read_text())
    assert {*not_ready.split("|"), "draining"} == {kind for kind in ISSUE_RULES if ISSUE_RULES[kind].refuses_clients}
    thresholds = [int(days) * 86_400 for days in re.findall(r"< (\d+) \* 86400", RULES.read_text())]
    assert thresholds == [WARNING_SECONDS, TICKET_WARNING_SECONDS]


def test_reports_do_not_pause_when_a_lost_vote_becomes_a_lost_majority() -> None:
    kind, now = "voters", 0.0
    report = HealthReport(lambda: now)
    report.watch(lambda: [HealthIssue(kind, kind, "")])
    assert report.summary() is None
    kind, now = "majority", 20.0
    assert report.summary() == "majority"


async def test_healthy_node_reports_no_issues(tmp_path: Path) -> None:
    async with watched() as node:
        assert await attention(node) == {}
        assert (await node.ask("/readyz")).text == "ok\n"


async def test_health_issue_has_a_remedy_and_a_stable_start_time() -> None:
    async with watched() as node:
        node.node.begin_drain(0)
        first = await attention(node)
        assert first["draining"]["message"].startswith("the node is draining: ")
        assert (await attention(node))["draining"]["since"] == first["draining"]["since"]
        node.node.undrain()
        assert await attention(node) == {}


@pytest.mark.parametrize(("days_left", "is_reported"), [(5.9, False), (2, False), (1, True)])
async def test_certificate_of_six_days_is_only_reported_once_its_renewal_is_late(
    tmp_path: Path, days_left: float, is_reported: bool
) -> None:
    end = datetime.now(UTC) + timedelta(days=days_left)
    files = tls.certificate(tmp_path, trustme.CA(), not_before=end - timedelta(days=6), not_after=end)
    async with watched(gateway=files) as node:
        assert ("certificate" in await attention(node)) == is_reported
        findings = await check_certificates(CheckTarget(node_settings(http=files), tmp_path))
        assert any("expires" in finding.message for finding in findings) == is_reported


async def test_warnings_about_a_near_expiry_name_the_time_of_day(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    now = datetime.now(UTC)
    end = now + timedelta(hours=1)
    warning = f"expires on {end:%Y-%m-%d %H:%M:%S} UTC"
    files = tls.certificate(tmp_path, trustme.CA(), not_before=end - timedelta(days=6), not_after=end)
    async with watched(gateway=files):
        assert f"gateway.tls_certificate {warning}" in caplog.text
    (finding,) = check_ticket(end.timestamp(), now.timestamp())
    assert warning in finding.message


async def test_expiring_certificate_is_logged_at_startup_after_a_reload_and_daily(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    def warnings() -> int:
        return caplog.text.count("needs attention: gateway.tls_certificate expires on ")

    async with certificate(tmp_path) as node:
        assert warnings() == 1
        node.node.health.log_issues()
        assert warnings() == 1
        node.node.reloader.log_warnings()
        assert warnings() == 2
        node.node.health.wall_clock = lambda: time.time() + 86_400
        node.node.health.log_issues()
        assert warnings() == 3


async def test_isolated_node_reports_the_same_issue_in_readiness_and_admin_api(tmp_path: Path) -> None:
    async with alone(tmp_path) as node:
        message = (await attention(node))["alone"]["message"]
        assert (await node.ask("/readyz")).text == f"ok: {message.partition(': ')[0]}\n"


async def test_health_checks_work_before_the_node_has_joined_its_cluster() -> None:
    """The side port answers while the membership is still starting."""
    node = SignalingNode(node_settings(cluster={"enabled": True}))
    try:
        assert node.why_not_ready() == "the node has not joined its cluster yet (this node is starting)"
    finally:
        await node.close()
