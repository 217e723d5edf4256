"""Assertions about membership changes that nodes of a cluster have observed."""

from collections.abc import Iterable, Sequence

from harness.processes.cluster import ClusterNode
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until


class MembershipLog:
    """Membership changes that nodes observe after the creation of this object."""

    def __init__(self, nodes: Iterable[ClusterNode]) -> None:
        self._last = {node.process.pid: node.events()[-1]["number"] for node in nodes}

    def observed_statuses(self, node: ClusterNode, about: ClusterNode) -> list[str]:
        """Return the statuses of `about` that `node` has observed, in order."""
        return node.observed_statuses(about.node_id, self._last.get(node.process.pid, 0))


AGREEMENT_TIMEOUT_SECONDS = 3 * TIMEOUT_SECONDS
"""Timeout in seconds. A host with poor reception may refute its failure for up to a minute before all members agree."""


def wait_until_observed(since: MembershipLog, nodes: Iterable[ClusterNode], about: ClusterNode, belief: str) -> None:
    for node in nodes:
        poll_until(lambda node=node: belief in since.observed_statuses(node, about), seconds=AGREEMENT_TIMEOUT_SECONDS)


def assert_no_false_failures(since: MembershipLog, nodes: Sequence[ClusterNode]) -> None:
    """Assert that no node has considered another one unreachable or dead."""
    for node in nodes:
        for other in nodes:
            if other is not node:
                assert not {"unreachable", "dead"}.intersection(since.observed_statuses(node, other))
