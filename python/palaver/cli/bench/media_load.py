"""Load generator for the media node: Python clients that send and receive real WebRTC video without encoding or decoding it.

One second of VP8 is encoded in advance. Each frame is padded to the stage's size, and ends with its number and the time of
sending, which a decoder ignores. A packet costs these clients much more than it costs the native media engine, so the clients
measure the node's CPU time, latency and loss under a small load, and cannot find the node's capacity.
"""

import asyncio
import contextlib
import struct
import threading
import time
from collections import Counter
from collections.abc import Awaitable, Iterable
from concurrent.futures import ThreadPoolExecutor
from fractions import Fraction
from functools import cache
from pathlib import Path
from typing import Any, Final

import av
import msgspec
from aiortc import MediaStreamTrack
from aiortc.mediastreams import MediaStreamError

from palaver.base.net.outgoing import create_trust
from palaver.base.tasks import cancel_and_wait
from palaver.cli.bench.load_test import (
    SPARE_FILES,
    Buckets,
    LoadGeneratorReport,
    RunProgress,
    StageReport,
    raise_file_limit,
)
from palaver.cli.bench.plan_builder import NodeUnderTest, TokenMaker
from palaver.cli.bench.scenario import MediaStage, Scenario
from palaver.client import Client, ClientError, RequestRefused

FRAMES_PER_SECOND: Final = 30
RTP_CLOCK_HZ: Final = 90_000
TRAILER: Final = struct.Struct("!4sIQ")
"""End of each frame: TRAILER_MARKER, the number of the frame, and the time of sending in ns."""
TRAILER_MARKER: Final = b"plvr"
FIRST_FRAME_SECONDS: Final = 15.0
"""Time that a subscription may take to deliver its first frame, in seconds."""
DRAIN_SECONDS: Final = 2.0
POLL_SECONDS: Final = 0.02
MAX_CONNECTING: Final = 4
"""Maximum number of clients that connect at once. Their DTLS handshakes share one thread, and would time out."""
FILES_PER_CLIENT: Final = 16
"""Number of sockets of a client: its WebSocket, and one per peer connection and local address."""


@cache
def encoded_second() -> list[bytes]:
    """Return one second of a black picture in VP8, beginning with a key frame."""
    encoder = av.CodecContext.create("libvpx", "w")
    assert isinstance(encoder, av.VideoCodecContext)
    encoder.width, encoder.height, encoder.pix_fmt = 320, 180, "yuv420p"
    encoder.time_base, encoder.gop_size = Fraction(1, FRAMES_PER_SECOND), FRAMES_PER_SECOND
    encoder.options = {"deadline": "realtime", "lag-in-frames": "0"}
    picture = av.VideoFrame(encoder.width, encoder.height, "yuv420p")
    for plane, value in zip(picture.planes, (16, 128, 128), strict=True):
        plane.update(bytes([value]) * plane.buffer_size)
    frames = []
    for number in range(FRAMES_PER_SECOND):
        picture.pts = number
        frames += [bytes(packet) for packet in encoder.encode(picture)]
    return frames


class StampedVideo(MediaStreamTrack):
    """Track of encoded frames of one size, in real time."""

    kind = "video"

    def __init__(self, frame_bytes: int) -> None:
        super().__init__()
        self.sent = 0
        self.measured = range(0)
        """Numbers of the frames that count in the results."""
        self._frame_bytes = frame_bytes
        self._due = 0.0

    async def recv(self) -> av.Packet[Any]:
        # After a stall, late frames are not sent in a burst, which the client's own queue would drop.
        self._due = max(self._due + 1 / FRAMES_PER_SECOND, time.monotonic())
        await asyncio.sleep(self._due - time.monotonic())
        frames = encoded_second()
        body = frames[self.sent % len(frames)].ljust(self._frame_bytes - TRAILER.size, b"\0")
        packet = av.Packet(body + TRAILER.pack(TRAILER_MARKER, self.sent, time.monotonic_ns()))
        packet.pts, packet.time_base = round(self._due * RTP_CLOCK_HZ), Fraction(1, RTP_CLOCK_HZ)
        self.sent += 1
        return packet


