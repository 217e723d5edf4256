"""Every argument of every public class and function: one of another type is refused with a rule, and nothing was changed.

What there is to call is read from the manual, so what is added to it is held to the same.
"""

import ast
import math
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from tempfile import mkdtemp
from typing import Any, NamedTuple

import pytest

import palaver.core
from palaver.core import ArgumentError, CoreError, StoppedError, _native

MANUAL = ast.parse(Path(_native.__file__).with_name("_native.pyi").read_text())

HOT = {
    "HeartbeatReplyContext",
    "RequestTracker",
    "FastPath",
    "FastPathContext",
    "FrameParser",
    "ClientTrafficLink",
    "Histogram",
    "EncryptedLinkPipe",
    "RoomEventListener",
    "LoadRun",
    "EventLogTail",
    "OfferAnswer",
    "Outbox",
    "Outboxes",
    "ClientProxy",
    "HeartbeatReplyCache",
    "RateLimit",
    "RelayReplicationQueue",
    "InputCounters",
    "ProcessStallDetector",
    "SocketPoller",
    "SocketReader",
    "SocketStream",
    "HalfOpenCounts",
    "HandshakePool",
    "TlsHandshake",
    "TlsServerConfig",
    "RaftReplica",
    "TurnServer",
    "first_bad_sdp_line",
    "hs256",
    "json_shape",
    "media_of_sdp",
    "replace_lone_surrogates",
    "narrow_sdp",
    "room_hint",
    "split_sdp",
    "take_messages",
    "broadcast_event",
    "token_parts",
    "upgrade_request",
}
"""Parts of the server and its benchmark, which call them with values of their own: these keep PyO3's errors."""

CONSTRUCTORS = {"__new__", "__init__"}
ANYTHING = {"object", "Any"}


class Stranger:
    """Of a type that nothing takes."""


class Argument(NamedTuple):
    """One parameter of one call; an owner has it as a method."""

    owner: str
    call: ast.FunctionDef
    name: str
    annotation: ast.expr

    def __str__(self) -> str:
        return f"{self.owner}.{self.call.name}({self.name})".removeprefix(".")


def parameters(call: ast.FunctionDef) -> dict[str, ast.expr]:
    """Those that take something of their own: neither self nor what is ignored, which has no annotation or an underscore."""
    assert not call.args.vararg
    given = [*call.args.posonlyargs, *call.args.args, *call.args.kwonlyargs]
    return {one.arg: one.annotation for one in given if one.annotation and not one.arg.startswith("_")}


def kind_of(annotation: ast.expr) -> str:
    """The first of the types that may be given."""
    return ast.unparse(annotation).partition(" | ")[0]


def required(call: ast.FunctionDef) -> set[str]:
    by_place = [one.arg for one in (*call.args.posonlyargs, *call.args.args)]
    by_place = by_place[: len(by_place) - len(call.args.defaults)]
    by_name = zip(call.args.kwonlyargs, call.args.kw_defaults, strict=True)
    return {*by_place, *(one.arg for one, default in by_name if default is None)} & parameters(call).keys()


def public() -> Iterator[tuple[str, ast.FunctionDef]]:
    for node in MANUAL.body:
        if isinstance(node, ast.FunctionDef) and node.name not in HOT:
            yield "", node
        if isinstance(node, ast.ClassDef) and node.name not in HOT:
            calls = (call for call in node.body if isinstance(call, ast.FunctionDef))
            yield from ((node.name, call) for call in calls if not re.match("_[a-z]", call.name))


ARGUMENTS = [
    Argument(owner, call, name, annotation)
    for owner, call in public()
    for name, annotation in parameters(call).items()
    if ast.unparse(annotation) not in ANYTHING
]
FLOATS = [one for one in ARGUMENTS if kind_of(one.annotation) == "float"]
WHOLE = [one for one in ARGUMENTS if kind_of(one.annotation) == "int"]
TEXTS = [
    one
    for one in ARGUMENTS
    if re.search(r"\b(str|Literal|Status|Priority|Members|EngineSetting)\b", ast.unparse(one.annotation))
]
BITS = {"type": 8, "kind": 8, "load": 16, "sessions": 32, "burst": 32}
"""Of the whole numbers that have fewer than 64."""


def good(annotation: ast.expr, tmp_path: Path) -> Any:
    """A value that an annotation allows."""
    match kind_of(annotation):
        case "str" if "PathLike" in ast.unparse(annotation):
            return Path(mkdtemp(dir=tmp_path)) / "new"
        case "str":
            return "127.0.0.1:1"  # an address, and a name
        case "bytes":
            return bytes(32)
        case "int" | "float":
            return 1
        case kind if kind.startswith("Iterable"):
            return ["one"]
        case kind if kind.startswith("Sequence"):
            return []
        case kind if kind == "Members" or kind.startswith("dict"):
            return {}
        case kind:
            return made(kind, tmp_path)


