"""Interface between rooms and the links between nodes, with its limits.

Implemented over TCP, over NATS, and in memory for tests. One test suite covers all implementations.
"""

from collections.abc import Callable
from typing import Final, Protocol

from msgspec import Struct

from palaver.native import EncryptedLinkPipe

MAX_MESSAGE_BYTES: Final = 4 << 20
"""Maximum size of a message on a link, in bytes."""
MAX_QUEUED_BYTES: Final = 64 << 20
"""Maximum number of bytes queued for one member. Beyond this, the link ends."""
HEARTBEAT_SECONDS: Final = 0.25
"""Interval between heartbeats on a link that is not dormant, in seconds."""
SILENCE_SECONDS: Final = 1.5
"""Default and minimum of `cluster.link_timeout_seconds`, the time without any received data after which a link is closed. The
other process has stalled, or the network is down."""
SIGN_OF_LIFE_SECONDS: Final = 1.0
"""Time for which a process counts as running after a sign of life from one of its other threads, in seconds. Shorter than
SILENCE_SECONDS, so that a frozen process has ceased to count when its link ends."""
MAX_STALL_SECONDS: Final = 10.0
"""Time after the end of its link for which a running process keeps its media, in seconds. No track can be added, muted or removed
there meanwhile."""


class NodeIncarnation(Struct, frozen=True, order=True):
    """One run of a node's process, which identifies a member. After a restart, the same node is a different member."""

    node: str
    life: int
    """Incarnation number, which increases with every start."""


NO_OWNER: Final = NodeIncarnation("", 0)
"""Sentinel returned as the owner of a room that does not exist."""


class LinkListener(Protocol):
    """Receiver of messages and link events. Calls come one at a time from the event loop, never during a call to `Links`."""

    def linked(self, member: NodeIncarnation) -> None:
        """Handle a new link. Any link with an earlier process of the same node has already been reported as `unlinked`."""

    def check_stall(self) -> None:
        """Check whether this process has stalled.

        Called before native code handles received messages without Python, because rooms may have changed owner during a stall.
        """

    def received(self, member: NodeIncarnation, messages: list[bytes]) -> None:
        """Process messages that arrived together, in order."""

    def drained(self, member: NodeIncarnation) -> None:
        """Handle the notification that the member's send queue is empty, after an earlier `Links.flush` returned False."""

    def unlinked(self, member: NodeIncarnation, is_complete: bool) -> None:
        """Handle the permanent end of a link.

        `is_complete`: everything that the member sent has been received. This is true if the process was killed, but not
        if its machine or network has failed.
        """


class Links(Protocol):
    """Links with all other members, at most one for each. Messages arrive once and in order until the link ends."""

    me: NodeIncarnation

    def listen(self, listener: LinkListener) -> None:
        """Set the listener and start to open links. Must be called once."""

    def send(self, to: NodeIncarnation, message: bytes) -> bool:
        """Queue a message. Messages of one event-loop turn are sent together.

        Returns False if there is no link, and True between `linked` and `unlinked`. The link ends if more than `MAX_QUEUED_BYTES`
        bytes are queued because the member reads too slowly. Raises ValueError for a message above `MAX_MESSAGE_BYTES`.
        """

    def pipe(self, to: NodeIncarnation) -> EncryptedLinkPipe | None:
        """Return the message stream that native code uses to reach a member without Python, or None if the link has none.

        Messages on the pipe do not pass through `send` and `received`. The pipe is valid until `unlinked`.
        """

    def flush(self, to: NodeIncarnation) -> bool:
        """Pass all queued messages to the kernel now.

        If this returns False, some remain, and `drained` or `unlinked` follows. Data that the kernel has accepted
        arrives even if this process is killed, but not if its machine or network fails.
        """

    def close(self, to: NodeIncarnation, why: str) -> None:
        """End a link from this side. `unlinked` follows. A new link may be opened soon after."""

    def refuse(self, member: NodeIncarnation, why: str) -> None:
        """End a link like `close`, and open no other with this process. The node's next process gets a link again."""


CallLater = Callable[[float, Callable[[], None]], object]
"""Function that schedules a callback after a delay in seconds."""
CallSoon = Callable[[Callable[[], object]], object]
"""Function that schedules a callback for the end of the current event loop iteration."""


def is_timed_out(silent_heartbeats: int, timeout_seconds: float) -> bool:
    """Return whether this many heartbeat intervals without received data exceed the timeout of a link."""
    return silent_heartbeats * HEARTBEAT_SECONDS > timeout_seconds


def check_size(message: bytes) -> None:
    if len(message) > MAX_MESSAGE_BYTES:
        raise ValueError(f"a message of {len(message)} bytes is too long for a link, which takes {MAX_MESSAGE_BYTES}")


class LinkTrafficStats(Struct, frozen=True):
    """Traffic of one link since it was opened."""

    member: NodeIncarnation
    since: float
    """Time when the link was opened, in seconds since the Unix epoch."""
    bytes_in: int
    bytes_out: int
    messages_in: int
    messages_out: int
    waiting: int
    """Bytes queued for the member that the kernel has not accepted yet."""
