"""Pytest plugin (`-p harness.suite.full_tables_plugin`) that starts nodes with each table of ended records at a lowered limit.

In the process of the tests, every further record evicts another one at once. Nodes in other processes evict at their next sweep,
and keep their fixed limit for revocations of TURN.
"""

from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

import pytest

from harness.inputs.old_records import fill_tables
from harness.processes.command import clean_environ
from harness.processes.process import NodeProcess
from palaver.records.ledger import SqliteBanStorage
from palaver.records.record_kinds import KINDS
from palaver.signaling.plane import SignalingPlane

LIMIT = 40
LIMIT_VARIABLES = {f"PALAVER_LIMITS__{name}": str(LIMIT) for name in ("PREPARED", "RULINGS", "RULINGS_PER_ROOM")}
COUNTING_TESTS = (
    "test_guest_of_an_unlimited_invitation_does_not_wait_for_the_disk",
    "test_joins_leaves_timeouts_and_own_rejoins_write_no_record",
    "test_records_are_bounded_and_one_identity_displaces_no_others",
)
"""Tests that count all stored records."""


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items[:] = [item for item in items if item.name.partition("[")[0] not in COUNTING_TESTS]


def pytest_configure() -> None:
    create_plane, start_process = SignalingPlane.__init__, NodeProcess.__init__

    def create_full_plane(plane: SignalingPlane, *arguments: Any, ledger: Any, **options: Any) -> None:
        if hasattr(ledger, "entries") and not list(ledger.entries.load()):
            with suppress(OSError):  # the test has a full disk
                fill_tables(ledger, LIMIT)
        create_plane(plane, *arguments, ledger=ledger, **options)

    def start_full_process(node: NodeProcess, command: Sequence[str | Path], **options: Any) -> None:
        if "--state-dir" in command:
            file = Path(command[command.index("--state-dir") + 1]) / "rulings.sqlite"
            if not file.exists():
                with closing(SqliteBanStorage(file)) as ledger:
                    fill_tables(ledger, LIMIT)
            options["environment"] = {**(options.get("environment") or clean_environ()), **LIMIT_VARIABLES}
        start_process(node, command, **options)

    patch = pytest.MonkeyPatch()
    patch.setattr(SignalingPlane, "__init__", create_full_plane)
    patch.setattr(NodeProcess, "__init__", start_full_process)
    patch.setattr("palaver.records.replicated_store.MAX_EXCESS_ENTRIES", 1)
    for name, kind in KINDS.items():
        patch.setitem(KINDS, name, kind._replace(limit=lambda settings, usual=kind.limit: min(LIMIT, usual(settings))))
