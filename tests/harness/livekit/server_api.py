"""Calls of LiveKit's server APIs with any token, which the SDKs do not allow, and a cluster to send them to."""

import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

import aiohttp
import jwt
from google.protobuf.message import Message

from harness.livekit.server_sdks import http_url
from harness.processes.formation import wait_until_formed
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, SECRET


class Reply(NamedTuple):
    code: str
    """Twirp error code, or "ok"."""
    body: bytes


def server_token(secret: str = SECRET, ttl: float = 60, **video: Any) -> str:
    """Return a token without an identity, as an application's server has."""
    claims = {"iss": KEY_ID, "sub": "", "exp": int(time.time() + ttl), "video": video}
    return jwt.encode(claims, secret, algorithm="HS256")


async def call_api(node: RunningNode, token: str, method: str, request: Message) -> Reply:
    service = "AgentDispatchService" if method.endswith("Dispatch") else "RoomService"
    service = "Ingress" if method.endswith("Ingress") else service
    service = "Egress" if method.endswith("Egress") else service
    url = f"{http_url(node)}/twirp/livekit.{service}/{method}"
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/protobuf"}
    async with aiohttp.request("POST", url, data=request.SerializeToString(), headers=headers) as response:
        return Reply("ok" if response.ok else (await response.json())["code"], await response.read())


@asynccontextmanager
async def two_nodes(**groups: dict[str, Any]) -> AsyncIterator[tuple[RunningNode, RunningNode]]:
    parts = {
        "doors": {"livekit": True},
        "media": {"embedded": False},
        "rooms": {"departure_seconds": 0, "grace_ms": 10},
    }
    parts |= groups
    async with running_node(cluster={"enabled": True, "leave_seconds": 0.1}, **parts) as one:
        assert one.node.cluster is not None
        seeds = (one.node.cluster.address,)
        async with running_node(cluster={"enabled": True, "seeds": seeds, "leave_seconds": 0.1}, **parts) as other:
            await wait_until_formed(one.node, other.node)
            yield one, other


def owner_and_other(nodes: tuple[RunningNode, RunningNode], room: str) -> tuple[RunningNode, RunningNode]:
    """Return the node that owns an open room, and the other node."""
    return nodes if room in nodes[0].node.plane.sessions.rooms else (nodes[1], nodes[0])
