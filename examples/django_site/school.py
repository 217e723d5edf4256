import asyncio
from collections.abc import AsyncIterator

import django
from asgiref.sync import ThreadSensitiveContext, sync_to_async
from django.contrib.auth import get_user_model
from django.db import connections

from palaver.app import App, Caller, RunningNode
from palaver.server import JoinAuthorizationRequest, JoinAuthorizationResponse

django.setup()
school = App("school")
slots = asyncio.Semaphore(10)  # the most database connections of this process


@school.around
async def like_a_request(node: RunningNode, name: str) -> AsyncIterator[None]:
    async with slots, ThreadSensitiveContext():  # a thread of its own, and with that its own connections
        try:
            yield
        finally:
            await sync_to_async(connections.close_all)()


@school.on_join
async def admit(node: RunningNode, join: JoinAuthorizationRequest) -> JoinAuthorizationResponse:
    return {"admit": await get_user_model().objects.filter(username=join["identity"], is_active=True).aexists()}


@school.method(role="participant")
async def profile(node: RunningNode, caller: Caller) -> dict[str, str]:
    user = await get_user_model().objects.aget(username=caller.identity)
    return {"email": user.email}
