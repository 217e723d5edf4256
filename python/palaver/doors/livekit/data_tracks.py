"""Data tracks that one LiveKit client publishes and subscribes to, as requests for producers and consumers."""

import asyncio
import zlib
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final

from livekit.protocol import rtc
from livekit.protocol.models import DataTrackInfo, Encryption
from livekit.protocol.rtc import RequestResponse, SignalResponse

from palaver.doors.client import InProcessClient, RequestRefused
from palaver.doors.livekit.data_track_router import (
    MAX_HANDLE,
    consumer_id,
    metadata_of,
    new_data_track_id,
    publisher_handle,
)
from palaver.doors.livekit.ids import participant_sid
from palaver.doors.livekit.publications import REFUSALS, TRANSPORT
from palaver.doors.livekit.room_view import RoomView
from palaver.protocol import events
from palaver.protocol.methods.consumer import ConsumerIdsParams, CreateConsumer, CreateConsumerResult
from palaver.protocol.methods.producer import (
    ChangedFlagResult,
    CloseProducer,
    CreateProducer,
    CreateProducerResult,
    OwnProducerInfo,
)

MAX_NAME_BYTES: Final = 256
"""Maximum size of a data track's name, in bytes, as at LiveKit's server."""
MAX_METADATA: Final = 1024
"""Maximum length of a producer's `metadata`, which holds name, encoding and schema id of a data track."""
HANDLE_ATTEMPTS: Final = 8
"""Number of handles that a subscription tries. A handle is taken only if the ids of two tracks have the same hash."""

Refusal = tuple[RequestResponse.Reason, str]


