"""Tickets of running nodes expire or lose their key during a call, and the operator follows the advice."""

import asyncio
import re
import secrets
import signal
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from harness.clients.operator import ADMIN_TOKEN, ask, metrics
from harness.networks.ports import free_port
from harness.processes.clock_ahead import DAY, MovableClock, clock_environment
from harness.processes.cluster import ProcessCluster, process_cluster
from harness.processes.command import palaver_in_process, run
from harness.processes.formation import wait_until_formed
from harness.processes.node import running_node
from harness.services.nats import nats_server, needs_nats
from harness.suite.waiting import TIMEOUT_FACTOR, poll_until, wait_until
from palaver.client import Client, ClientError, RequestRefused, connect
from palaver.cluster import Authority
from palaver.cluster.links.tickets import GRACE_SECONDS
from palaver.core import ClusterDriver

pytestmark = [needs_nats, pytest.mark.timeout(600), pytest.mark.default_timeouts]
soak = pytest.mark.soak

SHORT = round(15 * TIMEOUT_FACTOR)
"""Lifetime of a ticket that expires soon after three nodes have formed a cluster, in seconds."""
YEAR = 365 * DAY
WRONG_ADVICE = re.compile("network|firewall|force-leave|reachability|start or replace|start the other")
TRANSPORTS = ["tcp", "nats"]
WITH_WORKERS = ["tcp-workers", "nats-workers"]


class Site:
    """Three invited machines that keep their ports, and their operator."""

    def __init__(self, cluster: ProcessCluster, workers: int) -> None:
        self.cluster, self.nodes, self.workers = cluster, cluster.nodes, workers
        self.authority = f"--authority={cluster.directory / 'authority'}"
        self._ports = {name: free_port() for name in "abc"}
        palaver_in_process("cluster", "init", self.authority)

    def state(self, name: str) -> Path:
        return self.cluster.directory / name / "state"

    def token_file(self, name: str) -> Path:
        return self.cluster.directory / f"{name}.token"

    def install(self, **ttl_seconds: int) -> None:
        for name, ttl in ttl_seconds.items():
            options = f"--name={name}", f"--ttl={ttl + 2 * SHORT * (self.workers - 1)}", f"--workers={self.workers}"
            self.token_file(name).write_text(palaver_in_process("cluster", "invite", self.authority, *options))
            self.start(name)
        self.cluster.wait_until_formed()

    def start(self, name: str, *more_flags: str, **variables: str) -> None:
        flags = [f"--port={self._ports[name]}", f"--set=cluster.invitation=file:{self.token_file(name)}"]
        flags += [f"--join={node.gossip}" for node in self.cluster.alive if node.gossip]
        self.cluster.start(name, *flags, *more_flags, join=False, forms=False, **variables)

    def restart(self, name: str, **variables: str) -> None:
        self.nodes[name].running.stop()
        self.start(name, **variables)

    def invite_again(self, name: str, file: Path) -> None:
        key = palaver_in_process("cluster", "id", f"--state-dir={self.state(name)}").strip()
        file.write_text(palaver_in_process("cluster", "invite", self.authority, "--key", key))

    def renew(self, name: str, file: Path | None = None) -> None:
        self.invite_again(name, file or self.state(name) / "invitation")
        self.nodes[name].running.reload()
        poll_until(lambda: "certificate" not in self.issues(name))

    def change_keys(self, *arguments: str) -> None:
        node = f"--url={self.nodes['a'].http}", f"--admin-token={ADMIN_TOKEN}"
        palaver_in_process("cluster", "keys", *arguments, self.authority, *node)

    def issues(self, name: str) -> dict[str, str]:
        reports = (ask(port, "/v1/node").json for port in self.nodes[name].running.side_ports)
        return {issue["kind"]: issue["message"] for report in reports for issue in report.get("attention", ())}

    def readiness(self, name: str) -> set[int]:
        return {ask(port, "/readyz").status for port in self.nodes[name].running.side_ports}

    def links(self) -> list[int]:
        return [int(metrics(node.http)["palaver_links_open"]) for node in self.nodes.values()]

    def opened_links(self, name: str) -> int:
        """Return how many links, direct or relayed, a node has opened since its start."""
        return sum(len(self.nodes[name].running.logged(f"opened {kind} link")) for kind in ("a", "an indirect"))

    def expect_issue(self, name: str, kind: str, text: str, status: int = 200) -> None:
        """Wait for an issue, which the doctor must repeat without blaming anything else."""
        poll_until(lambda: text in self.issues(name).get(kind, ""), lambda: f"{name}: {self.issues(name)}")
        poll_until(lambda: self.readiness(name) == {503 if kind in ("expired", "joining") else status})
        said = " ".join(run("doctor", f"--state-dir={self.state(name)}").stdout.split())
        assert text in said
        assert not WRONG_ADVICE.search(f"{said} {self.issues(name)}"), said

    def expect_all_expired(self, name: str) -> None:
        """Wait for the last expiry, and then for the issue. Tickets expire seconds apart, and the issues change with each."""
        text = "tickets of all running members have expired"
        poll_until(
            lambda: all(text in self.issues(node).get("ticket", "") for node in self.nodes),
            lambda: str([*map(self.issues, self.nodes)]),
        )
        self.expect_issue(name, "ticket", text)

    def expect_healthy(self) -> None:
        self.cluster.wait_until_formed()
        poll_until(lambda: not any(map(self.issues, "abc")), lambda: str([*map(self.issues, "abc")]))
        poll_until(lambda: all({*node.statuses().values()} == {"alive"} for node in self.nodes.values()))
        assert not any("exception" in entry for node in self.nodes.values() for entry in node.running.logs)


