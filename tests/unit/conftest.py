"""Fixtures of the unit tests: a signaling plane without sockets, participants of one room, and stores of records.

Participants join in the order in which a test names them. A file whose tests need other settings has a `stage` of its own.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.simulation.plane import Client, Stage
from palaver.records.ledger import MemoryBanStorage, SqliteBanStorage


@pytest.fixture
def stage() -> Stage:
    return Stage()


@pytest.fixture
def owner(stage: Stage) -> Client:
    return stage.enter("olivia", role="owner")


@pytest.fixture
def moderator(stage: Stage) -> Client:
    return stage.enter("mo", role="moderator")


@pytest.fixture
def alice(stage: Stage) -> Client:
    return stage.enter("alice")


@pytest.fixture
def bob(stage: Stage) -> Client:
    return stage.enter("bob")


@pytest.fixture
def carol(stage: Stage) -> Client:
    return stage.enter("carol")


@pytest.fixture(params=["memory", "sqlite"])
def ledger(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[MemoryBanStorage | SqliteBanStorage]:
    """The same suite for both."""
    made = MemoryBanStorage() if request.param == "memory" else SqliteBanStorage(tmp_path / "rulings.sqlite")
    yield made
    made.close()


@pytest.fixture
def ledgers(tmp_path: Path) -> Iterator[list[SqliteBanStorage]]:
    """Those of two workers, who have one file."""
    ledgers = [SqliteBanStorage(tmp_path / "rulings.sqlite") for _ in range(2)]
    yield ledgers
    for ledger in ledgers:
        ledger.close()
