"""All that a gateway serves beside Palaver's own protocol: the doors of other protocols, agents, and the pages."""

import math
import time
from collections.abc import Iterator
from functools import partial
from typing import Any

from palaver.admin.open_rooms import OpenRoomLister
from palaver.auth.tokens import mint_for_room
from palaver.cluster.rooms.names.relay import NameRelay
from palaver.doors import ProtocolAdapters
from palaver.doors.relay import RelayAccess, RelayDoors
from palaver.http.page_server import GatewayPages
from palaver.node.agents import AgentDispatcher
from palaver.node.lifecycle import Close, Start, Step, Tick
from palaver.node.page_config import page_config
from palaver.node.subsystems.clients import Clients
from palaver.node.subsystems.media import Media
from palaver.node.subsystems.recording import Recording
from palaver.node.subsystems.runtime import Runtime
from palaver.node.subsystems.signaling import Signaling


class Doors:
    """Handlers of the gateway's other paths, and the dispatcher of agents."""

    def __init__(
        self, runtime: Runtime, signaling: Signaling, media: Media, clients: Clients, recording: Recording
    ) -> None:
        self._runtime, self._directory, self._clients = runtime, signaling.directory, clients
        live, settings, gateway = runtime.live, runtime.live.tree, clients.gateway
        plane, rooms, cluster, nodes = signaling.plane, signaling.rooms, signaling.cluster, signaling.other_nodes
        api = signaling.door_api
        self.adapters = ProtocolAdapters(
            settings.doors,
            gateway,
            plane,
            node=lambda: "" if cluster is None else cluster.node_id,
            ask_node=nodes.ask_node if nodes else None,
            administer=api.execute,
            open_rooms=OpenRoomLister(api.execute, nodes, api.why_unavailable),
            create_agent_token=lambda identity, room, **grants: mint_for_room(
                live.auth, identity, room, time.time(), agent=True, **grants
            ),
            turn=clients.turn,
            engine_refusal=media.engine_switch.refusal,
            ask_owner=nodes.ask_owner if nodes else None,
            open_recording=recording.finished.open_file,
        )
        self.relay = RelayDoors(
            gateway=gateway,
            relay=NameRelay(time.monotonic, is_clustered=False) if rooms is None else rooms.names,
            access=RelayAccess(
                plane, runtime.name, signaling.join_authorizer, lambda: rooms is not None and rooms.lacks_app
            ),
            settings=live,
            others=self.adapters.server,
            spawn=partial(runtime.tasks.start, name="handshake at a door"),
        )
        self.agents = AgentDispatcher(
            live,
            plane.sessions,
            time.monotonic,
            time.time,
            None
            if rooms is None
            else lambda room, request, on_reply: rooms.router.owner_requests.send_to_owner(room, request, on_reply),
            lambda: -math.inf if rooms is None else rooms.router.roster.disconnects_until,
            plane.verifier.is_key_withdrawn,
        )
        pages = GatewayPages(settings.http, self.page_config, gateway, settings.cluster.enabled)
        gateway.serve_other_paths(self.relay, pages.respond)

    def page_config(self, host: str | None) -> dict[str, Any]:
        """Return the configuration of the meeting page for a client that has connected to `host`."""
        runtime, clients = self._runtime, self._clients
        return page_config(
            runtime.live.tree,
            clients.gateway.address,
            runtime.worker,
            self._directory.nodes,
            host,
            clients.turn.stun_urls,
        )

    def steps(self) -> Iterator[Step]:
        yield Step(Start.PREPARE, "doors", self.adapters.start)
        yield Step(Tick.ROOMS, "agents", self.agents.tick)
        yield Step(Tick.NODE, "relay of names", lambda: self.relay.tick(time.monotonic()))
        yield Step(Close.CANCEL, "doors", self.adapters.close)
