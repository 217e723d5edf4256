"""State of a LiveKit client outlasts a resume, also if the client does not repeat its requests."""

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import pytest
from aiohttp import ClientWebSocketResponse
from livekit.protocol.models import DisconnectReason, ParticipantInfo, TrackType, VideoQuality
from livekit.protocol.rtc import LeaveRequest, SessionDescription, SignalResponse

from harness.clients.operator import ADMIN_TOKEN
from harness.inputs.offers import data_channel, media, offer
from harness.livekit.raw_client import joined, send
from harness.processes.node import RunningNode, running_node
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Client, connect
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.replica.continuation import continue_room
from palaver.cluster.rooms.replica.replica_store import Replica
from palaver.cluster.rooms.replica.snapshot import take_snapshot
from palaver.doors.livekit.ids import producer_of
from palaver.doors.livekit.subscriptions import Subscriptions
from palaver.rooms.participant import Participant

LAYERS = [
    {"quality": VideoQuality.LOW, "width": 320, "height": 180},
    {"quality": VideoQuality.MEDIUM, "width": 640, "height": 360},
]


class Ann:
    """LiveKit client that keeps its newest token, as the SDKs do."""

    socket: ClientWebSocketResponse

    def __init__(self, node: RunningNode) -> None:
        self.token = node.token("ann", "r")
        self.sid = ""
        self._node = node
        self._track_ids: list[str] = []

    @property
    def participant(self) -> Participant:
        room = self._node.node.plane.sessions.rooms["r"]
        return room.participants[room.peer_of["ann"]]

    @asynccontextmanager
    async def connected(self) -> AsyncIterator[None]:
        """Join, or resume after an earlier block. The connection is lost at the end of the block."""
        path = f"/rtc?reconnect=1&sid={self.sid}" if self.sid else "/rtc"
        async with joined(self._node, self.token, path) as self.socket:
            first = await self.receive("reconnect" if self.sid else "join")
            self.sid = self.sid or first.join.participant.sid
            yield
            await self.send(ping=1)
            await self.receive("pong")  # all earlier requests have been handled
        await wait_until(lambda: self.participant.session.sink is None)

    async def send(self, **request: Any) -> None:
        await send(self.socket, **request)

    async def receive(self, kind: str) -> SignalResponse:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while True:
                message = SignalResponse.FromString(await self.socket.receive_bytes())
                self.token = message.refresh_token or self.token
                if message.WhichOneof("message") == kind:
                    return message

    async def answer_offer(self) -> SessionDescription:
        """Accept all sections of the node's next offer, and return that offer."""
        offered = (await self.receive("offer")).offer
        sdp = re.sub(r"a=(ssrc|msid|candidate|ice-lite).*\n", "", offered.sdp)
        sdp = sdp.replace("a=sendonly", "a=recvonly").replace("a=setup:actpass", "a=setup:active")
        await self.send(answer={"type": "answer", "sdp": sdp, "id": offered.id})
        return offered

    async def announce(self) -> str:
        """Announce a video with two simulcast layers, and return the id of its producer."""
        self._track_ids.append(cid := f"video-{len(self._track_ids)}")
        await self.send(add_track={"cid": cid, "type": TrackType.VIDEO, "layers": LAYERS})
        return producer_of((await self.receive("track_published")).track_published.track.sid)

    async def offer(self) -> None:
        sdp = offer(*(media("VP8", "a=sendonly", f"a=msid:- {cid}") for cid in self._track_ids))
        await self.send(offer={"type": "offer", "sdp": sdp})
        await self.receive("answer")

    async def publish(self) -> str:
        id = await self.announce()
        await self.offer()
        return id

    async def restrict(self, *identities: str) -> None:
        permissions = [{"participant_identity": identity, "all_tracks": True} for identity in identities]
        await self.send(subscription_permission={"track_permissions": permissions})


@pytest.fixture
async def node() -> AsyncIterator[RunningNode]:
    async with running_node(doors={"livekit": True}, http={"admin_token": ADMIN_TOKEN}) as running:
        yield running


@pytest.fixture
def ann(node: RunningNode) -> Ann:
    return Ann(node)


@pytest.fixture
async def bob(node: RunningNode) -> AsyncIterator[Client]:
    async with connect(node.url, node.token("bob", "r", role="moderator")) as client:
        await client.join("r")
        yield client


async def create_camera(bob: Client, id: str = "camera") -> None:
    encodings = [{"scaleResolutionDownTo": {"maxWidth": 16 * n, "maxHeight": 9 * n}} for n in (20, 40, 80)]
    await bob.call("createProducer", transport="t", kind="video", source="camera", id=id, encodings=encodings)


def find_ann(message: SignalResponse) -> ParticipantInfo:
    return next(participant for participant in message.update.participants if participant.identity == "ann")


async def test_livekit_subscriber_allowlist_applies_to_tracks_published_after_a_resume(ann: Ann) -> None:
    async with ann.connected():
        await ann.restrict("bob")
    async with ann.connected():
        id = await ann.publish()
    assert ann.participant.producers[id].allow == {"bob"}


