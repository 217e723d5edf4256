"""Checks of kernel limits: the queue of new connections, and the receive buffer for gossip."""

from collections.abc import Iterable, Iterator
from typing import Final

from palaver.base.net.acceptor import BACKLOG
from palaver.base.net.host_and_port import split_address
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding, warning
from palaver.cli.system_processes import proc_lines

RECEIVE_BUFFER_BYTES: Final = 4 << 20
"""Size of the receive buffer that the gossip requests, in bytes (rust/driver/src/sockets.rs)."""


async def check(target: CheckTarget) -> Iterable[Finding]:
    findings = [*check_backlog(_kernel_parameter("sys/net/core/somaxconn"))]
    gossip = target.running.report.gossip if target.running else ""
    if gossip:
        _, port = split_address(gossip)
        lost = sum(dropped_datagrams(proc_lines(table)[1:], port) for table in ("net/udp", "net/udp6"))
        findings += check_receive_buffer(lost, _kernel_parameter("sys/net/core/rmem_max"))
    return findings


def check_backlog(limit: int | None) -> Iterator[Finding]:
    """Warn if `limit`, the value of net.core.somaxconn, is below the node's listen backlog."""
    if limit is not None and limit < BACKLOG:
        yield warning(
            f"the kernel queues at most {limit} new connections and drops more, but after a restart all clients "
            f"connect at once: sysctl -w net.core.somaxconn={BACKLOG} (Docker: --sysctl), then restart the node"
        )


def check_receive_buffer(lost: int, limit: int | None) -> Iterator[Finding]:
    """Warn if the gossip socket has dropped datagrams. `limit` is net.core.rmem_max, which decides the advice."""
    if not lost:
        return
    advice = "this machine has not enough processor time for the node"
    if limit is not None and limit < RECEIVE_BUFFER_BYTES:
        advice = f"sysctl -w net.core.rmem_max={RECEIVE_BUFFER_BYTES}, then restart the node"
    yield warning(
        f"the kernel has dropped {lost} datagrams of other nodes because the receive buffer was full, so members "
        f"may seem unreachable: {advice}"
    )


def dropped_datagrams(rows: Iterable[str], port: int) -> int:
    """Return the number of datagrams dropped at a UDP port, given the rows of /proc/net/udp (proc_pid_net(5))."""
    fields = (row.split() for row in rows)
    return sum(int(row[-1]) for row in fields if row[1].endswith(f":{port:04X}"))


def _kernel_parameter(name: str) -> int | None:
    """Return the value of a kernel parameter, or None if it is not available."""
    lines = proc_lines(name)
    return int(lines[0]) if lines else None
