"""The wait until a cluster has formed, which all fixtures with several nodes or workers share.

A node reports by `palaver_cluster_formed` that its members, links, records, voters and list of nodes agree. A node that has
not heard of the others yet reports the same, so the wait also compares the number of its links.
"""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from harness.clients.operator import ask, metrics
from harness.networks.namespaces import network_of
from harness.suite.waiting import poll_until, wait_until

if TYPE_CHECKING:
    from harness.processes.process import NodeProcess
    from palaver.node import SignalingNode

FORMED = "palaver_cluster_formed"


def poll_until_formed(running: Callable[[], Iterable[NodeProcess]]) -> None:
    """Wait until exactly these nodes and their workers have formed a cluster. Other threads may start nodes meanwhile."""

    def sizes() -> list[int]:
        return [size for node in running() for size in _sizes_at(node)]

    poll_until(lambda: _is_one_cluster(sizes()), lambda: _describe(sizes()))


async def wait_until_formed(*nodes: SignalingNode) -> None:
    """Wait until exactly these nodes, which run in the test's event loop, have formed a cluster."""
    assert nodes

    def sizes() -> list[int]:
        return [len(node.rooms.statuses()) if node.rooms.is_formed else 0 for node in nodes]

    await wait_until(lambda: _is_one_cluster(sizes()), lambda: _describe(sizes()))


def _is_one_cluster(sizes: list[int]) -> bool:
    return all(size == len(sizes) for size in sizes)


def _describe(sizes: list[int]) -> str:
    return (
        f"{len(sizes)} processes form a cluster; they report the sizes {sizes}, where 0 means not formed. "
        "Start a node that cannot join with forms=False"
    )


def _sizes_at(node: NodeProcess) -> list[int]:
    """Return the size of the cluster that each process of a node has formed, or 0 for a process that has formed none."""
    try:
        with network_of(node.process.pid):
            return [_size_at(side_port, has_workers="workers" in node.where) for side_port in node.side_ports]
    except OSError:  # a worker is being replaced, or the node has just ended
        return [0] * len(node.side_ports)


def _size_at(side_port: str, *, has_workers: bool) -> int:
    figures = metrics(side_port)
    size = 1 + int(figures.get("palaver_links_open", 0))
    if FORMED in figures:
        return size if figures[FORMED] else 0
    # The benchmarks compare with releases before 0.7, which lack the metric, and before 0.6, which have no voters.
    voters = () if has_workers else ask(side_port, "/v1/cluster").json.get("voters", ())
    return size if len(voters) in (0, size) else 0
