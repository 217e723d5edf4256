"""Admin operation that lists recently refused clients."""

from collections.abc import Callable
from typing import Annotated

from msgspec import Meta

from palaver.admin.cluster_client import ClusterAdminClient
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.schemas import Address, ListPage, ListQuery, NodeRef
from palaver.admin.views import page
from palaver.protocol.types import Result
from palaver.signaling.admission import RefusedJoin

UnixTime = Annotated[float, Meta(description="Seconds since the Unix epoch.")]


class RefusalView(Result):
    """Refused joins or handshakes of one client for one reason, with the number of attempts."""

    id: Annotated[str, Meta(description="Position in the list, in which the latest refusals come first.")]
    address: Address
    reason: Annotated[str, Meta(description="Error reason. For a handshake, `handshake` or as in `http_403`.")]
    message: Annotated[str, Meta(description="Latest error message. For a handshake, the solution.")]
    times: int
    since: UnixTime
    last: UnixTime
    identity: Annotated[str, Meta(description="Identity from a valid token. Omitted without one.")] = ""
    room: str = ""
    node: Annotated[NodeRef | None, Meta(description="Node that refused it. Omitted without a cluster.")] = None


class RefusalPage(ListPage):
    refusals: list[RefusalView]


class RefusedJoinsApi:
    def __init__(
        self, recent_refusals: Callable[[], list[RefusedJoin]], nodes: ClusterAdminClient | None = None
    ) -> None:
        """Create the API. `recent_refusals()` returns the joins and handshakes that this node has refused in the last hour."""
        self._recent_refusals = recent_refusals
        self._nodes = nodes
        self.list_operation = Operation("GET", "/v1/refusals", "listRefusals",
                                        "List clients refused in the last hour, with reasons.",
                                        self.list_refusals, RefusalPage, ListQuery)  # fmt: skip
        """Operation that lists the refused joins of this node. Other nodes also call it to build a cluster-wide list."""

    def list_refusals(self, call: OperationCall) -> RefusalPage:
        refusals, own_node = self._recent_refusals(), None if self._nodes is None else self._nodes.this_node()
        page_items, cursor = page(refusals, _sort_key, call.query)
        return RefusalPage([_view(refusal, own_node) for refusal in page_items], cursor=cursor, total=len(refusals))


def _sort_key(refusal: RefusedJoin) -> str:
    """Return an id that sorts the latest refusal first and serves as the cursor for paging."""
    return f"{2**53 - round(refusal.last * 1e6):014x}.{refusal.number}"


def _view(refusal: RefusedJoin, node: NodeRef | None) -> RefusalView:
    return RefusalView(
        id=_sort_key(refusal),
        address=refusal.address,
        reason=refusal.reason,
        message=refusal.message,
        times=refusal.times,
        since=refusal.since,
        last=refusal.last,
        identity=refusal.identity,
        room=refusal.room,
        node=node,
    )