async def test_livekit_subscriber_allowlist_survives_a_resume_with_an_older_token(ann: Ann) -> None:
    async with ann.connected():
        await ann.publish()
        earlier_token = ann.token
        await ann.restrict("bob")
    ann.token = earlier_token
    async with ann.connected():
        id = await ann.publish()
    assert ann.participant.producers[id].allow == {"bob"}


async def test_livekit_subscriber_allowlist_too_large_for_a_token_admits_no_unlisted_subscriber(ann: Ann) -> None:
    identities = {f"a participant with the number {number}" for number in range(500)}
    async with ann.connected():
        await ann.restrict(*identities)
    assert len(ann.token) < 4096
    async with ann.connected():
        id = await ann.publish()
    allow = ann.participant.producers[id].allow
    assert allow and allow < identities


async def test_livekit_subscriber_allowlist_resent_after_a_resume_keeps_the_producer_and_can_be_lifted(
    ann: Ann,
) -> None:
    async with ann.connected():
        await ann.restrict("bob")
        id = await ann.publish()
    producer = ann.participant.producers[id]
    async with ann.connected():
        await ann.restrict("bob")
    assert ann.participant.producers[id] is producer
    async with ann.connected():
        await ann.send(subscription_permission={"all_participants": True})
    assert ann.participant.producers[id].allow is None


async def test_livekit_track_announced_before_a_resume_is_published_after_it(ann: Ann) -> None:
    async with ann.connected():
        id = await ann.announce()
    async with ann.connected():
        await ann.offer()
    assert [*ann.participant.producers] == [id]


@pytest.mark.parametrize("is_replicated", [True, False])
async def test_livekit_client_joins_again_only_if_its_track_was_lost_with_the_rooms_owner(
    node: RunningNode, ann: Ann, is_replicated: bool
) -> None:
    async with ann.connected():
        sid = f"TR_{await ann.publish()}" if is_replicated else "TR_lost"
    plane, owner = node.node.plane, NodeIncarnation("owner", 1)
    replica, snapshot = Replica(owner, plane.sessions.settings.limits), take_snapshot(plane.sessions.rooms["r"])
    replica.room, replica.decisions = wire.encode(snapshot.room), wire.encode(snapshot.decisions)
    replica.put_participant(ann.participant.peer, wire.encode(snapshot.participants[0]))
    replica.add_events(wire.ReplicatedEvents("r", snapshot.seq, snapshot.old, [*map(wire.encode, snapshot.events)]))
    plane.sessions.event_ids.slot = 1
    replica.skip_sequence_numbers(owner, plane.sessions.event_ids)
    plane.sessions.rooms["r"].media.router = None  # the media node keeps the transport
    plane.sessions.hand_over("r")
    continue_room(plane, replica.snapshot(), 0.0, fell_silent=True)
    async with joined(node, ann.token, f"/rtc?reconnect=1&sid={ann.sid}") as ann.socket:
        await ann.receive("reconnect")
        await ann.send(sync_state={"publish_tracks": [{"track": {"sid": sid}}]})
        await ann.send(ping=1)
        await ann.receive("pong" if is_replicated else "leave")


async def test_resumed_livekit_client_receives_the_room_and_track_changes_that_it_missed(
    node: RunningNode, ann: Ann, bob: Client
) -> None:
    async with ann.connected():
        id = await ann.publish()
    await bob.call("createConsumer", transport="t", producer=id, paused=False)
    await bob.call("updateRoom", attributes={"lk.metadata": "roses"})
    node.node.plane.media_reports.speakers("r", [bob.room.you.id])
    muted = await node.ask("/v1/rooms/r/mute", "POST", {"target": {"producer": id}, "lasting": False})
    assert muted.status == 200
    async with ann.connected():
        (track,) = find_ann(await ann.receive("update")).tracks
        assert [layer.height for layer in track.layers] == [180, 360]
        assert (await ann.receive("room_update")).room_update.room.metadata == "roses"
        speakers = (await ann.receive("speakers_changed")).speakers_changed.speakers
        assert {speaker.sid: speaker.active for speaker in speakers} == {f"PA_{bob.room.you.id}": True, ann.sid: False}
        assert (await ann.receive("mute")).mute.sid == track.sid
        wanted = (await ann.receive("subscribed_quality_update")).subscribed_quality_update
        assert [quality.enabled for quality in wanted.subscribed_qualities] == [True, True, True]


async def test_resumed_livekit_publisher_is_notified_of_a_subscription_that_has_already_ended(
    ann: Ann, bob: Client
) -> None:
    async with ann.connected():
        id = await ann.publish()
    await bob.call("createConsumer", transport="t", producer=id, id="brief", paused=False)
    await bob.call("closeConsumer", id="brief")
    async with ann.connected():
        assert producer_of((await ann.receive("track_subscribed")).track_subscribed.track_sid) == id


