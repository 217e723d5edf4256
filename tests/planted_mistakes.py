"""An application with mistakes that `mypy --strict` must find. `make lint` checks this file, and nothing runs it.

Each mistake has a `type: ignore`, which mypy reports as unused if it no longer finds the mistake. All other lines are correct.
"""

from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Any, TypedDict
from uuid import uuid4

import msgspec
import pydantic

from palaver.app import App, Caller, Identity, LoginRequest, ProtocolError, RunningNode, embed

app = App()


def settings(keys: dict[str, str], loaded: Mapping[str, Any]) -> None:
    computed = {"gateway.port": 7880, "auth.keys": keys}
    embed(app, {"gateway.port": 7880, "auth": {"keys": keys}, "node.state_dir": Path(), "gateway.origins": ["*"]})
    embed(app, computed)
    embed(app, computed | {"http.port": 0})
    embed(app, loaded)
    embed(app, "palaver.toml")
    embed(app, {"gateway.prot": 7880})  # type: ignore[dict-item]
    embed(app, {"gateway": {"prot": 7880}})  # type: ignore[dict-item]
    embed(app, {"gateway.port": [7880]})  # type: ignore[list-item]
    embed(app, {"log.level": "info"})  # type: ignore[dict-item]


def logins(request: LoginRequest) -> list[Identity]:
    app.asgi({"gateway.prot": 7880})  # type: ignore[dict-item]
    return [
        {"identity": request.cookies["user"], "room": "lesson", "role": "presenter", "private": {"plan": "free"}},
        {"identity": 7, "room": uuid4(), "seconds": timedelta(hours=1)},
        {"identity": "ada"},  # type: ignore[typeddict-item]
        {"identity": "ada", "room": "lesson", "role": "teacher"},  # type: ignore[typeddict-item]
        {"identity": "ada", "room": "lesson", "private": {"age": 7}},  # type: ignore[dict-item]
    ]


def errors() -> None:
    ProtocolError("conflict", "The quiz is closed.", question=3)
    ProtocolError("quiz_closed")  # type: ignore[arg-type]


class Returning[T]:
    async def method(self, node: RunningNode, caller: Caller) -> T:
        raise NotImplementedError


@dataclass
class Grade: ...


class Seat(TypedDict): ...


class Hand(msgspec.Struct): ...


class Quiz(pydantic.BaseModel): ...


def results() -> None:
    app.method(role="owner")(Returning[Grade | Seat | Hand | Quiz | dict[str, list[int]] | None]().method)
    app.method(role="owner")(Returning[list[str]]().method)  # type: ignore[type-var]
    app.method(role="owner")(Returning[str]().method)  # type: ignore[type-var]


@app.lifespan
async def pool(node: RunningNode) -> AsyncIterator[None]:
    yield


@app.around
async def timed(node: RunningNode, name: str) -> AsyncIterator[None]:
    yield


def generators() -> None:
    app.lifespan(timed)  # type: ignore[type-var]
    app.around(pool)  # type: ignore[type-var]


@dataclass
class Lesson:
    hands: list[str]


async def rooms(node: RunningNode) -> int:
    room = node.room("maths")
    async with room.state(Lesson) as lesson:
        lesson.hands.append("ada")
        lesson.hands.append(7)  # type: ignore[arg-type]
        lesson.hand = []  # type: ignore[attr-defined]
    room.state(lesson)  # type: ignore[arg-type]
    await room.send("grade", Grade(), identities="ada")  # type: ignore[arg-type]
    await room.send("grade", Grade(), identity="ada")  # type: ignore[call-arg]
    room.send("grade", Grade())  # type: ignore[unused-coroutine]
    await node.send_to(7, "grade", await node.room(uuid4()).send("grade", Grade()))
    await node.send_to(["ada"], "grade", Grade())  # type: ignore[arg-type]
    for participant in await node.admin.participants(room.name):
        await node.send_to(participant["identiy"], "grade", Grade())  # type: ignore[typeddict-item]
    return await room.send("grade", Grade(), identities=lesson.hands)
