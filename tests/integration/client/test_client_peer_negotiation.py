"""Peer-to-peer calls of the Python client: further tracks, lost and refused descriptions, and peers of other makers."""

import asyncio
import random
import re
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

import pytest
from aiortc import MediaStreamTrack, RTCSessionDescription

from harness.clients.barrier import catch_up
from harness.inputs.offers import data_channel, media, offer, section_summaries
from harness.processes.node import RunningNode, running_node
from harness.rtc.media import LOOPBACK, Sink, no_tasks_left, open_sockets
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Bot, Client, Event, MediaEnded, connect
from palaver.client.peer_call import PeerCall
from palaver.client.peer_negotiator import send_rejection
from palaver.rtc import peer_connection
from palaver.rtc.patterns import TestPicture, TestTone

BUNDLE = re.compile(r"a=group:BUNDLE.*\n")


def camera(width: int) -> TestPicture:
    """Return a small picture that its width identifies."""
    return TestPicture(width, 64)


class Meeting:
    """Clients of one peer-to-peer room."""

    def __init__(self, node: RunningNode, stack: AsyncExitStack) -> None:
        self.node, self.stack = node, stack
        self.problems: dict[str, list[str]] = {}
        self._clients: list[Client] = []

    async def connect(self, name: str, **claims: Any) -> Client:
        client = connect(self.node.url, self.node.token(name, "r", **claims), addresses=LOOPBACK)
        problems = self.problems[name] = []
        client.on("problem", lambda event: problems.append(event["message"]))
        return await self.stack.enter_async_context(client)

    async def join(self, name: str, **claims: Any) -> Client:
        self._clients.append(client := await self.connect(name, **claims))
        await client.join("r", call="p2p")
        await catch_up(*(other for other in self._clients if other.state == "joined"))
        return client

    async def pair(self) -> list[Client]:
        return [await self.join("ada"), await self.join("ben")]

    async def plain_peer(
        self, other: Client, *, transport: str = "call", is_bundled: bool = True, **claims: Any
    ) -> PlainPeer:
        peer = PlainPeer(await self.join("plain", **claims), other.room.you.id, transport, is_bundled)
        self.stack.push_async_callback(peer.pc.close)
        return peer


@asynccontextmanager
async def meeting() -> AsyncIterator[Meeting]:
    sockets = open_sockets()
    async with no_tasks_left(), running_node(media={"embedded": False}) as node, AsyncExitStack() as stack:
        yield Meeting(node, stack)
    await wait_until(lambda: open_sockets() <= sockets, "sockets are closed")


class PlainPeer:
    """aiortc connection whose test takes each step of the protocol itself, and repeats nothing."""

    def __init__(self, client: Client, to: str, transport: str, is_bundled: bool) -> None:
        self.client, self.address = client, {"to": to, "transport": transport}
        self.pc = peer_connection(addresses=LOOPBACK)
        self.pc.plan_transports(is_bundled=is_bundled)
        self.tracks: list[MediaStreamTrack] = []
        self.pc.on("track", self.tracks.append)
        self._is_bundled = is_bundled

    async def next(self, name: str) -> Event:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            return await anext(event async for event in self.client.events() if event.name == name)

    async def send_offer(self, sdp: str, generation: int = 1, **changes: str) -> None:
        await self.client.call("sdpOffer", self.address | changes, direction="p2p", sdp=sdp, generation=generation)

    async def call(self, edit: Callable[[str], str] = str) -> str:
        """Offer, and return the applied answer. `edit` changes the offer on its way."""
        await self.pc.setLocalDescription(await self.pc.createOffer())
        await self.send_offer(edit(self._on_wire(self.pc.localDescription.sdp)))
        answer = await self.next("transportAnswer")
        assert answer["transport"] == self.address["transport"]
        await self.pc.setRemoteDescription(RTCSessionDescription(answer["sdp"], "answer"))
        return answer["sdp"]

    async def answer(self) -> str:
        """Answer the next offer, and return that offer."""
        event = await self.next("transportOffer")
        assert event["transport"] == self.address["transport"]
        await self.pc.setRemoteDescription(RTCSessionDescription(self._on_wire(event["sdp"]), "offer"))
        await self.pc.setLocalDescription(await self.pc.createAnswer())
        sdp = self._on_wire(self.pc.localDescription.sdp)
        await self.client.call("sdpAnswer", self.address, sdp=sdp, generation=event["generation"])
        return event["sdp"]

    def _on_wire(self, sdp: str) -> str:
        return sdp if self._is_bundled else BUNDLE.sub("", sdp)


