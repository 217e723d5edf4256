"""A cluster of processes on loopback that send and read broadcasts, and the least work that the same broadcasts need.

Each process runs this file and imports only `palaver.core`. It executes the methods of `Member` that its parent names.
"""

from __future__ import annotations

import select
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from multiprocessing.connection import Connection, Pipe
from pathlib import Path
from typing import Any, Final, NamedTuple

sys.path.append(str(Path(__file__).parents[1] / "tests"))

from harness.waiting import TIMEOUT_SECONDS, poll_until
from palaver.core import (
    BroadcastReceived,
    BroadcastsLost,
    CapacityError,
    ClusterDriver,
    KeyManager,
    PairwiseLinks,
    Suspected,
)

MESSAGE_BYTES: Final = 100
HEADER: Final = struct.Struct("<Qd")
"""Start of each message: its index, and `time.monotonic` at the origin, which is the same clock in all processes."""
BATCH_MESSAGES: Final = 9
"""Number of messages of `MESSAGE_BYTES` in a full batch."""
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


class Member:
    """Member of the cluster with the default settings, in a process of its own."""

    def __init__(self, driver: ClusterDriver) -> None:
        self._driver = driver
        self._poll = select.poll()
        self._tally, self._cpu_at_start = Tally(), 0.0

    def start(self, seeds: Sequence[str]) -> str:
        self._driver.start("127.0.0.1:0", seeds=seeds)
        self._poll.register(self._driver.fd, select.POLLIN)
        return self._driver.address

    def wait_for_members(self, count: int) -> None:
        def have_joined() -> bool:
            return sum(member.status == "alive" and bool(member.address) for member in self._driver.members()) >= count

        poll_until(have_joined, f"{count} members have joined", TIMEOUT, pause=count / 200)
        self._driver.drain()

    def send(self, count: int, size: int, rate: float | None) -> None:
        """Broadcast at `rate` a second, or as fast as the readers allow."""
        tally = self._begin(Tally(began=time.monotonic()))
        source = messages(count, size)
        for _ in paced(count, rate) if rate else range(count):
            message = next(source)
            while True:
                try:
                    self._driver.broadcast(message)
                    break
                except CapacityError:
                    self._read(tally)

    def receive(self, count: int, keeps_latencies: bool) -> None:
        """Read until `count` messages have arrived or have been reported as lost."""
        tally = self._begin(Tally(keeps_latencies))
        while tally.received + tally.lost < count:
            self._read(tally)

    def finish(self) -> dict[str, Any]:
        """Return the fields of the latest tally. Call when all readers are done, because the native thread works until then."""
        self._tally.count(self._driver.drain())
        self._tally.cpu_seconds = time.process_time() - self._cpu_at_start
        return vars(self._tally)

    def memory(self, name: str) -> int:
        """Return a size of proc_pid_status(5), such as VmRSS, in bytes."""
        return int(Path("/proc/self/status").read_text().partition(f"{name}:")[2].split()[0]) * 1024

    def _begin(self, tally: Tally) -> Tally:
        self._tally, self._cpu_at_start = tally, time.process_time()
        return tally

    def _read(self, tally: Tally) -> None:
        if not self._poll.poll(TIMEOUT * 1e3):
            raise TimeoutError(f"no event for {TIMEOUT:g} s, after {tally.received} messages and {tally.lost} lost")
        tally.count(self._driver.drain())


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
    def suspicions(self) -> int:
        return sum(member.suspicions for member in (self.origin, *self.readers))

    @property
    def latencies(self) -> list[float]:
        return [latency for reader in self.readers for latency in reader.latencies]

    def verified(self) -> Run:
        """Return this run. Raise RuntimeError unless each reader has read all messages once and in order."""
        for reader in self.readers:
            if reader.received != self.sent or reader.lost or reader.misplaced:
                raise RuntimeError(
                    f"of {self.sent} broadcasts, a member has read {reader.received}, {reader.misplaced} of them out of"
                    f" order, and was told of {reader.lost} lost ones"
                )
        return self


