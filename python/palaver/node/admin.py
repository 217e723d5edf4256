"""Admin API of a node, for its own operator and for requests from other nodes about its rooms."""

from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from palaver.admin import (
    AdminApi,
    AgentsApi,
    BansApi,
    ClusterApi,
    DrainApi,
    InvitationsApi,
    NodeApi,
    ParticipantsApi,
    RecordingsApi,
    RefusedJoinsApi,
    RequestExecutor,
    RoomsApi,
)
from palaver.admin.open_rooms import moving_rooms_operation
from palaver.admin.relay_clients import RelayClientsApi
from palaver.admin.room_state import RoomStateApi
from palaver.cluster.rooms.owner_requests import RequestHandler
from palaver.node.cluster_admin import GossipClusterAdmin, MajoritySource, NatsClusterAdmin, StatusSource
from palaver.node.event_delivery import event_order_operations
from palaver.node.gossip_membership import GossipMembership
from palaver.node.report import describe_relay_client, node_report, node_view

if TYPE_CHECKING:
    from palaver.node.wiring import NodeParts


class NodeAdminService(NamedTuple):
    """Entry points to a node's admin operations: for its operator, for other nodes, and for other protocols."""

    api: AdminApi | None
    """Admin API for the operator, or None if it is disabled."""
    handle_request: RequestHandler
    """Handler of requests from the admin APIs of other nodes."""
    door_api: AdminApi
    """Room operations for `node.room`, and for other server APIs such as LiveKit's RoomService. Always enabled."""


def create_admin(node: NodeParts) -> NodeAdminService:
    plane, cluster, rooms, webhooks = node.plane, node.cluster, node.rooms, node.events.webhooks
    sessions, administration = plane.sessions, plane.administration
    wide_names = plane.auth.settings.tree.doors.livekit
    node_api = NodeApi(lambda: node_report(node), lambda: node_view(node))
    nodes, door_api, finished = node.signaling.other_nodes, node.signaling.door_api, node.recording.finished
    participants = ParticipantsApi(plane.moves, door_api.execute)
    bans = BansApi(administration, nodes)
    room_api = RoomsApi(sessions, administration, nodes)
    recordings = RecordingsApi(administration, node.recording.controller, node.recording.recorders.mixes.current)
    # Only other nodes, other protocols and the application may call these operations.
    internal_operations = (
        *node.doors.adapters.operations,
        *node.doors.agents.operations,
        *participants.internal_operations,
        recordings.egress_operation,
        node.recording.recorders.mixes.part_operation,
        *finished.internal_operations,
        *finished.operations,
        *RoomStateApi(administration, nodes).operations,
        moving_rooms_operation(nodes),
        room_api.send_operation,
        bans.count_operation,
    )
    events = node.events.api
    refusals = RefusedJoinsApi(plane.refused_joins.recent, nodes)
    relay = node.doors.relay.context
    relay_clients = RelayClientsApi(relay.sockets, partial(describe_relay_client, relay), nodes)
    client_lists = (refusals.list_operation, relay_clients.list_operation)
    agents = AgentsApi(administration, sessions)
    feature_operations = (
        *InvitationsApi(administration).operations,
        *recordings.operations,
        *agents.operations,
        *participants.operations,
    )
    # A node without a cluster gets no requests of other nodes.
    handle_request: RequestHandler = lambda request, reply: reply(503, b"")  # noqa: E731
    if nodes is not None:
        node_queries = (node_api.list_operation, *client_lists, *events.internal_operations)
        event_order = () if webhooks is None else event_order_operations(webhooks.order)
        operations = (*room_api.operations, *feature_operations, *node_queries, *event_order, *internal_operations)
        handle_request = RequestExecutor(
            operations, room_api.notify_participants, nodes.confirm, wide_names=wide_names
        ).execute
    door_api.add_operations(
        *room_api.operations, *participants.operations, *recordings.operations, *agents.operations, *internal_operations
    )
    if webhooks is None:
        return NodeAdminService(None, handle_request, door_api)
    machine = node.clients.machine_drain
    drain = DrainApi(
        machine or node.clients.drain, lambda: len(sessions.sessions), machine.wait_for_workers if machine else None
    )
    table = [
        *room_api.operations,
        *bans.operations,
        *drain.operations,
        *events.operations,
        *client_lists,
        *feature_operations,
        *finished.operations,
        *node_api.operations,
    ]
    statuses: StatusSource = dict if rooms is None else rooms.statuses
    majority: MajoritySource = (lambda: None) if rooms is None else rooms.majority
    if isinstance(cluster, GossipMembership):
        table += ClusterApi(GossipClusterAdmin(cluster, statuses, majority)).operations
    elif cluster is not None:
        table += ClusterApi(NatsClusterAdmin(cluster, statuses, majority)).operations
    api = AdminApi(
        table, room_api.notify_participants, nodes, wide_names=wide_names, why_unavailable=door_api.why_unavailable
    )
    return NodeAdminService(api, handle_request, door_api)