@pytest.fixture
def site(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Site]:
    workers = 2 if "workers" in request.param else 1
    with ExitStack() as stack:
        flags = [f"--workers={workers}"]
        if "nats" in request.param:
            flags.append(f"--set=cluster.nats={stack.enter_context(nats_server(tmp_path)).url}")
        yield Site(stack.enter_context(process_cluster(tmp_path, "", *flags, tolerates_stalls=False)), workers)


class Call:
    """One participant at each machine."""

    def __init__(self, clients: list[Client]) -> None:
        self.clients = clients
        self.disturbances: list[str] = []
        self._messages: list[str] = []
        for client in clients:
            client.on("message", lambda event: self._messages.append(event.params["data"]))
            for name in ("resumed", "rejoined", "peerLeft"):
                client.on(name, lambda event: self.disturbances.append(event.name))

    def holders(self) -> list[Client]:
        leases = ((client, client.room.leases.get("wheel")) for client in self.clients)
        return [client for client, lease in leases if lease is not None and lease.peer == client.room.you.id]

    async def compete(self) -> None:
        async def claim(client: Client) -> None:
            with suppress(ClientError):
                await client.call("claim", name="wheel", ttlMs=30_000, seconds=2)

        async def has_two_holders() -> bool:
            await asyncio.gather(*map(claim, self.clients))
            return len(self.holders()) > 1

        await wait_until(has_two_holders, seconds=600, pause=0.5)

    async def expect_one_room(self) -> None:
        """Wait until everybody's messages reach the others, and a new lease goes to exactly one participant."""

        async def works() -> bool:
            name = secrets.token_hex(4)
            with suppress(ClientError):
                for client in self.clients:
                    await client.call("sendMessage", topic="chat", data=name)
                claims = (client.call("claim", name=name, ttlMs=5_000) for client in self.clients)
                replies = await asyncio.gather(*claims, return_exceptions=True)
                refused = sum(isinstance(reply, RequestRefused) for reply in replies)
                granted = sum(isinstance(reply, dict) for reply in replies)
                assert granted <= 1
                return (granted, refused, self._messages.count(name), len(self.holders())) == (1, 2, 6, 1)
            return False

        await wait_until(works, lambda: f"{[client.state for client in self.clients]} {self._messages[-7:]}", pause=1)


@asynccontextmanager
async def running_call(site: Site) -> AsyncIterator[Call]:
    async with AsyncExitStack() as stack:
        clients = [connect(node.running.url, node.running.token(name)) for name, node in site.nodes.items()]
        for client in clients:
            await stack.enter_async_context(client)
            await client.join("call")
        call = Call(clients)
        competition = asyncio.create_task(call.compete())
        stack.callback(competition.cancel)
        await call.expect_one_room()
        yield call
        assert not competition.done(), "two participants have held one lease"


async def keep_talking(call: Call, seconds: float) -> None:
    end = time.monotonic() + seconds

    async def is_over() -> bool:
        await call.expect_one_room()
        return time.monotonic() > end

    await wait_until(is_over, seconds=seconds + 60, pause=2)


@pytest.mark.parametrize(
    ("site", "pause_seconds"),
    [("tcp", 0), *(pytest.param(variant, 70, marks=soak) for variant in (*TRANSPORTS, *WITH_WORKERS))],
    indirect=["site"],
)
async def test_expired_cluster_keeps_its_call_and_is_renewed_one_node_at_a_time(site: Site, pause_seconds: int) -> None:
    """The long pause outlasts the grace period, and the time in which gossip declares the last node dead."""
    site.install(a=SHORT, b=SHORT, c=SHORT)
    async with running_call(site) as call:
        holders = call.holders()
        await asyncio.to_thread(site.expect_all_expired, "a")
        await call.expect_one_room()
        await asyncio.to_thread(site.renew, "a")
        await asyncio.to_thread(site.expect_issue, "a", "ticket", "for b, c, renew the ticket")
        await asyncio.to_thread(site.expect_issue, "c", "expired", "the ticket of this node has expired")
        await call.expect_one_room()
        await asyncio.to_thread(site.renew, "b", site.token_file("b"))
        await keep_talking(call, pause_seconds)
        await asyncio.to_thread(site.renew, "c")
        await asyncio.to_thread(site.expect_healthy)
        await keep_talking(call, pause_seconds / 4)
        assert (call.disturbances, call.holders()) == ([], holders)
    site.restart("c")  # with the expired cluster.invitation
    site.expect_healthy()