class MemberProcess:
    """Process that runs a `Member`, and ends with `stack`."""

    def __init__(self, stack: ExitStack) -> None:
        self._connection, theirs = Pipe()
        stack.enter_context(self._connection)
        with theirs:
            command = [sys.executable, __file__, str(theirs.fileno())]
            process = stack.enter_context(subprocess.Popen(command, pass_fds=[theirs.fileno()]))
        stack.callback(process.kill)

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
        self.origin.call("send", count, size, rate)
        for reader in self.readers:
            reader.result()
        origin, *readers = (Tally(**member.call("finish")) for member in (self.origin, *self.readers))
        return Run(count, origin, readers)

    def memory(self, name: str) -> list[int]:
        return [member.call("memory", name) for member in (self.origin, *self.readers)]


@contextmanager
def broadcast_cluster(size: int) -> Iterator[BroadcastCluster]:
    """Start `size` members, and wait until each of them knows all others."""
    with ExitStack() as stack:
        origin, *readers = members = [MemberProcess(stack) for _ in range(size)]
        seed = origin.call("start", [])
        for reader in readers:
            reader.call("start", [seed])
        for member in members:
            member.begin("wait_for_members", size)
        for member in members:
            member.result()
        cluster = BroadcastCluster(origin, readers)
        cluster.run(BATCH_MESSAGES).verified()  # the first packet to a member includes a key exchange
        yield cluster


def floor_cost(count: int, readers: int) -> float:
    """Return the processor time for one message, in microseconds, of only the work that no implementation can avoid.

    One thread signs each full batch once, and for each reader seals it, sends it over loopback, receives it, opens it and creates
    its events. Messages are made and checked as in `Member`. There are no acknowledgements, timers, queues or switches between
    threads, and as in the product, a reader does not verify the signature of a batch that comes from its origin. The loop is in
    Python, and nothing is subtracted for that.
    """
    keys = KeyManager()
    origin_id, origin_links = keys.node_id, PairwiseLinks(keys)
    head = bytes(26) + keys.public_key  # as long as the head of a batch in rust/gossip/src/engine/batch.rs
    length = MESSAGE_BYTES.to_bytes(2, "little")
    stride = len(length) + MESSAGE_BYTES
    starts = range(len(head) + len(length), len(head) + BATCH_MESSAGES * stride, stride)
    batches = max(1, count // BATCH_MESSAGES)
    source = messages(batches * BATCH_MESSAGES, MESSAGE_BYTES)
    with ExitStack() as stack:
        sender = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        sender.bind(("127.0.0.1", 0))
        peers = []
        for _ in range(readers):
            receiver = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
            receiver.bind(("127.0.0.1", 0))
            links = PairwiseLinks(KeyManager())
            links.establish(origin_links.hello)
            peers.append((origin_links.establish(links.hello), receiver.getsockname(), receiver, links, Tally()))
        began = time.process_time()
        for _ in range(batches):
            batch = length.join([head, *(next(source) for _ in starts)])
            batch += keys.sign(batch)
            for peer_id, address, receiver, links, tally in peers:
                sender.sendto(origin_links.seal(peer_id, batch), address)
                opened = links.open(receiver.recv(2048)).payload
                tally.count([BroadcastReceived(origin_id, False, opened[at : at + MESSAGE_BYTES], 0) for at in starts])
        seconds = time.process_time() - began
    return seconds / Run(batches * BATCH_MESSAGES, Tally(), [tally for *_, tally in peers]).verified().sent * 1e6


def serve(parent: Connection) -> None:
    with ClusterDriver(KeyManager()) as driver, suppress(EOFError, KeyboardInterrupt):
        member = Member(driver)
        while True:
            method, arguments = parent.recv()
            parent.send(getattr(member, method)(*arguments))


if __name__ == "__main__":
    serve(Connection(int(sys.argv[1])))
