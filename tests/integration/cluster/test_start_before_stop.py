"""A node's new process, with the old one's invitation and an empty state directory, starts before the old one is stopped."""

import asyncio
from collections.abc import Iterator
from contextlib import AsyncExitStack, ExitStack
from pathlib import Path

import pytest

from harness.clients.operator import ask
from harness.networks.ports import free_port
from harness.processes.cluster import ClusterNode, ProcessCluster, open_room_at, process_cluster
from harness.processes.command import palaver_in_process
from harness.processes.formation import poll_until_formed
from harness.processes.process import TOLERATES_STALLS, NodeProcess, serving_process
from harness.services.nats import nats_server, needs_nats
from harness.suite.waiting import poll_until
from integration.cluster.test_copied_disks import DISPLACED, advice_of, copy_disk, readiness
from palaver.client import connect
from palaver.cluster.membership.authority import Authority

pytestmark = pytest.mark.timeout(300)
REPLACES = ("--set", "cluster.start_before_stop=true")


class Deployment:
    """Cluster whose nodes have their invitations in secrets. The processes of one node differ in their state directories."""

    def __init__(self, cluster: ProcessCluster) -> None:
        self.cluster = cluster
        authority = Authority.create(cluster.directory / "authority", "palaver")
        self._invitations = {name: authority.invite(name=name, ttl_seconds=365 * 86_400).token() for name in "abc"}

    def start(self, node: str, process: str, *flags: str, **options) -> ClusterNode:
        # A displaced process has bound no gossip port.
        others = [other.gossip for other in self.cluster.alive if other.gossip and not other.gossip.endswith(":0")]
        seeds = [part for address in others for part in ("--join", address)]
        secret = {"PALAVER_CLUSTER__INVITATION": self._invitations[node], **TOLERATES_STALLS}
        return self.cluster.start(process, *seeds, *flags, join=False, **options, **secret)


@pytest.fixture(params=["gossip", pytest.param("nats", marks=[needs_nats, pytest.mark.soak])])
def deployment(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Deployment]:
    with ExitStack() as stack:
        flags = ("--set", "gateway.drain_seconds=0.5")
        if request.param == "nats":
            flags += ("--set", f"cluster.nats={stack.enter_context(nats_server(tmp_path)).url}")
        yield Deployment(stack.enter_context(process_cluster(tmp_path, "", *flags)))


def poll_until_ready(node: ClusterNode) -> None:
    poll_until(lambda: readiness(node.http) == "ok\n", lambda: readiness(node.http))


async def test_old_process_drains_only_for_an_empty_disk_with_the_setting(
    deployment: Deployment, tmp_path: Path
) -> None:
    old, other = deployment.start("a", "old", *REPLACES), deployment.start("b", "other")
    assert other.view()["voters"] == ["old"], "without a handover of this vote, the cluster would lose its majority"

    copy_disk(tmp_path, "old")
    copy, waiting = deployment.start("a", "copy", *REPLACES, forms=False), deployment.start("a", "waiting", forms=False)
    assert "start_before_stop" not in advice_of(copy)
    assert "set cluster.start_before_stop = true" in advice_of(waiting)
    assert waiting.running.logged(f"needs attention: {DISPLACED}")[0]["event"].endswith("start_before_stop = true")
    copy.running.stop()
    waiting.running.stop()
    assert readiness(old.http) == "ok\n"

    async with AsyncExitStack() as stack:
        clients = []
        rooms = [open_room_at(old), *(f"meeting-{number}" for number in range(5))]
        for room in rooms:
            client = await stack.enter_async_context(connect(old.running.url, old.running.token("ada", "moderator")))
            await client.join(room)
            await client.call("updateRoom", attributes={"topic": "budget"})
            clients.append(client)
        lease = await clients[0].call("claim", name="wheel")
        sessions = {session["id"] for session in old.get("/v1/sessions?cluster=true")["sessions"]}
        assert rooms[0] in old.rooms() and len(sessions) == 6

        new = await asyncio.to_thread(deployment.start, "a", "new", *REPLACES, forms=False)
        await asyncio.to_thread(poll_until_ready, new)
        assert old.running.logged("draining")
        assert [ask(old.http, path).status for path in ("/readyz", "/livez")] == [503, 200]
        assert "stop this process" in str(old.get("/v1/node")["attention"])
        await asyncio.to_thread(old.running.stop)
        await asyncio.to_thread(poll_until_formed, lambda: [new.running, other.running])

        for client in clients:
            assert (await client.call("roomInfo"))["room"]["attributes"] == {"topic": "budget"}
        assert {session["id"] for session in new.get("/v1/sessions?cluster=true")["sessions"]} == sessions
        assert (await clients[0].call("claim", name="wheel"))["number"] >= lease["number"]
    assert not [entry for node in (old, new, other) for entry in node.running.logs if entry["level"] == "error"]


@pytest.mark.parametrize("deployment", ["gossip"], indirect=True)
def test_old_process_keeps_serving_if_it_is_the_only_seed(deployment: Deployment) -> None:
    old = deployment.start("a", "old")
    new = deployment.start("a", "new", *REPLACES, forms=False)
    assert "add another running member to cluster.seeds" in advice_of(new)
    assert readiness(old.http) == "ok\n" and not old.running.logged("draining")


@pytest.mark.soak
def test_replaced_process_never_takes_its_place_back_while_the_new_one_runs(deployment: Deployment) -> None:
    other = deployment.start("b", "other")
    old = deployment.start("a", "old", *REPLACES, "--http-port", str(free_port()))
    new = deployment.start("a", "new", *REPLACES, forms=False)
    poll_until_ready(new)
    poll_until(lambda: len(old.running.logged("serving")) == 2, seconds=120)
    assert "stop the other process" in advice_of(old)
    assert readiness(new.http) == "ok\n" and not new.running.logged("draining")

    new.running.stop()
    poll_until_formed(lambda: [old.running, other.running])
    poll_until_ready(old)


@pytest.mark.soak
def test_all_workers_of_a_machine_drain_for_its_new_process(tmp_path: Path) -> None:
    authority = tmp_path / "authority"
    palaver_in_process("cluster", "init", "--authority", str(authority))
    invitation = palaver_in_process("cluster", "invite", "--name", "a", "--workers", "2", "--authority", str(authority))
    with process_cluster(tmp_path) as cluster, ExitStack() as stack:
        other = cluster.invite("b", authority)

        def start(process: str) -> NodeProcess:
            (tmp_path / process).mkdir()
            flags = ("--workers", "2", "--gossip-port", "0", "--join", other.gossip, *REPLACES)
            secret = {"PALAVER_CLUSTER__INVITATION": invitation.strip(), "PALAVER_GATEWAY__DRAIN_SECONDS": "0.5"}
            return stack.enter_context(serving_process(tmp_path / process, "", *flags, **secret))

        old = start("old")
        poll_until_formed(lambda: [other.running, old])
        new = start("new")
        poll_until_formed(lambda: [other.running, new])
        poll_until(lambda: all(readiness(side_port) == "ok\n" for side_port in new.side_ports))
        assert len(old.logged("a new process with the same key replaces this one")) == 2
        old.stop()
