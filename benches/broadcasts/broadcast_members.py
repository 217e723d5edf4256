"""A cluster of processes on loopback that send and read broadcasts.

Each process runs this file. Its parent names a subclass of `Member`, and then the methods that the process executes.
"""

import asyncio
import select
import struct
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from multiprocessing.connection import Connection, Pipe
from pathlib import Path
from typing import Any, Final, NamedTuple

from benches.common.page import ROOT
from benches.program import WorkMissing
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until
from palaver.core import (
    AsyncCluster,
    BroadcastReceived,
    BroadcastsLost,
    CapacityError,
    ClusterDriver,
    KeyManager,
    Suspected,
)

MESSAGE_BYTES: Final = 100
HEADER: Final = struct.Struct("<Qd")
"""Start of each message: its index, and `time.monotonic` at the origin, which is the same clock in all processes."""
TIMEOUT: Final = 2 * TIMEOUT_SECONDS
"""Longest wait for a join or for the next event, in seconds."""
MIN_PAUSE: Final = 1.0
"""Shortest time between two messages that counts as a pause, in seconds."""


def messages(count: int, size: int) -> Iterator[bytes]:
    """Yield numbered messages, each with the time at which it was taken."""
    padding = bytes(size - HEADER.size)
    for index in range(count):
        yield HEADER.pack(index, time.monotonic()) + padding


def paced(count: int, rate: float) -> Iterator[int]:
    """Count to `count` at `rate` a second, and catch up after a delay."""
    began = time.monotonic()
    for index in range(count):
        if (early := began + index / rate - time.monotonic()) > 0:
            time.sleep(early)
        yield index


@dataclass
class Tally:
    """Counts and times of the messages that one member has received during one run."""

    keeps_latencies: bool = False
    received: int = 0
    lost: int = 0
    """Number of messages that `BroadcastsLost` has reported."""
    misplaced: int = 0
    """Number of messages whose index was not the next one."""
    suspicions: int = 0
    latencies: list[float] = field(default_factory=list)
    pauses: list[float] = field(default_factory=list)
    began: float = 0.0
    """Time of the origin's first message."""
    ended: float = 0.0
    """Time at which a reader has read its latest message."""
    cpu_seconds: float = 0.0

    def count(self, events: Iterable[object]) -> None:
        now, before = time.monotonic(), self.received
        for event in events:
            if type(event) is BroadcastReceived:
                index, sent = HEADER.unpack_from(event.payload)
                if index != self.received + self.lost:
                    self.misplaced += 1
                self.received += 1
                if self.keeps_latencies:
                    self.latencies.append(now - sent)
            elif type(event) is BroadcastsLost:
                self.lost += event.count
            elif type(event) is Suspected:
                self.suspicions += event.suspect
        if self.received > before:
            if before and now - self.ended >= MIN_PAUSE:
                self.pauses.append(now - self.ended)
            self.ended = now

    def add(self, payload: bytes) -> None:
        """Count one message without looking at the clock."""
        if HEADER.unpack_from(payload)[0] != self.received:
            self.misplaced += 1
        self.received += 1