@soak
@pytest.mark.parametrize("site", [*TRANSPORTS, *WITH_WORKERS], indirect=True)
async def test_call_ends_up_in_one_room_if_expired_nodes_are_renewed_by_restarts(site: Site) -> None:
    site.install(a=SHORT, b=SHORT, c=SHORT)
    async with running_call(site) as call:
        await asyncio.to_thread(site.expect_all_expired, "a")
        for name, expired in (("a", "b, c"), ("b", "c"), ("c", "")):
            site.invite_again(name, site.token_file(name))
            await asyncio.to_thread(site.restart, name)
            if expired:
                await asyncio.to_thread(site.expect_issue, name, "ticket", f"for {expired}, renew the ticket")
                await asyncio.to_thread(site.expect_issue, "c", "expired", "the ticket of this node has expired")
        await asyncio.to_thread(site.expect_healthy)
        await call.expect_one_room()


@soak
@pytest.mark.parametrize("site", TRANSPORTS, indirect=True)
def test_valid_node_opens_no_new_link_with_two_expired_members(site: Site) -> None:
    site.install(a=YEAR, b=SHORT, c=SHORT)
    poll_until(lambda: all("expired on" in site.issues(name)["certificate"] for name in "bc"))
    opened = site.opened_links("a")
    site.nodes["a"].process.send_signal(signal.SIGSTOP)
    poll_until(lambda: all(metrics(site.nodes[name].http)["palaver_links_open"] == 1 for name in "bc"))
    site.nodes["a"].process.send_signal(signal.SIGCONT)
    poll_until(lambda: "majority" in site.issues("a") or site.opened_links("a") > opened)
    assert site.opened_links("a") == opened
    site.expect_issue("a", "ticket", "for b, c, renew the ticket")
    site.expect_issue("b", "expired", "the ticket of this node has expired")
    assert (site.opened_links("a"), site.links()) == (opened, [0, 1, 1])
    for name in "bc":
        site.renew(name)
    site.expect_healthy()


@soak
@pytest.mark.parametrize("site", TRANSPORTS, indirect=True)
async def test_first_expired_node_loses_its_links_and_returns_when_all_have_expired(site: Site) -> None:
    later = SHORT + 3 * round(GRACE_SECONDS)
    site.install(a=later, b=later, c=SHORT)
    async with running_call(site) as call:
        await wait_until(lambda: site.links() == [1, 1, 0], pause=0.5)
        await asyncio.to_thread(site.expect_issue, "a", "ticket", "for c, renew the ticket")
        await asyncio.to_thread(site.expect_issue, "c", "expired", "the ticket of this node has expired")
        await wait_until(lambda: site.links() == [2, 2, 2], pause=0.5)
        await call.expect_one_room()
        await asyncio.to_thread(site.expect_all_expired, "c")
        for name in "cab":
            await asyncio.to_thread(site.renew, name)
        await asyncio.to_thread(site.expect_healthy)
        await call.expect_one_room()


@soak
@pytest.mark.parametrize("site", TRANSPORTS, indirect=True)
def test_node_with_a_ticket_of_a_revoked_key_gets_no_link_until_it_is_invited_again(site: Site) -> None:
    site.install(a=YEAR, b=YEAR, c=YEAR)
    site.nodes["c"].running.kill()
    # Over NATS, the links of a killed node end only after a time of silence.
    poll_until(lambda: all(metrics(site.nodes[name].http)["palaver_links_open"] == 1 for name in "ab"))
    old_key = Authority.open(site.cluster.directory / "authority").ledger.keys[0].id
    opened = site.opened_links("a")
    site.change_keys("rotate")
    site.change_keys("revoke", old_key)
    site.start("c")
    site.expect_issue("a", "ticket", "no new link with c; restart the nodes that have missed")
    site.expect_issue("c", "ticket", "no new link with a, b; restart the nodes that have missed")
    assert (site.opened_links("a"), site.links()) == (opened, [1, 1, 0])
    site.invite_again("c", site.token_file("c"))
    site.restart("c")
    site.expect_healthy()