@dataclass(eq=False)
class DataTracks:
    """Data tracks of one signaling connection. Call `start` once, and `on_event` after the view has applied each event.

    Subscriptions outlast a resume at the room's owner, and SDKs keep their handles. The new connection finds the consumer of a
    track again, because the handle is derived from the track's id.
    """

    client: InProcessClient
    view: RoomView
    _: KW_ONLY
    send: Callable[[SignalResponse], None]
    allowed_for: Callable[[str], frozenset[str] | None]
    """Function that returns the identities that may subscribe to one of the client's producers, or None for everybody."""
    auto_subscribe: bool

    def __post_init__(self) -> None:
        self._published: dict[str, tuple[DataTrackInfo, frozenset[str] | None]] = {}
        """Description and allow-list of each of the client's own tracks, by id."""
        self._is_wanted: dict[str, bool] = {}
        """Explicit subscribe (True) and unsubscribe (False) requests, by track. Other tracks follow `auto_subscribe`."""
        self._handles: dict[str, int] = {}
        """Handle of each track that this connection has subscribed to, by id."""
        self._outdated: dict[str, None] = {}
        """Tracks whose consumer must be created or closed."""
        self._task: asyncio.Task[None] | None = None

    def start(self, own: list[OwnProducerInfo], missed: list[Any]) -> None:
        """Adopt the client's own producers, and subscribe to tracks. `missed` has the missed events of a resume."""
        for producer in own:
            if info := self.view.data_tracks.get(self.view.own_peer, {}).get(producer.id):
                self._published[info.sid] = info, None if producer.allow is None else frozenset(producer.allow)
        tracks = self._publishers()
        closed = (event["params"]["producer"] for event in missed if event["method"] == events.ConsumerClosed.method)
        self._is_wanted = {id: True for id in closed if id in tracks}  # closed although the client still subscribes
        self._update(*filter(self._wants, tracks))

    def close(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def on_event(self, event: events.Event) -> None:
        match event:
            case events.ProducerAdded(kind="data") if self.auto_subscribe and event.id in self._publishers():
                self._update(event.id)
            case events.ProducerClosed():
                self._is_wanted.pop(event.id, None)
                if event.id in self._published:
                    self._confirm_unpublishing(self._published.pop(event.id)[0])
            case events.ConsumerClosed() if event.producer in self._handles:
                del self._handles[event.producer]
                self._send_handles()
            case events.YouRole():
                self._update(*filter(self._wants, self._publishers().keys() - self._handles.keys()))

    async def restore(self, state: rtc.SyncState) -> None:
        """Publish the tracks of a resuming client that the room has lost, and repeat the client's last subscription requests."""
        for published in state.publish_data_tracks:
            info = published.info
            if info.sid not in self._published and (
                publisher_handle(info.sid) != info.pub_handle or await self._create_producer(info) is not None
            ):
                self._confirm_unpublishing(info)
        await self.subscribe(state.data_subscription)

    # --- publishing ---

    async def publish(self, request: rtc.PublishDataTrackRequest) -> None:
        info = DataTrackInfo(
            sid=new_data_track_id(request.pub_handle),
            pub_handle=request.pub_handle,
            name=request.name,
            encryption=request.encryption,
            frame_encoding=request.frame_encoding if request.HasField("frame_encoding") else None,
            schema=request.schema if request.HasField("schema") else None,
        )
        if (refusal := await self._create_producer(info)) is None:
            self.send(SignalResponse(publish_data_track_response=rtc.PublishDataTrackResponse(info=info)))
            self.send(self.view.own_update())
        else:
            response = RequestResponse(reason=refusal[0], message=refusal[1], publish_data_track=request)
            self.send(SignalResponse(request_response=response))

    async def unpublish(self, request: rtc.UnpublishDataTrackRequest) -> None:
        info = next((info for info, _ in self._published.values() if info.pub_handle == request.pub_handle), None)
        if info is None:
            response = RequestResponse(reason=RequestResponse.NOT_FOUND, unpublish_data_track=request)
            self.send(SignalResponse(request_response=response))
            return
        await self._close_producer(info.sid)
        self._confirm_unpublishing(info)
        self.send(self.view.own_update())

    async def apply_permission(self) -> None:
        """Replace the producers whose allow-list differs from the client's subscription permission."""
        for id, (info, allow) in [*self._published.items()]:
            if id in self._published and allow != self.allowed_for(id):
                await self._close_producer(id)
                if await self._create_producer(info) is not None:
                    self._confirm_unpublishing(info)

    def _check(self, info: DataTrackInfo) -> Refusal | None:
        if not 0 < info.pub_handle <= MAX_HANDLE:
            return RequestResponse.INVALID_HANDLE, f"the handle must be between 1 and {MAX_HANDLE}"
        if not 0 < len(info.name.encode()) <= MAX_NAME_BYTES:
            return RequestResponse.INVALID_NAME, f"the name must have between 1 and {MAX_NAME_BYTES} bytes"
        if info.encryption not in (Encryption.NONE, Encryption.GCM):
            return RequestResponse.UNSUPPORTED_TYPE, "the encryption of a data track must be NONE or GCM"
        if len(metadata_of(info)) > MAX_METADATA:
            return RequestResponse.INVALID_REQUEST, "the names of the encoding and the schema are too long"
        for other, _ in self._published.values():
            if other.pub_handle == info.pub_handle:
                return RequestResponse.DUPLICATE_HANDLE, "you have a data track with this handle already"
            if other.name == info.name:
                return RequestResponse.DUPLICATE_NAME, "you have a data track with this name already"
        return None

    async def _create_producer(self, info: DataTrackInfo) -> Refusal | None:
        """Publish a track. Return None, or the reason why it was refused."""
        if (refusal := self._check(info)) is not None:
            return refusal
        # A part of a message keeps the memory of the whole message alive.
        info, allow = DataTrackInfo.FromString(info.SerializeToString()), self.allowed_for(info.sid)
        producer = CreateProducer(
            TRANSPORT,
            kind="data",
            source="data",
            id=info.sid,
            label=info.name if info.name.isprintable() else "",
            allow=None if allow is None else sorted(allow),
            encrypted=info.encryption != Encryption.NONE,
            metadata=metadata_of(info),
        )
        # First, because events about the producer can arrive together with the reply.
        self._published[info.sid] = info, allow
        self.view.data_tracks.setdefault(self.view.own_peer, {})[info.sid] = info
        try:
            await self.client.call("createProducer", producer, CreateProducerResult)
        except RequestRefused as error:
            self._forget(info.sid)
            return REFUSALS.get(error.reason, RequestResponse.UNCLASSIFIED_ERROR), str(error)
        return None

    async def _close_producer(self, id: str) -> None:
        self._forget(id)
        await self.client.try_call("closeProducer", CloseProducer(id), ChangedFlagResult)

    def _forget(self, id: str) -> None:
        self._published.pop(id, None)
        self.view.data_tracks.get(self.view.own_peer, {}).pop(id, None)

    def _confirm_unpublishing(self, info: DataTrackInfo) -> None:
        self.send(SignalResponse(unpublish_data_track_response=rtc.UnpublishDataTrackResponse(info=info)))

    # --- subscribing ---

    async def subscribe(self, request: rtc.UpdateDataSubscription) -> None:
        tracks = self._publishers()
        wishes = {update.track_sid: update.subscribe for update in request.updates if update.track_sid in tracks}
        self._is_wanted |= wishes
        self._update(*wishes)

    def _publishers(self) -> dict[str, str]:
        """Return the peer id of the publisher of each data track of the others, by the track's id."""
        others = self.view.data_tracks.keys() - {self.view.own_peer}
        return {id: peer for peer in others for id in self.view.data_tracks[peer]}

    def _wants(self, id: str) -> bool:
        return self._is_wanted.get(id, self.auto_subscribe)

    def _update(self, *ids: str) -> None:
        self._outdated |= dict.fromkeys(ids)
        if self._outdated and (self._task is None or self._task.done()):
            self._task = asyncio.get_running_loop().create_task(self._reconcile(), name="LiveKit data tracks")

    async def _reconcile(self) -> None:
        while self._outdated:
            ids, self._outdated = self._outdated, {}
            for id in ids:
                # To unsubscribe after a resume, the handle must be found first.
                if id not in self._handles and (handle := await self._find_handle(id)) is not None:
                    self._handles[id] = handle
                if id in self._handles and not self._wants(id):
                    consumer = ConsumerIdsParams(consumer_id(self._handles.pop(id)))
                    await self.client.try_call("closeConsumer", consumer, ChangedFlagResult)
            self._send_handles()

    async def _find_handle(self, id: str) -> int | None:
        """Return the handle of the client's consumer for a track, creating the consumer if needed. None: it was refused."""
        for attempt in range(HANDLE_ATTEMPTS):
            handle = (zlib.crc32(id.encode()) + attempt) % MAX_HANDLE + 1
            request = CreateConsumer(producer=id, transport=TRANSPORT, id=consumer_id(handle), paused=False)
            try:
                await self.client.call("createConsumer", request, CreateConsumerResult)
            except RequestRefused as error:
                if error.reason != "conflict":
                    break
            else:
                return handle
        return None

    def _send_handles(self) -> None:
        """Send the handles of the subscribed tracks, and forget those of tracks that were closed meanwhile."""
        publishers, message = self._publishers(), rtc.DataTrackSubscriberHandles()
        self._handles = {id: handle for id, handle in self._handles.items() if id in publishers}
        for id, handle in self._handles.items():
            if publisher := self.view.participants.get(publishers[id]):
                track = message.sub_handles[handle]
                track.track_sid, track.publisher_identity = id, publisher.identity
                track.publisher_sid = participant_sid(publisher.peer)
        self.send(SignalResponse(data_track_subscriber_handles=message))
