"""Totals of a MetricsTracker. In palaver-rtc, this module imports msgspec, and is therefore imported on first use."""

from dataclasses import dataclass
from importlib.util import find_spec
from typing import TYPE_CHECKING


@dataclass(frozen=True)
class GossipSummary:
    """Totals of a MetricsTracker over all members."""

    gossips: int
    heartbeats: int
    suspicions: int
    nodes: int
    """Number of tracked members."""
    most_suspected: tuple[str, ...]
    """Up to five members, most frequently suspected first."""
    untracked: int
    """Number of observations that were dropped because `max_nodes` members were already tracked."""


# The package palaver-core omits the rest of this file.
if not TYPE_CHECKING and find_spec("msgspec"):  # programs that encode the summary expect its keys in camel case
    from msgspec import defstruct

    _fields, _namespace = GossipSummary.__annotations__.items(), {"__doc__": GossipSummary.__doc__}
    GossipSummary = defstruct(
        "GossipSummary", _fields, module=__name__, namespace=_namespace, frozen=True, rename="camel"
    )
