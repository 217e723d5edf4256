"""The lower limit of the cost of a forwarded media packet, measured with `palaver-floor` (`rust/lab/callers`)."""

import asyncio
import math
import socket
import time
from abc import ABC, abstractmethod
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Final

from benches.common.server import Server
from benches.program import MIN_ARRIVED, require_arrival
from palaver.cli.bench.server_process import ServerProcess

FRAMES: Final = 30
"""Frames per second, as the callers send."""
MAX_PAYLOAD_BYTES: Final = 1_100
"""Size up to which the callers fill a packet, in bytes."""
HEADER_BYTES: Final = 20
"""Size of an RTP header with a transport-wide sequence number, in bytes."""
AUDIO_BYTES: Final = 80
AUDIO_PACKETS_PER_SECOND: Final = 50
DRAIN_SECONDS: Final = 5.0
"""Longest wait for the packets that are in flight at the end of a burst."""


def packets_per_frame(bitrate: int) -> int:
    """Return the number of packets into which the callers split a frame of a video with this bitrate."""
    return math.ceil(bitrate // 8 // FRAMES / MAX_PAYLOAD_BYTES)


class FloorProcess(ABC):
    """Process that only encrypts and sends packets, and its receivers in this process."""

    def __init__(self, stack: AsyncExitStack, callers: Path, receivers: int, *arguments: str) -> None:
        """Start the process. `callers` is the path of the callers' program, which is built together with `palaver-floor`."""
        self._arrived = 0
        loop, ports = asyncio.get_running_loop(), []
        for _ in range(receivers):
            receiver = stack.enter_context(_open_socket())
            loop.add_reader(receiver, self._read, receiver)
            stack.callback(loop.remove_reader, receiver)
            ports.append(str(receiver.getsockname()[1]))
        server = stack.enter_context(Server((callers.with_name("palaver-floor"), *arguments, *ports)))
        self._process = ServerProcess(server.pid)
        self._sender = stack.enter_context(_open_socket())
        self._sender.connect(("127.0.0.1", int(server.first_line())))

    async def burst(self, seconds: float, *, is_strict: bool = True) -> float:
        """Send for some seconds, and return the microseconds of processor time for each packet. Raise WorkMissing."""
        self._arrived, used = 0, self._process.cpu_seconds()
        expected = await self._send(seconds)
        deadline = time.monotonic() + DRAIN_SECONDS
        while self._arrived < MIN_ARRIVED * expected and time.monotonic() < deadline:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        require_arrival("packets of palaver-floor", self._arrived, expected, is_strict=is_strict)
        used_later = self._process.cpu_seconds()
        if used is None or used_later is None:
            raise OSError("palaver-floor has ended")
        return (used_later - used) / self._arrived * 1e6

    @abstractmethod
    async def _send(self, seconds: float) -> int:
        """Send for some seconds, and return the number of packets that the receivers should get."""

    def _read(self, receiver: socket.socket) -> None:
        try:
            while receiver.recv(2 * MAX_PAYLOAD_BYTES):
                self._arrived += 1
        except BlockingIOError:
            return


class KernelFloor(FloorProcess):
    """Floor for one video of `bitrate` bits per second with many receivers."""

    def __init__(self, stack: AsyncExitStack, callers: Path, receivers: int, bitrate: int) -> None:
        packets = packets_per_frame(bitrate)
        packet_bytes = HEADER_BYTES + bitrate // 8 // FRAMES // packets
        self._frame = bytes(packets * packet_bytes)
        self._deliveries_per_frame = packets * receivers
        super().__init__(stack, callers, receivers, str(packet_bytes))

    async def _send(self, seconds: float) -> int:
        frames = max(1, round(seconds * FRAMES))
        for _ in range(frames):
            self._sender.send(self._frame)
            await asyncio.sleep(1 / FRAMES)
        return frames * self._deliveries_per_frame


class AudioCallsFloor(FloorProcess):
    """Floor for audio calls of two. The process starts a batch at most once in `interval_micros`."""

    def __init__(self, stack: AsyncExitStack, callers: Path, people: int, interval_micros: int) -> None:
        self._packets = [person.to_bytes(2).ljust(HEADER_BYTES + AUDIO_BYTES) for person in range(people)]
        super().__init__(stack, callers, people, "calls", str(interval_micros))

    async def _send(self, seconds: float) -> int:
        began, sent = time.monotonic(), 0
        while (elapsed := time.monotonic() - began) < seconds:
            while sent < elapsed * AUDIO_PACKETS_PER_SECOND * len(self._packets):
                self._sender.send(self._packets[sent % len(self._packets)])
                sent += 1
            await asyncio.sleep(0.001)  # the resolution of the callers' timers
        return sent


def _open_socket() -> socket.socket:
    opened = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    opened.bind(("127.0.0.1", 0))
    opened.setblocking(False)
    return opened
