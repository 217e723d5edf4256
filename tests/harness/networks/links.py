"""Test suite for implementations of `palaver.cluster.links.port.Links`.

A `LinkTestbed` starts processes with links. All processes run in the event loop of
the test, so nothing is read while the test does not await.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Protocol

import pytest

from palaver.cluster.links.port import MAX_MESSAGE_BYTES, Links, NodeIncarnation


class RecordingListener:
    """Listener that records all calls and checks their order against the port's contract."""

    def __init__(self, links: Links) -> None:
        self.links = links
        self.heard: dict[NodeIncarnation, list[bytes]] = {}
        self.linked_with: set[NodeIncarnation] = set()
        self.links_seen: list[NodeIncarnation] = []
        self.unlinked_from: list[NodeIncarnation] = []
        self.drained_by: list[NodeIncarnation] = []
        self.greets: Callable[[NodeIncarnation], None] = lambda member: None
        self.answers: Callable[[NodeIncarnation, bytes], None] = lambda member, message: None
        self.ended: Callable[[NodeIncarnation, bool], None] = lambda member, is_complete: None
        self._is_called = False
        links.listen(self)

    def linked(self, member: NodeIncarnation) -> None:
        with self._alone():
            assert member not in self.linked_with
            assert member.node not in {other.node for other in self.linked_with}, "another life is linked"
            assert member != self.links.me
            self.linked_with.add(member)
            self.links_seen.append(member)
            self.greets(member)

    def check_stall(self) -> None:
        pass

    def received(self, member: NodeIncarnation, messages: list[bytes]) -> None:
        with self._alone():
            assert member in self.linked_with
            assert messages
            self.heard.setdefault(member, []).extend(messages)
            for message in messages:
                self.answers(member, message)

    def drained(self, member: NodeIncarnation) -> None:
        with self._alone():
            assert member in self.linked_with
            self.drained_by.append(member)

    def unlinked(self, member: NodeIncarnation, is_complete: bool) -> None:
        with self._alone():
            self.linked_with.remove(member)
            self.unlinked_from.append(member)
            self.ended(member, is_complete)

    @contextmanager
    def _alone(self) -> Iterator[None]:
        assert not self._is_called, "called from within a call"
        self._is_called = True
        try:
            yield
        finally:
            self._is_called = False


class SenderProcess(Protocol):
    """Process that sends messages from `numbered_messages` as fast as the system accepts them."""

    member: NodeIncarnation

    async def kill(self) -> int:
        """Kill the process with SIGKILL. Return the last message number that the system had accepted."""


class LinkTestbed(Protocol):
    async def start(self, node: str) -> RecordingListener:
        """Start a process of a node. It replaces a running one as the node's next life."""

    async def talker(self) -> SenderProcess: ...

    async def until(self, holds: Callable[[], object]) -> None:
        """Let time pass until the condition holds."""


async def linked_pair(world: LinkTestbed) -> tuple[RecordingListener, RecordingListener]:
    a, b = await world.start("a"), await world.start("b")
    await world.until(lambda: a.linked_with and b.linked_with)
    assert a.linked_with == {b.links.me}
    assert b.linked_with == {a.links.me}
    return a, b


def numbered_messages(count: int, size: int = 8) -> list[bytes]:
    return [number.to_bytes(8, "big").ljust(size, b".") for number in range(count)]


