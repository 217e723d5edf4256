"""An application changes a room's private state atomically, and sends messages, at the room's owner and at any other node."""

# ruff: noqa: PT012  # the end of a block raises

import asyncio
import logging
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from datetime import date
from uuid import UUID, uuid4

import msgspec
import pydantic
import pytest

from harness.apps.embedding import NO_MEDIA, recording_app
from harness.processes.formation import wait_until_formed
from harness.suite.waiting import wait_until
from integration.embedding.test_embedded_node import member_settings, raw_joined
from palaver.admin import room_state
from palaver.app import App, ProtocolError, embed
from palaver.cluster.rooms import owner_requests


@dataclass
class Lesson:
    hands: list[str] = field(default_factory=list)
    solution: str = ""


async def read(node, kind=Lesson, room="room"):
    async with node.room(room).state(kind) as state:
        return state


async def raise_hand(node, identity):
    async with node.room("room").state(Lesson) as lesson:
        hands = [*lesson.hands, identity]
        await asyncio.sleep(0)
        lesson.hands = hands


@asynccontextmanager
async def alone(app=None):
    async with embed(app, NO_MEDIA) as node:
        await node.admin.call("POST", "rooms/room/open")
        yield node


@asynccontextmanager
async def two_nodes(app=None):
    """Yield the owner of a room with Ada in it, its successor, Ada's client, and an exit stack that stops the owner."""
    async with AsyncExitStack() as stack, AsyncExitStack() as owner_stack:
        owner = await owner_stack.enter_async_context(embed(app, member_settings("owner")))
        await owner.admin.call("POST", "rooms/room/open")
        other = await stack.enter_async_context(embed(app, member_settings("other", owner)))
        await wait_until_formed(owner._node, other._node)
        ada = await stack.enter_async_context(raw_joined(other, "ada"))
        await wait_until(lambda: owner._node.rooms.replicated)
        yield owner, other, ada, owner_stack


async def messages(client):
    """Return sender, topic and data of the messages that a client has received so far."""
    await client.call("updatePeer")
    received = [event["params"] for event in client.events if event["method"] == "message"]
    return [(message["identity"], message["topic"], message["data"]) for message in received]


@pytest.fixture(autouse=True)
def long_turns(monkeypatch):
    """Keep a stall of the test's process from ending a block's turn, or its wait for another node."""
    monkeypatch.setattr(owner_requests, "ANSWER_SECONDS", 600.0)
    monkeypatch.setattr(room_state, "TURN_SECONDS", 600.0)


async def test_concurrent_changes_at_two_nodes_are_all_kept_stay_private_and_outlast_a_drain(caplog):
    caplog.set_level(logging.DEBUG, "palaver")
    app, events = recording_app()
    hands = [f"secret-{number}" for number in range(100)]
    async with two_nodes(app) as (owner, other, ada, owner_stack):
        await asyncio.gather(*(raise_hand(node, hand) for node, hand in zip([owner, other] * 50, hands, strict=True)))
        await owner_stack.aclose()
        assert sorted((await read(other)).hands) == sorted(hands)
        seen = await other.admin.rooms(), await messages(ada), ada.events
    assert "secret-" not in repr((seen, events, [vars(record) for record in caplog.records]))


async def test_a_block_ends_only_when_the_successor_has_its_change():
    async with two_nodes() as (owner, other, _, _):
        await raise_hand(owner, "first-hand")
        assert b"first-hand" in b"".join(other._node.rooms.router.replicas["room"].rules.values())


@pytest.mark.parametrize("newer", [[], ["newer"]])
async def test_a_block_at_a_node_that_has_lost_the_room_changes_nothing(newer):
    async with two_nodes() as (owner, other, _, _):
        with pytest.raises(ProtocolError, match="has not changed the state") as refused:
            async with owner.room("room").state(Lesson) as lesson:
                lesson.hands.append("stale")
                await owner._node.drain(0.0)
                await asyncio.gather(*(raise_hand(other, hand) for hand in newer))
        assert (refused.value.reason, (await read(owner)).hands) == ("unavailable", newer)


async def test_a_change_is_not_confirmed_if_the_owner_surrenders_the_room_before_its_replication():
    async with two_nodes() as (owner, other, _, _):
        surrender = owner._node.rooms.router.rooms.surrender
        with pytest.raises(ProtocolError, match="no replica has confirmed"):
            async with owner.room("room").state(Lesson) as lesson:
                lesson.hands.append("ada")
                asyncio.get_running_loop().call_soon(surrender, "room", other._node.rooms.router.links.me)


async def test_an_exception_a_timeout_or_a_nested_block_changes_nothing_and_holds_up_nobody():
    async def change(node, then):
        async with node.room("room").state(Lesson) as lesson:
            lesson.hands.append("lost")
            await then(lesson)

    async def time_out(node):
        async with asyncio.timeout(None) as timeout:
            await change(node, lambda _: timeout.reschedule(0) or asyncio.Event().wait())

    async def set_solution(lesson, solution):
        lesson.solution = solution

    async with two_nodes() as (*nodes, _, _):
        for node in nodes:
            with pytest.raises(TimeoutError):
                await time_out(node)
            with pytest.raises(RuntimeError, match="already open in an enclosing block"):
                await change(node, lambda _, node=node: read(node))
            with pytest.raises(TypeError, match=r"does not fit Lesson at \$.solution"):
                await change(node, lambda lesson: set_solution(lesson, 42))
            with pytest.raises(ProtocolError, match="at most 65536 bytes") as refused:
                await change(node, lambda lesson: set_solution(lesson, "x" * 65536))
            assert (refused.value.reason, refused.value.extra["limit"]["name"]) == ("too_large", "stateBytes")
            async with node.room("room").state(Lesson):
                waiting = asyncio.create_task(raise_hand(node, "cancelled"))
                await asyncio.sleep(0)
                waiting.cancel()
                await asyncio.wait([waiting])
            assert await read(node) == Lesson()


