"""Check whether a node can listen at its configured ports."""

from __future__ import annotations

import errno
import socket

from palaver.doctor.check_target import CheckTarget
from palaver.doctor.daemon_thread import run_in_daemon_thread
from palaver.doctor.finding import Finding, warning
from palaver.doctor.system_processes import belongs_to, listener_at, locker_of
from palaver.listening import explain_bind_error, open_listener
from palaver.node.state_lock import LOCK_FILE
from palaver.settings.rules import ListenAddress, listen_addresses


async def check(subject: CheckTarget) -> list[Finding]:
    """Check the ports, unless a node is running and has bound them."""
    return [] if subject.running else await run_in_daemon_thread(_check_ports, subject)


def _check_ports(subject: CheckTarget) -> list[Finding]:
    findings = []
    keeper = locker_of(subject.state_dir / LOCK_FILE)
    for place in listen_addresses(subject.settings):
        error = _try_to_listen(place)
        if error is None:
            continue
        holder = listener_at(place.port) if error.errno == errno.EADDRINUSE else None
        if holder and keeper and belongs_to(holder.pid, keeper.pid):
            return [
                warning(
                    f"a node with these settings is running, {keeper}: use `palaver doctor` without --config to "
                    "check that node"
                )
            ]
        if holder and holder.name == "systemd" and place.group == "gateway":
            continue  # systemd listens on behalf of the node (deploy/systemd/palaver.socket)
        findings.append(Finding(explain_bind_error(place.group, place.host, place.port, error, str(holder or ""))))
    return findings


def _try_to_listen(place: ListenAddress) -> OSError | None:
    """Listen briefly like a node, and return the error if this fails."""
    try:
        found = socket.getaddrinfo(place.host, place.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        for family, address in dict.fromkeys((each[0], each[4]) for each in found):
            open_listener(family, address).close()
            if place.is_gossip:
                with socket.socket(family, socket.SOCK_DGRAM) as datagrams:
                    datagrams.bind(address)
    except OSError as error:
        return error
    return None
