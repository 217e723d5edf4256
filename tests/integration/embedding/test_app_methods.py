"""Methods of an application get the validation, limits, metrics and errors of built-in ones, and fail one request at a time."""

import asyncio
import sys
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import date
from functools import partial, wraps
from typing import TYPE_CHECKING, Annotated, Literal, TypedDict

import msgspec
import pydantic
import pytest

from harness.clients.raw_client import connected_client
from harness.processes.counters import assert_metrics
from harness.processes.settings import node_settings
from harness.suite.waiting import wait_until
from palaver.app import App, Caller, ProtocolError, embed
from palaver.client import RequestRefused, connect
from palaver.features.app_methods.methods import MAX_CALLS_PER_CLIENT, MAX_PARAMS_BYTES, MAX_RESULT_BYTES
from palaver.node import app_calls
from palaver.server import AdminError

if TYPE_CHECKING:
    from palaver.app import RunningNode


@asynccontextmanager
async def node_of(app, **groups):
    async with embed(app, node_settings(media={"embedded": False}, **groups)) as node:
        yield node


@asynccontextmanager
async def joined(node, identity="ada", role="participant", **options):
    async with connect(node.url, node.make_token(identity, "visit", role=role, name="Ada"), **options) as client:
        await client.join("visit")
        yield client


async def refusal(client, method, params=None):
    with pytest.raises(RequestRefused) as refused:
        await client.call(method, params)
    return refused.value


@dataclass
class AsDataclass:
    day: date
    pages: list[int]
    form: Literal["a", "b"] = "a"


class AsStruct(msgspec.Struct):
    day: date
    pages: list[int]
    form: Literal["a", "b"] = "a"


class AsTypedDict(TypedDict):
    day: date
    pages: list[int]


class AsModel(pydantic.BaseModel):
    day: date
    pages: list[int]
    form: Literal["a", "b"] = "a"


@pydantic.dataclasses.dataclass
class AsPydanticDataclass:
    day: date
    pages: list[int]
    form: Literal["a", "b"] = pydantic.Field("a")


@pytest.mark.parametrize("codec", ["json", "msgpack"])
async def test_params_and_results_have_the_types_of_the_handler(codec):
    app, received = App(), []
    kinds = (AsDataclass, AsStruct, AsTypedDict, AsModel, AsPydanticDataclass)
    for kind in kinds:

        @app.method(kind.__name__, role="participant")
        async def echo(node, caller, params: kind):
            received.append(params)
            return params

    async with node_of(app) as node, joined(node, encoding=codec) as client:
        for kind in kinds:
            method = f"app.{kind.__name__}"
            result = await client.call(method, day="2026-03-01", pages=[1, 2.0])
            assert received.pop() == kind(day=date(2026, 3, 1), pages=[1, 2])
            assert result == {"day": "2026-03-01", "pages": [1, 2]} | ({} if kind is AsTypedDict else {"form": "a"})
            for params, path in [
                ({"day": "2026-03-01", "pages": [1, "two"]}, "$.pages[1]"),
                ({"day": "yesterday", "pages": []}, "$.day"),
                ({"day": "2026-03-01", "pages": [], "note": "a\0b"}, "$.note"),
            ]:
                error = await refusal(client, method, params)
                assert (error.reason, error.data["path"]) == ("invalid_params", path)
            assert (await refusal(client, method, {"pages": []})).reason == "invalid_params"
    assert received == []


@dataclass
class Note:
    text: Annotated[str, msgspec.Meta(max_length=20)] | None
    seconds: int = 0


async def test_a_handler_gets_its_caller_and_text_in_nfc_with_line_breaks():
    app, calls = App(), []

    @app.method(role="observer")
    async def note(node, caller, params: Note):
        calls.append((caller, params))

    async with node_of(app) as node, joined(node, encoding="msgpack") as client:
        assert await client.call("app.note", text="Zoe\u0308\n\tsigned") == {}
        await client.call("app.note", {"text": None, "seconds": 7})
        assert (await refusal(client, "app.note", {"text": "x" * 21})).data["path"] == "$.text"
        with pytest.raises(TypeError, match=r"params\.text is of type bytes"):
            await client.call("app.note", text=b"bytes")
        assert (await refusal(client, "app.note", {"text": "x" * MAX_PARAMS_BYTES})).reason == "too_large"
        peer = client.room.you.id
    caller = Caller(room="visit", identity="ada", peer=peer, role="participant", name="Ada", attributes={})
    assert calls == [(caller, Note("Zo\u00eb\n\tsigned")), (caller, Note(None, 7))]