async def test_livekit_publisher_is_notified_of_a_first_subscriber_that_arrives_after_a_resume(
    ann: Ann, bob: Client
) -> None:
    async with ann.connected():
        id = await ann.publish()
    async with ann.connected():
        await bob.call("createConsumer", transport="t", producer=id, paused=False)
        assert producer_of((await ann.receive("track_subscribed")).track_subscribed.track_sid) == id


async def test_livekit_sync_state_on_resume_makes_up_for_lost_subscription_requests(ann: Ann, bob: Client) -> None:
    names = ("unsubscribed", "disabled", "enabled")
    for id in names:
        await create_camera(bob, id)
    async with ann.connected():
        last_offer = await ann.answer_offer()
        await wait_until(lambda: not ann.participant.consumers["enabled"].paused)
        await ann.send(track_setting={"track_sids": ["TR_enabled"], "disabled": True})
        await wait_until(lambda: ann.participant.consumers["enabled"].paused)
    async with ann.connected():
        subscription = {"track_sids": ["TR_unsubscribed"]}
        await ann.send(
            sync_state={"offer": last_offer, "subscription": subscription, "track_sids_disabled": ["TR_disabled"]}
        )
        await ann.answer_offer()
        consumers = ann.participant.consumers
        await wait_until(lambda: {id: consumers[id].paused for id in consumers} == {"disabled": True, "enabled": False})


async def test_livekit_sync_state_that_arrives_during_an_offer_of_the_node_keeps_the_tracks_in_that_offer(
    ann: Ann, bob: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The Go SDK resumes with its own offer, which starts an offer of the node, and sends `sync_state` right after it."""
    await create_camera(bob)
    async with ann.connected():
        last_offer = (await ann.receive("offer")).offer
    create = Subscriptions._create_consumers
    is_offered = asyncio.Event()

    async def create_after_offer(self: Subscriptions, producers: list[str]) -> set[str]:
        await is_offered.wait()
        return await create(self, producers)

    monkeypatch.setattr(Subscriptions, "_create_consumers", create_after_offer)
    async with ann.connected():
        await ann.send(offer={"type": "offer", "sdp": offer(data_channel())})
        await ann.send(sync_state={"offer": last_offer})
        tracks = (await ann.receive("offer")).offer.mid_to_track_id
        is_offered.set()
        assert [*tracks.values()] == ["TR_camera"]


@pytest.mark.parametrize(
    ("setting", "is_paused", "layer"),
    [
        ({"quality": VideoQuality.LOW}, False, 0),
        ({"quality": VideoQuality.MEDIUM}, False, 1),
        ({"quality": VideoQuality.HIGH, "width": 600, "height": 340}, False, 1),
        ({"disabled": True}, True, 2),
    ],
)
async def test_livekit_track_settings_apply_to_a_consumer_that_is_created_later(
    ann: Ann, bob: Client, setting: dict[str, Any], is_paused: bool, layer: int
) -> None:
    await create_camera(bob)
    async with ann.connected():
        await ann.answer_offer()
        consumers = ann.participant.consumers
        await ann.send(subscription={"track_sids": ["TR_camera"], "subscribe": False})
        await ann.answer_offer()
        assert not consumers
        await ann.send(track_setting={"track_sids": ["TR_camera", "TR_unknown"], **setting})
        await ann.send(subscription={"track_sids": ["TR_camera"], "subscribe": True})
        await ann.answer_offer()
        await wait_until(lambda: [(c.paused, min(c.spatial, 2)) for c in consumers.values()] == [(is_paused, layer)])


async def test_livekit_client_that_was_removed_while_away_can_neither_resume_nor_reconnect_in_full(
    node: RunningNode, ann: Ann
) -> None:
    async with ann.connected():
        await ann.receive("refresh_token")
    await node.ask("/v1/rooms/r/kick", "POST", {"identity": "ann"})
    for path in (f"/rtc?reconnect=1&sid={ann.sid}", "/rtc"):
        async with joined(node, ann.token, path) as ann.socket:
            leave = (await ann.receive("leave")).leave
        assert (leave.reason, leave.action) == (DisconnectReason.PARTICIPANT_REMOVED, LeaveRequest.DISCONNECT)


async def test_livekit_client_that_was_moved_while_away_gets_the_token_of_its_new_room(
    node: RunningNode, ann: Ann
) -> None:
    async with ann.connected():
        await ann.receive("refresh_token")
    await node.ask(f"/v1/rooms/r/participants/{ann.participant.peer}/move", "POST", {"room": "shed"})
    node.node.plane.sessions.end(ann.participant.session, "timeout")
    async with joined(node, ann.token, f"/rtc?reconnect=1&sid={ann.sid}") as ann.socket:
        assert (await ann.receive("leave")).leave.action == LeaveRequest.RECONNECT
    async with joined(node, ann.token) as ann.socket:
        assert (await ann.receive("join")).join.room.name == "shed"
