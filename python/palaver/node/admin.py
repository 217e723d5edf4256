"""Admin API of a node, for its own operator and for requests from other nodes about its rooms."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from palaver.admin import (
    AdminApi,
    AdminResponse,
    AgentsApi,
    BansApi,
    ClusterApi,
    DrainApi,
    EventsApi,
    InvitationsApi,
    NodeApi,
    RecordingsApi,
    RefusalsApi,
    RequestExecutor,
    RoomsApi,
)
from palaver.admin.operation import Operation
from palaver.cluster import ClusterMember
from palaver.node.admin_nodes import LinkedClusterAdminClient
from palaver.node.cluster_rooms import RoomRouterDriver
from palaver.node.drain import NodeDrain
from palaver.node.gossip_cluster_admin import GossipClusterAdmin
from palaver.node.membership import Membership
from palaver.node.nats_cluster_admin import NatsClusterAdmin
from palaver.sharing.owner_requests import RequestHandler
from palaver.signaling.plane import SignalingPlane
from palaver.webhooks import WebhookService


class NodeAdminService(NamedTuple):
    """Entry points to a node's admin operations: for its operator, for other nodes, and for other protocols."""

    api: AdminApi | None
    """Admin API for the operator, or None if it is disabled."""
    answer: RequestHandler
    """Handler of requests from the admin APIs of other nodes."""
    events: EventsApi
    nodes: LinkedClusterAdminClient | None
    rooms: AdminApi
    """Room operations for the server APIs of other protocols, such as LiveKit's RoomService. Always enabled."""

    async def ask_node(self, node: str, request: bytes) -> AdminResponse | None:
        """Return the reply of another node to a request, or None without a reply."""
        return None if self.nodes is None else await self.nodes.ask_node(node, request)


def create_admin(
    *,
    plane: SignalingPlane,
    webhooks: WebhookService | None,
    drain: NodeDrain,
    about: NodeApi,
    cluster: Membership | None,
    rooms: RoomRouterDriver | None,
    others: Sequence[Operation],
) -> NodeAdminService:
    """Create a node's admin APIs. `others` are internal operations that only other nodes and protocols may call."""
    sessions, administration = plane.sessions, plane.administration
    nodes = LinkedClusterAdminClient(rooms, cluster, sessions) if rooms and cluster else None
    events = EventsApi(sessions.rooms, webhooks, nodes)
    refusals = RefusalsApi(plane.refused_joins.recent, nodes)
    agents = AgentsApi(administration, sessions)
    feature_operations = (
        *InvitationsApi(administration).operations,
        *RecordingsApi(administration, plane.recordings).operations,
        *agents.operations,
    )
    answer: RequestHandler = lambda request, reply: reply(503, b"")  # noqa: E731 — a node without a cluster gets no such requests
    room_api = RoomsApi(sessions, administration, nodes)
    if nodes is not None:
        node_queries = (about.list_operation, refusals.list_operation, *events.internal_operations)
        operations = (*room_api.operations, *feature_operations, *node_queries, *others)
        answer = RequestExecutor(operations, room_api.notify_participants, nodes.confirm).execute
    door_api = AdminApi((*room_api.operations, *agents.operations, *others), room_api.notify_participants, nodes)
    if webhooks is None:
        return NodeAdminService(None, answer, events, nodes, door_api)
    table = [
        *room_api.operations,
        *BansApi(administration).operations,
        *DrainApi(drain, lambda: len(sessions.sessions)).operations,
        *events.operations,
        refusals.list_operation,
        *feature_operations,
        *about.operations,
    ]
    if isinstance(cluster, ClusterMember):
        table += ClusterApi(GossipClusterAdmin(cluster)).operations
    elif cluster is not None:
        table += ClusterApi(NatsClusterAdmin(cluster)).operations
    api = AdminApi(table, room_api.notify_participants, nodes)
    return NodeAdminService(api, answer, events, nodes, door_api)
