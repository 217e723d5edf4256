"""What worked with a release works today: names, arguments, commands, settings, the protocol, routes, metrics, the npm package.

`names/` has what surface.py wrote for all releases. More may be there today; nothing may be missing, and nothing more may
be needed. docs/building-on.md promises this.
"""

from __future__ import annotations

import ast
from collections.abc import Iterable

import pytest

import palaver.errors
from compat import surface


def accepts(today: str, released: str) -> bool:
    """Whether each call that `released` allows is one that `today` allows; both are parameters as a `def` has them."""
    now, then = (ast.parse(f"def f{each}: ...").body[0].args for each in (today, released))  # type: ignore[attr-defined]
    places = [each.arg for each in now.posonlyargs + now.args]
    required = set(places[: len(places) - len(now.defaults)])
    required |= {each.arg for each, default in zip(now.kwonlyargs, now.kw_defaults, strict=True) if default is None}
    named = {each.arg for each in now.args + now.kwonlyargs}
    given = [each.arg for each in then.posonlyargs + then.args]
    always = set(given[: len(given) - len(then.defaults)])
    always |= {each.arg for each, default in zip(then.kwonlyargs, then.kw_defaults, strict=True) if default is None}
    by_place = now.vararg is not None or (
        len(given) <= len(places)
        and all(old == new or old in map(_arg, then.posonlyargs) for old, new in zip(given, places, strict=False))
    )
    by_name = now.kwarg is not None or {each.arg for each in then.args + then.kwonlyargs} <= named
    unnamed = {places[at] for at, _ in enumerate(then.posonlyargs) if at < len(places)}
    return by_place and by_name and required <= always | unnamed


def _arg(each: ast.arg) -> str:
    return each.arg


def broken(today: Iterable[str], released: Iterable[str]) -> list[str]:
    """What of `released` does not hold today, as lines that name it."""
    lines, before = set(today), list(released)
    calls = {name: f"({taken}" for name, found, taken in (line.partition("(") for line in lines) if found}
    problems = []
    for line in before:
        name, is_call, taken = line.partition("(")
        if line in lines or " needs " in line or (is_call and name in calls and accepts(calls[name], f"({taken}")):
            continue
        problems.append(f"{line}, today {name}{calls[name]}" if is_call and name in calls else line)
    known = {line.rpartition(" needs ")[0] for line in before if " needs " in line} | set(before)
    for line in sorted(lines - set(before)):
        owner, needs, _ = line.rpartition(" needs ")
        if needs and any(one == owner or one.startswith((f"{owner} ", f"{owner}: ")) for one in known):
            problems.append(f"new: {line}")
    return problems


GONE = {
    "palaver.cli.app.present",  # all commands of its table are there
    "palaver.cli.member_table.plain",  # a View shows members, as it shows rooms
    "palaver.cli.member_table.table",
    "palaver.cli.members.watched",
    "palaver.client.calls.Call",  # a request belongs to a queue, which sends and repeats it
    "palaver.client.calls.Calls",
    "palaver.client.session.SILENT_BEATS",  # a client counts no beats: it asks a silent node, and waits for its answer
    "palaver.bench.minting",  # auth/tokens.py is quick enough
    "palaver.bench.scenario.Option",  # `adjusted` takes what stages have
    "palaver.gateway.antechamber",  # a FrameParser of the core reads what clients send, before the token, too
    "palaver.gateway.assembly",
    "palaver.gateway.frame_scanner",
    "palaver.gateway.parser",
    "palaver.http.Hooks",  # each part of the admin API has what it needs
    "palaver.http.admin.Hooks",
    "palaver.http.admin_views.page_of_rooms",  # rooms_api.py makes the pages, across nodes
    "palaver.node_admin.whereabouts_of",  # its answer is a part of AdminNodes
    "palaver.node_directory.WorkerDirectory",  # workers are a cluster, and send nobody to another one for a room
    "palaver.rooms.described",  # a room has parts, and no ancestors: their verbs are at them
    "palaver.protocol.codec.Decoder",  # a codec has a module of msgspec instead
    "palaver.routing.memory_links",  # doubles for tests, which have them now
    "palaver.signaling.ports.Elsewhere",  # as WorkerDirectory
    "palaver.signaling.repeats.mark_of",  # rooms/answers.py tells requests apart
    "palaver.signaling.whereabouts",  # every room directory has all of its verbs
}
"""Names that no page has, and whose thing does not exist any more; with all that is in them."""


def is_gone(line: str) -> bool:
    parts = line.partition("(")[0].split(".")
    return any(".".join(parts[:length]) in GONE for length in range(1, len(parts) + 1))


@pytest.mark.parametrize("kind", surface.WRITERS)
def test_names_of_all_releases_are_still_offered(kind: str) -> None:
    released = [line for line in surface.released(kind) if not is_gone(line)]
    assert len(released) > 40
    if kind in ("python", "exports", "imports"):  # no package lists its former names, so each is looked up
        today = [surface.found(line) or "" for line in released]
    else:
        today = list(surface.WRITERS[kind]())
    problems = broken(today, released)
    assert not problems, "\n".join(problems)


def test_a_class_that_a_public_package_only_imports_is_recorded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("palaver.server.StartError", palaver.errors.StartError, raising=False)
    assert "palaver.server.StartError" in surface.imports()


def test_a_new_release_keeps_all_promises_and_only_its_own_demands() -> None:
    merged = surface.merge(["m.old", "join needs room", "join needs token"], ["m.new", "join needs room"])
    assert merged == ["join needs room", "m.new", "m.old"]


@pytest.mark.parametrize(
    ("today", "released", "fits"),
    [
        ("(a, b=0)", "(a)", True),
        ("(a, b)", "(a)", False),
        ("(a)", "(a, b=0)", False),
        ("(b, a)", "(a, b)", False),
        ("(a, *, b=0)", "(a, b=0)", False),
        ("(a, b=0)", "(a, *, b=0)", True),
        ("(x, /)", "(a, /)", True),
        ("(x)", "(a, /)", True),
        ("(x)", "(a)", False),
        ("(*args, **kwargs)", "(a, *, b)", True),
        ("(a, *, b)", "(a, *, b=0)", False),
    ],
)
def test_a_call_that_was_allowed_is_allowed(today: str, released: str, fits: bool) -> None:
    assert accepts(today, released) is fits


def test_what_is_missing_or_newly_needed_is_found() -> None:
    released = ["m.f(a)", "m.g", "join takes room: string", "join needs room"]
    today = [
        "m.f(a, b)",
        "join takes room: string",
        "join needs room",
        "join needs token",
        "new takes x",
        "new needs x",
    ]
    assert broken(today, released) == ["m.f(a), today m.f(a, b)", "m.g", "new: join needs token"]
