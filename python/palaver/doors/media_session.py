"""Session of one WHIP encoder or WHEP player, which acts in its room through an InProcessClient."""

import asyncio
import logging
import re
import zlib
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from typing import Final, Literal, cast

import msgspec
from msgspec import Struct

from palaver.doors.client import BackgroundTasks, ClientEventListener, InProcessClient, RequestRefused
from palaver.doors.entrance import HttpError
from palaver.doors.publisher_choice import Producer, rank_of, select_producers
from palaver.doors.stream_keys import StreamPublisher
from palaver.protocol import events
from palaver.protocol.methods.auth import RefreshToken, RefreshTokenResult
from palaver.protocol.methods.consumer import ConsumerIdsParams, CreateConsumer, CreateConsumerResult
from palaver.protocol.methods.conversation import UpdatePeer, UpdatePeerResult
from palaver.protocol.methods.producer import ChangedFlagResult, CreateProducer
from palaver.protocol.methods.session import Join, JoinOffer, JoinResult
from palaver.protocol.methods.transport import SdpOffer, SdpOfferResult
from palaver.protocol.sdp.text import ParsedSdp
from palaver.protocol.types import Kind, Result, Source
from palaver.rooms.participant import Participant

log = logging.getLogger(__name__)

TRANSPORT: Final = "whip"
"""Transport id in the signaling requests of a WHIP or WHEP session, which has only one peer connection."""
SOURCES: Final[Mapping[str, tuple[Source, ...]]] = {
    "audio": ("microphone", "screenAudio"),
    "video": ("camera", "screen"),
}
"""Track sources assigned to the first and second media section of each kind in an encoder's offer."""
STORE_RETRY_SECONDS: Final = 10.0
"""Delay before a session's record is offered again to a room's owner that has not accepted the record, in seconds."""
ICE_CREDENTIALS: Final = re.compile(r"^a=(ice-ufrag|ice-pwd):(\S+)", re.MULTILINE)


class IcePatchResult(Result):
    fragment: str = ""
    """SDP fragment with the node's ICE credentials and candidate after an ICE restart, or an empty string without one."""
    version: int = 0
    """Serial number of the ICE session, which increases with each ICE restart. The client receives it as the ETag."""


class MediaSessionRecord(Struct, omit_defaults=True):
    """State that another node needs to continue a session, beyond what the room knows. New fields need a default."""

    id: str
    """Secret last segment of the session's URL."""
    address: str
    host: str
    direction: Literal["send", "recv"]
    offer: str
    """Client's SDP offer, updated with the credentials of the latest ICE restart."""
    invitation: str = ""
    """Id of the invitation with which the client has joined, if any."""
    stream_key: str = ""
    publisher: StreamPublisher | None = None
    """Participant that `stream_key` stands for."""
    wanted: tuple[str, ...] = ()
    """Names of the only publishers that a player shows, the main one first. Empty: any publisher."""
    excluded: frozenset[str] = frozenset()
    """Ids of the producers from which the application's server has unsubscribed a player."""

    def encode(self) -> bytes:
        # Compressed, because the offer is replicated with every change of the participant.
        return zlib.compress(msgspec.msgpack.encode(self))

    @classmethod
    def decode(cls, data: bytes) -> MediaSessionRecord:
        return msgspec.msgpack.decode(zlib.decompress(data), type=cls)


