"""Check whether a node can listen at its configured ports."""

import errno
import socket

from palaver.base.net.listening import explain_bind_error, open_listener
from palaver.base.tasks import run_in_daemon_thread
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding, warning
from palaver.cli.system_processes import belongs_to, listener_at, locker_of
from palaver.node.state_lock import LOCK_FILE
from palaver.settings.rules import ListenAddress, listen_addresses


async def check(target: CheckTarget) -> list[Finding]:
    """Try to bind each configured port. Skipped for a running node, which has bound its ports already."""
    return [] if target.running else await run_in_daemon_thread(_check_ports, target)


def _check_ports(target: CheckTarget) -> list[Finding]:
    findings = []
    lock_holder = locker_of(target.state_dir / LOCK_FILE)
    for address in listen_addresses(target.settings):
        error = _try_to_listen(address)
        if error is None:
            continue
        holder = listener_at(address.port) if error.errno == errno.EADDRINUSE else None
        if holder and lock_holder and belongs_to(holder.pid, lock_holder.pid):
            return [
                warning(
                    f"a node with these settings is running, {lock_holder}: use `palaver doctor` without --config to "
                    "check that node"
                )
            ]
        if holder and holder.name == "systemd" and address.group == "gateway":
            continue  # systemd listens on behalf of the node (deploy/systemd/palaver.socket)
        message = explain_bind_error(address.group, address.host, address.port, error, str(holder or ""))
        findings.append(Finding(message))
    return findings


def _try_to_listen(address: ListenAddress) -> OSError | None:
    """Bind the address as a node would and release it. Return the error, or None on success."""
    try:
        addresses = socket.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        for family, resolved in dict.fromkeys((entry[0], entry[4]) for entry in addresses):
            open_listener(family, resolved).close()
            if address.is_gossip:
                with socket.socket(family, socket.SOCK_DGRAM) as datagrams:
                    datagrams.bind(resolved)
    except OSError as error:
        return error
    return None
