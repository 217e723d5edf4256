"""Test of an upgrade during calls: a cluster with nodes of an earlier release and of this one, whose nodes are replaced in turn.

    make upgrade-test                       # from the last release, as in CI
    make upgrade-test FROM=ee884b5a         # release 0.7, whose nodes are refused
    make upgrade-test FROM=HEAD~50

`make upgrade-test` also runs the longer tests of mixed clusters, tests/soak/test_upgrade_*.py.
"""

import asyncio
import json
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, asynccontextmanager
from itertools import product
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import aiohttp
import pytest

from harness.clients.operator import ADMIN_TOKEN
from harness.networks.ports import free_port
from harness.processes.cluster import ClusterNode, ProcessCluster, kill_together, process_cluster
from harness.processes.command import palaver, run
from harness.processes.process import TOLERATES_STALLS
from harness.releases import caller, listener
from harness.releases.earlier_release import chosen_release, earlier_python, is_refused, missing_history
from harness.rtc.spanning_rooms import wait_for_video
from harness.rtc.video_measurements import joined_client, longest_freeze, send_video, without_ice_timeout
from harness.suite.suites import for_release
from harness.suite.waiting import poll_until
from palaver.cli.local_node import OLDER_RELEASE
from palaver.client import Client, connect

FROM = chosen_release()
TODAY = Path(sys.executable)
NO_BALANCER = "handshakes are refused: this node drains"
"""Start of an expected warning: clients without a load balancer first reconnect to the node that is shutting down."""
COMMANDS = (
    *("members", "rooms", "rooms call", "top --once", "monitor --no-follow", "rtt", "reachability"),
    *("invite call", "invite call --list", "leave"),
)
LOAD_FIELDS = {"lag_seconds", "causes"}
"""Fields of the warnings about a lagging event loop and about overload, which tests in other processes can cause."""

pytestmark = [pytest.mark.timeout(1_800)]  # the first test may have to build the earlier release
needs_shared_rooms = pytest.mark.skipif(is_refused(FROM), reason="nodes of that release are refused")


@pytest.fixture(scope="module")
def earlier() -> Path:
    if reason := missing_history():
        pytest.skip(reason)
    return earlier_python(FROM)


class Site:
    """Cluster whose nodes were invited by an authority. `said` has the warnings and errors in the logs of all nodes."""

    def __init__(self, directory: Path, cluster: ProcessCluster, stack: ExitStack) -> None:
        self.cluster = cluster
        self.authority = ("--authority", str(directory / "authority"))
        self.flags: tuple[str, ...] = ()
        """Further flags of the nodes that start from now on."""
        self._stack = stack
        self._port_flags: dict[str, tuple[str, ...]] = {}
        self._started: list[ClusterNode] = []

    def invite(self, name: str, python: Path, *, forms: bool = True) -> ClusterNode:
        invitation = self.cluster.directory / f"{name}.invitation"
        invitation.write_text(palaver("cluster", "invite", "--name", name, *self.authority, python=python))
        self._port_flags[name] = ("--port", str(free_port()), "--set", f"cluster.port={free_port()}")
        return self.start(name, python, forms=forms)

    def replace(self, name: str, python: Path) -> ClusterNode:
        """Stop a node as an operator does, and start another release with the same state directory and ports."""
        before = self.cluster.nodes[name]
        before.running.stop()
        node = self.start(name, python)
        assert node.node_id == before.node_id
        return node

    def start(self, name: str, python: Path, *, forms: bool = True) -> ClusterNode:
        invitation = f"cluster.invitation=file:{self.cluster.directory / name}.invitation"
        flags = ("--set", invitation, "--set", "media.port=0", *self._port_flags[name], *self.flags)
        node = self.cluster.start(name, *flags, python=python, forms=forms, **TOLERATES_STALLS)
        self._started.append(node)
        return node

    def call(
        self, node: ClusterNode, identity: str, python: Path, program: str = caller.__file__
    ) -> subprocess.Popen[str]:
        """Start a client of the given release that joins a call at the node."""
        command = (str(python), "-P", program, node.running.url, node.running.token(identity), "call")
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)
        assert process.stdout is not None
        assert process.stdout.readline() == "in\n"
        return process

    @property
    def said(self) -> list[dict[str, Any]]:
        return [
            entry
            for node in self._started
            for entry in node.running.logs
            if entry["level"] in ("warning", "error") and not entry["event"].startswith(NO_BALANCER)
            if LOAD_FIELDS.isdisjoint(entry)
        ]


