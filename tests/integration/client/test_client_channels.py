"""Channels between Python clients, on real connections and a real node."""

import asyncio
import random
import re
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

import pytest
from aioice import stun

from harness.clients.barrier import catch_up
from harness.processes.node import RunningNode, running_node
from harness.rtc.media import LOOPBACK, Sink, no_tasks_left
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Channel, ChannelError, ChannelMessage, Client, TestTone, connect
from palaver.client.channel_stream import MIN_WINDOW_BYTES, WINDOW_BYTES
from palaver.client.peer_call import PeerCall


class Member:
    """Client with the events of its channels."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.events: list[str] = []
        """Events in short: "open", or the reason of a close."""
        self.closes: list[Any] = []
        self.problems: list[str] = []
        client.on("channelOpen", lambda event: self.events.append("open"))
        client.on("channelClose", lambda event: (self.events.append(event["reason"]), self.closes.append(event)))
        client.on("problem", lambda event: self.problems.append(event["message"]))

    @property
    def id(self) -> str:
        return self.client.room.you.id

    @property
    def call(self) -> PeerCall:
        (call,) = self.client.media.calls.open.values()
        return call

    @property
    def sections(self) -> list[str]:
        return re.findall(r"(?m)^m=(\w+) [1-9]", self.call.pc.localDescription.sdp)

    async def hears(self) -> None:
        await wait_until(lambda: any(track.kind == "audio" for track in self.call.tracks))
        sink = Sink(next(track for track in self.call.tracks if track.kind == "audio"))
        try:
            await sink.wait_for_frames(3)
        finally:
            sink._task.cancel()


class Meeting:
    def __init__(self, node: RunningNode, stack: AsyncExitStack) -> None:
        self.node, self._stack, self._members = node, stack, list[Member]()

    async def join(self, name: str, **claims: Any) -> Member:
        client = connect(self.node.url, self.node.token(name, "r", **claims), addresses=LOOPBACK)
        self._members.append(member := Member(await self._stack.enter_async_context(client)))
        await client.join("r", call="p2p")
        await catch_up(*(other.client for other in self._members if other.client.state == "joined"))
        return member

    async def pair(self) -> tuple[Member, Member]:
        return await self.join("ada", role="owner"), await self.join("ben")


@asynccontextmanager
async def meeting() -> AsyncIterator[Meeting]:
    async with no_tasks_left(), running_node(media={"embedded": False}) as node, AsyncExitStack() as stack:
        async with asyncio.timeout(2 * TIMEOUT_SECONDS):
            yield Meeting(node, stack)


async def open_channels(*members: Member, name: str = "chat", **options: Any) -> list[Channel]:
    channels = [member.client.channel(name, **options) for member in members]
    await wait_until(lambda: all(len(channel.peers) == len(members) - 1 for channel in channels))
    return channels


async def read(channel: Channel, count: int) -> list[str | bytes]:
    return [(await anext(channel)).data for _ in range(count)]


async def exchange(*channels: Channel) -> None:
    for channel in channels:
        await channel.wait_for_peer()
        await channel.send("ping")
    assert [await read(channel, 1) for channel in channels] == [["ping"]] * len(channels)


@pytest.mark.parametrize("reliable", [True, False])
async def test_text_and_bytes_arrive_in_a_call_without_media_sections(reliable: bool) -> None:
    messages = ["", b"", "\ufeffgrüß " * 5000, random.Random(1).randbytes(50_000)]
    async with meeting() as room:
        ada, ben = await room.pair()
        at_ada, at_ben = await open_channels(ada, ben, reliable=reliable)
        for message in messages:
            await at_ada.send(message)
            received = await anext(at_ben)
            assert (received.peer, received.identity, received.data) == (ada.id, "ada", message)
        await at_ada.flush()
        assert (ada.sections, ben.sections, ada.problems + ben.problems) == (["application"], ["application"], [])


async def test_later_peers_open_and_leaves_and_kicks_close() -> None:
    async with meeting() as room:
        ada = await room.join("ada", role="owner")
        chat = ada.client.channel("chat")
        ben, cleo = await room.join("ben"), await room.join("cleo")
        at_ben, at_cleo = ben.client.channel("chat"), cleo.client.channel("chat")
        await wait_until(lambda: len(chat.peers) == 2)
        await chat.send("only for Cleo", to=[cleo.id])
        await chat.send("for all")
        assert (await read(at_ben, 1), await read(at_cleo, 2)) == (["for all"], ["only for Cleo", "for all"])
        await ben.client.leave()
        await wait_until(lambda: chat.peers == [cleo.id])
        await ada.client.call("kickUser", peer=cleo.id)
        assert [message async for message in at_cleo] == []
        await wait_until(lambda: not chat.peers)
        assert ada.events[:2] == ["open", "open"]
        assert [(event["peer"], event["unsentBytes"]) for event in ada.closes] == [(ben.id, 0), (cleo.id, 0)]
        assert [event["identity"] for event in ada.closes] == ["ben", "cleo"]
        with pytest.raises(ChannelError, match="not open to"):
            await chat.send("anybody?", to=[ben.id])


async def test_channel_opens_again_after_either_side_or_both_have_closed_it() -> None:
    async with meeting() as room:
        members = await room.pair()
        channels = await open_channels(*members)
        for closing in ([0], [1], [0, 1]):
            for member in members:
                member.events.clear()
            for index in closing:
                channels[index].close()
                channels[index] = members[index].client.channel("chat")
            await wait_until(lambda: all(member.events[-1:] == ["open"] for member in members))
            await exchange(*channels)
            assert [len(member.events) for member in members] == [2, 2]


@pytest.mark.parametrize("adding", [(0,), (0, 1), *for_soak((1,))], ids=str)
async def test_media_join_a_call_that_had_only_channels(adding: tuple[int, ...]) -> None:
    async with meeting() as room:
        members = await room.pair()
        channels = await open_channels(*members)
        await asyncio.gather(*(members[i].client.call_peer(members[1 - i].id, [TestTone()]) for i in adding))
        for index in adding:
            await members[1 - index].hears()
        await exchange(*channels)
        assert [(member.events, member.problems) for member in members] == [(["open"], [])] * 2


@pytest.mark.parametrize("first", [1, None, *for_soak(0)])
async def test_channels_join_a_call_with_media_on_its_connection(first: int | None) -> None:
    async with meeting() as room:
        members = ada, ben = await room.pair()
        ben.client.answer_calls(lambda call: [TestTone()])
        await (await ada.client.call_peer(ben.id, [TestTone()])).connected()
        connections = [member.call.pc for member in members]
        channels = []
        if first is not None:
            channels.append(members[first].client.channel("chat"))
            await wait_until(lambda: ada.call.carries_data and ben.call.carries_data)
        channels += [member.client.channel("chat") for index, member in enumerate(members) if index != first]
        await exchange(*channels)
        for member in members:
            await member.hears()
        assert ([member.call.pc for member in members], ada.problems + ben.problems) == (connections, [])


async def test_channel_and_track_that_are_added_at_the_same_moment_both_work() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        ben.client.answer_calls(lambda call: [])
        await (await ada.client.call_peer(ben.id)).connected()
        chat = ada.client.channel("chat")
        ben.call.send(TestTone(), TestTone())
        await wait_until(lambda: ada.sections.count("audio") == 2 and ada.call.carries_data)
        await exchange(chat, ben.client.channel("chat"))
        await ada.hears()
        assert ada.problems + ben.problems == []


async def test_offer_after_an_answer_with_a_new_connection_has_all_sections_and_leaves_none_to_cross_again() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        ben.client.answer_calls(lambda call: [TestTone()])
        await (await ada.client.call_peer(ben.id, [TestTone()])).connected()
        offers: list[list[str]] = []
        ben.client.on("transportOffer", lambda event: offers.append(re.findall(r"(?m)^m=(\w+)", event["sdp"])))
        ben.call._peer_identity = ("other",)  # so that Ben answers with a new connection, as a page that yields
        pc, chat = ada.call.pc, ada.client.channel("chat")
        await wait_until(lambda: ada.call.pc is not pc and ada.call.carries_data)
        await exchange(chat, ben.client.channel("chat"))
        await ada.hears()
        await ben.hears()
        assert (offers, ada.problems + ben.problems) == ([["audio", "video", "application"]] * 2, [])


async def test_later_handler_gets_the_call_that_a_channel_has_started() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        await open_channels(ada, ben)
        ben.client.answer_calls(lambda call: [TestTone()])
        await ada.hears()


async def test_replaced_connections_lose_and_repeat_nothing() -> None:
    messages = [random.Random(number).randbytes(20_000) for number in range(30)]
    async with meeting() as room:
        ada, ben = await room.pair()
        at_ada, at_ben = await open_channels(ada, ben)
        sending = asyncio.gather(*(channel.send(message) for channel in (at_ada, at_ben) for message in messages))
        received = []
        for member in (ada, ben):
            received += await read(at_ben, 3)
            pc, member.call.has_expired = member.call.pc, True
            member.call.on_change()
            await wait_until(lambda: ada.call.pc is not pc is not ben.call.pc and ben.call.state == "connected")  # noqa: B023
        assert (received + await read(at_ben, 24), await read(at_ada, 30)) == (messages, messages)
        await asyncio.gather(sending, at_ada.flush(), at_ben.flush())
        await exchange(at_ada, at_ben)
        assert (ada.events, ben.events, ada.sections) == (["open"], ["open"], ["application"])


async def test_slow_reader_stops_its_sender_and_cancelled_sends_leave_whole_messages() -> None:
    first, size = b"a" * (WINDOW_BYTES + 1), 2 * WINDOW_BYTES
    async with meeting() as room:
        ada, ben = await room.pair()
        at_ada, at_ben = await open_channels(ada, ben)
        await at_ada.send(first)
        begun, waiting = (asyncio.create_task(at_ada.send(letter * size)) for letter in (b"b", b"c"))
        await wait_until(lambda: at_ben.is_behind)
        (link,) = at_ben._links
        await wait_until(lambda: link._receiver._window_bytes > MIN_WINDOW_BYTES // 2, "pieces wait for the reader")
        await exchange(*await open_channels(ada, ben, name="other"))
        assert (begun.done(), len(at_ben._unread)) == (False, 1)
        for task in (begun, waiting):
            task.cancel()
        last = asyncio.create_task(at_ada.send("last"))
        assert await read(at_ben, 3) == [first, b"b" * size, "last"]
        await last


async def test_leaving_right_after_a_send_delivers_the_message() -> None:
    message = random.Random(1).randbytes(200_000)
    async with meeting() as room:
        ada, ben = await room.pair()
        at_ada, at_ben = await open_channels(ada, ben)
        reading = asyncio.create_task(read(at_ben, 1))
        await at_ada.send(message)
        await ada.client.leave()
        assert (await reading, ada.closes[0]["unsentBytes"]) == ([message], 0)


async def test_reader_that_leaves_right_after_a_message_has_acknowledged_it() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        at_ada, at_ben = await open_channels(ada, ben)
        await at_ada.send("bye")
        await anext(at_ben)
        await ben.client.leave()
        await at_ada.flush()


async def test_last_acknowledgement_arrives_before_the_leave_although_its_path_is_slower_than_the_node() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        at_ada, at_ben = await open_channels(ada, ben)
        association, handle = ada.call.pc.sctp, ada.call.pc.sctp._handle_data

        async def handle_late(packet: bytes) -> None:
            await asyncio.sleep(0.05)
            await handle(packet)

        association._handle_data = handle_late
        await at_ada.send("bye")
        await anext(at_ben)
        await asyncio.gather(at_ada.flush(), ben.client.leave())


async def test_leaving_warns_of_messages_that_are_never_acknowledged(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("palaver.client.channel.LINGER_SECONDS", 0.05)
    async with meeting() as room:
        ada, ben = await room.pair()
        at_ada, _ = await open_channels(ada, ben)
        ben.call.pc.drop_packets()
        await at_ada.send("unheard")
        await ada.client.leave()
        assert ada.closes[0]["unsentBytes"] == 7
        assert "has not acknowledged 7 bytes on the channel chat" in caplog.text


async def test_oversized_message_is_refused_with_the_name_of_the_limit_and_the_channel_opens_again() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        at_ada, at_ben = await open_channels(ada, ben, max_message_bytes=10)
        await at_ada.send(bytes(11))
        await wait_until(
            lambda: (ada.events, ben.events) == (["open", "refused", "open"], ["open", "too_large", "open"])
        )
        with pytest.raises(ChannelError, match=r"11 bytes .* max_message_bytes \(10\)"):
            await at_ada.flush()
        await exchange(at_ada, at_ben)
        await at_ada.flush()


async def test_channel_closes_with_a_demotion_and_opens_with_a_promotion() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        at_ada, at_ben = await open_channels(ada, ben)
        await ada.client.call("setRole", peer=ben.id, role="observer")
        await wait_until(lambda: not at_ada.peers and not at_ben.peers and ben.client.room.you.role == "observer")
        for channel, peer in ((at_ben, None), (at_ada, [ben.id])):
            with pytest.raises(ChannelError, match="ben lacks the grant canPublishData"):
                await channel.send("hello", to=peer)
        await ada.client.call("setRole", peer=ben.id, role="participant")
        await exchange(at_ada, at_ben)


async def test_receiver_drops_the_data_of_a_modified_client_that_ignores_its_demotion() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        at_ada, at_ben = await open_channels(ada, ben)
        ben.client.room.channel_obstacle = lambda peer="": ""
        await ada.client.call("setRole", peer=ben.id, role="observer")
        await at_ben.send("in spite of the demotion")
        await wait_until(lambda: ben.closes)
        assert "ben lacks the grant canPublishData" in ben.closes[0]["message"]
        at_ada.close()
        assert ([message async for message in at_ada], ada.events) == ([], ["open", "forbidden"])


async def test_data_needs_no_grant_for_media_and_a_peer_without_grants_for_data_keeps_its_media() -> None:
    async with meeting() as room:
        ada, ben = await room.join("ada"), await room.join("ben", canPublish=False, canPublishData=True)
        await exchange(*await open_channels(ada, ben))
        await ben.client.leave()
        await wait_until(lambda: not ada.client.room.peers)
        cleo = await room.join("cleo", canPublishData=False)
        with pytest.raises(ChannelError, match="cleo lacks the grant canPublishData"):
            await cleo.client.channel("chat").send("hello")
        await (await cleo.client.call_peer(ada.id, [TestTone()])).connected()
        await ada.hears()
        assert (ada.sections, ada.problems + cleo.problems) == (["audio", "video"], [])


async def test_rejected_section_for_data_leaves_the_media_of_the_call_alone() -> None:
    async with meeting() as room:
        ada, ben = await room.join("ada"), await room.join("ben", canPublishData=False)
        ada.client.room.channel_obstacle = lambda peer="": ""  # so that the node rejects the section
        ben.client.answer_calls(lambda call: [TestTone()])
        call = await ada.client.call_peer(ben.id, [TestTone()])
        ada.client.channel("chat")
        await wait_until(lambda: ada.problems)
        pc = call.pc
        call.send(TestTone())
        await wait_until(lambda: sum(track.kind == "audio" for track in ben.call.tracks) == 2)
        await ada.hears()
        assert (call.pc, ada.problems) == (pc, ["the peer has rejected the section for channels"])

        call._offers_data_at_once = call.has_expired = True  # so that the node rejects the section in a first offer
        call.on_change()
        await wait_until(lambda: call.pc is not pc and call.state == "connected")
        await ada.hears()
        await ben.hears()


async def test_channel_returns_after_a_hang_up_and_after_the_end_of_its_association(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("palaver.client.channels.CALL_DELAY_SECONDS", 0.2)
    monkeypatch.setattr("palaver.client.peer_call.SILENCE_CHECK_SECONDS", 0.1)
    async with meeting() as room:
        ada, ben = await room.pair()
        channels = await open_channels(ada, ben)
        await ada.call.pc.sctp.stop()
        await exchange(*channels)
        assert ada.events == ben.events == ["open"]
        await ada.call.close()
        await wait_until(lambda: ada.events == ben.events == ["open", "closed", "open"])
        await exchange(*channels)


async def test_connection_stays_although_a_full_queue_delays_the_consent_checks(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("aioice.ice.CONSENT_INTERVAL", 0.05)
    async with meeting() as room:
        ada, ben = await room.pair()
        channels = await open_channels(ada, ben)
        pair = ada.call.pc.sctp.transport.transport._connection._nominated[1]
        send_stun = pair.protocol.send_stun

        def send_late(message: Any, address: Any) -> None:
            delay = 0.6 if message.message_class == stun.Class.REQUEST else 0
            asyncio.get_running_loop().call_later(
                delay, lambda: ada.client.state == "joined" and send_stun(message, address)
            )

        pair.protocol.send_stun = send_late
        monkeypatch.setattr("aioice.ice.CONSENT_FAILURES", 1)
        answers = pair.stats.responses_received
        await wait_until(lambda: pair.stats.responses_received > answers + 1 or ada.closes)
        await exchange(*channels)
        assert ada.events == ["open"]


async def test_peers_keep_their_ids_in_a_channel_through_a_restart_of_the_node() -> None:
    async with asyncio.timeout(2 * TIMEOUT_SECONDS), AsyncExitStack() as nodes, AsyncExitStack() as stack:
        async with running_node() as node:
            ada, ben = await Meeting(node, stack).pair()
            at_ada, at_ben = await open_channels(ada, ben)
            settings, ada_id, ben_id = node.settings, ada.id, ben.id
        await exchange(at_ada, at_ben)
        await nodes.enter_async_context(running_node(settings))
        await wait_until(lambda: ada_id != ada.id == ben.call.peer and ben_id != ben.id == ada.call.peer)
        for to in ([ben_id], [ben.id], [ben_id, ben.id]):
            await at_ada.send("hello", to=to)
            assert await anext(at_ben) == ChannelMessage(ada_id, "ada", "hello")
        await exchange(at_ada, at_ben)
        assert (at_ada.peers, at_ben.peers, ada.events, ben.events) == ([ben_id], [ada_id], ["open"], ["open"])


async def test_restarted_program_of_the_same_identity_gets_a_new_stream() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        at_ada, at_ben = await open_channels(ada, ben)
        await exchange(at_ada, at_ben)
        await at_ada.flush()
        ben.call.pc.drop_packets()
        await at_ada.send("lost")
        successor = await room.join("ben")
        at_successor = successor.client.channel("chat")
        await wait_until(lambda: at_ada.peers == [successor.id])
        with pytest.raises(ChannelError, match="has not acknowledged 4 bytes"):
            await at_ada.flush()
        await exchange(at_ada, at_successor)
        assert (len(ada.events), successor.events) == (3, ["open"])


async def test_only_a_limited_number_of_names_that_nobody_has_asked_for_are_kept(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("palaver.client.channels.MAX_CHANNELS", 3)
    async with meeting() as room:
        ada, ben = await room.pair()
        channels = await open_channels(ada, ben)
        raw = [ben.call.pc.createDataChannel(str(name), protocol=f"palaver/1 {name:016x}") for name in range(5)]
        await wait_until(lambda: [channel.readyState for channel in raw] == ["open"] * 3 + ["closed"] * 2)
        raw[0].send(b"\x02\0\0\0\0early")
        await exchange(*channels)
        assert await read(ada.client.channel("0"), 1) == ["early"]


async def test_misuse_is_refused_with_its_cause() -> None:
    async with meeting() as room:
        ada = await room.join("ada")
        ada.client.room.call = "node"
        with pytest.raises(ChannelError, match='call="p2p"'):
            ada.client.channel("chat")
        ada.client.room.call = "p2p"
        chat = ada.client.channel("chat")
        with pytest.raises(ChannelError, match="already has the channel"):
            ada.client.channel("chat")
        with pytest.raises(ValueError, match="1 to 255 bytes"):
            ada.client.channel("é" * 128)
        with pytest.raises(TypeError, match="not int"):
            await chat.send(5)
        with pytest.raises(TypeError, match="peer ids, which are strings"):
            await chat.send("hello", to=[ada.client.room.you])
        with pytest.raises(ChannelError, match="open to nobody: await wait_for_peer") as refusal:
            await chat.send("hello")
        assert refusal.value.reason == "not_open"
        await ada.client.channel("moves", reliable=False).send("hello")
        waiting = asyncio.create_task(chat.wait_for_peer())
        await ada.client.leave()
        for work in (waiting, chat.send("late")):
            with pytest.raises(ChannelError, match="is closed"):
                await work
