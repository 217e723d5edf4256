"""Automated participant that sends a test picture or a file, and receives and records the other participants.

async with connect(url, token) as client:
    await Bot(client, room="garden").run(seconds=10)
"""

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final, Literal, cast

from aiortc import MediaStreamTrack
from aiortc.mediastreams import MediaStreamError

from palaver.base.tasks import TaskSet
from palaver.client.client import Client
from palaver.client.codec import new_id
from palaver.client.errors import ClientError, MediaEnded
from palaver.client.media import DEFAULT_SOURCES
from palaver.client.peer_call import PeerCall
from palaver.client.peer_calls import TRANSPORT
from palaver.client.reconnector import repeat_while_busy
from palaver.client.recording import Kind, Recorder
from palaver.errors import PalaverError
from palaver.rtc.patterns import TestPicture, TestTone

Mode = Literal["media", "p2p"]
CALL_KINDS: Final[dict[Mode, Literal["node", "p2p"]]] = {"media": "node", "p2p": "p2p"}
"""Value of the protocol's `call` parameter for each mode of a bot."""
Report = Callable[[str, Mapping[str, Any]], None]
"""Function called with the name and details of each reported event; see `Bot`."""

PROGRESS_SECONDS = 10.0
NEWCOMER_SECONDS = 2.0
"""Time in which a newcomer to a peer-to-peer room can call before the bot does, in seconds."""


