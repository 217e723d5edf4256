"""Simulated media node without packets, which computes who receives whose video."""

from collections.abc import Callable, Coroutine, Generator, Sequence
from dataclasses import dataclass
from typing import Any

from palaver.signaling.ports import MediaEventListener, MediaUnavailable, PipeEnd, SdpWithConsumerMids, SfuTransportId

Later = Callable[[float, Callable[[], None]], object]


class VirtualFuture:
    """Future for coroutines that `run_coroutine` runs."""

    def __init__(self, later: Later) -> None:
        self._later = later
        self._answer: tuple[Any, BaseException | None] | None = None
        self.waiting: list[Callable[[], None]] = []

    def done(self) -> bool:
        return self._answer is not None

    def set_result(self, result: Any) -> None:
        self._end(result, None)

    def set_exception(self, error: BaseException) -> None:
        self._end(None, error)

    def _end(self, result: Any, error: BaseException | None) -> None:
        assert self._answer is None
        self._answer = result, error
        for each in self.waiting:
            self._later(0.0, each)

    def __await__(self) -> Generator[Any, None, Any]:
        if self._answer is None:
            yield self
        assert self._answer is not None
        result, error = self._answer
        if error is not None:
            raise error
        return result


def run_coroutine(work: Coroutine[Any, Any, None]) -> None:
    try:
        promise = work.send(None)
    except StopIteration:
        return
    promise.waiting.append(lambda: run_coroutine(work))


SILENT_PIPE_SECONDS = 4.0
ABANDONED_PIPE_SECONDS = 30.0


@dataclass
class SimulatedPipeEnd:
    room: str
    producer: str
    pipe: PipeEnd
    is_sending: bool
    silent_seconds: float = 0.0