async def test_a_method_needs_a_seat_and_the_current_role():
    app, callers = App(), []

    @app.method("app.discharge", role="moderator")
    async def handler(node, caller):
        callers.append(caller.identity)

    async with node_of(app) as node, joined(node) as ada, joined(node, "doctor", "owner") as doctor:
        async with connected_client(node.url) as outsider:
            assert (await outsider.ask("app.discharge"))["error"]["data"]["reason"] == "unauthenticated"
            await outsider.call("auth", token=node.make_token("eve", "visit", role="owner"))
            assert (await outsider.ask("app.discharge"))["error"]["data"]["reason"] == "wrong_state"
        error = await refusal(ada, "app.discharge")
        assert (error.reason, error.data["need"], error.data["role"]) == ("forbidden", "role", "moderator")
        assert (await refusal(ada, "app.handler")).reason == "method_not_found"
        await doctor.call("app.discharge")
        await doctor.call("setRole", peer=ada.room.you.id, role="moderator")
        await ada.call("app.discharge")
    assert callers == ["doctor", "ada"]


async def test_a_change_of_the_room_reaches_the_caller_before_the_reply():
    app = App()

    @app.method(role="participant")
    async def consent(node, caller):
        await node.admin.update(caller.room, attributes={"consent": caller.identity})

    async with node_of(app) as node, joined(node) as client:
        await client.call("app.consent")
        assert client.room.attributes == {"consent": "ada"}


async def raises():
    raise KeyError("a secret of the application")


async def has_own_timeout():
    raise TimeoutError


async def exits():
    sys.exit(1)


async def awaits_cancelled_future():
    future = asyncio.Future()
    future.cancel()
    await future


async def refuses_with_unencodable_field():
    raise ProtocolError("conflict", "no", detail=object())


async def refuses_with_unknown_reason():
    raise ProtocolError("sold_out")


def returning(result):
    async def handler():
        return result

    return handler


FAULTS = {
    "a secret of the application": raises,
    "TimeoutError": has_own_timeout,
    "sys.exit": exits,
    "was cancelled": awaits_cancelled_future,
    "cannot contain object": refuses_with_unencodable_field,
    "is no reason of the protocol": refuses_with_unknown_reason,
    "must return an object": returning([1]),
    "cannot contain Future": returning({"value": asyncio.Future.__new__(asyncio.Future)}),
    f"more than {MAX_RESULT_BYTES}": returning({"value": "x" * MAX_RESULT_BYTES}),
    "OverflowError": returning({"value": 2**70}),
}
"""Faulty handlers by a text that the log must contain."""


async def test_a_faulty_handler_fails_only_its_request_and_is_logged(caplog):
    app = App()

    @app.method(role="participant")
    async def fail(node, caller, params: dict[str, str]):
        return await FAULTS[params["fault"]]()

    async with node_of(app) as node, joined(node) as client:
        for fault in FAULTS:
            caplog.clear()
            error = await refusal(client, "app.fail", {"fault": fault})
            (record,) = [record for record in caplog.records if record.exc_info]
            assert (error.reason, error.data["ref"], record.method) == ("internal", record.ref, "app.fail")
            assert fault in caplog.text and fault not in str(error)
        assert (await client.call("roomInfo"))["counts"]["peers"] == 1


async def test_a_handler_refuses_with_an_error_of_the_protocol():
    app = App()

    @app.method(role="participant")
    async def sign(node, caller):
        raise ProtocolError("forbidden", "The form has changed.", since=date(2026, 3, 1))

    async with node_of(app) as node, joined(node, encoding="msgpack") as client:
        for _ in range(15):  # more than limits.errors_per_window
            error = await refusal(client, "app.sign")
    assert (error.reason, error.data["since"]) == ("forbidden", "2026-03-01") and "The form has changed." in str(error)


async def test_a_late_handler_is_cancelled_and_its_request_fails_even_if_it_goes_on():
    app, cancelled, may_end = App(), asyncio.Event(), asyncio.Event()

    @app.method(role="participant", seconds=0.01)
    async def stubborn(node, caller):
        try:
            await asyncio.Future()
        except asyncio.CancelledError:
            cancelled.set()
            await may_end.wait()

    async with node_of(app) as node, joined(node) as client:
        assert (await refusal(client, "app.stubborn")).reason == "timeout"
        await cancelled.wait()
        may_end.set()


