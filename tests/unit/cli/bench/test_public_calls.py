"""The benchmark of the core's public calls."""

import pytest

from benches.gossip.public_calls import calls_without_row
from palaver.core import AsyncCluster


def test_benchmark_has_a_row_for_every_public_call_of_the_core() -> None:
    assert calls_without_row() == [], "add rows to benches/gossip/call_scenes.py"


def test_new_method_is_reported_as_lacking_a_row(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(AsyncCluster, "whisper", lambda _: None, raising=False)
    assert "AsyncCluster.whisper" in calls_without_row()