class Member(ABC):
    """Origin or reader of broadcasts, in a process of its own. Its resources end with `stack`."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        self._tally, self._cpu_at_start = Tally(), 0.0

    @abstractmethod
    def start(self, seeds: Sequence[Any]) -> object:
        """Start the origin if `seeds` is empty, and otherwise a reader. Return the seed for the readers."""

    @abstractmethod
    def wait_for_members(self, count: int) -> None:
        """Wait until the origin's messages reach the other `count - 1` members."""

    @abstractmethod
    def send(self, source: Iterable[bytes]) -> None:
        """Broadcast the messages, and wait for room whenever the readers are behind."""

    @abstractmethod
    def read(self, count: int) -> None:
        """Read into the tally until `count` messages have arrived or have been reported as lost."""

    def broadcast(self, count: int, size: int, rate: float | None) -> None:
        """Broadcast at `rate` a second, or as fast as the readers allow."""
        self._begin(Tally(began=time.monotonic()))
        source = messages(count, size)
        self.send((next(source) for _ in paced(count, rate)) if rate else source)

    def receive(self, count: int, keeps_latencies: bool) -> None:
        self._begin(Tally(keeps_latencies))
        self.read(count)
        self._tally.ended = time.monotonic()

    def finish(self) -> dict[str, Any]:
        """Return the fields of the latest tally. Call when all readers are done, because native threads work until then."""
        self._tally.cpu_seconds = time.process_time() - self._cpu_at_start
        return vars(self._tally)

    def memory(self, name: str) -> int:
        """Return a size of proc_pid_status(5), such as VmRSS, in bytes."""
        return int(Path("/proc/self/status").read_text().partition(f"{name}:")[2].split()[0]) * 1024

    def _begin(self, tally: Tally) -> None:
        self._tally, self._cpu_at_start = tally, time.process_time()


def wait_for_view(cluster: AsyncCluster | ClusterDriver, count: int) -> None:
    def have_joined() -> bool:
        return sum(member.status == "alive" and bool(member.address) for member in cluster.members()) >= count

    poll_until(have_joined, f"{count} members have joined", TIMEOUT, pause=count / 200)


class DriverMember(Member):
    """`ClusterDriver` with the default settings. Its tally also has latencies, pauses and suspicions."""

    def start(self, seeds: Sequence[str]) -> str:
        self._driver, self._poll = self._stack.enter_context(ClusterDriver(KeyManager())), select.poll()
        self._driver.start("127.0.0.1:0", seeds=seeds)
        self._poll.register(self._driver.fd, select.POLLIN)
        return self._driver.address

    def wait_for_members(self, count: int) -> None:
        wait_for_view(self._driver, count)
        self._driver.drain()

    def send(self, source: Iterable[bytes]) -> None:
        for message in source:
            while True:
                try:
                    self._driver.broadcast(message)
                    break
                except CapacityError:
                    self._wait_for_events()

    def read(self, count: int) -> None:
        while self._tally.received + self._tally.lost < count:
            self._wait_for_events()

    def finish(self) -> dict[str, Any]:
        self._tally.count(self._driver.drain())
        return super().finish()

    def _wait_for_events(self) -> None:
        tally = self._tally
        if not self._poll.poll(TIMEOUT * 1e3):
            raise TimeoutError(f"no event for {TIMEOUT:g} s, after {tally.received} messages and {tally.lost} lost")
        tally.count(self._driver.drain())


class AsyncMember(Member):
    """`AsyncCluster` with the default settings, on the standard library's event loop."""

    def start(self, seeds: Sequence[str]) -> str:
        self._run = self._stack.enter_context(asyncio.Runner()).run
        self._cluster = self._run(AsyncCluster("127.0.0.1:0", seeds=seeds).__aenter__())
        self._stack.callback(lambda: self._run(self._cluster.__aexit__()))
        return self._cluster.address

    def wait_for_members(self, count: int) -> None:
        wait_for_view(self._cluster, count)

    def send(self, source: Iterable[bytes]) -> None:
        async def send_all() -> None:
            for message in source:
                await self._cluster.broadcast(message)

        self._run(send_all())

    def read(self, count: int) -> None:
        async def read_all(tally: Tally) -> None:
            async for event in self._cluster:
                if type(event) is BroadcastReceived:
                    tally.add(event.payload)
                elif type(event) is BroadcastsLost:
                    tally.lost += event.count
                if tally.received + tally.lost >= count:
                    return

        self._run(read_all(self._tally))