async def test_waiting_handlers_are_bounded_and_hold_up_no_other_request(monkeypatch):
    monkeypatch.setattr(app_calls, "MAX_RUNNING_CALLS", MAX_CALLS_PER_CLIENT + 2)
    app, running, may_end = App(), [], asyncio.Event()

    @app.method(role="participant", seconds=300)
    async def wait(node, caller):
        running.append(caller.identity)
        await may_end.wait()

    async def send(client, identity, count):
        await client.call("join", room="visit", token=node.make_token(identity, "visit"))
        for number in range(count - 1):
            await client.socket.send_json({"jsonrpc": "2.0", "id": f"{number}", "method": "app.wait"})
        return (await client.ask("app.wait"))["error"]["data"]

    async with node_of(app) as node, connected_client(node.url) as ada, connected_client(node.url) as bob:
        for client, identity, count in [(ada, "ada", MAX_CALLS_PER_CLIENT + 1), (bob, "bob", 3)]:
            error = await send(client, identity, count)
            assert error["reason"] == "unavailable" and error["afterMs"]
            await wait_until(lambda: running.count(identity) == count - 1)  # noqa: B023
        assert (await ada.call("roomInfo"))["counts"]["peers"] == 2
        may_end.set()
        assert (await bob.socket.receive_json())["result"] == {}


@pytest.mark.parametrize("cut", ["while it runs", "before its reply", "before its error"])
async def test_a_call_runs_once_although_its_client_resumes_and_repeats_it(cut, monkeypatch):
    app, payments, may_end = App(), [], asyncio.Event()

    @app.method(role="participant", seconds=300)
    async def pay(node, caller):
        payments.append(caller.identity)
        await may_end.wait()
        if cut == "before its error":
            raise ProtocolError("conflict", "the card is blocked", card=len(payments))
        return {"payment": len(payments)}

    async with node_of(app) as node, joined(node) as client:
        resumes, lost = [], []
        client.on("resumed", resumes.append)
        call = asyncio.create_task(client.call("app.pay"))
        await wait_until(lambda: payments)
        socket = client._session._socket
        if cut != "while it runs":
            monkeypatch.setattr(socket, "on_message", lambda *message: lost.append(message))
            may_end.set()
            await wait_until(lambda: any(b"payment" in data or b"blocked" in data for data, _ in lost))
        socket.socket.close(4000)
        await wait_until(lambda: resumes)
        await client.call("roomInfo")  # follows the repeated call
        may_end.set()
        (outcome,) = await asyncio.gather(call, return_exceptions=True)
        if cut == "before its error":
            assert (outcome.reason, outcome.data["card"]) == ("conflict", 1)
        else:
            assert outcome == {"payment": 1}
            assert await client.call("app.pay") == {"payment": 2}


async def test_a_client_that_reuses_a_short_id_makes_a_new_call():
    app, calls = App(), []

    @app.method(role="participant")
    async def count(node, caller):
        calls.append(caller)
        return {"calls": len(calls)}

    async with node_of(app) as node, connected_client(node.url) as client:
        await client.call("join", room="visit", token=node.make_token("ada", "visit"))
        assert [await client.call("app.count") for _ in range(2)] == [{"calls": 1}, {"calls": 2}]


async def test_a_move_that_the_application_refuses_fails_and_leaves_the_participant_in_its_room():
    app = App()

    @app.on_join
    async def admit(node, join):
        return {"admit": join["room"] != "staff"}

    async with node_of(app) as node, joined(node) as client:
        with pytest.raises(AdminError) as refused:
            await node.admin.move("visit", client.room.you.id, "staff")
        assert refused.value.reason == "forbidden"
        assert [*node.sessions.rooms] == ["visit"]
        await node.admin.move("visit", client.room.you.id, "garden")
        await wait_until(lambda: client.state == "joined" and client.room.id == "garden")


async def test_the_end_of_the_node_cancels_running_handlers():
    app, states = App(), []

    @app.method(role="participant", seconds=300)
    async def wait(node, caller):
        states.append("started")
        try:
            await asyncio.Future()
        finally:
            states.append("ended")

    async with node_of(app) as node, connected_client(node.url) as client:
        await client.call("join", room="visit", token=node.make_token("ada", "visit"))
        await client.socket.send_json({"jsonrpc": "2.0", "id": 2, "method": "app.wait"})
        await wait_until(lambda: states)
    assert states == ["started", "ended"]


async def test_calls_share_the_rate_limit_and_the_metrics_of_built_in_requests():
    app, calls = App(), []

    @app.method(role="participant")
    async def count(node, caller):
        calls.append(caller)

    limits = {"requests_per_second": 1, "request_burst": 4}
    async with node_of(app, limits=limits) as node, connected_client(node.url) as client:
        await client.call("join", room="visit", token=node.make_token("ada", "visit"))
        await client.socket.send_json([{"jsonrpc": "2.0", "id": id, "method": "app.count"} for id in range(20)])
        refusals = [
            reply["error"]["data"]["reason"] for reply in await client.socket.receive_json() if "error" in reply
        ]
        await assert_metrics(
            node.http_url,
            {
                'palaver_signaling_requests_total{method="app.count"}': 20,
                'palaver_signaling_handler_seconds_count{method="app.count"}': len(calls),
            },
        )
    assert 3 <= len(calls) < 20 and refusals == ["rate_limited"] * (20 - len(calls))


