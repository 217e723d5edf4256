import hmac
import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated

from fastapi import FastAPI, Query
from fastapi.responses import FileResponse, RedirectResponse

from palaver.app import App, Caller, Identity, LoginRequest, RunningNode

SECRET = os.environ["SESSION_SECRET"].encode()  # the same in all workers
TEACHER = "teacher"
school = App()


def sign(name: str) -> str:
    return f"{name}.{hmac.digest(SECRET, name.encode(), 'sha256').hex()}"


@school.authenticate
async def read_cookie(node: RunningNode, request: LoginRequest) -> Identity | None:
    cookie = request.cookies.get("session", "")
    name = cookie.partition(".")[0]
    if not hmac.compare_digest(cookie.encode(), sign(name).encode()):
        return None
    return {"identity": name, "name": name, "room": "maths", "role": "owner" if name == TEACHER else "participant"}


@dataclass
class Lesson:
    hands: list[str] = field(default_factory=list)


@dataclass
class Hand:
    up: bool


@school.method(role="participant")
async def hand(node: RunningNode, caller: Caller, params: Hand) -> None:
    room = node.room(caller.room)
    async with room.state(Lesson) as lesson:
        # A failover can repeat a call, so a second run must change nothing.
        if params.up and caller.identity not in lesson.hands:
            lesson.hands.append(caller.identity)
        elif not params.up and caller.identity in lesson.hands:
            lesson.hands.remove(caller.identity)
    await room.send("hands", lesson.hands, identities=[TEACHER])


@school.method(role="owner")
async def hands(node: RunningNode, caller: Caller) -> Lesson:
    async with node.room(caller.room).state(Lesson) as lesson:
        return lesson


rtc = school.asgi()
api = FastAPI(lifespan=rtc.lifespan)
api.mount("/rtc", rtc)


@api.get("/login")
async def login(name: Annotated[str, Query(pattern="^[A-Za-z0-9]{1,32}$")]) -> RedirectResponse:
    response = RedirectResponse("/#class")  # a real school checks a password first
    response.set_cookie("session", sign(name), httponly=True)
    return response


@api.get("/")
async def page() -> FileResponse:
    return FileResponse(Path(__file__).with_name("classroom.html"))
