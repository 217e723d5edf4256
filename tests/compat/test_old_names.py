"""Programs that use old names work with today's classes."""

from __future__ import annotations

import importlib
from collections.abc import Callable, Iterable
from pkgutil import resolve_name

from palaver import core
from palaver.moved import MOVED, RENAMED
from palaver.observe import LoopLag, counters, gauges


def test_the_native_core_works_by_its_earlier_names() -> None:
    sent: list[bytes] = []
    dialogue = core.Dialogue()
    ferry = core.Ferry(member="there", send=sent.append, pipe=None, copies={})
    desk = core.Desk(tuple, lambda: 0.0, lambda: 0.0, {"heartbeat": 0}, owner_hears=60.0, at_most=1.0)
    presence = core.Presence(desk=desk, dialogue=dialogue, binary=False)
    passage = core.Passage(ferry=ferry, client=7, sink=None, dialogue=dialogue, presence=presence)
    ferry.passages[7] = passage
    assert ferry.proxies == {7: passage}
    assert ferry.visitors is ferry.remote_clients
    assert passage.pass_on(b'{"jsonrpc":"2.0","id":1,"method":"leave","params":{}}')
    assert len(sent) == 1


def test_counters_and_gauges_take_help_texts_as_an_argument() -> None:
    values, texts = {"framesIn": 3, "framesOut": 4}, {"framesIn": "Frames received."}
    for metrics in (counters("gateway", values, texts), gauges("gateway", values, help=texts)):
        assert [metric.help for metric in metrics] == ["Frames received.", "Frames out of the gateway."]


def test_loop_lag_records_a_tick_by_its_earlier_name() -> None:
    assert LoopLag(0.1).ticked(0.6) == LoopLag(0.1).record_tick(0.6) > 0


def check_all(check: Callable[[str], None], names: Iterable[str]) -> None:
    """Check each name, and fail with the errors of all names that do not pass."""
    errors = []
    for name in names:
        try:
            check(name)
        except (AssertionError, AttributeError, ImportError) as error:
            errors.append(f"{name}: {error!r}")
    assert not errors, "\n".join(errors)


def test_moved_modules_are_importable_under_their_old_names() -> None:
    def check(old: str) -> None:
        module = importlib.import_module(old)
        assert module is importlib.import_module(MOVED[old])
        assert module.__name__ == module.__spec__.name == MOVED[old]

    check_all(check, MOVED)


def test_renamed_objects_are_importable_under_their_old_names() -> None:
    def check(path: str) -> None:
        module, _, old = path.rpartition(".")
        home, _, new = RENAMED[module][old].rpartition(".")
        assert getattr(importlib.import_module(module), old) is getattr(resolve_name(home or module), new)

    check_all(check, (f"{module}.{old}" for module, names in RENAMED.items() for old in names))
