"""Admin operations that report the settings and health of this node, and the version, clock and load of all nodes."""

from collections.abc import Callable
from typing import Annotated, Any

from msgspec import Meta

from palaver.admin.operation import Operation, OperationCall
from palaver.admin.schemas import ListPage, ListQuery
from palaver.admin.views import page
from palaver.protocol.types import IceServer, Result


class HealthIssueView(Result):
    """A current health issue of a node, such as a full disk or an unreachable webhook receiver."""

    kind: Annotated[str, Meta(description="Stable name of the problem, such as disk, alone or webhooks.")]
    message: Annotated[str, Meta(description="Description of the problem and its solution, without secrets.")]
    since: Annotated[float | None, Meta(description="Unix time of the first detection.")] = None
    may_wait: Annotated[bool, Meta(description="Whether a solution within days is early enough.")] = False


class NodeSetupReport(Result):
    """Addresses, settings and health issues of a node, which `palaver doctor` checks."""

    pid: int
    gateway: Annotated[str, Meta(description="WebSocket URL of the node's own gateway.")]
    gossip: Annotated[str, Meta(description="Gossip address as host:port. Empty without a cluster.")]
    advertised: Annotated[str, Meta(description="Address for other nodes, as host:port.")]
    descriptors: Annotated[int, Meta(description="Maximum number of open files; -1 if unlimited.")]
    settings: Annotated[dict[str, dict[str, Any]], Meta(description="Current settings by group, without secrets.")]
    remarks: Annotated[list[str], Meta(description="Warnings about settings that are probably mistakes.")]
    not_ready: Annotated[str | None, Meta(description="Why the node is not ready for clients; null if it is.")]
    refused: Annotated[list[str], Meta(description="Causes of recently refused handshakes, with solutions.")]
    ice_servers: Annotated[list[IceServer], Meta(description="External ICE servers as clients receive them.")]
    attention: Annotated[list[HealthIssueView], Meta(description="Current problems, those that affect clients first.")]
    away: Annotated[dict[str, str], Meta(description="Settings with an unavailable server, and why.")] = {}
    proxies: Annotated[
        dict[str, str], Meta(description="The node's http_proxy, https_proxy and no_proxy, without credentials.")
    ] = {}
    discovered_addresses: Annotated[
        list[str], Meta(description="Public IP addresses that media.stun_server has reported last.")
    ] = []
    turn_servers: Annotated[
        list[IceServer], Meta(description="The built-in TURN server, with credentials for no room. Empty without one.")
    ] = []


class NodeView(Result):
    id: str
    name: str
    version: str
    time: Annotated[float, Meta(description="Clock of the node, in seconds since the Unix epoch.")]
    rooms: Annotated[int, Meta(description="Number of rooms that the node owns.")] = 0
    sessions: Annotated[int, Meta(description="Number of sessions in these rooms.")] = 0
    connections: Annotated[int, Meta(description="Number of clients connected to the node.")] = 0
    load: Annotated[int, Meta(description="Load in thousandths of the capacity.")] = 0
    lag_ms: Annotated[float, Meta(description="Average delay of the event loop, in milliseconds.")] = 0.0
    draining: bool = False
    attention: Annotated[list[HealthIssueView], Meta(description="Current problems and doubtful settings.")] = []
    region: str = ""
    zone: str = ""
    scarcest_resource: Annotated[str, Meta(description="Resource that `load` refers to, such as cpu or sessions.")] = ""
    full: Annotated[bool, Meta(description="Whether new rooms and calls avoid the node because of its load.")] = False
    pipes: Annotated[int, Meta(description="Number of tracks that the node exchanges with other media nodes.")] = 0
    anonymous: Annotated[int, Meta(description="Number of anonymous participants in the node's rooms.")] = 0
    data_links: Annotated[int, Meta(description="Number of direct connections with data channels in these rooms.")] = 0
    relay_clients: Annotated[int, Meta(description="Number of PeerJS and y-webrtc clients among `connections`.")] = 0


class NodePage(ListPage):
    about: list[NodeView]


class NodeApi:
    def __init__(self, report: Callable[[], NodeSetupReport], view: Callable[[], NodeView]) -> None:
        self._view = view
        self.list_operation = Operation("GET", "/v1/nodes", "listNodes", "List version, clock and load of one or all nodes.",
                                        self.list_nodes, NodePage, ListQuery)  # fmt: skip
        """GET /v1/nodes, which other nodes also request to build a cluster-wide list."""
        self.operations = (
            Operation("GET", "/v1/node", "getNode", "Get the settings of this node, without secrets, and its current problems.",
                      lambda call: report(), NodeSetupReport),
            self.list_operation,
        )  # fmt: skip

    def list_nodes(self, call: OperationCall) -> NodePage:
        nodes, cursor = page([self._view()], lambda node: node.id, call.query)
        return NodePage(nodes, cursor=cursor, total=1)