class MediaSession(ClientEventListener):
    """Session of one encoder or player in a room. Ends with a DELETE request, or when the media connection fails.

    Begin with `start` for a new client, or with `adopt` for a participant who has lost the node that had the session.
    """

    def __init__(
        self,
        room: str,
        record: MediaSessionRecord,
        *,
        connect: Callable[[ClientEventListener], InProcessClient],
        store: Callable[[MediaSession], Awaitable[bool]],
        token_of: Callable[[StreamPublisher], str],
        on_close: Callable[[MediaSession], object],
    ) -> None:
        """Open the session's connection. `store` gives the record to the room's owner, and returns whether that has succeeded."""
        self.room = room
        self.record = record
        self.peer = ""
        self.generation = 1
        """Counter of ICE sessions, which increases with each ICE restart. Sent to the client as the ETag."""
        self._store = store
        self._token_of = token_of
        self._on_close = on_close
        self._store_retry: asyncio.Task[None] | None = None
        self._tasks = BackgroundTasks("WHIP or WHEP session")
        self._can_subscribe: bool | None = None
        """Whether a player has the grant canSubscribe. None until the room has said so."""
        self._sections: Counter[str] = Counter()
        """Number of media sections on which a player receives, by kind."""
        self._available: dict[str, Producer] = {}
        """Producers (published tracks) of the room from which a player's tracks are selected, by id, the oldest first."""
        self._ranks: dict[str, int] = {}
        """Index in `record.wanted` of each named publisher in the room, by peer id."""
        self._consumers: dict[str, str] = {}
        """Consumer id by producer id, for the tracks that a player receives."""
        self._consumers_lock = asyncio.Lock()
        self.client = connect(self)

    async def start(self, token: str, name: str | None) -> JoinResult:
        """Join the room with the record's offer, and publish or receive. Raise RequestRefused and SdpError."""
        joined = await (self._publish if self.record.direction == "send" else self._watch)(token, name)
        await self._save()
        return joined

    def adopt(self, participant: Participant) -> None:
        """Continue the session of a participant in a room of this node. The connection must be attached to that participant."""
        self.peer = participant.peer
        self.generation = participant.transports[TRANSPORT].generation or 1
        self._consumers = {consumer.producer: consumer.id for consumer in participant.consumers.values()}
        if self.record.direction == "recv":
            self._sections = _receiving_sections(self.record.offer)
        self._tasks.start(self._rejoin())

    def end(self) -> None:
        """Leave the room in the background."""
        self._tasks.start(self.client.leave())

    async def patch(self, ufrag: str, password: str, version: str) -> IcePatchResult:
        """Restart ICE if the credentials are new.

        Raise RequestRefused with `stale_generation` if `version` is neither "*" nor the current ETag, or with the
        node's error code if the node refuses the restart.
        """
        if version not in ("*", str(self.generation)):
            raise RequestRefused("the ICE session has been restarted since", "stale_generation")
        credentials = {"ice-ufrag": ufrag, "ice-pwd": password}
        if credentials == dict(ICE_CREDENTIALS.findall(self.record.offer)):
            return IcePatchResult()
        offered = ICE_CREDENTIALS.sub(lambda line: f"a={line[1]}:{credentials[line[1]]}", self.record.offer)
        offer = SdpOffer(TRANSPORT, self.record.direction, offered, self.generation + 1)
        answer = await self.client.call("sdpOffer", offer, SdpOfferResult, attempts=1)  # the client gets 503
        self.record.offer, self.generation = offered, offer.generation
        await self._save()
        return IcePatchResult(_ice_fragment(answer.sdp), self.generation)

    def follow_stream_key(self, publisher: StreamPublisher | None) -> None:
        """Apply a change of the encoder's stream key. End the session if the key is void (None) or has a new holder."""
        before = self.record.publisher
        if before is None or before == publisher:
            return
        if publisher is None or (publisher.room, publisher.identity) != (before.room, before.identity):
            self.end()
        else:
            self.record.publisher = publisher
            self._tasks.start(self._update_publisher(publisher))

    def on_event(self, event: events.Event) -> None:
        match event:
            case events.TransportState(state="failed"):  # encoders and players often end without a DELETE
                self.end()
            case events.YouToken(token=None) if self.record.publisher is not None:
                self._tasks.start(self._replace_token(self.record.publisher))
            case events.PeerJoined():
                self._note_peer(event.peer, event.identity)
            case events.PeerLeft():
                self._ranks.pop(event.peer, None)
            case events.ProducerAdded() if self._sections and self._is_playable(event):
                self._available[event.id] = event
                self._tasks.start(self._update_consumers())
            case events.ProducerClosed() if self._sections:
                self._available.pop(event.id, None)
                self._consumers.pop(event.id, None)
                self._tasks.start(self._update_consumers())
            case events.YouSubscriptions() if self._sections:
                excluded = self.record.excluded.union(event.unsubscribe).difference(event.subscribe)
                self.record.excluded = excluded.intersection(self._available)
                self._tasks.start(self._update_consumers())
                self._tasks.start(self._save())
            case events.YouRole() if self._sections:
                self._can_subscribe = event.grants["canSubscribe"]
                if not self._can_subscribe:
                    self._consumers.clear()  # the room has closed them
                self._tasks.start(self._update_consumers())

    def on_close(self, code: int, reason: str) -> None:
        self._tasks.cancel()
        self._on_close(self)

    # --- joining ---

    async def _publish(self, token: str, name: str | None) -> JoinResult:
        text, publisher = ParsedSdp.parse(self.record.offer), self.record.publisher
        first, labels = ({}, {}) if publisher is None else (publisher.sources, dict(publisher.labels))
        sources = {kind: iter(dict.fromkeys([first.get(kind, names[0]), *names])) for kind, names in SOURCES.items()}
        producers = [
            CreateProducer(
                TRANSPORT,
                kind=cast("Kind", section.kind),
                source=source,
                mid=section.mid,
                label=labels.pop(section.kind, ""),
            )
            for section in text.media
            if section.direction(text.attributes) in ("sendonly", "sendrecv")
            and (source := next(sources.get(section.kind, iter(())), None)) is not None
        ]
        if not producers:
            raise RequestRefused("the offer sends no audio or video; players use /whep", "codec_unsupported")
        joined = await self._join(token, name, producers)
        # An encoder would not notice that one of its tracks is missing (RFC 9725 § 4.4.3).
        for offered, answered in zip(text.media, ParsedSdp.parse(answer_sdp(joined)).media, strict=False):
            if answered.is_stopped and not offered.is_stopped and offered.kind in SOURCES:
                raise RequestRefused(f"no codec in common for {offered.kind}", "codec_unsupported")
        return joined

    async def _watch(self, token: str, name: str | None) -> JoinResult:
        self._sections = _receiving_sections(self.record.offer)
        if not self._sections:
            raise RequestRefused("the offer receives no audio or video; encoders use /whip", "codec_unsupported")
        joined = await self._join(token, name, [])
        await self._follow_room(joined)
        return joined

    async def _join(self, token: str, name: str | None, producers: list[CreateProducer]) -> JoinResult:
        direction = self.record.direction
        joined = await self.client.join(
            Join(
                self.room,
                token=token,
                name=name,
                subscribe="none" if direction == "send" else "auto",
                producers=producers,
                offer=JoinOffer(TRANSPORT, self.record.offer, self.generation, direction),
            )
        )
        if joined.room.call == "p2p":
            raise RequestRefused("the call in this room is peer to peer, without a media node", "wrong_state")
        self.peer = joined.you.peer
        return joined

    async def _rejoin(self) -> None:
        """Get the room's current state with a repeated join, which changes nothing and starts the heartbeats.

        If the join is refused, for example by a rate limit, the connection times out and the session is adopted again.
        """
        joined = await self.client.join(Join(self.room))
        if self._sections:
            await self._follow_room(joined)

    # --- the record at the room's owner ---

    async def _save(self) -> None:
        """Give the record to the room's owner. Keep trying in the background if the owner is unreachable."""
        if not await self._store(self) and self._store_retry is None and self.client.is_open:
            self._store_retry = self._tasks.start(self._save_later())

    async def _save_later(self) -> None:
        await asyncio.sleep(STORE_RETRY_SECONDS)
        self._store_retry = None
        await self._save()

    async def _update_publisher(self, publisher: StreamPublisher) -> None:
        update = UpdatePeer(name=publisher.name or None, attributes={**publisher.attributes})
        await self.client.call("updatePeer", update, UpdatePeerResult)
        await self._save()

    async def _replace_token(self, publisher: StreamPublisher) -> None:
        """Exchange the stream key for a new token, because the room's owner cannot renew the old one, as after a key rotation."""
        try:
            await self.client.call("refreshToken", RefreshToken(self._token_of(publisher)), RefreshTokenResult)
        except (HttpError, RequestRefused) as error:
            log.warning("an encoder will be disconnected when its token expires: %s", error, extra={"room": self.room})

    # --- players ---

    async def _follow_room(self, joined: JoinResult) -> None:
        """Begin to show the room's publishers, as the result of a join lists them."""
        for peer in joined.peers:
            self._note_peer(peer.peer, peer.identity)
        playable = {producer.id: producer for producer in joined.producers if self._is_playable(producer)}
        self._available = playable | self._available
        if self._can_subscribe is None:  # an event may be newer than the result
            self._can_subscribe = joined.you.grants["canSubscribe"]
        await self._update_consumers()

    def _note_peer(self, peer: str, identity: str) -> None:
        if self.record.wanted and (rank := rank_of(identity, self.record.wanted)) is not None:
            self._ranks[peer] = rank

    def _is_playable(self, producer: Producer) -> bool:
        """Return whether a player can decode a producer. If not, log the reason, because WHEP cannot tell the player."""
        if producer.encrypted:
            log.info("a WHEP player in room %r skips the end-to-end encrypted producer %r", self.room, producer.id)
        return not producer.encrypted

    async def _update_consumers(self) -> None:
        """Replace the player's consumers to match `select_producers`. Players never renegotiate, so media sections are reused."""
        async with self._consumers_lock:
            if not self._can_subscribe:
                return
            candidates = [producer for id, producer in self._available.items() if id not in self.record.excluded]
            chosen = select_producers(candidates, self._sections, self._ranks if self.record.wanted else None)
            for producer in self._consumers.keys() - chosen:
                await self.client.call(
                    "closeConsumer", ConsumerIdsParams(self._consumers.pop(producer)), ChangedFlagResult
                )
            for producer in chosen:
                if producer in self._consumers:
                    continue
                consumer = CreateConsumer(producer=producer, transport=TRANSPORT, paused=False, sync=False)
                try:
                    created = await self.client.call("createConsumer", consumer, CreateConsumerResult)
                except RequestRefused as error:
                    if error.reason != "not_found":
                        raise
                    self._available.pop(producer, None)  # the producer has just ended
                    self._tasks.start(self._update_consumers())
                else:
                    self._consumers[producer] = created.id


