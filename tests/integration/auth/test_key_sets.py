"""auth.jwks: key sets from files and from an issuer on loopback, while they change, break and come back."""

import asyncio
import json
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import jwt
import pytest
from aiohttp import web
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from jwt.algorithms import OKPAlgorithm

from harness.apps.web_app import serve_application
from harness.clients.raw_client import connected_client
from harness.networks.unreachable_addresses import UNUSED_ADDRESS
from harness.processes.node import running_node
from harness.processes.settings import node_settings
from palaver.auth.keys import Keys
from palaver.errors import SettingsError
from palaver.http import key_sets
from palaver.http.key_sets import KeySets
from palaver.protocol.errors import ProtocolError
from palaver.settings import AuthSettings

KEYS = {name: Ed25519PrivateKey.generate() for name in ("one", "two")}


def document(*names: str) -> dict[str, Any]:
    return {"keys": [{**OKPAlgorithm.to_jwk(KEYS[n].public_key(), as_dict=True), "kid": n} for n in names]}


def token(name: str, kid: str = "") -> str:
    claims = {"iss": "issuer", "sub": "alice", "exp": time.time() + 60, "video": {"roomJoin": True}}
    return jwt.encode(claims, KEYS[name], "EdDSA", headers={"kid": kid or name})


class Issuer:
    """Publishes keys; `answer` is what the next request gets."""

    def __init__(self) -> None:
        self.url = ""
        self.requests = 0
        self.answer: web.Response | None = None
        self.names: tuple[str, ...] = ("one",)
        self._asked = asyncio.Event()

    async def publish(self, request: web.Request) -> web.Response:
        self.requests += 1
        self._asked.set()
        return self.answer or web.json_response(document(*self.names))

    async def asked(self, times: int) -> None:
        while self.requests < times:
            self._asked.clear()
            await self._asked.wait()


@asynccontextmanager
async def issuer() -> AsyncIterator[Issuer]:
    one = Issuer()
    async with serve_application(web.get("/jwks", one.publish)) as server:
        one.url = f"{server}/jwks"
        yield one


class Trust:
    def __init__(self) -> None:
        self.names: list[list[str]] = []

    def __call__(self, keys: Keys) -> None:
        self.names.append(sorted(keys))


@asynccontextmanager
async def key_sets_of(*sources: str, seconds: float = 3600.0) -> AsyncIterator[tuple[KeySets, Trust]]:
    trust = Trust()
    sets = KeySets(AuthSettings(jwks=sources, jwks_seconds=seconds))
    try:
        await sets.start(trust)
        yield sets, trust
    finally:
        await sets.close()


async def test_join_token_signed_with_a_newly_published_jwks_key_is_accepted_at_once() -> None:
    async with issuer() as one, running_node(auth={"jwks": (one.url,)}) as node:
        one.names = ("two",)
        async with connected_client(node.url) as alice:
            assert (await alice.call("join", room="r", token=token("two")))["you"]["identity"] == "alice"


async def test_token_signed_with_a_newly_published_jwks_key_is_accepted_in_the_websocket_handshake() -> None:
    async with issuer() as one, running_node(auth={"jwks": (one.url,)}) as node:
        one.names = ("two",)
        async with connected_client(node.url, f"bearer.{token('two')}") as alice:
            assert (await alice.call("join", room="r"))["you"]["identity"] == "alice"


async def test_handshake_token_with_an_unknown_key_id_closes_the_websocket_after_a_jwks_refetch() -> None:
    async with issuer() as one, running_node(auth={"jwks": (one.url,)}) as node:
        async with connected_client(node.url, f"bearer.{token('two')}") as alice:
            assert await alice.closed() == 4501
        assert one.requests == 2


async def test_flood_of_unknown_key_ids_causes_one_jwks_fetch_and_blocks_no_valid_token() -> None:
    async with issuer() as one, running_node(auth={"jwks": (one.url,)}) as node:
        async with connected_client(node.url) as alice:
            for number in range(2):
                with pytest.raises(KeyError):  # there is no result
                    await alice.call("auth", token=token("one", f"storm{number}"))
            assert (await alice.call("auth", token=token("one")))["identity"] == "alice"
        assert one.requests == 2


async def test_config_reload_fetches_the_jwks_again() -> None:
    async with issuer() as one:
        settings = node_settings(auth={"jwks": (one.url,)})
        async with running_node(settings, lambda: settings) as node:
            one.names = ("two",)
            assert await node.node.reload()
            assert node.node.plane.verifier.verify(token("two")).identity == "alice"
            with pytest.raises(ProtocolError):
                node.node.plane.verifier.verify(token("one"))


async def test_config_reload_that_removes_the_jwks_url_stops_trusting_its_keys() -> None:
    async with issuer() as one, running_node(source=node_settings, auth={"jwks": (one.url,)}) as node:
        assert await node.node.reload()
        with pytest.raises(ProtocolError):
            node.node.plane.verifier.verify(token("one"))


async def test_jwks_is_refreshed_periodically() -> None:
    async with issuer() as one, key_sets_of(one.url, seconds=0.01) as (_, trust):
        one.names = ("one", "two")
        await one.asked(3)
        assert trust.names[-1] == ["one", "two"]


@pytest.mark.parametrize(
    "answer",
    [
        {"status": 500},
        {"status": 302, "headers": {"Location": f"http://{UNUSED_ADDRESS}/"}},
        {"text": "rubbish"},
        {"body": b" " * (key_sets.MAX_KEY_SET_BYTES + 1)},
    ],
    ids=["error", "redirect", "rubbish", "large"],
)
async def test_failed_jwks_fetch_keeps_the_last_valid_keys(answer: dict[str, Any]) -> None:
    async with issuer() as one, key_sets_of(one.url) as (sets, trust):
        one.answer = web.Response(**answer)
        await sets.refresh()
        assert (one.requests, trust.names) == (2, [["one"], ["one"]])


async def test_unreachable_jwks_url_does_not_prevent_startup(tmp_path: Path) -> None:
    async with issuer() as one:
        url = one.url
    async with key_sets_of(url) as (_, trust):
        assert trust.names == [[]]


async def test_jwks_fetch_from_a_slow_token_issuer_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_sets, "FETCH_SECONDS", 0.05)
    async with await asyncio.start_server(lambda reader, writer: None, "127.0.0.1", 0) as silent:
        host, port = silent.sockets[0].getsockname()
        async with key_sets_of(f"http://{host}:{port}/jwks") as (_, trust):
            assert trust.names == [[]]


async def test_jwks_from_files_and_urls_are_merged_and_a_broken_file_keeps_its_keys(tmp_path: Path) -> None:
    file = tmp_path / "jwks.json"
    file.write_text(json.dumps(document("two")))
    async with issuer() as one, key_sets_of(one.url, str(file)) as (sets, trust):
        file.write_text("rubbish")
        await sets.refresh()
        assert trust.names == [["one", "two"], ["one", "two"]]


async def test_missing_jwks_file_prevents_node_startup(tmp_path: Path) -> None:
    with pytest.raises(SettingsError, match=r"auth\.jwks"):
        async with key_sets_of(str(tmp_path / "absent.json")):
            pass
