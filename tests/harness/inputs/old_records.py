"""Ended records, as a node has them after a long time of service."""

import random
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import msgspec

from palaver.protocol.close_codes import CloseCode
from palaver.records.bans import BanRecord
from palaver.records.ledger import MemoryBanStorage, SqliteBanStorage
from palaver.records.record_kinds import KINDS, LIFTED_BAN_KIND, SESSION_ENDS_KIND
from palaver.records.replicated_store import VersionedEntry
from palaver.records.session_ends import SessionEnd

LONG_AGO = 1_600_000_000
"""Unix time before that of all simulated clocks."""


def deletions(kind: str, count: int) -> list[VersionedEntry]:
    """Return tombstones of entries without an expiry, which only a limit purges. The oldest comes first."""
    return [VersionedEntry(kind, f"old-{number}", (LONG_AGO + number) * 1000, gone=True) for number in range(count)]


def fill_tables(ledger: MemoryBanStorage | SqliteBanStorage, count: int) -> None:
    """Store this many old tombstones of every kind."""
    ledger.entries.record([entry for kind in KINDS if kind != LIFTED_BAN_KIND for entry in deletions(kind, count)], 0)
    ids = map("old-{}".format, range(count))
    ledger.lift([BanRecord(id, "ban", id, float(LONG_AGO), "operator", lifted=True) for id in ids])


def session_ends(count: int, now: float) -> list[VersionedEntry]:
    """Return the records of kicks in different rooms, of about 200 bytes each."""
    rng, entries = random.Random(1), []
    for number in range(count):
        end = SessionEnd(CloseCode.KICKED, "kicked", tickets=(rng.randbytes(11).hex(), rng.randbytes(11).hex()))
        id, at = f"call-{rng.randbytes(6).hex()}\nuser-{number}", now - number / 100
        entries.append(
            VersionedEntry(SESSION_ENDS_KIND, id, int(at * 1000), at, True, msgspec.msgpack.encode([end]), at)
        )
    return entries


def store_entries(state_dir: Path, entries: Sequence[VersionedEntry]) -> None:
    with closing(SqliteBanStorage(state_dir / "rulings.sqlite")) as ledger:
        ledger.entries.record(entries, 0)
