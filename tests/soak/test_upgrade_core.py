"""A `ClusterDriver` of an earlier release, in its own process, in one cluster with drivers of this release.

`make upgrade-test` runs these tests. `EARLIER_CORE=…/bin/python` names an existing build of the earlier release.
"""

import ast
import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from harness.networks.host_network import HostNetwork, needs_hosts
from harness.releases import core_member
from harness.releases.earlier_release import chosen_release, earlier_python
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.core import AsyncCluster, BroadcastReceived, Hidden, Joined, KeyManager, MessageReceived
from unit.core.conftest import CLUSTER, Make, Node, cluster_of
from unit.core.conftest import node as node

TAGS = [{"role": "cache"}, {"large": "x" * 16_000}]

pytestmark = [pytest.mark.release, pytest.mark.timeout(1_800)]


class EarlierMember:
    """Process with harness/releases/core_member.py."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process
        self.node_id: str = self.evaluate("driver.node_id")

    def evaluate(self, expression: str) -> Any:
        assert self.process.stdin is not None and self.process.stdout is not None
        print(expression, file=self.process.stdin, flush=True)
        return ast.literal_eval(self.process.stdout.readline())

    def await_agreement(self, *members: Node) -> None:
        """Wait until all have the same view, in which this member is alive."""
        for member in members:
            member.await_(
                lambda driver=member.driver: (  # type: ignore[misc]
                    driver.status(self.node_id) == "alive" and driver.root() == self.evaluate("driver.root()")
                )
            )


StartEarlier = Callable[..., EarlierMember]


@pytest.fixture
def earlier(tmp_path: Path) -> Iterator[StartEarlier]:
    """Yield a function that starts a member of the earlier release, whose state directory is `tmp_path`."""
    python = os.environ.get("EARLIER_CORE") or earlier_python(chosen_release())
    with ExitStack() as stack:

        def start(*seeds: Node, keys: KeyManager | None = None) -> EarlierMember:
            private_key = (keys or KeyManager()).get_private_key().hex()
            arguments = CLUSTER, private_key, str(tmp_path), *(seed.driver.address for seed in seeds)
            # -P keeps the modules of the harness from shadowing others.
            process = subprocess.Popen(
                [python, "-P", core_member.__file__, *arguments],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
            )
            return EarlierMember(stack.enter_context(process))

        yield start


def test_gossip_broadcasts_arrive_once_in_both_directions_between_old_and_new_releases(
    node: Make, earlier: StartEarlier
) -> None:
    origin, reader = cluster_of(node(), node())
    old = earlier(origin)
    old.await_agreement(origin, reader)
    ours, theirs = ([bytes([number]) * size for number in range(10)] for size in (850, 10))
    for new_payload, old_payload in zip(ours, theirs, strict=True):
        origin.driver.broadcast(new_payload)
        old.evaluate(f"driver.broadcast({old_payload!r})")
    assert origin.driver.flush(TIMEOUT_SECONDS) == []
    origin.await_(lambda: len(origin.events(BroadcastReceived)) >= 10 and old.evaluate("len(received)") >= 10)
    reader.await_(lambda: len(reader.events(BroadcastReceived)) >= 20)
    assert origin.driver.leave(TIMEOUT_SECONDS)
    old.await_agreement(reader)
    assert old.evaluate("received") == ours
    assert origin.payloads(BroadcastReceived) == theirs
    received = reader.events(BroadcastReceived)
    assert [event.payload for event in received if event.origin != old.node_id] == ours
    assert [event.payload for event in received if event.origin == old.node_id] == theirs


async def test_broadcasts_with_topics_do_not_disturb_a_member_without_topics(earlier: StartEarlier) -> None:
    async with AsyncExitStack() as stack:
        old = earlier()
        options: dict[str, Any] = {"cluster": CLUSTER, "seeds": [old.evaluate("driver.address")], "join_timeout": None}
        reader, leaver, crasher = [await stack.enter_async_context(AsyncCluster(**options)) for _ in range(3)]
        subscription, payloads = reader.subscribe("a"), [bytes([number]) * 1_000 * number for number in range(60)]
        for sender in (leaver, crasher):
            for payload in payloads:
                await sender.broadcast(payload, topic="a")
            await sender.broadcast(b"plain")
            assert await sender.flush(TIMEOUT_SECONDS) == []
        assert await leaver.leave()
        crasher.driver.close()  # the reader then gossips the newest batch with topics
        assert [(await anext(subscription)).payload for _ in payloads * 2] == payloads * 2
        assert (await anext(subscription)).origin == crasher.node_id
        await wait_until(lambda: old.evaluate(f"driver.status({crasher.node_id!r})") == "dead", seconds=120)
        assert old.evaluate(f"driver.status({leaver.node_id!r})") == "left"
        assert old.evaluate("received") == [b"plain"] * 2
        assert old.evaluate("[driver.counters()[name] for name in ('refused', 'broadcasts_lost')]") == [0, 0]


def test_gossip_broadcast_sent_before_joining_reaches_a_seed_of_an_earlier_release(
    node: Make, earlier: StartEarlier
) -> None:
    old, origin = earlier(), node()
    origin.driver.start("127.0.0.1:0", seeds=[old.evaluate("driver.address")])
    origin.driver.broadcast(b"early")
    assert origin.driver.leave(TIMEOUT_SECONDS)
    origin.await_(lambda: old.evaluate("received") == [b"early"])


def test_member_of_an_earlier_release_passes_on_the_record_of_a_hidden_member(
    node: Make, earlier: StartEarlier
) -> None:
    witness = node(settings={"flaps_allowed": 0.01})
    _, member = cluster_of(witness, node())
    old = earlier(witness)
    old.await_agreement(witness, member)
    refused = old.evaluate("driver.counters()['refused']")
    for _ in range(2):
        member.driver.close()
        witness.await_(
            lambda id=member.driver.node_id: not witness.driver.member(id).hidden and not is_alive(witness, id)
        )
        member = node(member.keys).start(witness)
        member.await_(lambda member=member: member.events(Hidden))
    old.await_agreement(witness, member)
    newcomer = node()
    newcomer.driver.start("127.0.0.1:0", seeds=[old.evaluate("driver.address")])
    newcomer.await_(lambda: newcomer.events(Joined))
    assert newcomer.driver.member(member.driver.node_id).hidden
    assert old.evaluate("driver.counters()['refused']") == refused


def is_alive(observer: Node, node_id: str) -> bool:
    return observer.driver.status(node_id) == "alive"


def test_direct_messages_and_large_broadcasts_pass_between_releases(node: Make, earlier: StartEarlier) -> None:
    new = node().start()
    old = earlier(new)
    old.await_agreement(new)
    new.driver.broadcast(bytes(10_000))
    new.await_(lambda: old.evaluate("received") == [bytes(10_000)])
    new.driver.send(old.node_id, b"to the earlier release")
    assert new.driver.flush(TIMEOUT_SECONDS) == []
    old.evaluate("driver.broadcast(bytes(20_000))")
    assert new.await_event(BroadcastReceived).payload == bytes(20_000)
    old.evaluate(f"driver.send({new.driver.node_id!r}, b'to this release')")
    assert new.await_event(MessageReceived).payload == b"to this release"


def test_bulk_broadcasts_reach_each_release_with_a_cipher_that_it_has(node: Make, earlier: StartEarlier) -> None:
    origin, reader = cluster_of(node(), node())
    old = earlier(origin)
    old.await_agreement(origin, reader)
    payloads = [bytes([number]) * 65_536 for number in range(30)]
    for payload in payloads:
        origin.driver.broadcast(payload)
    reader.await_(lambda: len(reader.events(BroadcastReceived)) == 30 and old.evaluate("len(received)") == 30)
    assert old.evaluate("received == [bytes([number]) * 65_536 for number in range(30)]")
    assert old.evaluate("driver.counters()['refused']") == 0
    old.evaluate("[driver.broadcast(payload) for payload in received]")
    reader.await_(lambda: len(reader.events(BroadcastReceived)) == 60)
    assert reader.payloads(BroadcastReceived) == payloads * 2


@needs_hosts()
def test_member_of_an_earlier_release_gets_the_broadcasts_from_the_time_when_it_was_dead(
    node: Make, earlier: StartEarlier
) -> None:
    with closing(HostNetwork()) as network:
        network.add(1)
        with network.inside(1):
            origin, *_ = members = cluster_of(*(node() for _ in range(4)))
            old = earlier(origin)
        old.await_agreement(*members)
        port = old.evaluate("driver.address").rpartition(":")[2]
        chain = "table ip outage { chain c { type filter hook input priority 0;"
        network.run(1, "nft -f -", chain, f"th dport {port} drop", f"th sport {port} drop", "}", "}")
        origin.await_(lambda: origin.driver.status(old.node_id) == "dead")
        payloads = [bytes([number]) * 1_000 for number in range(100)]
        for payload in payloads:
            origin.driver.broadcast(payload)
        origin.driver.flush(TIMEOUT_SECONDS)
        network.run(1, "nft -f -", "delete table ip outage")
        origin.await_(lambda: old.evaluate("received") == payloads)


@pytest.mark.parametrize("tags", TAGS, ids=["small", "large"])
def test_gossip_tags_reach_a_member_that_joins_through_a_seed_of_an_earlier_release(
    node: Make, earlier: StartEarlier, tags: dict[str, str]
) -> None:
    owner, reader = node(tags=tags).start(), node()
    old = earlier(owner)
    old.await_agreement(owner)
    reader.driver.start("127.0.0.1:0", seeds=[old.evaluate("driver.address")])
    reader.await_(lambda: reader.sees(owner) and reader.known(owner).tags == tags)
    owner.driver.set_tags(tags | {"version": "2"})
    reader.await_(lambda: "version" in reader.known(owner).tags)
    old.await_agreement(owner, reader)
    assert old.evaluate("[member.status for member in driver.members()]") == ["alive"] * 3
    assert old.evaluate("driver.counters()['bad_signatures']") == 0


@pytest.mark.parametrize("tags", TAGS, ids=["small", "large"])
def test_state_directory_with_gossip_tags_opens_after_a_downgrade_and_again_after_an_upgrade(
    node: Make, earlier: StartEarlier, tmp_path: Path, tags: dict[str, str]
) -> None:
    other, first_run = cluster_of(node(tags=tags), node(tags=tags, state_dir=tmp_path))
    first_run.await_(lambda: first_run.known(other).tags == other.known(first_run).tags == tags)
    first_run.driver.close()
    old = earlier(keys=first_run.keys)
    old.await_agreement(other)
    assert other.known(first_run).tags == {}
    old.process.communicate()
    last_run = node(first_run.keys, state_dir=tmp_path).start()
    last_run.await_(lambda: last_run.sees(other) and last_run.known(other).tags == tags)
    other.await_(lambda: other.known(last_run).incarnation >= last_run.driver.incarnation)
    other.driver.send(last_run.driver.node_id, b"upgraded")
    assert other.driver.flush(TIMEOUT_SECONDS) == []
