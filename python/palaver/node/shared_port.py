"""Listeners of the port that workers share.

Each worker has its own listener, among which the kernel distributes connections (SO_REUSEPORT). The kernel does so also for a
frozen worker, whose clients would then reconnect to it until they lose their seats. So the supervisor gives all listeners to all
workers, and each worker also accepts the connections of those with which it has no link.
"""

import socket
from collections.abc import Set

from palaver.base.forks import parent_only
from palaver.base.net.acceptor import BACKLOG
from palaver.gateway import ClientGateway
from palaver.settings import Worker


class SharedPort:
    """One worker's view of the listeners of all workers."""

    def __init__(self, worker: Worker) -> None:
        self._worker = worker
        for descriptor in worker.shared_sockets:
            parent_only(descriptor)
        self._borrowed: dict[int, list[socket.socket]] = {}
        """Listeners of the absent workers, by their numbers."""

    def listen(self, number: int) -> list[socket.socket]:
        """Return new sockets for the listeners of a worker."""
        listeners = []
        for descriptor in self._worker.shared_sockets[number - 1 :: len(self._worker.own_ports) or 1]:
            listener = socket.socket(fileno=socket.dup(descriptor))
            # Connections inherit the option, without which they would block the port in TIME_WAIT.
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.listen(BACKLOG)
            listeners.append(listener)
        return listeners

    def stand_in(self, gateway: ClientGateway, absent: Set[int]) -> None:
        """Let the gateway accept the connections of exactly these other workers."""
        for number in self._borrowed.keys() - absent:
            gateway.remove_listeners(self._borrowed.pop(number))
        for number in absent - self._borrowed.keys():
            self._borrowed[number] = self.listen(number)
            gateway.add_listeners(self._borrowed[number])
