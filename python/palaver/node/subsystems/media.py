"""Media engine of a node, with the services that keep it current."""

from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING

from palaver.node.address_watcher import AddressWatcher
from palaver.node.engine_switch import EngineBuild, EngineSwitch
from palaver.node.lifecycle import Close, Start, Step
from palaver.node.media_host import EngineStarter, MediaHost
from palaver.node.subsystems.runtime import Runtime
from palaver.node.subsystems.signaling import Signaling

if TYPE_CHECKING:
    from palaver.media import EmbeddedMediaNode


class Media:
    """Embedded media node, which may start late or be replaced."""

    def __init__(
        self, runtime: Runtime, signaling: Signaling, engines: EngineStarter, engine_build: EngineBuild | None
    ) -> None:
        self._runtime, self._rooms = runtime, signaling.rooms
        self._host = MediaHost(engines, runtime.name, signaling.plane, signaling.rooms, signaling.media_nodes)
        if "media" in runtime.ports.errors:
            signaling.plane.streams.expect_media_node()
        self.address_watcher = AddressWatcher(runtime.live, self._host, signaling.rooms)
        self.engine_switch = EngineSwitch(self._host, engine_build if engines.is_hosting else None)

    @property
    def engine(self) -> EmbeddedMediaNode | None:
        return self._host.engine

    def steps(self) -> Iterator[Step]:
        ports = self._runtime.ports
        if "media" in ports.errors:
            yield Step(Start.SERVE, "media", partial(ports.retry, "media", self._start_engine))
        yield Step(Start.RUN, "engine switch", self.engine_switch.run)
        yield Step(Start.RUN, "address watcher", self.address_watcher.run)
        yield Step(Start.BECOME_FIRST, "media", partial(ports.open_or_give_up, "media", self._start_engine))
        yield Step(Close.STOP_SERVERS, "media", self._host.close)

    async def _start_engine(self) -> None:
        settings = self._runtime.live.media
        if settings.embedded and self.engine is None:
            self._host.replace_engine(settings.engine)
            if self._rooms is not None:
                self._rooms.announce_capacity()
            self._runtime.tasks.start(self.address_watcher.run(), "address watcher")