def answer_with(client: Client, *tracks: MediaStreamTrack) -> list[PeerCall]:
    """Make a client answer calls, and return the list that gets them."""
    calls: list[PeerCall] = []
    client.answer_calls(lambda call: calls.append(call) or tracks)
    return calls


async def sees(end: PeerCall | PlainPeer, *widths: int, hears: int = 0) -> None:
    """Wait until frames of these cameras and of so many microphones have arrived."""
    sinks: dict[MediaStreamTrack, Sink] = {}

    def received() -> tuple[list[int], int]:
        sinks.update({track: Sink(track) for track in end.tracks if track not in sinks})
        frames = [sinks[track].last for track in end.tracks if sinks[track].frames]
        pictures = sorted(frame.width for frame in frames if hasattr(frame, "width"))
        return pictures, len(frames) - len(pictures)

    try:
        await wait_until(lambda: received() == (sorted(widths), hears), lambda: f"{widths}, but {received()}")
    finally:
        for sink in sinks.values():
            sink._task.cancel()


def lose(client: Client, name: str, count: int = 1) -> list[Event]:
    """Keep the next events with this name from the client, as a snapshot of a 0.8 node does. Return the list that gets them."""
    emit, lost = client._session._emit, list[Event]()

    def emit_others(event: Event, **options: Any) -> None:
        if event.name == name and len(lost) < count:
            lost.append(event)
        else:
            emit(event, **options)

    client._session._emit = emit_others
    return lost


