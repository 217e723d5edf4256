"""Publishing: the checks and limits of a participant's producers, and their creation."""

from dataclasses import dataclass
from typing import Final

from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.methods.producer import CreateProducer, CreateProducerResult, OwnProducerInfo, description_of
from palaver.protocol.methods.session import JoinOffer
from palaver.protocol.types import Kind, Role, Source
from palaver.rooms.participant import Participant
from palaver.rooms.rights import SOURCES_OF, Grants
from palaver.rooms.room import Room
from palaver.rooms.session_manager import JoinRequest, SessionManager
from palaver.rooms.tracks import Producer, WebRtcTransport
from palaver.settings import LiveSettings
from palaver.signaling.admission import require_publishing
from palaver.signaling.stream_router import StreamRouter, declare_producer

MAX_ALLOWED_IDENTITIES: Final = 2000
"""Maximum number of identities in the allow-lists of all producers of a participant. Each may take half a KiB."""


@dataclass(eq=False, repr=False)
class ProducerManager:
    """Validation and creation of a participant's producers and of the transports that carry them."""

    sessions: SessionManager
    streams: StreamRouter
    settings: LiveSettings

    def check_all(self, request: JoinRequest, producers: list[CreateProducer], offer: JoinOffer | None) -> None:
        """Raise ProtocolError if a producer of a join request could not be created after the join."""
        if not producers and offer is None:
            return
        self._check_limits(len(producers), sum(len(producer.allow or ()) for producer in producers))
        transports = {item.transport for item in (*producers, *([offer] if offer is not None else ()))}
        limit = self.settings.limits.media_transports_per_peer
        if len(transports) > limit:
            raise ProtocolError(
                "limit",
                f"a participant can have at most {limit} transports to the media node",
                limit=ExceededLimit("mediaTransports", limit),
            )
        named = [producer.id for producer in producers if producer.id is not None]
        if len(set(named)) < len(named):
            raise ProtocolError("invalid_params", "two producers have the same id", path="$.producers")
        role = self.sessions.role_at(request.room, request.claims)
        room = self.sessions.rooms.get(request.room)
        replaced = None if room is None else room.find_participant(request.claims.identity)
        own = {} if replaced is None else replaced.producers
        for index, producer in enumerate(producers):
            with ProtocolError.prefix_path(f"producers[{index}]"):
                check_source(request.claims.grants, role, producer.kind, producer.source)
                if producer.id is None or room is None or producer.id in own:
                    continue
                if room.media.producers.is_taken(request.claims.identity, producer.id):
                    raise ProtocolError("conflict", "this id is already in use", path="$.id")

    def _check_limits(self, producers: int, allowed_identities: int) -> None:
        """Raise ProtocolError limit for too many producers of one participant, or too many identities in their allow-lists."""
        limit = self.settings.limits.producers_per_peer
        if producers > limit:
            raise ProtocolError(
                "limit", f"a participant can have at most {limit} producers", limit=ExceededLimit("producers", limit)
            )
        if allowed_identities > MAX_ALLOWED_IDENTITIES:
            rule = f"the allow-lists of a participant can contain at most {MAX_ALLOWED_IDENTITIES} identities"
            raise ProtocolError("limit", rule, limit=ExceededLimit("allowedIdentities", MAX_ALLOWED_IDENTITIES))

    def transport(self, room: Room, participant: Participant, id: str) -> WebRtcTransport:
        """Return the participant's transport with this id, creating it if needed. Raise ProtocolError limit."""
        transport = participant.transports.get(id)
        if transport is None:
            limit = self.settings.limits.media_transports_per_peer
            transport = room.media.add_transport(participant, id, limit)
        return transport

    def create(self, room: Room, owner: Participant, params: CreateProducer) -> CreateProducerResult:
        """Create a producer, or return the first result for a repeated request.

        Raise ProtocolError forbidden, invalid_params, conflict (another participant uses the id), or limit.
        """
        check_source(owner.grants, owner.role, params.kind, params.source)
        if params.id is not None:
            own = owner.producers.get(params.id)
            if own is not None and own.first_result is not None:
                return own.first_result
            if room.media.producers.is_taken(owner.identity, params.id):
                raise ProtocolError("conflict", "this id is already in use", path="$.id")
        allowed_identities = sum(len(published.allow or ()) for published in owner.producers.values())
        self._check_limits(len(owner.producers) + 1, allowed_identities + len(params.allow or ()))
        self.sessions.capacity.check_listing(room, owner)
        self.transport(room, owner, params.transport).is_referenced = True
        producer = Producer(
            id=params.id or self.sessions.new_id("pr"),
            peer=owner.peer,
            identity=owner.identity,
            transport=params.transport,
            kind=params.kind,
            source=params.source,
            label=params.label,
            mid=params.mid,
            encodings=list(params.encodings),
            allow=frozenset(params.allow) if params.allow is not None else None,
            paused_by_self=params.paused,
            **description_of(params),
        )
        room.media.add_producer(owner, producer)
        if len(owner.producers) == 1:
            for notify in self.sessions.features.on_publish:
                notify(room, owner)
        if (media := self.streams.find_node(room, owner)) is not None:
            declare_producer(room, owner, producer, media)
        producer.first_result = CreateProducerResult(
            producer.id, producer.paused, producer.encodings, self._client_limits(), producer.encrypted
        )
        return producer.first_result

    def set_backup_mid(self, room: Room, owner: Participant, producer: Producer, mid: str | None) -> None:
        """Take a producer's backup codec from the media section `mid`, or from none. Raise ProtocolError invalid_params."""
        if mid == producer.backup_mid:
            return
        if mid is not None and not producer.backup_codec:
            raise ProtocolError("invalid_params", "the producer has no backupCodec", path="$.backupMid")
        room.media.set_backup_mid(producer, mid)
        if (media := self.streams.find_node(room, owner)) is not None:
            declare_producer(room, owner, producer, media)

    def own_producers(self, owner: Participant) -> list[OwnProducerInfo]:
        """Return the current state of a participant's producers, oldest first."""
        return [
            OwnProducerInfo(
                producer.id,
                producer.paused,
                producer.encodings,
                self._client_limits(),
                transport=producer.transport,
                kind=producer.kind,
                source=producer.source,
                paused_by=producer.pause_bits,
                label=producer.label,
                mid=producer.mid,
                allow=None if producer.allow is None else sorted(producer.allow),
                backup_mid=producer.backup_mid,
                **description_of(producer),
            )
            for producer in owner.producers.values()
        ]

    def _client_limits(self) -> dict[str, int]:
        return {"producers": self.settings.limits.producers_per_peer}


def check_source(grants: Grants, role: Role, kind: Kind, source: Source) -> None:
    """Raise ProtocolError forbidden or invalid_params for a source that the participant may not publish.

    Can be called before the join.
    """
    if source not in SOURCES_OF[kind]:
        allowed = " or ".join(SOURCES_OF[kind])
        raise ProtocolError("invalid_params", f"{kind} must have the source {allowed}", path="$.source")
    require_publishing(grants, role, source)