class Bot:
    """Automated participant that sends test media and receives all other participants. `run` can be called once.

    `report` receives these events: joined, sending, watching, unwatched, recording, peerJoined, peerLeft,
    reconnecting, resumed, rejoined, connection, problem, progress, left.

    `record` is the file for the first participant. Each further participant gets a separate file beside it, and so does a camera
    that is switched on later. The files of a participant who leaves are complete.

    `mode` selects the media node or peer-to-peer calls. The default is the room's kind of call. If the bot opens the room,
    `mode` becomes the room's kind of call.
    """

    def __init__(
        self,
        client: Client,
        *,
        room: str,
        name: str | None = None,
        mode: Mode | None = None,
        file: Path | None = None,
        record: Path | None = None,
        report: Report = lambda name, details: None,
    ) -> None:
        self.client = client
        self.sent: dict[str, int] = {}
        """Number of sent frames by kind, updated with each progress report and at the end of `run`."""
        self.received: dict[str, int] = {}
        """Number of received frames by "identity/source", such as "ada/camera"."""
        self._room, self._name, self._mode = room, name, mode
        self._file = file
        self._report = report
        self._recorder = Recorder(record, lambda path: report("recording", {"file": str(path)})) if record else None
        self._tracks: list[MediaStreamTrack] = []
        self._subscribed: set[str] = set()
        """Ids of the producers that the bot receives."""
        self._called: set[str] = set()
        """Identities with a peer-to-peer call. Their files go by identity, because such a call can outlast a peer id."""
        self._missing: set[str] = set()
        """Ids of the producers that do not fit within the node's limits."""
        self._tasks = TaskSet(self._on_task_error)
        self._stopped = asyncio.Event()
        self._has_left = False
        self._failure: BaseException | None = None

    def stop(self) -> None:
        """Make `run` return."""
        self._stopped.set()

    async def run(self, seconds: float | None = None) -> None:
        """Join, send and receive until `seconds` have passed, the file or the session has ended, or `stop` is called.

        Then leave. Raise RequestRefused, ConnectionLost, UnplayableMedia or RecordingError.
        """
        self._tracks = pattern_tracks() if self._file is None else file_tracks(self._file)
        for track in self._tracks:
            track.on("ended", self._on_track_ended)
        self.client.on("absence", lambda event: self._on_absence())
        event_task: asyncio.Task[None] | None = None
        try:
            call_kind = None if self._mode is None else CALL_KINDS[self._mode]
            join = partial(self.client.join, self._room, name=self._name, call=call_kind)
            room = await repeat_while_busy(join, self._stopped.is_set)
            self._mode = self._mode or ("p2p" if room.call == "p2p" else "media")
            peers = [peer.identity for peer in room.peers.values()]
            self._report_event("joined", room=room.id, peer=room.you.id, identity=room.you.identity, peers=peers)
            event_task = asyncio.create_task(self._handle_events(), name="bot: events")
            event_task.add_done_callback(lambda task: self._stopped.set())
            self._tasks.start(self._report_progress(), "bot: progress")
            if self._mode == "p2p":
                await self._start_peer_calls()
            else:
                await self._start_media_call()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await self._stopped.wait()
            if event_task.done():
                event_task.result()
            if self._failure is not None:
                raise self._failure
        finally:
            await self._shut_down(event_task)

    def _on_track_ended(self) -> None:
        if all(track.readyState == "ended" for track in self._tracks):
            self.stop()

    def _on_absence(self) -> None:
        if self._file is None or self._file.is_file():
            self.client.resume_sending()
        else:
            self._report_event(
                "problem", message=f"{self._file} may be a live source, and is not sent after an absence"
            )

    # --- through the media node ---

    async def _start_media_call(self) -> None:
        for producer in list(self.client.room.producers):
            self._tasks.start(self._receive_producer(producer), f"bot: watching {producer}")
        publications = await asyncio.gather(*(self.client.publish(track) for track in self._tracks))
        self._report_event("sending", kinds=[publication.kind for publication in publications])

    async def _receive_producer(self, producer: str) -> None:
        known = self.client.room.producers.get(producer)
        # Producers labelled as peer-to-peer never reach the media node.
        if known is None or producer in self._subscribed or known.kind == "data" or known.label == TRANSPORT:
            return
        if known.encrypted:
            self._report_event("problem", message=f"skipping producer {producer}, which is end-to-end encrypted")
            return
        self._subscribed.add(producer)
        try:
            subscription = await self.client.subscribe(producer)
            await self._read_track(subscription.track, known.peer, known.source)
        except MediaEnded:
            pass  # closed before the subscription
        finally:
            self._subscribed.discard(producer)

    # --- peer-to-peer ---

    async def _start_peer_calls(self) -> None:
        self.client.answer_calls(self._answer_call)
        try:
            await self._announce_tracks()
        finally:
            for peer in list(self.client.room.peers):
                self._call_peer(peer)

    async def _announce_tracks(self) -> None:
        for track in self._tracks:
            # These producers cannot be consumed. They announce the tracks to the room, and whether they are muted.
            await self.client.call(
                "createProducer",
                id=new_id(),
                transport=TRANSPORT,
                kind=track.kind,
                source=DEFAULT_SOURCES[track.kind],
                label=TRANSPORT,
            )
        self._report_event("sending", kinds=[track.kind for track in self._tracks])

    async def _call_newcomer(self, peer: str) -> None:
        """Call a newcomer who does not call, such as a program that only answers."""
        await asyncio.sleep(NEWCOMER_SECONDS)
        self._call_peer(peer)

    def _call_peer(self, peer: str) -> None:
        calls = self.client.media.calls
        # The peer may have called or left meanwhile.
        if peer in self.client.room.peers and peer not in calls.open and not self._has_left:
            self._receive_call(calls.start(peer, self._tracks))

    def _answer_call(self, call: PeerCall) -> list[MediaStreamTrack]:
        self._receive_call(call)
        return self._tracks

    def _receive_call(self, call: PeerCall) -> None:
        def receive_track(track: MediaStreamTrack) -> None:
            self._tasks.start(
                self._read_track(track, call.identity, cast(Any, track).source), f"bot: watching {call.peer}"
            )

        self._called.add(call.identity)
        for track in call.tracks:
            receive_track(track)
        call.on_track = receive_track
        call.on_state = lambda state: self._report_event("connection", peer=self._identity_of(call.peer), state=state)

    # --- both modes ---

    async def _handle_events(self) -> None:
        async for event in self.client.events():
            if event.name == "peerLeft" and self._recorder is not None:
                gone = self._called - {peer.identity for peer in self.client.room.peers.values()}
                self._called -= gone
                for sender in (event["peer"], *gone):
                    self._recorder.close_files_of(sender)
            elif event.name == "peerJoined" and self._mode == "p2p":
                self._tasks.start(self._call_newcomer(event["peer"]), f"bot: calling {event['peer']}")
            if event.name == "producerAdded" and self._mode == "media":
                self._tasks.start(self._receive_producer(event["id"]), f"bot: watching {event['id']}")
            elif event.name == "rejoined" and self._mode == "p2p":
                self._tasks.start(self._start_peer_calls(), "bot: calling everybody again")
            elif event.name == "tracksMissing":
                self._report_missing(event["tracks"])
            elif event.name == "problem":
                self._report_event(
                    "problem", message=f"call with {self._identity_of(event['peer'])}: {event['message']}"
                )
            elif event.name == "mediaBlocked":
                self._report_event(
                    "problem", message="no media get through: a firewall may be in the way, here or at the node"
                )
            elif event.name in ("peerJoined", "peerLeft", "reconnecting", "resumed", "rejoined"):
                self._report_event(event.name, **event.params)

    def _report_missing(self, reasons: Mapping[str, str]) -> None:
        """Report each track that has stopped fitting within the node's limits. `reasons` has the limits by producer id."""
        for id, reason in reasons.items():
            if id not in self._missing and (producer := self.client.room.producers.get(id)):
                track_name = f"{self._identity_of(producer.peer)}/{producer.source}"
                self._report_event("problem", message=f"{track_name} is not received because of the limit {reason}")
        self._missing = set(reasons)

    async def _read_track(self, track: MediaStreamTrack, peer: str, source: str) -> None:
        track_name = f"{self._identity_of(peer)}/{source}"
        frames = 0
        recording = None
        kind: Kind = "audio" if track.kind == "audio" else "video"
        try:
            while True:
                frame = await track.recv()
                if not frames:
                    self._report_event("watching", what=track_name)
                    if self._recorder is not None:
                        recording = await self._recorder.join(peer, kind)
                frames += 1
                self.received[track_name] = self.received.get(track_name, 0) + 1
                if recording is not None:
                    await recording.write(frame)
        except MediaStreamError:
            if frames:
                self._report_event("unwatched", what=track_name, frames=frames)
        finally:
            if self._recorder is not None and recording is not None:
                self._recorder.free_file(peer, kind, recording)

    def _identity_of(self, peer: str) -> str:
        known = self.client.room.peers.get(peer)
        return known.identity if known is not None else peer

    async def _report_progress(self) -> None:
        while True:
            await asyncio.sleep(PROGRESS_SECONDS)
            self._report("progress", self._frame_counts())

    def _frame_counts(self) -> dict[str, Any]:
        if self._tracks and self.client.state != "new":
            self.sent = self.client.media.local_tracks.frames
        return {"sent": self.sent, "received": dict(self.received)}

    def _report_event(self, name: str, /, **details: Any) -> None:
        if not self._has_left:
            self._report(name, details)

    def _on_task_error(self, name: str, error: BaseException) -> None:
        if isinstance(error, ClientError):
            self._report_event("problem", message=str(error))
        else:
            self._failure = error
            self.stop()

    async def _shut_down(self, event_task: asyncio.Task[None] | None) -> None:
        counts = self._frame_counts()
        self._has_left = True
        tasks = [*self._tasks] if event_task is None else [*self._tasks, event_task]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)
        if self._recorder is not None:
            await self._recorder.close()
        await self.client.leave()
        for track in self._tracks:
            track.stop()
        if event_task is not None:
            self._report("left", counts)


class UnplayableMedia(PalaverError):
    """The media file cannot be played."""


def pattern_tracks() -> list[MediaStreamTrack]:
    return [TestPicture(), TestTone()]


def file_tracks(path: Path) -> list[MediaStreamTrack]:
    """Return the first video and audio track of a file, played in real time. Raise UnplayableMedia."""
    from aiortc.contrib.media import MediaPlayer

    try:
        player = MediaPlayer(str(path))
    except (OSError, ValueError) as error:
        raise UnplayableMedia(f"{path} cannot be played: {getattr(error, 'strerror', None) or error}") from error
    tracks = [track for track in (player.video, player.audio) if track is not None]
    if not tracks:
        raise UnplayableMedia(f"{path} has neither video nor audio")
    return tracks