@pytest.fixture
def site(tmp_path: Path, earlier: Path) -> Iterator[Site]:
    media = ("--set", "media.embedded=true", "--set", "media.addresses=127.0.0.1")
    with ExitStack() as stack, process_cluster(tmp_path, "", *media) as cluster:
        site = Site(tmp_path, cluster, stack)
        palaver("cluster", "init", "--name", "site", *site.authority, python=earlier)
        yield site


def banned(node: ClusterNode) -> set[str]:
    return {ban["identity"] for ban in node.get("/v1/bans")["bans"]}


@needs_shared_rooms
def test_a_rolling_upgrade_keeps_calls_running(site: Site, earlier: Path) -> None:
    cluster = site.cluster
    a, b, c = site.invite("a", earlier), site.invite("b", earlier), site.invite("c", TODAY)
    for python in (earlier, TODAY):  # each release's command works with nodes of both releases
        for node in (a, c):
            shown = palaver("members", "--json", "--url", node.http, "--admin-token", ADMIN_TOKEN, python=python)
            assert {each["name"] for each in json.loads(shown)} == {"a", "b", "c"}
    people = [
        site.call(node, f"{node.name} {python is TODAY}", python) for python in (earlier, TODAY) for node in (a, b, c)
    ]
    a.post("/v1/bans", {"identity": "mallory"})
    palaver("cluster", "keys", "rotate", *site.authority, "--url", b.http, "--admin-token", ADMIN_TOKEN)
    for node in (a, b, c):
        poll_until(lambda node=node: sum(event["kind"] == "credentials" for event in node.events()) == 2)

    site.replace("a", TODAY)
    site.replace("b", TODAY)

    for node in cluster.alive:
        poll_until(lambda node=node: banned(node) == {"mallory"})
    poll_until(lambda: len(cluster.nodes["a"].get("/v1/rooms/call/participants")["participants"]) == len(people))
    (_,) = cluster.owners("call")
    for process in people:
        process.terminate()
        met = json.loads(process.communicate()[0])
        assert met["refused"] == []
        assert met["afresh"] == 0, "no client has lost its session"
    assert site.said == []


@pytest.mark.release
@needs_shared_rooms
def test_a_cluster_on_loopback_is_upgraded_during_a_call_and_then_refuses_other_users(
    site: Site, earlier: Path
) -> None:
    cluster = site.cluster
    ports = {name: ("--port", str(free_port()), "--set", "media.embedded=false") for name in "abc"}
    for name in "abc":
        cluster.start(name, *ports[name], "--set", "cluster.admission=open", python=earlier, **TOLERATES_STALLS)
    people = [site.call(node, node.name, TODAY) for node in cluster.alive]
    for name in "abc":
        cluster.nodes[name].running.stop()
        cluster.start(name, *ports[name])
    poll_until(lambda: {node.view()["admission"] for node in cluster.alive} == {"authorities"})
    poll_until(lambda: len(cluster.nodes["a"].get("/v1/rooms/call/participants")["participants"]) == len(people))
    for process in people:
        process.terminate()
        assert json.loads(process.communicate()[0])["afresh"] == 0, "no client has lost its session"
    stranger = cluster.start("d", *ports["a"][2:], forms=False, TMPDIR=str(cluster.directory))
    poll_until(lambda: "refuses this node" in str(stranger.get("/v1/node").get("attention")))


