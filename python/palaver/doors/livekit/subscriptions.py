"""Subscriptions of a LiveKit client: which tracks the client receives, and in which quality."""

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping
from dataclasses import KW_ONLY, dataclass
from typing import Final

from livekit.protocol import rtc
from livekit.protocol.models import SubscriptionError, VideoQuality

from palaver.doors.client import InProcessClient
from palaver.doors.livekit.ids import participant_sid, producer_of, track_sid
from palaver.doors.livekit.room_view import RoomView
from palaver.doors.livekit.section_map import SectionCapacity, SubscriberSectionMap
from palaver.protocol import events
from palaver.protocol.events import ConsumerLayers
from palaver.protocol.methods.consumer import (
    MAX_CONSUMERS_PER_REQUEST,
    ConsumerBatchItem,
    ConsumerIdsParams,
    CreateConsumer,
    CreateConsumersResult,
    PreferredLayers,
    PreferredLayersResult,
)
from palaver.protocol.methods.producer import ChangedFlagResult
from palaver.rooms.tracks import MAX_LAYER

log = logging.getLogger(__name__)

SPATIAL_LAYERS: Final[Mapping[int, int]] = {VideoQuality.LOW: 0, VideoQuality.MEDIUM: 1}
"""Spatial layer for each quality that a client can request. Other qualities select the highest layer."""
MAX_PRIORITY: Final = 255
"""Highest priority of a consumer. In LiveKit's messages the highest priority is 1."""
MAX_PIXELS: Final = 16384
"""Greatest width and height that `preferredLayers` accepts."""
FULL_FPS: Final = 1000
"""Frame rate that selects all temporal layers."""
MAX_WAITING: Final = 64
"""Maximum number of consumers that wait for a media section. The engine forwards nothing while it reads new sections."""
RETRY_SECONDS: Final = 1.0
"""Delay before a refused request to resume consumers is repeated, in seconds."""
MAX_HOLD_SECONDS: Final = 3.0
"""Time after which held videos resume although the client has not sent the expected offer, in seconds."""


