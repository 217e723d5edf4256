"""Simulated media node without packets, which computes who receives whose video."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Generator, Sequence
from typing import Any

from palaver.signaling.ports import MediaEventListener, MediaUnavailable, SdpWithConsumerMids, SfuTransportId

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


class SimulatedMediaNode:
    """Implementation of MediaNode. A transport connects when its offer is answered, after `seconds`."""

    data_channels = False

    def __init__(self, node: str, events: MediaEventListener, later: Later, seconds: float = 0.0) -> None:
        self.node = node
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
        """Pairs of transports (receiver, sender) with flowing media."""
        found = set()
        for handle, producer, is_paused in self.consumers.values():
            sender, is_muted = self.producers.get(producer, (None, True))
            if not is_paused and not is_muted and {handle, sender} <= self.connected.keys():
                found.add((handle, sender))
        return found

    async def accept_offer(self, handle: SfuTransportId, direction: str, sdp: str) -> SdpWithConsumerMids:
        done = VirtualFuture(self._later)
        self._later(self.seconds, lambda: done.set_result(None))
        await done
        self.connected[handle] = sdp
        self._tell(handle, "connected")
        mids = {name: f"m{name}" for name, (at, _, _) in self.consumers.items() if at == handle}
        return SdpWithConsumerMids(f"{sdp}s={self.node}\r\n", mids)

    async def make_offer(self, handle: SfuTransportId, restart: str | None = None) -> SdpWithConsumerMids:
        self.offered.add(handle)
        mids = {name: f"m{name}" for name, (at, _, _) in self.consumers.items() if at == handle}
        return SdpWithConsumerMids(f"v=0\r\ns={self.node}\r\n", mids)

    async def accept_answer(self, handle: SfuTransportId, sdp: str) -> None:
        if handle not in self.offered:
            raise MediaUnavailable("the media node has made no offer")
        self.connected[handle] = sdp
        self._tell(handle, "connected")

    def add_candidates(self, handle: SfuTransportId, candidates: Sequence[Any]) -> None: ...
    def move_producer(self, room: str, producer: str, mid: str) -> None: ...
    def set_layers(self, room: str, consumer: str, spatial: int, temporal: int, priority: int) -> None:
        self.layers[consumer] = spatial, temporal, priority

    def produce(
        self, handle: SfuTransportId, producer: str, kind: str, mid: str | None, paused: bool, is_voice: bool = False
    ) -> None:
        self.producers.setdefault(producer, (handle, paused))

    def consume(
        self, handle: SfuTransportId, consumer: str, producer: str, kind: str, paused: bool, sync_group: str = ""
    ) -> None:
        self.consumers.setdefault(consumer, (handle, producer, paused))
        self.sync_groups.setdefault(consumer, sync_group)

    def pause_producer(self, room: str, producer: str, paused: bool) -> None:
        if producer in self.producers:
            self.producers[producer] = self.producers[producer][0], paused

    def pause_consumer(self, room: str, consumer: str, paused: bool) -> None:
        if consumer in self.consumers:
            self.consumers[consumer] = *self.consumers[consumer][:2], paused

    def close_producer(self, room: str, producer: str) -> None:
        self.producers.pop(producer, None)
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
        for handle in transports:
            self._tell(handle, "connected" if handle in self.connected else "failed")

    def stats(self) -> dict[str, int]:
        return {}

    def _tell(self, handle: SfuTransportId, state: Any) -> None:
        self._later(0.0, lambda: self._events.transport_state(handle, state))
