"""Clients for a node's side port: admin API, metrics and readiness."""

import json
import ssl
import urllib.error
import urllib.request
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any, NamedTuple

import aiohttp

from harness.suite.waiting import TIMEOUT_SECONDS

if TYPE_CHECKING:
    from harness.processes.process import NodeProcess

ADMIN_TOKEN = "an-admin-token-for-tests-of-more-than-32-bytes"
OPERATOR = {"Authorization": f"Bearer {ADMIN_TOKEN}"}
AS_JSON = {"Content-Type": "application/json"}
ADMIN_SETTINGS = f"[http]\nadmin_token = '{ADMIN_TOKEN}'\n"


class Answer(NamedTuple):
    status: int
    text: str

    @property
    def json(self) -> Any:
        return json.loads(self.text)


def ask(
    http: str,
    path: str,
    method: str = "GET",
    body: Any = None,
    headers: Mapping[str, str] = OPERATOR,
    trust: ssl.SSLContext | None = None,
) -> Answer:
    """Send a request to the side port at `http`. If the node runs in the event loop of the test, use `RunningNode.ask`."""
    data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    request = urllib.request.Request(http + path, data, {**AS_JSON, **headers}, method=method)
    try:
        with urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS, context=trust) as answer:
            return Answer(answer.status, answer.read().decode())
    except urllib.error.HTTPError as refusal:
        with refusal:
            return Answer(refusal.code, refusal.read().decode())


def metrics(http: str) -> dict[str, float]:
    """Return the metrics of a node by name, including labels as printed."""
    return parse_metrics(ask(http, "/metrics", trust=ssl._create_unverified_context()).text)


def parse_metrics(page: str) -> dict[str, float]:
    samples = [each.rpartition(" ") for each in page.splitlines() if each[0] != "#"]
    return {name: float(value) for name, _, value in samples}


class Operator:
    def __init__(self, http: aiohttp.ClientSession) -> None:
        self.http = http

    async def ban(self, identity: str) -> tuple[int, str]:
        """Ban an identity. Return the HTTP status, and the reason if the node refuses."""
        async with self.http.post("/v1/bans", json={"identity": identity}) as answer:
            body = await answer.json()
            return answer.status, body["error"]["data"]["reason"] if "error" in body else ""

    async def banned(self) -> set[str]:
        """Return the banned identities of all pages."""
        found: set[str] = set()
        query: dict[str, str] = {}
        while True:
            async with self.http.get("/v1/bans", params=query) as answer:
                body: dict[str, Any] = await answer.json()
            found |= {each["identity"] for each in body["bans"]}
            if body.get("cursor") is None:
                return found
            query = {"cursor": body["cursor"]}

    async def metrics(self) -> dict[str, float]:
        async with self.http.get("/metrics") as answer:
            return parse_metrics(await answer.text())

    async def readiness(self) -> tuple[int, str]:
        async with self.http.get("/readyz") as answer:
            return answer.status, await answer.text()


@asynccontextmanager
async def operator_of(node: NodeProcess) -> AsyncIterator[Operator]:
    async with aiohttp.ClientSession(node.http, headers=OPERATOR) as http:
        yield Operator(http)