@pytest.mark.release
@needs_shared_rooms
async def test_quiet_clients_of_both_releases_get_keepalives_and_leave_a_frozen_node(site: Site, earlier: Path) -> None:
    owner = site.invite("a", earlier)
    site.invite(
        "c", TODAY
    )  # the successor, because a frozen one would delay the resumes by the long link timeout of tests
    async with connect(owner.running.url, owner.running.token("speaker")) as speaker, aiohttp.ClientSession() as http:
        await speaker.join("call")
        home = await asyncio.to_thread(site.invite, "b", TODAY)
        listeners = [
            await asyncio.to_thread(site.call, home, name, python, listener.__file__)
            for name, python in (("old", earlier), ("new", TODAY))
        ]
        async with http.ws_connect(home.running.url, protocols=["palaver.v1", "palaver.reset"]) as socket:
            join = {"room": "call", "token": home.running.token("witness")}
            await socket.send_json({"jsonrpc": "2.0", "id": 1, "method": "join", "params": join})
            assert "result" in await socket.receive_json(timeout=30)
            for _ in range(2):
                assert (await socket.receive_json(timeout=30))["method"] == "socketKeepalive"
        await speaker.call("audioLevel", level=0.2, holdMs=1000)
        home.running.process.send_signal(signal.SIGSTOP)
        try:
            for process in listeners:
                for count in ("1\n", "0\n"):
                    assert await asyncio.wait_for(asyncio.to_thread(process.stdout.readline), 30) == count
        finally:
            home.running.process.send_signal(signal.SIGCONT)
            for process in listeners:
                process.kill()  # ends a thread that still reads


@asynccontextmanager
async def held_lease(holder: Client, rival: Client) -> AsyncIterator[None]:
    """Check that a client keeps a lease during the block, and that the next holder gets a higher fencing number."""
    number = (await holder.call("claim", name="wheel"))["number"]
    yield
    assert (await holder.call("claim", name="wheel", number=number))["number"] == number
    await holder.call("release", name="wheel")
    assert (await rival.call("claim", name="wheel"))["number"] > number


def test_each_cli_command_works_against_a_node_of_the_earlier_release(site: Site, earlier: Path) -> None:
    node = site.invite("a", earlier)
    asked = ("--url", node.http, "--admin-token", ADMIN_TOKEN)
    process = site.call(node, "alice", earlier)
    for command in COMMANDS:
        done = run(*command.split(), *asked)
        assert done.returncode == 0 or OLDER_RELEASE in done.stderr, (command, done)
    done = run("doctor", "--state-dir", str(site.cluster.directory / "a" / "state"))
    assert done.stdout.startswith("node "), done
    assert "the check failed" not in done.stdout
    process.terminate()


@pytest.mark.soak  # the next test also waits for video after each step
@needs_shared_rooms
@without_ice_timeout
async def test_video_continues_after_each_step_of_a_rolling_upgrade(site: Site, earlier: Path) -> None:
    a, _, c = (site.invite(name, earlier) for name in "abc")
    async with joined_client(a, "alice") as alice, joined_client(c, "bob") as bob:
        there, back = await send_video(alice, bob), await send_video(bob, alice)
        for name in "abc":
            await asyncio.to_thread(site.replace, name, TODAY)
            await wait_for_video([there, back])
        assert site.said == []


@pytest.mark.default_timeouts  # a holder must reconnect within 0.8 s
@needs_shared_rooms
@pytest.mark.parametrize("names", ["abc", *for_release("ab")])
@pytest.mark.parametrize("is_expected", [True, *for_release(False)])
async def test_a_call_and_a_lease_last_through_a_rolling_upgrade_and_the_downgrade(
    site: Site, earlier: Path, names: str, is_expected: bool
) -> None:
    first, *_, last = (site.invite(name, earlier) for name in names)
    site.flags = ("--set", f"cluster.expected_machines={len(names) if is_expected else 0}")
    async with joined_client(first, "alice") as alice, joined_client(last, "bob") as bob:
        video = await send_video(alice, bob)
        async with held_lease(alice, bob):
            # Two machines cannot go back at once: a client that has resumed at the only running node knows no other one yet.
            for python, name in product((TODAY, earlier) if len(names) > 2 else (TODAY,), names):
                await asyncio.to_thread(site.replace, name, python)
                await wait_for_video([video])
    assert len({node.view()["leader"] for node in site.cluster.alive}) == 1
    assert [entry for entry in site.said if "votes" in entry["event"]] == []