class Run(NamedTuple):
    """Result of sending `sent` messages from one origin."""

    sent: int
    origin: Tally
    readers: list[Tally]

    @property
    def seconds(self) -> float:
        """Time from the first broadcast until the last reader has read the last one."""
        return max(reader.ended for reader in self.readers) - self.origin.began

    @property
    def rate(self) -> float:
        return self.sent / self.seconds

    @property
    def cost(self) -> float:
        """Processor time of all threads of all members for one message, in microseconds."""
        return sum(member.cpu_seconds for member in (self.origin, *self.readers)) / self.sent * 1e6

    @property
    def delivery_cost(self) -> float:
        """Share of one reader in `cost`, in microseconds."""
        return self.cost / len(self.readers)

    @property
    def suspicions(self) -> int:
        return sum(member.suspicions for member in (self.origin, *self.readers))

    @property
    def latencies(self) -> list[float]:
        return [latency for reader in self.readers for latency in reader.latencies]

    def verified(self) -> Run:
        """Return this run. Raise WorkMissing unless each reader has read all messages once and in order."""
        for reader in self.readers:
            if reader.received != self.sent or reader.lost or reader.misplaced:
                raise WorkMissing(
                    f"of {self.sent} broadcasts, a member has read {reader.received}, {reader.misplaced} of them out of"
                    f" order, and was told of {reader.lost} lost ones"
                )
        return self


class MemberProcess:
    """Process that runs a member of the given class, and ends with `stack`."""

    def __init__(self, stack: ExitStack, kind: type[Member]) -> None:
        self._connection, theirs = Pipe()
        stack.enter_context(self._connection)
        with theirs:
            command = [sys.executable, "-m", __name__, str(theirs.fileno())]
            process = stack.enter_context(subprocess.Popen(command, cwd=ROOT, pass_fds=[theirs.fileno()]))
        stack.callback(process.kill)
        self._connection.send(kind)

    def begin(self, method: str, *arguments: object) -> None:
        """Call a method of the member without waiting for its `result`."""
        self._connection.send((method, arguments))

    def result(self) -> Any:
        try:
            return self._connection.recv()
        except EOFError:
            raise RuntimeError("a member has failed; its error is printed above") from None

    def call(self, method: str, *arguments: object) -> Any:
        self.begin(method, *arguments)
        return self.result()


class BroadcastCluster(NamedTuple):
    origin: MemberProcess
    readers: list[MemberProcess]

    def run(
        self, count: int, *, size: int = MESSAGE_BYTES, rate: float | None = None, keeps_latencies: bool = False
    ) -> Run:
        """Broadcast `count` messages, and wait until all readers have read them."""
        for reader in self.readers:
            reader.begin("receive", count, keeps_latencies)
        self.origin.call("broadcast", count, size, rate)
        for reader in self.readers:
            reader.result()
        origin, *readers = (Tally(**member.call("finish")) for member in (self.origin, *self.readers))
        return Run(count, origin, readers)

    def memory(self, name: str) -> list[int]:
        return [member.call("memory", name) for member in (self.origin, *self.readers)]


@contextmanager
def broadcast_cluster(size: int, kind: type[Member] = DriverMember) -> Iterator[BroadcastCluster]:
    """Start `size` members, and wait until each of them knows all others."""
    with ExitStack() as stack:
        origin, *readers = members = [MemberProcess(stack, kind) for _ in range(size)]
        seed = origin.call("start", [])
        for reader in readers:
            reader.call("start", [seed])
        for member in members:
            member.begin("wait_for_members", size)
        for member in members:
            member.result()
        cluster = BroadcastCluster(origin, readers)
        cluster.run(10).verified()  # the first packet to a member includes a key exchange
        yield cluster


def serve(parent: Connection) -> None:
    with ExitStack() as stack, suppress(EOFError, KeyboardInterrupt):
        member = parent.recv()(stack)
        while True:
            method, arguments = parent.recv()
            parent.send(getattr(member, method)(*arguments))


if __name__ == "__main__":
    serve(Connection(int(sys.argv[1])))
