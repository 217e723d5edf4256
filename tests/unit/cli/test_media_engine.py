"""The media engine that a first `make run` has left out is built behind the node, where it can be built and is wanted."""

from __future__ import annotations

import sys
import threading
from pathlib import Path

import pytest

from palaver.cli import native_build
from palaver.cli.native_build import build_in_background, can_be_built
from palaver.settings import MediaSettings

AUTO = MediaSettings(engine="auto")


def test_an_engine_that_is_there_is_not_built() -> None:
    assert not can_be_built(AUTO)


def test_a_missing_one_is_built_for_a_node_that_would_have_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "palaver.media._engine", None)
    assert can_be_built(AUTO)
    assert not can_be_built(MediaSettings(embedded=False, engine="auto"))
    assert not can_be_built(MediaSettings(engine="aiortc"))
    monkeypatch.setenv("PATH", "")
    assert not can_be_built(AUTO), "there is no cargo"


@pytest.mark.parametrize(("code", "told"), [(0, "is built: the next start uses it"), (1, "engine.log")])
def test_the_log_says_how_it_ended(
    code: int, told: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    install = tmp_path / "install.py"
    install.write_text(f"raise SystemExit({code})")
    monkeypatch.setattr(native_build, "INSTALL", install)
    build_in_background()
    for thread in threading.enumerate():
        if thread.name == "media engine":
            thread.join()
    assert told in caplog.text
