"""Decision whether a node has the CPU time and the memory for another recorder. Does no I/O.

All limits lie below the load at which a node makes callers wait.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from palaver.observe.load import AVERAGED_SECONDS
from palaver.observe.memory_usage import MemoryUsage

RECORDER_BYTES: Final = 50 << 20
"""Memory that is reserved for a recorder until the measurements include it, in bytes."""
RECORDER_CORES: Final = 0.25
"""CPU time that is reserved for a recorder until the measurements include it, in cores. `make bench-recording` has the costs."""
STARTING_SECONDS: Final = AVERAGED_SECONDS
"""Time after its start for which resources are reserved for a recorder, in seconds."""
FEW_RECORDERS: Final = 4
"""Number of recorders that a node runs however busy its processor is, so that a small or shared machine can record."""
MAX_OCCUPIED: Final = 0.9
"""Fraction of a memory limit that recorders may fill if the memory that the node keeps for later clients counts as used."""
MIN_AVAILABLE_BYTES: Final = 50 << 20
"""Memory of the machine that recorders leave available, in bytes."""


class Limits(NamedTuple):
    """Fractions of a node's resources up to which the node adds recorders."""

    cpu: float
    memory: float


NEW: Final = Limits(cpu=0.7, memory=0.65)
"""Limits for a new recording. They leave room for mixers, for calls that grow, and for the recordings of a failed node."""
ACCEPTED: Final = Limits(cpu=0.8, memory=0.8)
"""Limits for a recording that this or another node has accepted before."""


class NodeUsage(NamedTuple):
    """Latest measurements of a node and its child processes."""

    cores: float = float("inf")
    """Number of cores that the node may use. Workers have equal parts of their machine."""
    cpu: float = 0.0
    """Used fraction of these cores, without background processes."""
    busiest_thread: float = 0.0
    """Load of the event loop or of the media threads, whichever is greater."""
    is_overloaded: bool = False
    memory: Sequence[MemoryUsage] = ()
    available_bytes: float = float("inf")
    """Memory that the machine has left, whichever programs use the rest."""


def why_no_capacity(usage: NodeUsage, *, recorders: int, starting: int, is_new: bool) -> str:
    """Return which resource a node lacks for one more recorder, or an empty string.

    `starting` is the number of the node's `recorders` that `usage` does not show yet.
    """
    is_few = recorders < FEW_RECORDERS
    limits = NEW if is_new and not is_few else ACCEPTED
    needed = (starting + 1) * RECORDER_BYTES
    if usage.available_bytes - needed < MIN_AVAILABLE_BYTES or any(
        used - reusable + needed > limits.memory * limit or used + needed > MAX_OCCUPIED * limit
        for used, limit, reusable in usage.memory
    ):
        return "the node has no memory for another recorder"
    if is_few:
        return ""
    if usage.cpu + (starting + 1) * RECORDER_CORES / usage.cores > limits.cpu:
        return "the node has no CPU time for another recorder"
    if is_new and (usage.is_overloaded or usage.busiest_thread > limits.cpu):
        return "the node is too busy with its calls for another recorder"
    return ""
