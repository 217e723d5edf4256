"""Wishes of a program in whose process a node runs."""

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:  # `import palaver.app` loads no part of a node
    from palaver.gateway.connection_table import LogIn
    from palaver.webhooks.callbacks import ApplicationCallbacks

type PortReservation = Callable[[str, str, int], Awaitable[None]]
"""Function of group, host and port that raises StartError unless this process may share the port (SO_REUSEPORT)."""


class Embedding(NamedTuple):
    """All that an application or a web server changes about a node. The node calls none of the functions before its start."""

    callbacks: ApplicationCallbacks | None = None
    """Callbacks of the application. A node that has them always has an admin API."""
    on_start: Callable[[], Awaitable[None]] | None = None
    """Function that the node awaits before it binds a port."""
    on_close: Callable[[], Awaitable[None]] | None = None
    """Function that the node awaits after the last call of the application, while the admin API still works."""
    log_in: LogIn | None = None
    is_mounted: bool = False
    """Whether clients arrive through a web server, so that the gateway's own port is of no use to them."""
    why_not_durable: str = ""
    """Reason for refusing changes of stored records, if the node would lose them at a restart."""
    retries_ports: bool = False
    """Whether the node keeps trying ports that are taken."""
    requires_ports: bool = False
    """Whether a taken port fails the start although the node `retries_ports`."""
    reserve_port: PortReservation | None = None


STANDALONE: Final = Embedding()