async def test_unknown_and_forbidden_calls_close_no_socket_and_count_towards_the_rate_limit():
    app, limits = App(), {"requests_per_second": 1, "request_burst": 31}
    app.method(role="owner")(plain)
    async with node_of(app, limits=limits) as node, connected_client(node.url) as client:
        await client.call("join", room="visit", token=node.make_token("ada", "visit"))
        for method, reason in [("app.typing", "method_not_found"), ("app.plain", "forbidden")] * 15:
            assert (await client.ask(method))["error"]["data"]["reason"] == reason
        await client.socket.send_json([{"jsonrpc": "2.0", "id": id, "method": "app.typing"} for id in range(32)])
        assert (await client.socket.receive_json())[-1]["error"]["data"]["reason"] == "rate_limited"


@pytest.mark.parametrize("name", ["", "auto", "none", "two\nlines", "x" * 201])
def test_an_app_refuses_a_name_that_a_cluster_cannot_use(name):
    with pytest.raises(ValueError, match="needs a name"):
        App(name)


async def plain(node, caller): ...
async def untyped(node, caller, params): ...
async def of_text(node, caller, params: str): ...
async def of_unknown(node, caller, params: Later): ...  # noqa: F821
async def without_node(caller): ...
async def caller_first(caller: Caller, params: Note): ...
async def variadic(*arguments): ...
async def of_constrained(node, caller, params: dict[str, Annotated[int, pydantic.Field(gt=0)]]): ...
async def of_nested(node, caller, params: dict[str, list[AsPydanticDataclass]]): ...
def blocking(node, caller): ...


@pytest.mark.parametrize(
    ("handler", "options", "cause"),
    [
        (plain, {"role": "patient"}, "'patient' is no role; the roles are observer, "),
        (plain, {"name": "with blank"}, "is no method name"),
        (plain, {"name": "x" * 61}, "is no method name"),
        (plain, {"name": "taken"}, "app.taken is declared twice"),
        (plain, {"seconds": 0}, "positive number of seconds"),
        (untyped, {}, "params needs a type annotation"),
        (of_text, {}, "must be a dataclass"),
        (of_unknown, {}, "'Later' is not defined"),
        (without_node, {}, r"\(node, caller, params\)"),
        (caller_first, {}, "the node first"),
        (variadic, {}, "functools.wraps"),
        (of_constrained, {}, "only validated inside a Pydantic model"),
        (of_nested, {}, "only validated inside a Pydantic model"),
        (blocking, {}, "async def"),
    ],
)
def test_a_mistake_in_a_declaration_is_named_at_once(handler, options, cause):
    app = App()
    app.method("taken", role="participant")(plain)
    with pytest.raises((TypeError, ValueError), match=cause):
        app.method(**{"role": "participant"} | options)(handler)


async def test_partials_decorated_functions_and_callable_objects_are_handlers():
    async def store(node, caller, params: Note, database):
        return {database: params.text}

    @wraps(store)
    async def supplying(node, caller, params):
        return await store(node, caller, params, "supplied")

    @wraps(supplying)
    async def passing(*arguments):
        return await supplying(*arguments)

    class Store:
        async def __call__(self, node, caller, params: Note):
            return await store(node, caller, params, "object")

    app = App()
    handlers = {"partial": partial(store, database="partial"), "supplied": passing, "object": Store()}
    for name, handler in handlers.items():
        app.method(name, role="participant")(handler)
    async with node_of(app) as node, joined(node) as client:
        for name in handlers:
            assert await client.call(f"app.{name}", text="hi") == {name: "hi"}


async def test_an_app_refuses_a_method_that_its_running_node_would_not_get():
    app = App()
    async with node_of(app):
        with pytest.raises(RuntimeError, match="already started"):
            app.method(role="participant")(plain)


async def test_annotations_of_callbacks_may_name_types_that_only_mypy_imports() -> None:
    app = App("greeting")

    @dataclass
    class Greeting:
        name: str

    @app.on_join
    async def admit(node: RunningNode, join):
        return {"admit": True}

    @app.method("greet", role="participant")
    async def greet(node: RunningNode, caller: Caller, params: Greeting) -> dict[str, str]:
        return {"text": f"Hello, {params.name}"}

    with pytest.raises(TypeError, match=r"the type of params must be defined above.*'RunningNode' is not defined"):

        @app.method("inspect", role="participant")
        async def inspect(node: RunningNode, caller: Caller, params: dict[str, RunningNode]) -> None: ...

    async with node_of(app) as node, joined(node) as ann:
        assert await ann.call("app.greet", name="Ann") == {"text": "Hello, Ann"}