def made(owner: str, tmp_path: Path) -> Any:
    if owner == "MapReplica":
        driver = made("ClusterDriver", tmp_path)
        driver.start("127.0.0.1:0")
        return palaver.core._native.MapReplica(driver)
    if owner == "NodeTable":
        return palaver.core.ProductionNode().membership._table
    for kind, call in public():
        if kind == owner and call.name in CONSTRUCTORS:
            arguments = {name: good(parameters(call)[name], tmp_path) for name in required(call)}
            return getattr(palaver.core, owner)(**arguments)
    raise AssertionError(f"the manual has no {owner}() with arguments to make one")


def called(argument: Argument, value: Any, tmp_path: Path) -> Callable[[], object]:
    """The call with this value, and good ones for what it cannot go without."""
    owner, call, name, _ = argument
    wanted = parameters(call)
    needed = required(call) | ({"from_address", "table"} & wanted.keys())  # optional only in some calls
    given = {other: good(wanted[other], tmp_path) for other in needed} | {name: value}
    by_place = [given.pop(one.arg) for one in call.args.posonlyargs if one.arg in given]
    if call.name in CONSTRUCTORS or not owner:
        return lambda: getattr(palaver.core, owner or call.name)(*by_place, **given)
    if any(ast.unparse(one) == "staticmethod" for one in call.decorator_list):
        return lambda: getattr(getattr(palaver.core, owner), call.name)(*by_place, **given)
    subject = made(owner, tmp_path)
    if any(ast.unparse(one).endswith(".setter") for one in call.decorator_list):
        return lambda: setattr(subject, call.name, value)
    return lambda: getattr(subject, call.name)(*by_place, **given)


def strangers(annotation: ast.expr) -> Iterator[Any]:
    """A stranger in each place where there could be one: itself, in a list, in a dict, in a row of one."""
    yield Stranger()
    match kind_of(annotation):
        case kind if kind.startswith("Sequence["):
            yield [Stranger()]
        case "Members":
            yield from ({Stranger(): (0, "alive", 0.0)}, {"a": Stranger()})
            for row in ((Stranger(), "alive", 0.0), (0, Stranger(), 0.0), (0, "alive", Stranger())):
                yield {"a": row}
        case kind if kind.startswith("dict["):
            yield from ({Stranger(): 1}, {"max_members": Stranger()}, {"probe_interval": Stranger()})


@pytest.mark.parametrize("argument", ARGUMENTS, ids=str)
def test_gossip_core_api_raises_an_explanatory_type_error_for_any_argument_of_the_wrong_type(
    argument: Argument, tmp_path: Path
) -> None:
    for value in strangers(argument.annotation):
        call = called(argument, value, tmp_path)
        with pytest.raises(TypeError) as raised:
            call()
        assert re.fullmatch(r".+, not Stranger; nothing was changed", str(raised.value))


@pytest.mark.parametrize("argument", WHOLE, ids=str)
def test_gossip_core_api_refuses_an_integer_out_of_range_and_states_its_name_and_range(
    argument: Argument, tmp_path: Path
) -> None:
    name = argument.call.name if argument.name == "value" else argument.name  # a setter's is the property's
    most = 2 ** BITS.get(name, 64) - 1
    what = rf"^((an )?{name}|the number of [a-z ]+)"
    rule = rf"{what} must be a whole number from 0 (to {most}|to 2\^61 - 1|on)\b.*; nothing was changed"
    for beyond in (-1, most + 1, 2**100):
        with pytest.raises(ArgumentError, match=rule):
            called(argument, beyond, tmp_path)()
    for other in (1.5, "1", b"1"):
        with pytest.raises(TypeError, match=f"{what} must be an int, not {type(other).__name__}; nothing was changed"):
            called(argument, other, tmp_path)()
    try:
        called(argument, most, tmp_path)()
    except (CoreError, StoppedError) as error:
        assert f"must be a whole number from 0 to {most}" not in str(error)  # but another rule


@pytest.mark.parametrize("argument", TEXTS, ids=str)
def test_gossip_core_api_refuses_strings_with_lone_surrogates(argument: Argument, tmp_path: Path) -> None:
    odd: Any = "\ud800"
    match kind_of(argument.annotation):
        case "Members":
            odd = {odd: (0, "alive", 0.0)}
        case kind if kind.startswith("dict["):
            odd = {odd: 1}
        case kind if kind.startswith("Sequence["):
            odd = [odd]
    with pytest.raises(ArgumentError, match=r"(no lone surrogates|must be one of).*nothing was changed"):
        called(argument, odd, tmp_path)()


@pytest.mark.parametrize("argument", FLOATS, ids=str)
def test_gossip_core_api_refuses_negative_or_non_finite_numbers(argument: Argument, tmp_path: Path) -> None:
    rule = r"(finite, non-negative number of seconds|finite number above zero|no scenario).*; nothing was changed"
    for value in (math.nan, -1.0, -(10**400), math.inf, 10**400):  # no float can hold 10**400
        call = called(argument, value, tmp_path)
        if value > 0 and argument.name in {"blocked_after", "leave_after"}:
            call()  # never
            continue
        with pytest.raises(ArgumentError, match=rule):
            call()


def test_native_extension_exports_its_undocumented_hot_path_names() -> None:
    assert set(_native.__all__) >= HOT
