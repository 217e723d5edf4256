"""Table of a room's decisions, and the function that merges two such tables by their history.

Each key is a multi-value register (Shapiro et al., "A comprehensive study of CRDTs", § 3.2.2). A register normally has one
decision. After a merge it has all decisions that were made without knowledge of each other, and `resolve` picks the value.
"""

from collections.abc import Callable
from functools import reduce
from operator import itemgetter
from typing import Any, Final

import msgspec
from msgspec import Struct

MAX_TERMS: Final = 8
"""Maximum number of a room's owners that one key remembers, in the history of a decision and as rival decisions."""
UNKNOWN_AUTHOR: Final = "\0"
"""Prefix of the author of a value from release 0.5 or earlier. No identity begins with it."""


class Stamp(Struct, frozen=True, array_like=True):
    """Place of a decision in the history of its key: a dotted version vector, and the author."""

    at: int
    """Time on the room's clock, in microseconds since the Unix epoch. Greater than that of every replaced decision."""
    term: int
    """Id of the ownership during which the decision was made. Each opening and each takeover of a room has another one."""
    author: str
    """Identity of the author. Empty for a value that the room has inherited, which yields to any rival decision."""
    seen: dict[int, int] = {}
    """Time of the last replaced decision, by term."""

    def replaces(self, other: Stamp) -> bool:
        """Return whether this decision was made with knowledge of `other`, as is assumed beyond the remembered history."""
        forgotten = min(self.seen.values()) if len(self.seen) >= MAX_TERMS else -1
        return other.at <= self.seen.get(other.term, forgotten)


class Decision(Struct, frozen=True, array_like=True):
    stamp: Stamp
    value: bytes
    """Value as MessagePack, so that a node can pass on the kinds of a later release."""


Key = tuple[str, str, str]
"""Kind of a decision, the participant that it concerns, and a name such as an attribute's. The last two may be empty."""
Register = tuple[Decision, ...]
"""Decisions about one key that no other has replaced, oldest first."""
Table = dict[Key, Register]


encode_value: Final = msgspec.msgpack.Encoder(order="deterministic").encode


def initial_table(values: dict[Key, Any], epoch: int) -> Table:
    """Return a table of values with which a room has opened. They count as later than those of a younger room."""
    stamp = Stamp(0, -epoch, "")
    return {key: (Decision(stamp, encode_value(value)),) for key, value in values.items()}


def is_decided(*registers: Register) -> bool:
    """Return whether some registers have anything but initial values."""
    return any(decision.stamp.at or decision.stamp.author for register in registers for decision in register)


def next_stamp(register: Register, author: str, term: int, now: int) -> Stamp:
    """Return the stamp of a decision that replaces those in `register`."""
    stamps = [decision.stamp for decision in register]
    history = [entry for stamp in stamps for entry in (*stamp.seen.items(), (stamp.term, stamp.at))]
    seen = dict(sorted(history, key=itemgetter(1)))
    latest = dict(sorted(seen.items(), key=itemgetter(1))[-MAX_TERMS:])
    return Stamp(max(now, max(seen.values(), default=-1) + 1), term, author, latest)


def merge_tables(one: Table, other: Table) -> Table:
    """Return the decisions of both tables that no other has replaced. Order and repetition of merges make no difference."""
    return one | {key: _merge_registers(one.get(key, ()), register) for key, register in other.items()}


def _merge_registers(one: Register, other: Register) -> Register:
    both = {(entry.stamp.at, entry.stamp.term, entry.value): entry for entry in (*one, *other)}
    decisions = [both[order] for order in sorted(both)]
    return tuple(old for old in decisions if not any(new.stamp.replaces(old.stamp) for new in decisions))[-MAX_TERMS:]


def resolve(register: Register, decode: Callable[[bytes], Any], stricter: Callable[[Any, Any], Any] | None) -> Any:
    """Return the value of a register that is not empty: the `stricter` of each author's last value, or else the last value."""
    decided = [decision for decision in register if decision.stamp.author] or register
    last_by_author = {decision.stamp.author or decision.value: decision for decision in decided}
    values = [decode(decision.value) for decision in decided if decision in last_by_author.values()]
    return values[-1] if stricter is None else reduce(stricter, values)