def answer_sdp(joined: JoinResult) -> str:
    assert joined.answer is not None, "the join had an offer"
    return joined.answer.sdp


def _receiving_sections(offer: str) -> Counter[str]:
    """Return the number of media sections on which an offer receives, by kind. Raise SdpError."""
    text = ParsedSdp.parse(offer)
    return Counter(
        section.kind
        for section in text.media
        if section.kind in SOURCES and section.direction(text.attributes) in ("recvonly", "sendrecv")
    )


def _ice_fragment(answer: str) -> str:
    """Return the SDP fragment that answers an ICE restart (RFC 9725 § 4.3.3), for the first media section of the bundle.

    The fragment has only one candidate, because encoders based on libdatachannel and GStreamer's whip-whep join several
    candidates to one invalid line.
    """
    text = ParsedSdp.parse(answer)
    section = next((section for section in text.media if not section.is_stopped), text.media[0])
    lines = [
        *(line for line in text.session if line.startswith(("a=ice-", "a=group:BUNDLE"))),
        f"m={section.kind} 9 {section.protocol} {' '.join(section.formats)}",
        *(line for line in section.lines if line.startswith("a=mid:")),
        *(line for line in section.lines if line.startswith("a=ice-")),
        *[line for line in section.lines if line.startswith("a=candidate:")][:1],
        "a=end-of-candidates",
    ]
    return "".join(f"{line}\r\n" for line in lines)
