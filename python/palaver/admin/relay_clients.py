"""Admin operation that lists the clients of the doors for PeerJS and y-webrtc."""

from bisect import bisect_right
from collections.abc import Callable, Mapping, Sequence
from itertools import islice
from typing import Annotated, Final, Literal, NamedTuple

from msgspec import Meta

from palaver.admin.cluster_client import ClusterAdminClient
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.schemas import Address, ListPage, ListQuery, NodeRef
from palaver.protocol.types import MAX_WIDE_NAME, Result

MAX_LISTED_NAMES: Final = 20
"""Maximum number of topics that the list shows for one client, which may have a thousand."""
MAX_PAGE_WORK: Final = 5000
"""Number of clients and names after which a page ends even if it is not full: about 10 ms of work."""
CHARACTERS_PER_WORK: Final = 64
"""Length of names that counts as one more name. Also keeps a page far below the size of a message between nodes."""

Door = Literal["peerjs", "y-webrtc"]


class RelayClient(NamedTuple):
    """Client as its door describes it."""

    door: str
    application: str
    names: Sequence[str]
    address: str
    identity: str
    connected_at: int


class RelayClientQuery(ListQuery, frozen=True):
    door: Annotated[Door | None, Meta(description="Only the clients of this door.")] = None
    search: Annotated[
        str,
        Meta(
            max_length=MAX_WIDE_NAME,
            description="Part of an id, topic, application, identity or address, ignoring case.",
        ),
    ] = ""


class RelayClientView(Result):
    """WebSocket of a PeerJS or y-webrtc client."""

    id: Annotated[str, Meta(description="Position in the list.")]
    door: Annotated[str, Meta(description="`peerjs` or `y-webrtc`.")]
    application: Annotated[str, Meta(description="Room of the token, or else PeerJS's `key` or y-webrtc's path.")]
    names: Annotated[list[str], Meta(description="PeerJS id, or up to 20 topics with matches of `search` first.")]
    name_count: Annotated[int, Meta(description="Number of all ids or topics of the client.")]
    address: Address
    connected_at: Annotated[int, Meta(description="Seconds since the Unix epoch.")]
    identity: Annotated[str, Meta(description="Identity of the token. Omitted for an anonymous client.")] = ""
    node: Annotated[NodeRef | None, Meta(description="Node of the client. Omitted without a cluster.")] = None


class RelayClientPage(ListPage):
    """Page that may be short or empty although it has a `cursor`. `total` ignores the filters."""

    clients: list[RelayClientView]


class RelayClientsApi:
    def __init__(
        self,
        sockets: Mapping[int, object],
        describe: Callable[[int], RelayClient],
        nodes: ClusterAdminClient | None = None,
    ) -> None:
        """Create the API. The keys of `sockets` must be in ascending order, and `describe` takes one of them."""
        self._sockets, self._describe, self._nodes = sockets, describe, nodes
        self.list_operation = Operation("GET", "/v1/relay-clients", "listRelayClients",
                                        "List the clients of PeerJS and y-webrtc.",
                                        self.list_clients, RelayClientPage, RelayClientQuery)  # fmt: skip
        """Operation that lists the clients of this process. Other nodes also call it to build a cluster-wide list."""

    def list_clients(self, call: OperationCall) -> RelayClientPage:
        query: RelayClientQuery = call.query
        node = None if self._nodes is None else self._nodes.this_node()
        suffix = "" if node is None else f".{node.id}"

        def position(number: int) -> str:  # the number comes first, so that all nodes advance with one cursor
            return f"{number:012x}{suffix}"

        numbers, needle = [*self._sockets], query.search.casefold()
        views: list[RelayClientView] = []
        work = previous = 0
        for number in islice(numbers, bisect_right(numbers, query.cursor, key=position), None):
            if len(views) == query.limit or work >= MAX_PAGE_WORK:
                return RelayClientPage(views, cursor=position(previous), total=len(numbers))
            client, previous = self._describe(number), number
            work += 1 + len(client.names) + sum(map(len, client.names)) // CHARACTERS_PER_WORK
            if query.door in (None, client.door) and _matches(client, needle):
                views.append(_view(client, position(number), needle, node))
        return RelayClientPage(views, total=len(numbers))


def _matches(client: RelayClient, needle: str) -> bool:
    return any(
        needle in text.casefold() for text in (client.application, client.identity, client.address, *client.names)
    )


def _view(client: RelayClient, id: str, needle: str, node: NodeRef | None) -> RelayClientView:
    return RelayClientView(
        id=id,
        door=client.door,
        application=client.application,
        names=sorted(client.names, key=lambda name: needle not in name.casefold())[:MAX_LISTED_NAMES],
        name_count=len(client.names),
        address=client.address,
        connected_at=client.connected_at,
        identity=client.identity,
        node=node,
    )
