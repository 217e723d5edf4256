"""Recorder of a room. Stores the media of each participant without transcoding, and ends soon after the last one has left.

async with connect(url, token, decode=False) as client:
    await RoomRecorder(client, Path("monday")).run("garden")
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, Final, cast

from aiortc.mediastreams import MediaStreamError
from av import Packet

from palaver.base.tasks import TaskSet, cancel_and_wait
from palaver.client.client import Client
from palaver.client.errors import ClientError, ConnectionLost, MediaEnded, RequestRefused, SessionLost
from palaver.client.peer_calls import TRANSPORT
from palaver.client.reconnector import repeat_while_busy
from palaver.client.recording import RecordingError
from palaver.client.room import Peer, Producer
from palaver.client.subscription import Subscription
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.methods.recording import REPORT_SECONDS, WANTS_REPLACEMENT
from palaver.protocol.types import LIVEKIT_KIND
from palaver.recording.file_repair import start_repair
from palaver.recording.media_file import MediaFile
from palaver.recording.media_watch import STALL_SECONDS, LiveTrack, MediaWatch
from palaver.recording.part_folder import FOLDER_GONE
from palaver.recording.recording_folder import LiveStream, RecordingFolder
from palaver.recording.stream_recorder import StreamRecorder, packet_seconds
from palaver.rtc.audio_reorder_buffer import AudioReorderBuffer, reorder_buffer_of

Report = Callable[[str, Mapping[str, Any]], None]
"""Function called with the name and details of each reported event; see `RoomRecorder`."""

SOURCES_IN_FILE: Final = {
    source: list(sources) for sources in (("camera", "microphone"), ("screen", "screenAudio")) for source in sources
}
"""Map from a track source to the pair of sources that share its file: the video source, then the audio source."""
KEEP_OPEN_SECONDS: Final = 30.0
"""Time for which the files of a departed participant stay open, in seconds. After a node failure, participants leave
and rejoin, and their recordings should continue in the same files."""
EMPTY_ROOM_SECONDS: Final = 60.0
"""Time after which a recording ends if everybody has left, in seconds."""
NO_NODE_SECONDS: Final = 300.0
"""Time after which a recording ends if no node answers, in seconds."""
MAX_REPLACEMENT_SECONDS: Final = 30.0
"""Maximum time that a recorder waits for the replacement recorder that it has requested, in seconds."""
FLUSH_SECONDS: Final = 0.5
"""Minimum time for which audio or video packets are buffered to be interleaved with the other kind, in seconds."""
SAVE_SECONDS: Final = 5.0
WATCH_SECONDS: Final = 0.25
"""Interval at which the recorder checks that media arrive and are written, in seconds."""
MAX_QUEUED_WRITES: Final = 20_000
"""Maximum number of writes queued for the file thread. Beyond this limit the recording fails: the disk is too slow."""


class _LossCounter:
    """Counter of the audio packets that a subscription has lost anywhere between the publisher and this process."""

    def __init__(self, subscription: Subscription) -> None:
        self._subscription = subscription
        self._moves = -1
        self._buffer: AudioReorderBuffer | None = None
        self._counted = 0

    def take(self) -> int:
        """Return the number of packets that were lost since the previous call on the same connection."""
        subscription, transport = self._subscription, self._subscription.transport
        if subscription.moves != self._moves and transport is not None:
            transceiver = transport.transceiver(transport.mids_by_consumer.get(subscription.id, ""))
            self._moves = subscription.moves
            self._buffer = None if transceiver is None else reorder_buffer_of(transceiver.receiver)
            self._counted = self._buffer.lost if self._buffer else 0  # the section may have had another track
        previous, self._counted = self._counted, self._buffer.lost if self._buffer else 0
        return self._counted - previous


class RoomRecorder:
    """Recorder of all participants in a room. Call `run` only once, on the event loop that created the recorder.

    `report` gets the events `recording`, `file`, `reconnecting`, `resumed`, `rejoined`, `problem`, `progress` and `ended`.

    The client must have been created with `decode=False`. Its token needs the grant `recorder`, so that participants are notified
    of the recording. With the grant `hidden`, the recorder is not listed as a participant.
    """

    def __init__(
        self,
        client: Client,
        folder: Path,
        *,
        waits: bool = True,
        report: Report = lambda name, details: None,
    ) -> None:
        """Create a recorder that writes into `folder`. With `waits`, stay in an empty room until the first participant joins."""
        self.client = client
        self._path = folder
        self._report = report
        self._awaits_participants = waits
        self._error_message = ""
        """Error that ended the recording, sent as `reason` in `stopRecording`. Empty if there was no error."""
        self._continues_elsewhere = False
        self._empty_timer: asyncio.TimerHandle | None = None
        """Timer that ends the recording unless a participant joins."""
        self.patience: Callable[[], float] = lambda: NO_NODE_SECONDS
        """Function that returns after how many seconds without a node the recording ends."""
        self.records_video = True
        """Whether the recorder subscribes to video. Set before `run`."""
        self._watch = MediaWatch()
        self._problem = ""
        self._unrecordable: dict[str, str] = {}
        """Reason why a track cannot be recorded, by producer id."""
        self._written_at = 0.0
        """Time at which the file thread last finished a write, or had none to do."""
        self._folder: RecordingFolder
        self._repair: asyncio.subprocess.Process | None = None
        """Process that repairs the files of an earlier recorder that has crashed."""
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="recording")
        self._queued_writes = 0
        self._streams: dict[tuple[str, str, int], StreamRecorder] = {}
        """Stream recorders by identity, video source and index. The index separates several tracks of the same source."""
        self._producer_ids: dict[tuple[str, str, int], dict[str, str]] = {}
        """Id of the latest producer of each track source, for each stream recorder. Has the same keys as `_streams`."""
        self._scene: list[LiveStream] | None = None
        """Streams of the last scene that was stored."""
        self._omitted: set[str] = set()
        """Ids of the producers that have been reported as not fitting within the node's limits."""
        self._tasks = TaskSet(self._on_task_error)
        self._loop = asyncio.get_running_loop()
        self._end_reason: asyncio.Future[str] = self._loop.create_future()

    def stop(self, reason: str = "stopped", *, goes_on_elsewhere: bool = False) -> None:
        """Make `run` return.

        With `goes_on_elsewhere`, another recorder is about to take over, so the end is not announced to the room.
        """
        self._continues_elsewhere = goes_on_elsewhere
        if not self._end_reason.done():
            self._end_reason.set_result(reason)

    def request_replacement(self) -> None:
        """Ask the node that owns the room to start another recorder, and keep recording until the new recorder joins.

        Give up after MAX_REPLACEMENT_SECONDS. Only recorders that a node has started can be replaced.
        """
        hand_over = partial(self.stop, goes_on_elsewhere=True)
        if not self._tasks:  # nothing is being recorded
            hand_over()
            return

        async def request() -> None:
            with contextlib.suppress(ClientError):
                await self.client.call("updatePeer", attributes={WANTS_REPLACEMENT: "true"})
            await asyncio.sleep(MAX_REPLACEMENT_SECONDS)
            hand_over()

        self._tasks.start(request(), "recorder: replacement")

    async def run(self, room: str, seconds: float | None = None) -> None:
        """Join and record until `seconds` have passed, the session has ended or `stop` is called.

        Finish all files before returning. Raise RequestRefused, ConnectionLost or RecordingError.
        """
        joined = await repeat_while_busy(partial(self.client.join, room, call="node"), self._end_reason.done)
        if not joined.grants.get("recorder"):
            await self.client.leave()
            raise RecordingError(
                "the token lacks the grant recorder, which announces the recording to the participants"
            )
        self._folder = RecordingFolder(self._path, joined.id, self._now())
        self._report("recording", {"room": joined.id, "folder": str(self._path)})
        reason = "failed"
        try:
            if self._folder.was_interrupted:
                with contextlib.suppress(OSError):  # The files are playable without the repair.
                    self._repair = await start_repair([self._path])
            self._tasks.start(self._follow_session(), "recorder: events")
            self._tasks.start(self._flush_streams(), "recorder: flush")
            self._tasks.start(self._save_index(), "recorder: progress")
            self._tasks.start(self._watch_media(), "recorder: watch")
            self._tasks.start(self._send_reports(), "recorder: reports")
            for producer in list(joined.producers):
                self._start_recording(producer)
            self._update_scene()
            self._update_empty_timer()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await asyncio.shield(self._end_reason)
            reason = self._end_reason.result() if self._end_reason.done() else "stopped"
        except RecordingError as error:
            reason = self._error_message = str(error)
            raise
        finally:
            await self._shut_down(reason)

    # --- recorded media ---

    def _start_recording(self, id: str) -> None:
        producer = self.client.room.producers.get(id)
        # Peer-to-peer producers never reach the media node.
        if producer is None or producer.source not in SOURCES_IN_FILE or producer.label == TRANSPORT:
            return
        if producer.kind == "video" and not self.records_video:
            return
        peer = self.client.room.peers[producer.peer]
        if producer.encrypted:
            self._report_missing(
                f"{peer.identity}'s {producer.source} is end-to-end encrypted and cannot be recorded", id
            )
        else:
            track = LiveTrack(peer.identity, producer.source)
            self._tasks.start(self._record(producer, track, self._stream_for(peer, producer)), f"recorder: {id}")

    async def _record(self, producer: Producer, track: LiveTrack, recorder: StreamRecorder) -> None:
        is_video = producer.kind == "video"
        if is_video and not producer.paused:
            recorder.expects_video = True
        with contextlib.suppress(MediaStreamError, MediaEnded):
            subscription = await self.client.subscribe(producer.id)
            losses = _LossCounter(subscription)
            while True:
                packet = cast("Packet[Any]", await subscription.track.recv())
                self._watch.record_packet(producer.id, self._now(), packet_seconds(packet))
                if not is_video:
                    self._watch.record_loss(producer.id, track, losses.take())
                self._queue_write(partial(recorder.write, packet, is_video))

    def _stream_for(self, peer: Peer, producer: Producer) -> StreamRecorder:
        """Return the stream recorder that writes a producer's track, and create one if necessary.

        Two live producers of the same participant and source, such as two cameras, get separate stream recorders.
        """
        sources = SOURCES_IN_FILE[producer.source]
        others = self.client.room.producers.keys() - {producer.id}
        index = 0
        while self._producer_ids.get((peer.identity, sources[0], index), {}).get(producer.source) in others:
            index += 1
        key = peer.identity, sources[0], index
        self._producer_ids.setdefault(key, {})[producer.source] = producer.id
        if key not in self._streams:
            self._streams[key] = StreamRecorder(partial(self._open_file, key, peer.name))
        return self._streams[key]

    def _open_file(
        self, key: tuple[str, str, int], name: str, start: float, codec: str, size: tuple[int, int]
    ) -> MediaFile:
        """Open a media file. Runs in the thread that does all file access."""
        identity, sources = key[0], SOURCES_IN_FILE[key[1]]
        file = self._folder.open_file(identity, name, sources, start, codec, size, _stream_id(key))
        details = {"file": str(file.path), "identity": identity, "sources": sources if codec else sources[1:]}
        self._loop.call_soon_threadsafe(self._report, "file", details)
        return file

    def _update_scene(self) -> None:
        """Store which streams are published, with their names and whether their video is on, if that has changed."""
        room, streams = self.client.room, []
        for key, ids in self._producer_ids.items():
            producers = [room.producers[id] for id in ids.values() if id in room.producers]
            if producers and (peer := room.peers.get(producers[0].peer)):
                has_video = any(producer.kind == "video" and not producer.paused for producer in producers)
                is_agent = bool(peer.grants.get("agent")) or peer.attributes.get(LIVEKIT_KIND) == "agent"
                streams.append(LiveStream(_stream_id(key), peer.identity, peer.name, key[1], has_video, is_agent))
        if streams != self._scene:
            self._scene = streams
            self._queue_write(partial(self._folder.add_scene, self._now(), streams))

    # --- events ---

    async def _follow_session(self) -> None:
        """Handle the room's events until the session ends or a node refuses a rejoin, and then stop the recording."""
        try:
            await self._handle_events()
        except RequestRefused as refusal:
            self.stop(str(refusal))
        except ConnectionLost as end:
            if end.code not in (CloseCode.KICKED, CloseCode.BANNED):
                raise
            self.stop(end.reason)  # a client that was away has missed the event `youKicked`
        else:
            self.stop("the session has ended")

    async def _handle_events(self) -> None:
        async for event in self.client.events():
            match event.name:
                case "producerAdded":
                    self._start_recording(event["id"])
                case "peerJoined":
                    self._update_empty_timer()
                case "peerLeft":
                    self._loop.call_later(KEEP_OPEN_SECONDS, self._close_streams_of_departed)
                    self._update_empty_timer()
                case "consumerLayers" if event.get("reason") == "codec":
                    self._report_codec(event["id"])
                case "tracksMissing" | "producerResumed":
                    self._report_omitted()
                case "youKicked":
                    self.stop(event.get("reason") or "stopped by a moderator")
                case "reconnecting":
                    self._report(event.name, event.params)
                case "resumed" | "rejoined":
                    self._report(event.name, event.params)
                    self._update_empty_timer()
            if event.name.startswith(("producer", "peer")):
                self._update_scene()

    def _report_codec(self, consumer: str) -> None:
        """Report a track that cannot be recorded because of its codec, unless a backup codec that can be recorded follows."""
        subscription = self.client.media.subscriptions.get(consumer)
        peer = subscription and self.client.room.peers.get(subscription.producer.peer)
        if subscription and peer and subscription.producer.backup_codec not in ("VP8", "H264"):
            self._report_missing(
                f"the codec of {peer.identity}'s {subscription.producer.source} cannot be recorded",
                subscription.producer.id,
            )

    def _report_omitted(self) -> None:
        """Report each live track that does not fit within the node's limits, once."""
        room = self.client.room
        for id, reason in self.client.media.missing.items():
            if id not in self._omitted and (producer := room.producers.get(id)) and not producer.paused:
                self._omitted.add(id)
                track_name = f"{room.peers[producer.peer].identity}'s {producer.source}"
                self._report_missing(f"{track_name} is missing in whole or in part because of the limit {reason}")
        self._omitted &= room.producers.keys()

    def _report_missing(self, message: str, producer: str = "") -> None:
        if producer:
            self._unrecordable[producer] = message
        self._report("problem", {"message": message})
        self._queue_write(partial(self._folder.add_missing, message))

    def _update_empty_timer(self) -> None:
        """Start the timer that ends the recording of an empty room, or cancel the timer if the room has participants."""
        if self.client.room.peers:
            self._awaits_participants = False
            if self._empty_timer is not None:
                self._empty_timer.cancel()
                self._empty_timer = None
        elif not self._awaits_participants and self._empty_timer is None:
            self._empty_timer = self._loop.call_later(EMPTY_ROOM_SECONDS, self.stop, "everybody has left")

    def _close_streams_of_departed(self) -> None:
        present = {peer.identity for peer in self.client.room.peers.values()}
        for key in [key for key in self._streams if key[0] not in present]:
            self._queue_write(self._streams.pop(key).close)
            del self._producer_ids[key]

    async def _flush_streams(self) -> None:
        """Periodically write buffered audio that has waited too long for video to interleave with, and vice versa."""
        while True:
            # After a stall of the process, the first sleep ends at once. The second one leaves time to read what has arrived.
            await asyncio.sleep(FLUSH_SECONDS / 2)
            await asyncio.sleep(FLUSH_SECONDS / 2)
            for recorder in self._streams.values():
                self._queue_write(recorder.flush_overdue)

    async def _save_index(self) -> None:
        while True:
            self._queue_write(partial(self._add_coverage, [*self._watch.spans], [*self._watch.incomplete]))
            self._report("progress", await self._run_in_thread(self._folder.save, self._now()))
            await asyncio.sleep(SAVE_SECONDS)

    def _add_coverage(self, spans: list[tuple[float, float]], incomplete: Iterable[str]) -> None:
        self._folder.add_spans(spans)
        for message in incomplete:
            self._folder.add_missing(message)

    # --- problems ---

    async def _watch_media(self) -> None:
        joined_at = self._now()
        while True:
            await asyncio.sleep(WATCH_SECONDS)
            if self.client.state == "joined":
                joined_at = self._now()
            elif self._now() - joined_at >= self.patience():
                self.stop("no node answers")
            problem = self._find_problem()
            if problem not in ("", self._problem, *self._unrecordable.values()):
                self._report("problem", {"message": problem})
            self._problem = problem

    def _find_problem(self) -> str:
        """Return why published media do not reach the disk at present, or an empty string."""
        room, now = self.client.room, self._now()
        self._unrecordable = {id: reason for id, reason in self._unrecordable.items() if id in room.producers}
        live = {
            id: LiveTrack(peer.identity, producer.source)
            for ids in self._producer_ids.values()
            for id in ids.values()
            if (producer := room.producers.get(id)) and not producer.paused and id not in self._unrecordable
            if (peer := room.peers.get(producer.peer))
        }
        stalled = self._watch.check(live, self.client.state == "joined", now)
        if self._queued_writes and now - self._written_at >= STALL_SECONDS:
            return "the disk does not answer"
        if stalled and "connected" not in self.client.media.states.values():
            return "the recorder has no media connection; check that it can reach media.port of the nodes over UDP"
        return stalled or next(iter(self._unrecordable.values()), "")

    async def _send_reports(self) -> None:
        """Tell the room's owner regularly whether media reach the disk. The owner also notices when the reports stop."""
        while True:
            with contextlib.suppress(ClientError):
                await self.client.call("reportRecording", problem=self._problem)
            await asyncio.sleep(REPORT_SECONDS)

    # --- internals ---

    def _now(self) -> float:
        return self.client.media.timeline.now()

    def _run_in_thread(self, work: Callable[..., Any], *arguments: Any) -> asyncio.Future[Any]:
        return self._loop.run_in_executor(self._thread, work, *arguments)

    def _queue_write(self, work: Callable[[], None]) -> None:
        if not self._queued_writes:
            self._written_at = self._now()
        self._queued_writes += 1
        if self._queued_writes > MAX_QUEUED_WRITES:
            self._fail(RecordingError("the disk is too slow for the recording"))
        elif not self._end_reason.done():
            self._run_in_thread(work).add_done_callback(self._on_written)

    def _on_written(self, work: asyncio.Future[None]) -> None:
        self._queued_writes -= 1
        self._written_at = self._now()
        if not work.cancelled() and (error := work.exception()) is not None:
            self._fail(error)

    def _on_task_error(self, name: str, error: BaseException) -> None:
        if isinstance(error, RequestRefused):
            self._report_missing(f"a track cannot be recorded: {error}")
        elif isinstance(error, ConnectionLost) and error.code == CloseCode.REPLACED:
            self.stop("replaced", goes_on_elsewhere=True)
        else:
            self._fail(error)

    def _fail(self, error: BaseException) -> None:
        if isinstance(error, FileNotFoundError):
            error = RecordingError(FOLDER_GONE)
        elif isinstance(error, OSError):
            error = RecordingError(f"the disk does not accept more data: {error.strerror or error}")
        if not self._end_reason.done():
            self._end_reason.set_exception(error)

    async def _shut_down(self, reason: str) -> None:
        await cancel_and_wait(*self._tasks)
        try:
            await self._run_in_thread(self._finish_files, reason, self._now())
        except OSError as error:
            self._report("problem", {"message": f"{self._path} could not be completed: {error.strerror or error}"})
        self._folder.close()
        self._thread.shutdown(wait=False)
        if self._repair is not None:
            await self._repair.wait()
        if self.client.state == "joined" and not self._continues_elsewhere:
            try:
                await self.client.call("stopRecording", reason=self._error_message or None)
            except SessionLost:
                # The client has joined again, and may have displaced the recorder that replaced this one. Leaving would announce
                # the end of that recording, whereas the node fills a kept seat with a new recorder.
                self._continues_elsewhere = True
            except ClientError:  # the recorder leaves even if the request fails
                pass
        await self.client.leave(keeps_seat=self._continues_elsewhere)
        self._report("ended", {"reason": reason, **self._folder.size})

    def _finish_files(self, reason: str, now: float) -> None:
        for recorder in self._streams.values():
            recorder.close()
        self._folder.index.ended = reason
        self._add_coverage(self._watch.spans, self._watch.incomplete)
        self._folder.save(now)


def _stream_id(key: tuple[str, str, int]) -> str:
    return "/".join(map(str, key))