@soak
@pytest.mark.parametrize("site", TRANSPORTS, indirect=True)
def test_new_node_joins_an_expired_cluster_only_after_its_renewal(site: Site) -> None:
    site.install(a=SHORT, b=SHORT)
    site.expect_all_expired("a")
    site.token_file("c").write_text(palaver_in_process("cluster", "invite", site.authority))
    port = free_port()
    site.start("c", *((f"--set=cluster.port={port}", f"--join=127.0.0.1:{port}") if site.nodes["a"].gossip else ()))
    site.expect_issue("c", "joining", "renew the ticket")
    for name in "ab":
        site.renew(name)
    site.expect_healthy()


@soak
@pytest.mark.parametrize("site", ["tcp", "tcp-workers"], indirect=True)
def test_stopped_node_with_an_expired_ticket_starts_with_the_invitation_in_its_state_directory(site: Site) -> None:
    site.install(c=SHORT)
    poll_until(lambda: "expired" in site.issues("c").get("certificate", ""), seconds=4 * SHORT)
    site.nodes["c"].running.stop()
    site.token_file("c").unlink()
    site.invite_again("c", site.state("c") / "invitation")
    site.start("c")
    assert "certificate" not in site.issues("c")


@soak
@pytest.mark.parametrize("site", ["tcp"], indirect=True)
def test_node_that_gossip_refuses_for_its_clock_is_reported_at_both_sides(site: Site, tmp_path: Path) -> None:
    site.install(a=YEAR, b=YEAR, c=YEAR)
    site.nodes["c"].running.kill()
    site.start("c", **clock_environment(tmp_path, DAY))
    site.expect_issue("a", "clock", "synchronize the clocks here and at c")
    site.expect_issue("c", "clock", "synchronize the clocks here and at a, b", 503)
    site.restart("c")
    site.expect_healthy()


@soak
@pytest.mark.parametrize("site", ["tcp"], indirect=True)
async def test_node_returns_without_a_restart_once_its_clock_is_corrected(site: Site, tmp_path: Path) -> None:
    def stall() -> None:
        process = site.nodes["c"].running.process
        process.send_signal(signal.SIGSTOP)
        try:
            poll_until(lambda: all({*site.nodes[name].statuses().values()} & {"unreachable", "dead"} for name in "ab"))
        finally:
            process.send_signal(signal.SIGCONT)

    clock = MovableClock(tmp_path)
    site.install(a=YEAR, b=YEAR, c=YEAR)
    site.restart("c", **clock.environment)
    site.expect_healthy()
    clock.shift(9 * 3_600)
    stall()
    site.expect_issue("a", "clock", "synchronize the clocks here and at c")
    site.expect_issue("c", "clock", "synchronize the clocks here and at a, b", 503)
    clock.shift(0)
    site.expect_healthy()
    stall()
    # Flap damping hides a member for up to a minute after repeated failures.
    poll_until(lambda: {*site.nodes["a"].statuses().values()} == {"alive"}, seconds=60 + 60 * TIMEOUT_FACTOR)
    site.expect_healthy()
    async with running_call(site) as call:
        await call.expect_one_room()


@soak
async def test_expired_nodes_keep_their_links_after_gossip_has_forgotten_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def forgetful_driver(*arguments: Any, settings: dict[str, float], **options: Any) -> ClusterDriver:
        """Create a driver whose records last seconds instead of hours."""
        return ClusterDriver(
            *arguments, settings=settings | {"resign_interval": 3, "record_age": 10, "partition_hold": 5}, **options
        )

    monkeypatch.setattr("palaver.cluster.membership.member.ClusterDriver", forgetful_driver)
    authority, nodes = Authority.create(tmp_path, "test"), []
    async with AsyncExitStack() as stack:
        for name in "abc":
            invitation = authority.invite(
                name=name, ttl_seconds=SHORT, seeds=[node.cluster.address for node in nodes[:1]]
            )
            started = running_node(
                cluster={"enabled": True, "invitation": invitation.token()}, media={"embedded": False}
            )
            nodes.append((await stack.enter_async_context(started)).node)
        await wait_until_formed(*nodes)
        await wait_until(lambda: all(len(node.cluster.driver.members()) == 1 for node in nodes), seconds=240)
        await wait_until_formed(*nodes)
        nodes[0].rooms.links.close(nodes[1].rooms.links.me, "the network has failed")
        await wait_until(lambda: nodes[0].rooms.links.link(nodes[1].rooms.links.me) is None)
        await wait_until(lambda: all(len(node.rooms.links.figures()) == 2 for node in nodes))
        for node in reversed(nodes):
            key = node.cluster.keeper.keys.public_key
            await node.cluster.renew(authority.invite(name="", ttl_seconds=YEAR, public_key=key))
        await wait_until(lambda: all(len(node.cluster.driver.members()) == 3 for node in nodes))
        await wait_until(lambda: not any(node.cluster.unheard or node.health.summary() for node in nodes))
        await wait_until_formed(*nodes)
