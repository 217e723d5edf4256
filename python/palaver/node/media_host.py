"""Media engine of a node: its creation, and its replacement while the node runs."""

from contextlib import AsyncExitStack
from typing import TYPE_CHECKING, Literal, cast

from msgspec.structs import replace

from palaver.errors import StartError
from palaver.node.cluster_rooms import RoomRouterDriver
from palaver.node.port_retries import PortRetries
from palaver.settings import LiveSettings, Worker
from palaver.signaling.plane import SignalingPlane
from palaver.signaling.ports import MediaEventListener, MediaNode

if TYPE_CHECKING:
    from palaver.media import EmbeddedMediaNode

type EngineName = Literal["auto", "native", "aiortc"]


class EngineStarter:
    """Factory of a node's media engines.

    While the native engine `is_being_built`, the first engine is aiortc. `undo` receives the call that closes the first engine.
    """

    def __init__(
        self,
        live: LiveSettings,
        name: str,
        worker: Worker | None,
        ports: PortRetries,
        undo: AsyncExitStack,
        *,
        is_being_built: bool,
    ) -> None:
        self._live, self._name, self._ports, self._undo = live, name, ports, undo
        self._first_engine: EngineName = "aiortc" if is_being_built else live.media.engine
        self.is_at_other_worker = False
        """Whether the machine's first worker runs the engine for this one."""
        if live.media.embedded and live.tree.cluster.enabled and worker and not worker.is_first:
            from palaver.media import is_at_first_worker

            self.is_at_other_worker = is_at_first_worker(live.media)
        self.is_hosting = live.media.embedded and not self.is_at_other_worker
        """Whether this node starts with an engine, provided that its port is free."""

    def start_first(self, events: MediaEventListener) -> EmbeddedMediaNode | None:
        """Return the engine with which the node starts, or None if it hosts none or has to wait for the port."""
        if not self.is_hosting:
            return None
        try:
            engine = self.start(self._first_engine, events)
        except StartError as error:
            self._ports.tolerate("media", error)
            return None
        self._undo.push_async_callback(engine.close)
        return engine

    def start(self, engine: EngineName, events: MediaEventListener) -> EmbeddedMediaNode:
        from palaver.media import media_node, with_free_port  # the import takes a second
        from palaver.media.address_discovery import address_source

        return media_node(
            replace(with_free_port(self._live.tree), engine=engine),
            self._name,
            events,
            ipv6_prefix=self._live.gateway.ipv6_prefix,
            source=address_source(self._live.tree),
            is_port_explicit=self._ports.is_enabled,  # in a web server, media.port is 0 unless the program has set it
        )


class MediaHost:
    """Holder of a node's current media engine. A node without a cluster lists that engine in `media_nodes`, under its `name`."""

    def __init__(
        self,
        starter: EngineStarter,
        name: str,
        plane: SignalingPlane,
        rooms: RoomRouterDriver | None,
        media_nodes: dict[str, MediaNode],
    ) -> None:
        self._starter, self._name, self._plane, self._rooms = starter, name, plane, rooms
        self._media_nodes = media_nodes
        self.engine: EmbeddedMediaNode | None
        if rooms is not None:
            self.engine = cast("EmbeddedMediaNode | None", rooms.hosted_media.engine)
        else:
            self.engine = starter.start_first(plane.media_reports)
            if self.engine is not None:
                media_nodes[name] = self.engine

    def replace_engine(self, engine: EngineName) -> None:
        """Start another media engine, and report the previous one to its rooms as a lost media node.

        The caller must close the previous engine. Raises StartError, in which case nothing has changed.
        """
        if self._rooms is None:
            self.engine = self._media_nodes[self._name] = self._starter.start(engine, self._plane.media_reports)
            self._plane.media_reports.media_node_lost(self._name)
        else:
            self.engine = self._starter.start(engine, cast("MediaEventListener", self._rooms.hosted_media))
            self._rooms.router.replace_engine(self.engine)

    async def close(self) -> None:
        if self.engine is not None:
            await self.engine.close()