async def test_a_slow_block_loses_its_turn_and_fails_only_if_another_has_used_it(monkeypatch):
    monkeypatch.setattr(room_state, "TURN_SECONDS", 0.0)
    async with alone() as node:
        with pytest.raises(ProtocolError, match="kept others waiting"):
            async with node.room("room").state(Lesson) as lesson:
                lesson.hands.append("slow")
                await asyncio.create_task(raise_hand(node, "ada"))
        async with node.room("room").state(Lesson) as lesson:
            lesson.hands.append("ben")
            await asyncio.create_task(read(node))
        assert (await read(node)).hands == ["ada", "ben"]


async def test_the_state_ends_with_a_prepared_room_and_is_there_for_every_callback():
    app, seen = App(), []

    @app.on_join
    async def admit(node, join):
        try:
            await raise_hand(node, "join")
        except ProtocolError as error:
            seen.append(error.reason)
        return {"admit": True}

    @app.on_event
    async def note(node, event):
        if event["event"] == "participant_joined":
            await raise_hand(node, "event")
            seen.append("event")

    @app.method(role="participant")
    async def hand(node, caller):
        await raise_hand(node, "method")
        return await read(node)

    async with embed(app, NO_MEDIA) as node:
        await node.admin.prepare("room", empty_s=0)
        for _ in range(2):
            async with raw_joined(node, "ada") as ada, raw_joined(node, "ben") as ben:
                await wait_until(lambda: seen == ["not_found", "event", "event"])
                assert sorted((await ada.call("app.hand"))["hands"]) == ["event", "event", "join", "method"]
                for client in ada, ben:
                    await client.call("leave")
            await wait_until(lambda: not node.sessions.rooms)
            seen.clear()


async def test_an_older_class_keeps_the_fields_of_a_newer_one():
    class Newer(msgspec.Struct, omit_defaults=True):
        hands: list[str] = []
        due: date | None = None
        id: UUID = msgspec.field(default_factory=uuid4)

    class Model(pydantic.BaseModel):
        due: date | None = None

    @dataclass
    class Required:
        teacher: str

    async with alone() as node:
        async with node.room("room").state(Newer) as newer:
            newer.due = date(2030, 1, 2)
        await raise_hand(node, "ada")
        assert await read(node, Newer) == Newer(["ada"], newer.due, newer.id)
        async with node.room("room").state(Model) as model:
            model.due = model.due.replace(day=3)
        async with node.room("room").state(Newer) as newer:
            assert newer.due == date(2030, 1, 3)
            newer.due = None
        assert await read(node, Model) == Model()
        for kind, problem in (Required, "every field needs a default"), (dict, "not a dict"):
            with pytest.raises(TypeError, match=problem):
                await read(node, kind)


async def test_value_that_the_json_of_a_pydantic_model_would_lose_is_refused():
    class Quiz(pydantic.BaseModel):
        question: str = ""
        hidden: pydantic.SecretStr | None = None
        excluded: str = pydantic.Field("", exclude=True)
        renamed: str = pydantic.Field("", serialization_alias="other")

    async with alone() as node:
        for name, value in {"hidden": pydantic.SecretStr("42"), "excluded": "42", "renamed": "42"}.items():
            with pytest.raises(TypeError, match="loses a value"):
                async with node.room("room").state(Quiz) as quiz:
                    quiz.question = "6 times 7"
                    setattr(quiz, name, value)
        assert await read(node, Quiz) == Quiz()


async def test_messages_reach_a_room_some_of_its_people_or_a_person_in_all_rooms():
    async with two_nodes() as (owner, other, ada, _), raw_joined(owner, "ben") as ben:
        names = (f"room-{number}" for number in range(100))
        second = next(name for name in names if other._node.rooms.router.ownership.is_first(name))
        async with raw_joined(other, "ada", second) as ada_elsewhere:
            for node in owner, other:
                room = node.room("room")
                assert await room.send("all", Lesson(["ada"])) == 2
                assert await room.send("some", 1, identities={"ben", "absent"}) == 1
                assert await node.send_to("ada", "person", "hello") == 2
                assert await room.send("nobody", 1, identities=[]) == await room.send("x", 1, identities=["eve"]) == 0
                assert await node.room("closed").send("nobody", 1) == await node.send_to("eve", "nobody", 1) == 0
                for send in room.send("large", "x" * 20_000), node.send_to("eve", "large", "x" * 20_000):
                    with pytest.raises(ProtocolError, match="at most 16384 bytes"):
                        await send
            to_all, to_ada = ("operator", "all", {"hands": ["ada"], "solution": ""}), ("operator", "person", "hello")
            assert await messages(ada) == [to_all, to_ada] * 2
            assert await messages(ben) == [to_all, ("operator", "some", 1)] * 2
            assert await messages(ada_elsewhere) == [to_ada] * 2


def test_rooms_of_the_fixture_work_on_any_event_loop(palaver_node):
    asyncio.run(palaver_node.admin.call("POST", "rooms/room/open"))
    asyncio.run(raise_hand(palaver_node, "ada"))
    assert asyncio.run(read(palaver_node)).hands == ["ada"]