class MediaLoad:
    """Run of a scenario with one MediaStage on its own thread. Implements `LoadGenerator`."""

    def __init__(self, scenario: Scenario, url: str, target: NodeUnderTest, token: TokenMaker, prefix: str) -> None:
        (stage,) = scenario.stage
        assert isinstance(stage, MediaStage)
        raise_file_limit(stage.rooms * stage.room_size * FILES_PER_CLIENT + SPARE_FILES)
        self._scenario, self._stage, self._url, self._token, self._prefix = scenario, stage, url, token, prefix
        self._tls = None if target.tls is None else create_trust(cadata=b"".join(target.tls.roots))
        self._phase = "connecting"
        self._stop, self._abort = threading.Event(), threading.Event()
        self._clients: list[Client] = []
        self._ready: set[Client] = set()
        self._videos: dict[str, StampedVideo] = {}
        """Sent tracks, by producer id."""
        self._producers: dict[str, list[str]] = {}
        """Producer ids, by room."""
        self._receivers: Counter[StampedVideo] = Counter()
        self._readers: list[asyncio.Task[None]] = []
        self._errors: Counter[str] = Counter()
        self._error_samples: dict[str, str] = {}
        self._join_times: Counter[int] = Counter()
        self._latencies: Counter[int] = Counter()
        self._frames = self._frames_in_time = self._unstamped = 0
        self._began = time.monotonic_ns()
        self._entry = self._measured = self._cpu = self._waited = 0
        thread = ThreadPoolExecutor(1, "palaver-media-load")
        self._report = thread.submit(lambda: asyncio.run(self._run()))
        thread.shutdown(wait=False)

    def progress(self) -> dict[str, Any]:
        counts = dict.fromkeys(RunProgress.__struct_fields__, 0)
        return {**counts, "phase": self._phase, "ready": len(self._ready), "arrived": self._frames}

    def stop(self) -> None:
        (self._abort if self._stop.is_set() else self._stop).set()

    def is_finished(self) -> bool:
        return self._report.done()

    def finish(self) -> dict[str, Any]:
        return msgspec.structs.asdict(self._report.result())

    async def _run(self) -> LoadGeneratorReport:
        try:
            if not await _run_until(self._stop, self._connect_all(), self._scenario.connect_seconds):
                self._ready.clear()
                if not self._stop.is_set():
                    self._errors["no time left to connect"] += 1
            self._entry = time.monotonic_ns() - self._began
            if self._ready:
                self._phase = "warming"
                await _run_until(self._stop, asyncio.sleep(self._scenario.warm_up))
                await self._measure()
                self._phase = "draining"
                await _run_until(self._abort, self._wait_for_frames(), DRAIN_SECONDS)
            return self._write_report()
        finally:
            self._phase = "closing"
            await cancel_and_wait(*self._readers)
            await _run_until(self._abort, _gather(client.leave() for client in self._clients))
            self._phase = "done"

    async def _connect_all(self) -> None:
        """Let all clients join and publish, and then subscribe, so that no client has to wait for events."""
        slots = asyncio.Semaphore(MAX_CONNECTING)
        rooms, size = range(self._stage.rooms), self._stage.room_size
        await _gather(self._join(slots, f"{self._prefix}-{room}", seat) for room in rooms for seat in range(size))
        await _gather(self._subscribe(slots, client) for client in list(self._ready))

    async def _join(self, slots: asyncio.Semaphore, room: str, seat: int) -> None:
        token = self._token(f"{room}-{seat}", room, "participant")
        client = Client(self._url, token, tls=self._tls, decode=False, reconnect=False)
        client.on("absence", lambda event: client.resume_sending())
        self._clients.append(client)
        async with slots:
            began = time.monotonic_ns()
            try:
                await client.join(room, call="node")
                self._join_times[_round_duration(time.monotonic_ns() - began)] += 1
                if seat < self._stage.publishers:
                    video = StampedVideo(self._stage.bytes)
                    producer = (await client.publish(video)).id
                    self._videos[producer] = video
                    self._producers.setdefault(room, []).append(producer)
                self._ready.add(client)
            except ClientError as error:
                self._count_failure(client, error)

    async def _subscribe(self, slots: asyncio.Semaphore, client: Client) -> None:
        producers = [id for id in self._producers.get(client.room.id, []) if id not in client.media.publications]
        try:
            tracks = []
            async with slots:
                for producer in producers:
                    async with asyncio.timeout(FIRST_FRAME_SECONDS):
                        while producer not in client.room.producers:  # noqa: ASYNC110 - its event is in flight
                            await asyncio.sleep(POLL_SECONDS)
                    tracks.append((await client.subscribe(producer)).track)
            for producer, track in zip(producers, tracks, strict=True):
                async with asyncio.timeout(FIRST_FRAME_SECONDS):
                    await track.recv()
                self._receivers[self._videos[producer]] += 1
                self._readers.append(asyncio.create_task(self._read(track, self._videos[producer])))
        except (ClientError, TimeoutError, MediaStreamError) as error:
            self._count_failure(client, error)

    def _count_failure(self, client: Client, error: Exception) -> None:
        self._ready.discard(client)
        if isinstance(error, RequestRefused):
            reason = error.reason
            self._error_samples.setdefault(reason, msgspec.json.encode({"message": str(error)}).decode())
        elif isinstance(error, ClientError):
            reason = str(error)
        else:
            reason = "no video arrived: check media.addresses of the node, and that UDP reaches media.port"
        self._errors[reason] += 1

    async def _read(self, track: MediaStreamTrack, video: StampedVideo) -> None:
        with contextlib.suppress(MediaStreamError):
            while True:
                packet = await track.recv()
                assert isinstance(packet, av.Packet), "the client does not decode"
                is_measuring = self._phase == "measuring"
                self._frames += 1
                self._frames_in_time += is_measuring
                marker, number, sent_at = TRAILER.unpack(bytes(packet)[-TRAILER.size :].rjust(TRAILER.size))
                if marker != TRAILER_MARKER:
                    self._unstamped += is_measuring
                elif number in video.measured:
                    self._latencies[_round_duration(time.monotonic_ns() - sent_at)] += 1

    async def _measure(self) -> None:
        for video in self._videos.values():
            video.measured = range(video.sent, 1 << 32)
        began, cpu, waited = time.monotonic_ns(), time.process_time_ns(), _waited_ns()
        self._phase = "measuring"
        await _run_until(self._stop, asyncio.sleep(self._scenario.seconds))
        self._measured, self._cpu = time.monotonic_ns() - began, time.process_time_ns() - cpu
        self._waited = _waited_ns() - waited
        for video in self._videos.values():
            video.measured = range(video.measured.start, video.sent)

    def _missing_frames(self) -> int:
        """Return the number of measured frames that have not arrived; 0 if the node has removed the trailers by encoding."""
        expected = sum(len(video.measured) * receivers for video, receivers in self._receivers.items())
        return 0 if self._unstamped else max(0, expected - self._latencies.total())

    async def _wait_for_frames(self) -> None:
        while self._missing_frames():  # noqa: ASYNC110 - cheaper than an event for each frame
            await asyncio.sleep(POLL_SECONDS)

    def _write_report(self) -> LoadGeneratorReport:
        closed = sum(client.state == "closed" for client in self._ready)
        stage = StageReport(
            name=self._stage.label,
            sent=sum(len(video.measured) for video in self._videos.values()),
            arrived=self._latencies.total() + self._unstamped,
            in_time=self._frames_in_time,
            replies=0,
            refused=0,
            lost=self._missing_frames(),
            undrained=0,
            limited=None,
            overdue=0,
            left_out=0,
            latency=_buckets(self._latencies),
            reply_latency=[],
            lateness=[],
        )
        return LoadGeneratorReport(
            stages=[stage],
            ready=len(self._ready) - closed,
            failed=self._stage.rooms * self._stage.room_size - len(self._ready) if self._errors else 0,
            ready_after=_buckets(self._join_times),
            ready_since_start=[],
            settled=self._entry,
            errors=[
                (reason, count, self._error_samples.get(reason, ""), None) for reason, count in self._errors.items()
            ],
            closes=[(1006, closed)] if closed else [],
            moves=[],
            others=0,
            measured=self._measured,
            cpu=self._cpu,
            waited=self._waited,
            entry=self._entry,
            entry_cpu=0,
            entry_waited=0,
            stopped=self._stop.is_set(),
        )


async def _gather(work: Iterable[Awaitable[None]]) -> None:
    await asyncio.gather(*work)


async def _run_until(stop: threading.Event, work: Awaitable[None], seconds: float = float("inf")) -> bool:
    """Run `work` until it ends, `stop` is set or the time is over. Return whether the work has ended."""
    task, deadline = asyncio.ensure_future(work), time.monotonic() + seconds
    while not task.done() and not stop.is_set() and time.monotonic() < deadline:
        await asyncio.wait([task], timeout=POLL_SECONDS)
    if not task.done():
        await cancel_and_wait(task)
        return False
    task.result()
    return True


def _round_duration(nanoseconds: int) -> int:
    """Round a duration to three digits, which bounds the size of a histogram."""
    return round(nanoseconds, 3 - len(str(nanoseconds)))


def _buckets(durations: Counter[int]) -> Buckets:
    return sorted(durations.items())


def _waited_ns() -> int:
    """Return the time that this thread has waited for a core (sched-stats of the kernel), or 0 if the kernel does not count."""
    try:
        return int(Path("/proc/thread-self/schedstat").read_text().split()[1])
    except OSError, IndexError:
        return 0
