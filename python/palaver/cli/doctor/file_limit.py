"""Check of the limit for open files, since each client needs a file descriptor."""

import resource
from collections.abc import Iterable, Iterator

from palaver.base.net.acceptor import RESERVED_DESCRIPTORS
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding, warning


async def check(target: CheckTarget) -> Iterable[Finding]:
    running = target.running
    # A node raises its limit to the hard limit when it starts.
    limit = running.report.descriptors if running else resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    return check_limit(limit, target.settings.gateway.max_connections)


def check_limit(limit: int, connections: int) -> Iterator[Finding]:
    """Report if `limit`, the maximum number of open files, is too low for the number of connections. Accepts RLIM_INFINITY."""
    available = limit - RESERVED_DESCRIPTORS
    if limit != resource.RLIM_INFINITY and available < connections:
        yield warning(
            f"a node can open at most {limit} files here, which is enough for {max(available, 0)} clients instead of the "
            f"{connections} of gateway.max_connections: raise the hard limit (systemd: LimitNOFILE, Docker: "
            "--ulimit nofile, a shell: ulimit -Hn), or lower the setting"
        )