@dataclass(eq=False)
class Subscriptions:
    """Client's preferences for the tracks of others, and the task that makes the client's consumers match them.

    Preferences are stored until a track has a consumer, because clients send them as soon as they know of the track. Each
    consumer has the id of its producer. Call `update` after a producer was added or the grants have changed, and `forget` after
    a producer was closed. The client is told of subscriptions that fail.

    If not all tracks fit into the client's connection, audio comes first. The client is told of each track that is left out, and
    receives it as soon as there is space. Call `update` after each negotiation, too.

    A consumer stays paused until its track is negotiated. In a reused media section, earlier packets would be played as the
    previous track, and a packet that arrives while libwebrtc applies an SDP can detach the video from its sink for good.
    """

    client: InProcessClient
    view: RoomView
    sections: SubscriberSectionMap
    capacity: SectionCapacity
    _: KW_ONLY
    transport: str
    auto_subscribe: bool
    is_adaptive: bool
    """Whether the client reports the displayed size of each video. Until it has, the client receives the smallest layer."""
    needs_padding: bool
    """Whether the client reports a track only with its first packet, so that a muted track needs padding."""
    send: Callable[[rtc.SignalResponse], None]
    on_updated: Callable[[], None]
    """Function that is called each time the consumers have been reconciled."""

    def __post_init__(self) -> None:
        self._is_subscribed: dict[str, bool] = {}
        """Explicit subscribe (True) and unsubscribe (False) requests, by producer. Other producers follow `auto_subscribe`."""
        self.assigned_by_server: dict[str, bool] = {}
        """Entries of `_is_subscribed` from the server API, which a resuming client does not know."""
        self._is_paused: dict[str, bool] = {}
        self._layers: dict[str, PreferredLayers] = {}
        self._unapplied: set[str] = set()
        """Producers whose preferences in `_is_paused` and `_layers` have not been applied to their consumer yet."""
        self._unstarted: set[str] = set()
        """Producers whose consumer stays paused until its track is negotiated, or until the end of `_hold`."""
        self._hold: asyncio.TimerHandle | None = None
        """Timer that ends the pause of all videos, or None if videos are not held."""
        self._is_flowing: dict[str, bool] = {}
        """Stream state of each video as last reported to the client: False if the client's bandwidth is too low for the video."""
        self._resumed: set[str] = set()
        """Producers that the client has been receiving before it resumed."""
        self._omitted: set[str] = set()
        """Producers that the client wants but does not receive, and has been told so."""
        self._has_warned = False
        self._task: asyncio.Task[None] | None = None
        self._retry: asyncio.TimerHandle | None = None

    @property
    def has_unstarted(self) -> bool:
        """Whether a consumer waits for a negotiation."""
        return bool(self._unstarted)

    @property
    def omits_tracks(self) -> bool:
        """Whether the client does not receive all tracks that it wants, so that a mute may change which ones it receives."""
        return bool(self._omitted)

    def update(self) -> asyncio.Task[None]:
        """Start the task that reconciles the consumers with the preferences, unless the task is running. Return the task."""
        if self._task is None or self._task.done():
            self._task = asyncio.get_running_loop().create_task(self._reconcile(), name="LiveKit subscriptions")
        return self._task

    async def wait(self) -> None:
        """Wait until the client's consumers are reconciled with its subscriptions. Start an `update` if none has run yet."""
        if not (task := self._task or self.update()).done():
            await asyncio.wait([task])

    async def hold_videos(self) -> None:
        """Pause all videos while the client applies an SDP of its own: until `release_videos`, or for `MAX_HOLD_SECONDS`."""
        if self._hold is not None:
            self._hold.cancel()
        self._hold = asyncio.get_running_loop().call_later(MAX_HOLD_SECONDS, self.release_videos)
        if self._held_producers():
            await asyncio.wait([self.update()])

    def release_videos(self) -> None:
        if self._hold is not None:
            self._hold.cancel()
            self._hold = None
            self.update()

    def _held_producers(self) -> set[str]:
        if self._hold is None:
            return set()
        tracks = self.view.tracks
        return {id for id in self.sections.assigned if id in tracks and tracks[id].kind == "video"}

    def close(self) -> None:
        for pending in (self._task, self._retry, self._hold):
            if pending is not None:
                pending.cancel()

    def forget(self, producer: str) -> None:
        for preferences in (
            self._is_subscribed,
            self._is_paused,
            self._layers,
            self._is_flowing,
            self.assigned_by_server,
        ):
            preferences.pop(producer, None)
        self._unapplied.discard(producer)
        self._unstarted.discard(producer)
        self._omitted.discard(producer)

    def subscribe(self, request: rtc.UpdateSubscription) -> None:
        sids = [*request.track_sids, *(sid for tracks in request.participant_tracks for sid in tracks.track_sids)]
        known = dict.fromkeys(self._known_producers(sids), request.subscribe)
        self._is_subscribed |= known
        self._omitted -= known.keys()  # each request gets its answer
        if request.subscribe:
            for id in dict.fromkeys(map(producer_of, sids[:MAX_CONSUMERS_PER_REQUEST])):
                if id not in known:
                    self._report_failure(id, SubscriptionError.SE_TRACK_NOTFOUND)
        for id in known:
            self.assigned_by_server.pop(id, None)
        self.update()

    def assign(self, event: events.YouSubscriptions) -> None:
        """Apply a change of subscriptions by the application's server."""
        changes = dict.fromkeys(event.subscribe, True) | dict.fromkeys(event.unsubscribe, False)
        self.assigned_by_server |= {
            id: is_subscribed for id, is_subscribed in changes.items() if id in self.view.tracks
        }
        self._is_subscribed |= self.assigned_by_server
        self.update()

    def configure(self, request: rtc.UpdateTrackSettings) -> None:
        """Pause or resume tracks, and select simulcast layers by the displayed size or else by quality, and by frame rate."""
        for id in self._known_producers(request.track_sids):
            self._is_paused[id] = request.disabled
            self._unapplied.add(id)
            if self.view.tracks[id].kind != "video" or request.disabled:
                continue
            layers = self._layers[id] = PreferredLayers(id, fps=min(request.fps or FULL_FPS, FULL_FPS))
            if request.priority:
                layers.priority = max(0, MAX_PRIORITY + 1 - request.priority)
            if request.width and request.height:
                layers.width, layers.height = min(request.width, MAX_PIXELS), min(request.height, MAX_PIXELS)
            else:
                layers.spatial = SPATIAL_LAYERS.get(request.quality, MAX_LAYER)
        self.update()

    def restore(self, state: rtc.SyncState, received: Mapping[str, str]) -> None:
        """Adopt the preferences of a resuming client, whose last requests may have been lost.

        `received` has the producers that the client has been receiving, by mid.
        """
        exceptions = self._known_producers(state.subscription.track_sids)
        self._is_subscribed |= dict.fromkeys(exceptions, not self.auto_subscribe) | self.assigned_by_server
        disabled = set(self._known_producers(state.track_sids_disabled))
        self._resumed = set(received.values())
        for mid, id in received.items():
            if id in self.view.tracks:
                self._is_paused[id] = id in disabled
                if not self._wants(id):
                    self.sections.assign(id, mid)  # so that the update closes the consumer
        self._is_paused |= dict.fromkeys(disabled, True)
        self._unapplied.update(self._is_paused)
        self.update()

    def report_layers(self, event: ConsumerLayers) -> None:
        """Tell the client when a video stops or continues because of its bandwidth, and unsubscribe if it lacks the codec."""
        if event.reason == "codec" and event.spatial < 0:
            if (track := self.view.tracks.get(event.id)) is None or not track.backup_codec:
                self._report_failure(event.id, SubscriptionError.SE_CODEC_UNSUPPORTED)
                if track is not None:  # the client would otherwise keep a track that never shows a frame
                    self._is_subscribed[event.id] = False
                    self.update()
        else:
            self._report_streams([event.id], is_flowing=event.spatial >= 0 or event.reason != "line")

    def _report_streams(self, producers: Iterable[str], *, is_flowing: bool) -> None:
        """Send the state of the videos among `producers`, if it has changed. SDKs for phones take a new video for paused."""
        state = rtc.StreamState.ACTIVE if is_flowing else rtc.StreamState.PAUSED
        states = []
        for id in producers:
            track = self.view.tracks.get(id)
            if track is not None and track.kind == "video" and self._is_flowing.get(id) != is_flowing:
                self._is_flowing[id] = is_flowing
                states.append(
                    rtc.StreamStateInfo(
                        participant_sid=participant_sid(track.peer), track_sid=track_sid(id), state=state
                    )
                )
        if states:
            self.send(rtc.SignalResponse(stream_state_update=rtc.StreamStateUpdate(stream_states=states)))

    def _report_failure(self, producer: str, error: SubscriptionError) -> None:
        response = rtc.SubscriptionResponse(track_sid=track_sid(producer), err=error)
        self.send(rtc.SignalResponse(subscription_response=response))

    def _known_producers(self, sids: Iterable[str]) -> list[str]:
        return [id for id in map(producer_of, sids) if id in self.view.tracks]

    def _wants(self, producer: str) -> bool:
        track = self.view.tracks.get(producer)
        if track is None or track.peer == self.view.own_peer or not self.view.grants["canSubscribe"]:
            return False
        is_kept = self.sections.awaits_sync_state and producer in self.sections.assigned
        return self._is_subscribed.get(producer, self.auto_subscribe or is_kept)

    def _select(self) -> tuple[dict[str, None], list[str]]:
        """Return the wanted producers that fit into the connection, with audio first, and those that do not fit."""
        tracks, assigned = self.view.tracks, self.sections.assigned
        wanted = [id for id in tracks if self._wants(id)]
        audio, videos = ([id for id in wanted if tracks[id].kind == kind] for kind in ("audio", "video"))
        selected, omitted = [], []
        for candidates, limit in zip((audio, videos), self.capacity.tracks_that_fit(len(audio)), strict=True):
            if len(candidates) > limit:
                if self.capacity.is_measured:
                    candidates.sort(key=self._priority, reverse=True)
                    omitted += candidates[limit:]
                else:  # an estimate is no reason to end a track, or to report a failure
                    kept = {id for id in candidates if id in assigned or id in self._resumed}
                    candidates.sort(key=kept.__contains__, reverse=True)
                    limit = max(limit, len(kept))
            selected += candidates[:limit]
        return dict.fromkeys(selected), omitted

    def _priority(self, producer: str) -> tuple[bool, ...]:
        """Return a key by which the more important of two tracks is greater. Among equals, a received track keeps its place."""
        track = self.view.tracks[producer]
        is_shared_screen = track.source in ("screen", "screenAudio")
        is_received = producer in self.sections.assigned
        return not track.is_muted, is_shared_screen, self._is_subscribed.get(producer, False), is_received

    async def _reconcile(self) -> None:
        assigned = self.sections.assigned
        refused: set[str] = set()
        attempted: set[str] = set()
        while True:
            selected, omitted = self._select()
            missing = [id for id in selected if id not in assigned and id not in refused]
            if missing and self.capacity.is_measured:
                missing = missing[: max(0, MAX_WAITING - sum(mid is None for mid in assigned.values()))]
            held = self._held_producers()
            negotiated = set(filter(self.sections.is_negotiated, self._unstarted - held))
            if surplus := [id for id, mid in assigned.items() if id not in selected or mid in self.sections.unfit]:
                for id in surplus:
                    self.sections.release(id)
                    self._is_flowing.pop(id, None)
                await self.client.try_call("closeConsumer", ConsumerIdsParams(ids=surplus), ChangedFlagResult)
            elif running := sorted(held - self._unstarted):
                self._unstarted.update(running)
                await self.client.try_call("pauseConsumer", ConsumerIdsParams(ids=running), ChangedFlagResult)
            elif missing:
                refused |= await self._create_consumers(missing[:MAX_CONSUMERS_PER_REQUEST])
            elif changed := self._unapplied & assigned.keys():
                self._unapplied -= changed
                await self._apply_preferences(sorted(changed))
            elif negotiated and negotiated != attempted:
                attempted = negotiated  # one closed consumer fails the whole request, which is then repeated without it
                await self._resume(sorted(negotiated))
            else:
                break
        if negotiated:
            if self._retry is not None:
                self._retry.cancel()
            self._retry = asyncio.get_running_loop().call_later(RETRY_SECONDS, self.update)
        self._report_omitted([*omitted, *refused & self.view.tracks.keys()])
        if omitted and not self._has_warned:
            self._has_warned = True
            log.warning(
                "a LiveKit client receives only %d of %d tracks, because no more fit into its connection (limits.sdp_bytes, "
                "limits.consumers_per_peer, and the media engine's number of sections)",
                len(selected),
                len(selected) + len(omitted),
                extra={"room": self.view.room.name, "peer": self.view.own_peer},
            )
        self.on_updated()

    def _report_omitted(self, producers: list[str]) -> None:
        for id in producers:
            if id not in self._omitted:
                self._report_failure(id, SubscriptionError.SE_UNKNOWN)
        self._omitted = set(producers)

    async def _create_consumers(self, producers: list[str]) -> set[str]:
        """Create a consumer for each producer. Return the producers for which the node has refused one."""
        layers = {"spatial": 0} if self.is_adaptive else None
        items = [
            ConsumerBatchItem(producer=id, id=id, layers=layers, pad=self.needs_padding, paused=True)
            for id in producers
        ]
        request = CreateConsumer(transport=self.transport, items=items)
        created = await self.client.try_call("createConsumer", request, CreateConsumersResult)
        if created is None:
            return set(producers)
        refused = set()
        for id, result in zip(producers, created.items, strict=True):
            if "error" in result:
                refused.add(id)
                continue
            self.sections.assign(id, result.get("mid"))
            self._unstarted.add(id)
            if id in self._layers:
                self._unapplied.add(id)
        self._report_streams(
            [id for id in producers if id not in refused and id not in self._is_flowing], is_flowing=True
        )
        return refused

    async def _apply_preferences(self, producers: list[str]) -> None:
        # Layers come first, so that a resumed video starts with the right one.
        for id in producers:
            if (layers := self._layers.get(id)) is not None:
                await self.client.try_call("preferredLayers", layers, PreferredLayersResult)
        if ids := [id for id in producers if self._is_paused.get(id)]:
            await self.client.try_call("pauseConsumer", ConsumerIdsParams(ids=ids), ChangedFlagResult)
        await self._resume([id for id in producers if id not in self._unstarted])

    async def _resume(self, producers: list[str]) -> None:
        """Resume the consumers of those producers that the client has not paused. After a refusal, they count as unstarted."""
        self._unstarted.difference_update(producers)
        ids = [id for id in producers if not self._is_paused.get(id)]
        if ids and await self.client.try_call("resumeConsumer", ConsumerIdsParams(ids=ids), ChangedFlagResult) is None:
            self._unstarted.update(ids & self.view.tracks.keys())