@pytest.fixture
def short_deadlines(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("palaver.client.peer_negotiator.ANSWER_SECONDS", 0.05)


# --- several tracks of one kind ---


async def test_all_cameras_of_caller_and_answerer_and_later_ones_arrive_on_one_connection() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        answered = answer_with(ben, camera(80), camera(96), camera(112), TestTone(), TestTone())
        call = await ada.call_peer(ben.room.you.id, [camera(128), camera(144)])
        await sees(call, 80, 96, 112, hears=2)
        connections = call.pc, answered[0].pc
        call.send(camera(160), camera(176))
        answered[0].send(camera(192))  # the offers cross
        await sees(call, 80, 96, 112, 192, hears=2)
        await sees(answered[0], 128, 144, 160, 176)
        assert (call.pc, answered[0].pc) == connections
        assert len({transceiver.sender.transport for transceiver in call.pc.getTransceivers()}) == 1
        assert room.problems == {"ada": [], "ben": []}


async def test_crossing_offers_for_tracks_of_different_kinds_keep_the_connection() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        answered = answer_with(ben, camera(80), TestTone())
        call = await ada.call_peer(ben.room.you.id, [camera(96), TestTone()])
        await call.connected()
        await answered[0].connected()
        connections = call.pc, answered[0].pc
        call.send(camera(112))
        answered[0].send(TestTone())
        await sees(call, 80, hears=2)
        await sees(answered[0], 96, 112, hears=1)
        assert (call.pc, answered[0].pc) == connections


async def test_mute_of_the_camera_stops_each_camera_and_the_video_that_claims_to_be_a_screen() -> None:
    async with meeting() as room:
        ada = await room.join("ada", role="owner")
        calls, plain = answer_with(ada), await room.plain_peer(ada)
        for track in camera(80), camera(96), camera(112), TestTone():
            plain.pc.addTransceiver(track, "sendonly")
        await plain.call(lambda sdp: sdp.replace("a=mid:0", "a=mid:0\r\na=content:slides"))
        await sees(calls[0], 80, 96, 112, hears=1)
        screen, front, rear, sound = map(Sink, calls[0].tracks)
        await ada.call("mute", target={"peer": calls[0].peer, "source": "camera"})
        for sink in screen, front, rear:
            await sink.assert_no_frames(sound)


async def test_grant_for_the_camera_plays_each_camera_and_no_screen() -> None:
    async with meeting() as room:
        ada = await room.join("ada")
        calls, plain = answer_with(ada), await room.plain_peer(ada, canPublishSources=["camera"])
        for width in 80, 96, 112:
            plain.pc.addTransceiver(camera(width), "sendonly")
        await plain.call(lambda sdp: sdp.replace("a=mid:0", "a=mid:0\r\na=content:slides"))
        await sees(calls[0], 96, 112)
        screen, front, _ = map(Sink, calls[0].tracks)
        await front.wait_for_frames()
        assert screen.frames == 0


async def test_further_offer_keeps_the_sections_and_numbers_of_the_peers_offer() -> None:
    async with meeting() as room:
        ada = await room.join("ada")
        calls, plain = answer_with(ada), await room.plain_peer(ada)
        level = "a=extmap:3 urn:ietf:params:rtp-hdrext:ssrc-audio-level"
        opus = [line.replace("111", "97") for line in media("opus", level)]
        await plain.send_offer(offer(opus, media("VP9")))
        await plain.next("transportAnswer")
        calls[0].send(camera(80))
        sdp = (await calls[0].offer())["sdp"]  # the scripted peer never connects
        assert [(kind, is_live, mid) for kind, is_live, _, mid in section_summaries(sdp)] == [
            ("audio", True, "0"),
            ("video", False, "1"),
            ("video", True, "2"),
        ]
        assert "a=group:BUNDLE 0 2\r\n" in sdp
        assert re.findall(r"a=rtpmap:97 (\S+)", sdp) == ["opus/48000/2"]
        assert re.findall(r"a=extmap:3 .*", sdp) == [f"{level}\r"]
        answer = offer(opus, media("VP9", port=0), media("VP8"), bundle="0 2").replace("actpass", "passive")
        await calls[0].accept(answer, calls[0].generation)
        assert (calls[0].offering, [track.kind for track in calls[0].tracks]) == (False, ["audio", "video"])
        assert room.problems["ada"] == ["media sections of the peer are not received (video: no codec in common)"]


async def test_camera_of_a_displaced_offer_is_offered_again_instead_of_using_the_section_of_a_screen() -> None:
    async with meeting() as room:
        ada = await room.join("ada")
        calls, plain = answer_with(ada), await room.plain_peer(ada)
        await plain.send_offer(offer(media("opus")))
        await plain.next("transportAnswer")
        calls[0].send(camera(80))
        await calls[0].offer()  # the scripted peer never connects
        await calls[0].answer(offer(media("opus"), media("VP8", "a=content:slides")), calls[0].generation)
        sdp = (await calls[0].offer())["sdp"]
        assert re.findall(r"a=content:(\w+)", sdp) == ["main", "slides", "main"]


# --- lost descriptions ---


@pytest.mark.parametrize("is_hurried", [True, pytest.param(False, marks=pytest.mark.soak)], ids=["hurried", "default"])
@pytest.mark.parametrize("name", ["transportOffer", "transportAnswer"])
async def test_lost_first_and_later_descriptions_are_repeated(
    name: str, is_hurried: bool, request: pytest.FixtureRequest
) -> None:
    if is_hurried:
        request.getfixturevalue("short_deadlines")
    async with meeting() as room:
        ada, ben = await room.pair()
        loser, answered = ben if name == "transportOffer" else ada, answer_with(ben, camera(80))
        lost = lose(loser, name)
        call = await ada.call_peer(ben.room.you.id, [camera(96)])
        await sees(call, 80)
        connections, lost_later = (call.pc, answered[0].pc), lose(loser, name)
        call.send(camera(112))
        await sees(answered[0], 96, 112)
        assert (len(lost), len(lost_later), (call.pc, answered[0].pc)) == (1, 1, connections)


async def test_duplicate_of_an_old_offer_disturbs_no_call_and_revives_none() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        offers: list[Event] = []
        ben.on("transportOffer", offers.append)
        answered = answer_with(ben, camera(80), camera(96))
        call = await ada.call_peer(ben.room.you.id)
        await sees(call, 80, 96)
        ben.emit(offers[0])
        await sees(call, 80, 96)
        await answered[0].close()
        ben.emit(offers[0])
        assert (len(answered), room.problems) == (1, {"ada": [], "ben": []})


async def test_open_offer_is_repeated_at_once_after_a_resume(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("palaver.client.peer_negotiator.ANSWER_SECONDS", TIMEOUT_SECONDS)
    async with meeting() as room:
        ada, ben = await room.pair()
        answer_with(ben, camera(80))
        lost = lose(ada, "transportAnswer")
        call = await ada.call_peer(ben.room.you.id)
        await wait_until(lambda: lost)
        ada._session._abandon_socket(1001, "")
        await call.connected(TIMEOUT_SECONDS / 2)  # before the deadline


async def test_connection_that_does_not_connect_is_a_problem_of_both_and_is_replaced_until_it_works(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name in ("CONNECT_SECONDS", "ANSWERER_DELAY_SECONDS"):
        monkeypatch.setattr(f"palaver.client.peer_negotiator.{name}", 0.05)
    async with meeting() as room:
        ada, ben = await room.pair()
        answer_with(ben, camera(80))
        with monkeypatch.context() as firewall:
            firewall.setattr("aioice.ice.StunProtocol.datagram_received", lambda *packet: None)
            call = await ada.call_peer(ben.room.you.id)
            await wait_until(lambda: all(room.problems.values()))
        await sees(call, 80)
        assert [[message[:19] for message in messages][:1] for messages in room.problems.values()] == [
            ["no media connection"]
        ] * 2


async def test_replacing_a_working_connection_does_not_hang_up_on_a_peer_that_only_calls() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        answered = answer_with(ben, camera(80))
        call = await ada.call_peer(ben.room.you.id)
        await sees(call, 80)
        old, lost = call.pc, lose(ada, "transportOffer")
        answered[0].has_expired = True
        answered[0].on_change()
        await wait_until(lambda: lost)
        await catch_up(ada)
        ada.emit(lost[0])
        await wait_until(lambda: call.pc is not old)
        await sees(call, 80)


@pytest.mark.parametrize("peer", ["replaces", "is not heard before a resume", "answers", "refuses", "is silent"])
async def test_connection_that_closes_during_an_offer_ends_the_call_unless_the_answer_has_a_new_one(
    peer: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("palaver.client.peer_negotiator.RESUMED_CONNECT_SECONDS", 0)
    if peer == "is silent":
        monkeypatch.setattr("palaver.client.peer_negotiator.REPLACEMENT_SECONDS", 0.05)
    async with meeting() as room:
        ada, ben = await room.pair()
        answered = answer_with(ben, camera(80))
        call = await ada.call_peer(ben.room.you.id, [camera(96)])
        await call.connected()
        await answered[0].connected()
        old, states = call.pc, list[str]()
        call.on_state = states.append
        offers, answers = lose(ben, "transportOffer"), lose(ada, "transportAnswer")
        call.send(camera(112))
        await wait_until(lambda: offers)
        if peer == "answers":
            ben.emit(offers[0])
            await wait_until(lambda: answers)
        await answered[0]._restart_connection()  # with a DTLS alert, as a page that yields in a glare
        await wait_until(lambda: states)
        assert (old.connectionState, states[0]) == ("closed", "connecting")

        if peer == "answers":
            ada.emit(answers[0])
        elif peer == "refuses":
            await send_rejection(answered[0]._media, offers[0], "no")
        elif peer != "is silent":
            ben.emit(offers[0])
            await wait_until(lambda: answers)
            if peer == "replaces":
                ada.emit(answers[0])
            else:
                ada._session._abandon_socket(1001, "")
            await sees(answered[0], 96, 112)
            await sees(call, 80)
            assert (states[-1], "closed" in states, room.problems) == ("connected", False, {"ada": [], "ben": []})
            return
        await wait_until(lambda: call.ended.is_set() and states[-1] == "closed")
        assert call.pc is old


@pytest.mark.usefixtures("short_deadlines")
async def test_silent_peer_is_a_problem_only_if_it_announces_tracks_and_is_connected_once_it_answers() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        offers: list[Event] = []
        ben.on("transportOffer", offers.append)
        call = await ada.call_peer(ben.room.you.id)
        await wait_until(lambda: len(offers) >= 3)
        assert (len({event["sdp"] for event in offers}), room.problems["ada"]) == (1, [])
        await ben.call("createProducer", transport="p2p", label="p2p", kind="video", source="camera")
        await wait_until(lambda: room.problems["ada"])
        answer_with(ben, camera(80))
        await sees(call, 80)
        assert room.problems["ada"] == ["the peer does not answer the offer"]


@pytest.mark.soak
async def test_offer_is_not_repeated_while_its_receiver_is_suspended(monkeypatch: pytest.MonkeyPatch) -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        peer = ben.room.you.id
        await ben.leave(keeps_seat=True)
        await wait_until(lambda: ada.room.peers[peer].suspended)
        monkeypatch.setattr("palaver.client.peer_negotiator.ANSWER_SECONDS", 0)
        call = await ada.call_peer(peer)
        await catch_up(ada, ada)
        assert call.generation == 1


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(20))
async def test_all_tracks_arrive_once_losses_resumes_and_crossing_offers_have_stopped(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, seconds in {"ANSWER": 0.05, "CONNECT": 1, "ANSWERER_DELAY": 0.5, "MAX_DEADLINE": 4}.items():
        monkeypatch.setattr(f"palaver.client.peer_negotiator.{name}_SECONDS", seconds)
    chance, widths = random.Random(seed), ([80], [80])
    async with meeting() as room:
        clients = await room.pair()
        for client in clients:
            lose(client, "transportOffer", chance.randrange(2))
        calls = [a.media.calls.start(b.room.you.id, [camera(80)]) for a, b in (clients, reversed(clients))]
        for _ in range(14):
            side, step = chance.randrange(2), chance.choice(["send", "send", "lose", "lose", "resume", "expire"])
            if step == "send":
                widths[side].append(widths[side][-1] + 16)
                calls[side].send(camera(widths[side][-1]))
            elif step == "lose":
                lose(clients[side], chance.choice(["transportOffer", "transportAnswer"]))
            elif step == "resume" and clients[side].state == "joined":
                clients[side]._session._abandon_socket(1001, "")
            elif step == "expire":
                calls[side].has_expired = True
                calls[side].on_change()
            await asyncio.sleep(chance.choice([0, 0.003, 0.02, 0.1]))  # the spacing of the faults
        await sees(calls[0], *widths[1])
        await sees(calls[1], *widths[0])
        assert [call.state for call in calls if call.ended.is_set()] == []


# --- refusals ---


@pytest.mark.usefixtures("short_deadlines")
async def test_offer_that_the_node_refuses_is_a_problem_and_succeeds_after_a_promotion() -> None:
    async with meeting() as room:
        olga, ada = await room.join("olga", role="owner"), await room.join("ada", role="observer", canSubscribe=False)
        calls = answer_with(olga)
        ada.media.calls.start(olga.room.you.id, [camera(80)])  # as the bot calls
        await wait_until(lambda: room.problems["ada"])
        await olga.call("setRole", peer=ada.room.you.id, role="participant")
        await wait_until(lambda: calls)
        await sees(calls[0], 80)
        assert ["(forbidden)" in message for message in room.problems["ada"]] == [True]


async def test_refused_offer_makes_connected_raise_with_the_cause_and_a_later_track_offers_again() -> None:
    async with meeting() as room:
        ada = await room.join("ada")
        plain = await room.plain_peer(ada, transport="p2p")
        call = await ada.call_peer(plain.client.room.you.id)
        generation = (await plain.next("transportOffer"))["generation"]
        await plain.client.call("sdpReject", plain.address, generation=generation, message="busy")
        with pytest.raises(MediaEnded, match="refused the negotiation: busy"):
            await call.connected()
        assert (call.offering, room.problems["ada"]) == (False, ["the peer has refused the negotiation: busy"])
        call.send(camera(80))
        await plain.answer()
        await sees(plain, 80)

        call.send(camera(96))
        generation = (await plain.next("transportOffer"))["generation"]
        await plain.client.call("sdpReject", plain.address, generation=generation, message="one is enough")
        await wait_until(lambda: len(room.problems["ada"]) == 2)
        await sees(plain, 80)
        assert (call.state, call.offering) == ("connected", False)


async def test_unusable_offers_and_answers_are_refused_with_their_cause_and_a_working_connection_goes_on() -> None:
    async with meeting() as room:
        ada = await room.join("ada")
        calls, plain = answer_with(ada, camera(80)), await room.plain_peer(ada)
        await plain.send_offer(offer(media("VP9")), 0)
        assert "video: no codec in common" in (await plain.next("transportRejected"))["message"]
        with pytest.raises(MediaEnded, match="no codec in common"):
            await calls[0].connected()
        plain.pc.addTransceiver("video", "recvonly")
        await plain.call()
        await sees(plain, 80)
        connection = calls[0].pc

        await plain.send_offer(offer(media("opus")), transport="second")
        assert "transport id call" in (await plain.next("transportRejected"))["message"]
        calls[0].send(camera(96))
        generation = (await plain.next("transportOffer"))["generation"]
        await plain.client.call("sdpAnswer", plain.address, sdp=offer(media("opus")), generation=generation)
        assert "not those of the offer" in (await plain.next("transportRejected"))["message"]
        await sees(plain, 80)
        assert (calls[0].pc, len(room.problems["ada"])) == (connection, 3)


async def test_caller_learns_that_the_handler_of_calls_has_failed_and_can_call_again() -> None:
    async with meeting() as room:
        ada, ben = await room.pair()
        ben.answer_calls(lambda call: [][0])
        with pytest.raises(MediaEnded, match="IndexError"):
            await (await ada.call_peer(ben.room.you.id)).connected()
        answer_with(ben, camera(80))
        await sees(await ada.call_peer(ben.room.you.id), 80)


async def test_peer_can_call_although_the_offer_of_a_call_that_was_hung_up_is_still_open() -> None:
    async with meeting() as room:
        smaller, larger = sorted(await room.pair(), key=lambda client: client.room.you.id)
        lost = lose(smaller, "transportOffer")
        answer_with(larger, camera(80))
        await (await larger.call_peer(smaller.room.you.id)).close()
        await wait_until(lambda: lost)
        await sees(await smaller.call_peer(larger.room.you.id), 80)


# --- who calls ---


async def test_offer_and_candidates_that_precede_the_first_use_of_media_are_answered_later() -> None:
    async with meeting() as room:
        ada = await room.join("ada")
        plain = await room.plain_peer(ada)
        plain.pc.addTransceiver("video", "recvonly")
        await plain.pc.setLocalDescription(await plain.pc.createOffer())
        sdp = plain.pc.localDescription.sdp
        await plain.send_offer(re.sub(r"a=(candidate|end-of-c).*\n", "", sdp))
        candidates = re.findall(r"a=(candidate.*)\r", sdp)
        await plain.client.call("iceCandidate", plain.address, generation=1, candidates=candidates)
        await catch_up(ada)
        answer_with(ada, camera(80))
        # Without the candidates of the answer, only those that were trickled can connect the two.
        answer = re.sub(r"a=(candidate|end-of-c).*\n", "", (await plain.next("transportAnswer"))["sdp"])
        await plain.pc.setRemoteDescription(RTCSessionDescription(answer, "answer"))
        await sees(plain, 80)


async def test_bot_calls_a_program_that_only_answers_after_each_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("palaver.client.bot.NEWCOMER_SECONDS", 0.01, raising=False)
    async with meeting() as room:
        reports: list[str] = []
        bot = Bot(await room.connect("bot"), room="r", mode="p2p", report=lambda name, details: reports.append(name))
        running = asyncio.create_task(bot.run())
        await wait_until(lambda: "sending" in reports)
        for starts in 1, 2:
            robot = await room.join("robot")
            answer_with(robot, camera(80))
            await wait_until(lambda starts=starts: reports.count("watching") == starts)
            await robot.leave()
        bot.stop()
        await running
        assert "problem" not in reports


async def test_other_transport_ids_belong_to_a_program_that_listens_to_offers() -> None:
    async with meeting() as room:
        ada = await room.join("ada")
        calls, plain, offers = answer_with(ada), await room.plain_peer(ada), list[Event]()
        ada.on("transportOffer", offers.append)
        await plain.send_offer(offer(data_channel()))
        await catch_up(ada)
        assert (len(offers), calls) == (1, [])


async def test_own_unanswered_offer_gives_way_to_an_offer_with_another_transport_id() -> None:
    async with meeting() as room:
        ada = await room.join("ada")
        plain = await room.plain_peer(ada)
        call = await ada.call_peer(plain.client.room.you.id, [camera(80)])
        plain.pc.addTransceiver(camera(96), "sendrecv")
        await plain.call()
        await sees(plain, 80)
        await sees(call, 96)


# --- peers of other makers ---


@pytest.mark.parametrize("is_bundled", [True, False], ids=["BUNDLE", "no BUNDLE"])
async def test_plain_peer_that_only_sends_is_answered_and_gets_a_further_offer(is_bundled: bool) -> None:
    async with meeting() as room:
        ada = await room.join("ada")
        calls, plain = answer_with(ada, camera(80)), await room.plain_peer(ada, is_bundled=is_bundled)
        for track in TestTone(), camera(96):
            plain.pc.addTransceiver(track, "sendonly")
        assert ("BUNDLE" in await plain.call()) == is_bundled
        await sees(calls[0], 96, hears=1)
        await wait_until(lambda: calls[0].offering)
        assert calls[0].state == "connected"
        assert ("BUNDLE" in await plain.answer()) == is_bundled
        await sees(plain, 80)


async def test_plain_peer_answers_without_bundle() -> None:
    async with meeting() as room:
        ada = await room.join("ada")
        plain = await room.plain_peer(ada, transport="p2p", is_bundled=False)
        for track in camera(96), TestTone():
            plain.pc.addTrack(track)
        call = await ada.call_peer(plain.client.room.you.id, [camera(80), TestTone()])
        await plain.answer()
        await sees(call, 96, hears=1)
        await sees(plain, 80, hears=1)
        assert len({transceiver.sender.transport for transceiver in plain.pc.getTransceivers()}) == 2


async def test_offer_with_only_a_data_channel_connects_and_gets_a_further_offer() -> None:
    async with meeting() as room:
        ada = await room.join("ada")
        answer_with(ada, camera(80))
        plain = await room.plain_peer(ada)
        plain.pc.createDataChannel("chat")
        await plain.call()
        await plain.answer()
        await sees(plain, 80)