@pytest.mark.release
@needs_shared_rooms
async def test_two_of_three_nodes_grant_leases_after_an_upgrade_without_any_running_node(
    site: Site, earlier: Path
) -> None:
    kill_together([site.invite(name, earlier).running for name in "abc"])
    site.flags = ("--set", "cluster.expected_machines=3")
    assert site.start("a", TODAY, forms=False).view()["missingVoters"] == ["b", "c"]
    async with joined_client(site.start("b", TODAY), "alice") as alice:
        assert (await alice.call("claim", name="wheel"))["number"]
    assert site.start("c", TODAY).view()["voters"] == ["a", "b", "c"]


@pytest.mark.release
@needs_shared_rooms
@pytest.mark.parametrize("survivor", "ac")
def test_neither_release_is_a_majority_alone_in_the_middle_of_an_upgrade(
    site: Site, earlier: Path, survivor: str
) -> None:
    for name in "abc":
        site.invite(name, earlier)
    for name in "ab":
        site.replace(name, TODAY)
    node = site.cluster.nodes[survivor]
    kill_together([other.running for other in site.cluster.alive if other is not node])
    poll_until(lambda: "2 of 3 missing" in str(node.get("/v1/node").get("attention")))


@pytest.mark.release
@pytest.mark.measured_gaps(seconds=5)
@needs_shared_rooms
async def test_video_freezes_for_less_than_five_seconds_during_a_rolling_upgrade(site: Site, earlier: Path) -> None:
    a, _, c = site.invite("a", earlier), site.invite("b", earlier), site.invite("c", TODAY)
    async with joined_client(a, "alice") as alice, joined_client(c, "bob") as bob:
        there, back = await send_video(alice, bob), await send_video(bob, alice)
        for name in "ab":
            replacing = asyncio.create_task(asyncio.to_thread(site.replace, name, TODAY))
            while not replacing.done():
                assert max(await asyncio.gather(longest_freeze(there, 15), longest_freeze(back, 15))) < 5.0
            await replacing
        assert site.said == []


@needs_shared_rooms
def test_a_node_keeps_its_bans_across_a_downgrade_and_an_upgrade(site: Site, earlier: Path) -> None:
    a = site.invite("a", TODAY)
    site.invite("b", TODAY)
    a.post("/v1/bans", {"identity": "mallory"})
    assert banned(site.replace("a", earlier)) == {"mallory"}
    assert banned(site.replace("a", TODAY)) == {"mallory"}
    assert site.said == []


@pytest.mark.release  # needs FROM, and CI accepts no skip
@pytest.mark.skipif(not is_refused(FROM), reason="nodes of that release are accepted")
def test_a_node_that_skips_a_release_serves_nobody_and_names_the_release_to_install(site: Site, earlier: Path) -> None:
    old, before = site.invite("a", earlier), site.invite("b", earlier)
    old.post("/v1/bans", {"identity": "mallory"})
    poll_until(lambda: banned(before) == {"mallory"})
    before.running.stop()
    new = site.start("b", TODAY, forms=False)
    advice = "install release 0.8 here and on all other nodes first"
    poll_until(lambda: advice in str(new.get("/v1/node")["attention"]))
    with pytest.raises(HTTPError, match="503"):
        urlopen(f"{new.http}/readyz")
    diagnosis = run("doctor", "--state-dir", str(site.cluster.directory / "b" / "state")).stdout
    assert advice in " ".join(diagnosis.split())
    assert "firewall" not in diagnosis

    upgraded = site.replace("a", TODAY)
    site.call(upgraded, "alice", earlier)
    site.call(new, "bob", TODAY)
    assert len(new.get("/v1/rooms/call/participants")["participants"]) == 2
    assert banned(upgraded) == banned(new) == {"mallory"}
    assert {"joining", "release"}.isdisjoint(issue["kind"] for issue in new.get("/v1/node")["attention"])
