"""What worked with a release works today: names, arguments, commands, settings, the protocol, routes, metrics, the npm package.

`names/` has what surface.py wrote for all releases. More may be there today; nothing may be missing, and nothing more may
be needed. docs/building-on.md promises this.
"""

import ast
from collections.abc import Iterable

import pytest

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


@pytest.mark.parametrize("kind", surface.WRITERS)
def test_names_of_all_releases_are_still_offered(kind: str) -> None:
    released = surface.released(kind)
    assert len(released) > 40
    problems = broken(surface.WRITERS[kind](), released)
    assert not problems, "\n".join(problems)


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
