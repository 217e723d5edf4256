"""Types of the native core's arguments and results."""

from typing import Literal

Status = Literal["alive", "suspect", "unreachable", "dead", "left", "banned"]
"""Status of a member. Of two statements with the same incarnation, the one later in this list wins."""

Priority = Literal["refutation", "gone", "suspect", "alive", "application"]
"""Priority with which a change is gossiped. The values are listed from most to least urgent."""

Row = tuple[int, Status, float]
"""State of a member: incarnation (0 to 2**61 - 1), status, and last heartbeat (local monotonic clock in seconds, 0.0 for
never)."""

Members = dict[str, Row]
"""Members by node id."""

EngineSetting = Literal[
    "probe_interval", "probe_timeout_min", "probe_timeout_max", "indirect_probes", "gossip_interval", "gossip_fanout",
    "quick_gossip", "observers", "quorum", "dead_factor", "dead_factor_unconfirmed", "mass_share", "partition_hold",
    "heal_interval", "resign_interval", "record_age", "tombstone_age", "pause_limit", "sync_interval", "view_window",
    "leave_acknowledgements", "leave_timeout", "return_hold", "flaps_allowed", "max_members", "max_links", "buffer_capacity",
]  # fmt: skip
"""Name in the `settings` of a cluster member."""

MediaKind = Literal["audio", "video", "data"]
"""Kind of media in a section of an SDP."""
