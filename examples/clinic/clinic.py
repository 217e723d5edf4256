import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Literal

from fastapi import FastAPI, Request

from palaver.app import App, Caller, RunningNode, embed
from palaver.server import JoinAuthorizationRequest, JoinAuthorizationResponse, WebhookEvent

VISITS = {"visit-1": {"doctor": "dr-lee", "patient": "ada"}}  # a real clinic has a database
log = logging.getLogger("clinic")
clinic = App()


@clinic.on_join
async def admit(node: RunningNode, join: JoinAuthorizationRequest) -> JoinAuthorizationResponse:
    visit = VISITS.get(join["room"], {})
    if join["identity"] == visit.get("doctor"):
        return {"admit": True, "role": "moderator"}
    if join["identity"] == visit.get("patient"):
        return {"admit": True, "role": "participant"}
    return {"admit": False, "reason": "You have no appointment."}


@clinic.on_event
async def note_visit(node: RunningNode, event: WebhookEvent) -> None:
    if event["event"] == "room_finished":
        log.info("%s has ended", event["room"]["name"])


@dataclass
class Consent:
    purpose: Literal["treatment", "recording"]
    given: bool = True


@dataclass
class Visit:
    consents: dict[str, bool] = field(default_factory=dict)


@clinic.method(role="participant")
async def consent(node: RunningNode, caller: Caller, params: Consent) -> dict[str, bool]:
    room = node.room(caller.room)
    async with room.state(Visit) as visit:
        visit.consents[f"{caller.identity}.{params.purpose}"] = params.given
    await room.send("consents", visit.consents, identities=[VISITS[caller.room]["doctor"]])
    return visit.consents


@asynccontextmanager
async def lifespan(api: FastAPI) -> AsyncIterator[dict[str, RunningNode]]:
    async with embed(clinic) as node:
        yield {"node": node}


api = FastAPI(lifespan=lifespan)


@api.get("/visits/{room}/access")
async def access(request: Request, room: str, user: str) -> dict[str, str]:
    node: RunningNode = request.state.node
    return {"url": node.url, "token": node.make_token(user, room)}  # a real clinic takes the logged-in user