class LinkContractTests:
    """Base class for tests of an implementation. The test module must define a fixture `world`."""

    async def test_inter_node_link_delivers_all_messages_once_and_in_order_in_both_directions(
        self, world: LinkTestbed
    ) -> None:
        a, b = await linked_pair(world)
        there, back = numbered_messages(3_000, 100), numbered_messages(2_000, 700)
        for batch in range(0, 3_000, 100):
            for message in there[batch : batch + 100]:
                assert a.links.send(b.links.me, message)
            for message in back[batch : batch + 100]:
                assert b.links.send(a.links.me, message)
            await world.until(lambda batch=batch: len(b.heard.get(a.links.me, ())) > batch)
        await world.until(lambda: len(b.heard[a.links.me]) >= 3_000 and len(a.heard[b.links.me]) >= 2_000)
        assert b.heard == {a.links.me: there}
        assert a.heard == {b.links.me: back}

    async def test_inter_node_link_delivers_messages_of_every_size_intact(self, world: LinkTestbed) -> None:
        a, b = await linked_pair(world)
        sizes = [0, 1, MAX_MESSAGE_BYTES, 5, (1 << 20) - 1, 1 << 20, (1 << 20) + 1, 3, 0]
        messages = [bytes([number]) * size for number, size in enumerate(sizes)]
        for message in messages:
            assert a.links.send(b.links.me, message)
        await world.until(lambda: len(b.heard.get(a.links.me, ())) == len(sizes))
        assert b.heard[a.links.me] == messages

    async def test_inter_node_link_rejects_an_oversized_message_and_stays_connected(self, world: LinkTestbed) -> None:
        a, b = await linked_pair(world)
        try:
            a.links.send(b.links.me, bytes(MAX_MESSAGE_BYTES + 1))
        except ValueError as error:
            assert str(MAX_MESSAGE_BYTES) in str(error)
        else:
            raise AssertionError("it was taken")
        assert a.links.send(b.links.me, b"short")
        await world.until(lambda: b.heard)
        assert b.heard == {a.links.me: [b"short"]}

    async def test_inter_node_link_allows_sending_a_reply_from_within_the_receive_callback(
        self, world: LinkTestbed
    ) -> None:
        a, b = await linked_pair(world)
        b.answers = lambda member, message: b.links.send(member, message + b"!") and b.links.flush(member)
        a.links.send(b.links.me, b"hello")
        await world.until(lambda: a.heard)
        assert a.heard == {b.links.me: [b"hello!"]}

    async def test_inter_node_link_delivers_all_messages_of_a_killed_process_before_reporting_the_disconnect(
        self, world: LinkTestbed
    ) -> None:
        witness = await world.start("a")
        talker = await world.talker()
        await world.until(lambda: len(witness.heard.get(talker.member, ())) > 500)
        witness.answers = lambda member, message: witness.links.send(member, message)  # unread when the process dies
        last = await talker.kill()
        await world.until(lambda: witness.unlinked_from)
        heard = witness.heard[talker.member]
        assert heard == numbered_messages(len(heard), len(heard[0]))
        assert len(heard) > last

    async def test_inter_node_link_flush_reports_backpressure_until_the_receiver_has_read_the_backlog(
        self, world: LinkTestbed
    ) -> None:
        a, b = await linked_pair(world)
        to = b.links.me
        assert a.links.flush(to)
        sent = []
        while a.links.flush(to):
            sent.append(len(sent).to_bytes(8, "big") * 8_000)
            assert a.links.send(to, sent[-1])
            assert len(sent) < 2_000, "the system takes everything"
        assert not a.drained_by
        await world.until(lambda: a.drained_by)
        assert a.links.flush(to)
        await world.until(lambda: len(b.heard.get(a.links.me, ())) == len(sent))
        assert b.heard[a.links.me] == sent
        assert a.drained_by == [to]

    async def test_inter_node_link_to_a_receiver_that_reads_too_slowly_is_closed_and_reconnected(
        self, world: LinkTestbed
    ) -> None:
        a, b = await linked_pair(world)
        to = b.links.me
        for _ in range(100):
            assert a.links.send(to, bytes(1 << 20)), "no link, and nobody was told"
        assert not a.links.flush(to)
        await world.until(lambda: a.unlinked_from)
        await world.until(lambda: b.unlinked_from and a.linked_with and b.linked_with)

    async def test_closing_an_inter_node_link_notifies_both_ends_and_a_new_link_is_established(
        self, world: LinkTestbed
    ) -> None:
        a, b = await linked_pair(world)
        a.links.send(b.links.me, b"goodbye")
        a.links.close(b.links.me, "a test")
        assert not a.unlinked_from
        await world.until(lambda: a.unlinked_from and b.unlinked_from)
        assert b.heard == {a.links.me: [b"goodbye"]}
        await world.until(lambda: a.linked_with and b.linked_with)
        assert a.links_seen == [b.links.me] * 2

    async def test_inter_node_link_allows_sending_and_closing_from_within_the_connect_callback(
        self, world: LinkTestbed
    ) -> None:
        a, b = await world.start("a"), await world.start("b")

        def greet(member: NodeIncarnation) -> None:
            assert a.links.send(member, bytes(10_000) + str(len(a.links_seen)).encode())
            a.links.flush(member)
            if len(a.links_seen) < 3:
                a.links.close(member, "a test")

        a.greets = greet
        await world.until(lambda: len(b.heard.get(a.links.me, ())) == 3)
        assert [message[10_000:] for message in b.heard[a.links.me]] == [b"1", b"2", b"3"]
        assert (len(a.unlinked_from), len(b.unlinked_from)) == (2, 2)

    async def test_restarted_node_reconnects_its_inter_node_link_with_a_higher_incarnation(
        self, world: LinkTestbed
    ) -> None:
        a, b = await linked_pair(world)
        before = a.links.me
        a = await world.start("a")
        assert a.links.me.node == before.node
        assert a.links.me.life > before.life
        await world.until(lambda: a.linked_with and a.links.me in b.linked_with)
        assert b.links_seen == [before, a.links.me]
        assert b.unlinked_from == [before]
        assert not b.links.send(before, b"to nobody")

    @pytest.mark.parametrize("dials", [False, True])
    async def test_refused_process_gets_no_inter_node_link_until_its_node_restarts(
        self, world: LinkTestbed, dials: bool
    ) -> None:
        pair = zip("ab", await linked_pair(world), strict=True)
        (name, refused), (_, strict) = sorted(pair, key=lambda named: named[1].links.me, reverse=not dials)
        strict.links.refuse(refused.links.me, "a test")
        assert not strict.unlinked_from
        await world.until(lambda: strict.unlinked_from and refused.unlinked_from)
        other = await world.start("c")
        for count in range(1, 4):  # the refused process has as much time to reconnect as this one
            await world.until(lambda count=count: other.links_seen.count(strict.links.me) == count)
            other.links.close(strict.links.me, "a test")
        assert strict.links.me not in refused.linked_with
        assert strict.links_seen.count(refused.links.me) == 1
        restarted = await world.start(name)
        await world.until(lambda: restarted.links.me in strict.linked_with)

    async def test_inter_node_links_form_a_full_mesh(self, world: LinkTestbed) -> None:
        witnesses = [await world.start(name) for name in "abcd"]
        members = {witness.links.me for witness in witnesses}
        await world.until(lambda: all(len(witness.linked_with) == 3 for witness in witnesses))
        for witness in witnesses:
            assert witness.linked_with == members - {witness.links.me}