class SimulatedMediaNode:
    """Implementation of MediaNode. A transport connects when its offer is answered, after `seconds`.

    `reach` returns the engine of another node if datagrams get there. Without `reach`, the node supports no pipes.
    """

    data_channels = False

    def __init__(
        self,
        node: str,
        events: MediaEventListener,
        later: Later,
        seconds: float = 0.0,
        reach: Callable[[str], SimulatedMediaNode | None] | None = None,
    ) -> None:
        self.node = node
        self.pipe_addresses = () if reach is None else (f"{node}:7882",)
        self.pipes: dict[int, SimulatedPipeEnd] = {}
        self.piped: dict[str, tuple[str, bool]] = {}
        """Room and paused state by producer of another node."""
        self.used_keys: list[bytes] = []
        """Keys of all pipes that this node has sent on."""
        self._reach = reach
        self.seconds = seconds
        self.connected: dict[SfuTransportId, str] = {}
        """Last offer by connected transport."""
        self.producers: dict[str, tuple[SfuTransportId, bool]] = {}
        """Transport and paused state by producer."""
        self.consumers: dict[str, tuple[SfuTransportId, str, bool]] = {}
        self.sync_groups: dict[str, str] = {}
        self.layers: dict[str, tuple[int, int, int]] = {}
        """Preferred layers by consumer: spatial, temporal and priority."""
        self.offered: set[SfuTransportId] = set()
        self._events = events
        self._later = later

    @property
    def seen(self) -> set[tuple[SfuTransportId, SfuTransportId]]:
        """Pairs of transports (receiver, sender) with flowing media. The sender may be at another node."""
        found = set()
        for handle, producer, is_paused in self.consumers.values():
            sender = self._sender_of(producer)
            if not is_paused and sender is not None and handle in self.connected:
                found.add((handle, sender))
        return found

    def _sender_of(self, producer: str) -> SfuTransportId | None:
        """Return the transport from which a producer's media arrive here, or None if none arrive."""
        origin = self
        if producer in self.piped:
            ends = [end for end in self.pipes.values() if end.producer == producer and not end.is_sending]
            origin = next(filter(None, map(self._other_engine, reversed(ends))), None)
            if origin is None or self.piped[producer][1]:
                return None
        sender, is_paused = origin.producers.get(producer, (None, True))
        return sender if sender in origin.connected and not is_paused else None

    def _other_engine(self, end: SimulatedPipeEnd) -> SimulatedMediaNode | None:
        """Return the engine at the other end of a pipe, if the pipe is established."""
        engine = self._reach(end.pipe.other_node)
        other = None if engine is None else engine.pipes.get(end.pipe.id)
        if other is None or end.pipe.other_addresses != engine.pipe_addresses:
            return None
        return engine if (other.pipe.key, other.producer) == (end.pipe.key, end.producer) else None

    def send_track(self, room: str, producer: str, pipe: PipeEnd) -> None:
        if producer in self.producers:
            self.used_keys.append(pipe.key)
            self._open_pipe(SimulatedPipeEnd(room, producer, pipe, is_sending=True))

    def receive_track(self, room: str, producer: str, kind: str, paused: bool, speaker: str, pipe: PipeEnd) -> None:
        if self.producers.pop(producer, None) is not None:
            self._close_pipes(producer)
        self.piped[producer] = room, paused
        self._open_pipe(SimulatedPipeEnd(room, producer, pipe, is_sending=False))

    def _open_pipe(self, end: SimulatedPipeEnd) -> None:
        """Open a pipe, and check every second whether its other end is there."""

        def check() -> None:
            if self.pipes.get(end.pipe.id) is not end:
                return
            end.silent_seconds = 0.0 if self._other_engine(end) else end.silent_seconds + 1.0
            if not end.silent_seconds and not end.is_sending:
                for older in replaced:
                    self.pipes.pop(older, None)
            if end.silent_seconds == SILENT_PIPE_SECONDS and not end.is_sending:
                self._events.pipe_silent(end.room, end.pipe.id)
            if end.silent_seconds == ABANDONED_PIPE_SECONDS:
                del self.pipes[end.pipe.id]
            self._later(1.0, check)

        replaced = [id for id, older in self.pipes.items() if older.producer == end.producer]
        self.pipes[end.pipe.id] = end
        self._later(1.0, check)

    def close_pipe(self, room: str, pipe: int) -> None:
        self.pipes.pop(pipe, None)

    def _close_pipes(self, producer: str) -> None:
        self.pipes = {id: end for id, end in self.pipes.items() if end.producer != producer}

    async def accept_offer(self, handle: SfuTransportId, direction: str, sdp: str) -> SdpWithConsumerMids:
        done = VirtualFuture(self._later)
        self._later(self.seconds, lambda: done.set_result(None))
        await done
        self.connected[handle] = sdp
        self._tell(handle, "connected")
        mids = {name: f"m{name}" for name, (at, _, _) in self.consumers.items() if at == handle}
        return SdpWithConsumerMids(f"{sdp}s={self.node}\r\n", mids)

    async def make_offer(
        self, handle: SfuTransportId, restart: str | None = None, channels: object = ()
    ) -> SdpWithConsumerMids:
        self.offered.add(handle)
        mids = {name: f"m{name}" for name, (at, _, _) in self.consumers.items() if at == handle}
        return SdpWithConsumerMids(f"v=0\r\ns={self.node}\r\n", mids)

    async def accept_answer(self, handle: SfuTransportId, sdp: str) -> None:
        if handle not in self.offered:
            raise MediaUnavailable("the media node has made no offer")
        self.connected[handle] = sdp
        self._tell(handle, "connected")

    def describe_client(self, handle: SfuTransportId, identity: str, address: str) -> None: ...

    def add_candidates(self, handle: SfuTransportId, candidates: Sequence[Any]) -> None: ...
    def move_producer(self, room: str, producer: str, mid: str) -> None: ...
    def set_layers(self, room: str, consumer: str, spatial: int, temporal: int, priority: int) -> None:
        self.layers[consumer] = spatial, temporal, priority

    def produce(
        self, handle: SfuTransportId, producer: str, kind: str, mid: str | None, paused: bool, is_voice: bool = False
    ) -> None:
        if self.piped.pop(producer, None) is not None:
            self._close_pipes(producer)
        self.producers.setdefault(producer, (handle, paused))

    def consume(
        self, handle: SfuTransportId, consumer: str, producer: str, kind: str, paused: bool, sync_group: str = ""
    ) -> None:
        self.consumers.setdefault(consumer, (handle, producer, paused))
        self.sync_groups.setdefault(consumer, sync_group)

    def pause_producer(self, room: str, producer: str, paused: bool) -> None:
        if producer in self.producers:
            self.producers[producer] = self.producers[producer][0], paused
        if producer in self.piped:
            self.piped[producer] = room, paused

    def pause_consumer(self, room: str, consumer: str, paused: bool) -> None:
        if consumer in self.consumers:
            self.consumers[consumer] = *self.consumers[consumer][:2], paused

    def close_producer(self, room: str, producer: str) -> None:
        self.producers.pop(producer, None)
        self.piped.pop(producer, None)
        self._close_pipes(producer)
        for name in [name for name, (_, of, _) in self.consumers.items() if of == producer]:
            del self.consumers[name]

    def close_consumer(self, room: str, consumer: str) -> None:
        self.consumers.pop(consumer, None)

    def close_transport(self, handle: SfuTransportId) -> None:
        for name in [name for name, (at, _) in self.producers.items() if at == handle]:
            self.close_producer(handle.room, name)
        for name in [name for name, (at, _, _) in self.consumers.items() if at == handle]:
            del self.consumers[name]
        if self.connected.pop(handle, None) is not None:
            self._tell(handle, "closed")
        if not any(at.room == handle.room for at, _, _ in self.consumers.values()):
            self._close_piped(handle.room, ())

    def _close_piped(self, room: str, kept: Sequence[str]) -> None:
        for name in [name for name, (of, _) in self.piped.items() if of == room and name not in kept]:
            self.close_producer(room, name)

    def keep_only(
        self, room: str, transports: Sequence[SfuTransportId], producers: Sequence[str], consumers: Sequence[str]
    ) -> None:
        for handle in [each for each in self.connected if each.room == room and each not in transports]:
            self.close_transport(handle)
        for name in [name for name, (at, _) in self.producers.items() if at.room == room]:
            if name not in producers:
                self.close_producer(room, name)
        for name in [name for name, (at, _, _) in self.consumers.items() if at.room == room]:
            if name not in consumers:
                del self.consumers[name]
        self._close_piped(room, producers)
        for handle in transports:
            self._tell(handle, "connected" if handle in self.connected else "failed")

    def stats(self) -> dict[str, int]:
        return {}

    def _tell(self, handle: SfuTransportId, state: Any) -> None:
        self._later(0.0, lambda: self._events.transport_state(handle, state))
