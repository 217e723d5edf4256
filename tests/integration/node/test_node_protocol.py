"""A client written from docs/protocol.md alone, with nothing of ours but the token: it joins, relays, breaks and resumes."""

import contextlib
import json
import re
from collections.abc import AsyncIterator
from typing import Any

import aiohttp
import msgspec
import pytest

from harness.clients.raw_client import connected_client
from harness.inputs.offers import media, offer
from harness.processes.node import RunningNode, running_node
from harness.programs.manual import ROOT
from harness.suite.waiting import TIMEOUT_SECONDS

SDP = "v=0\r\no=- 0 0 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\nm=audio 9 UDP/TLS/RTP/SAVPF 111\r\n"
GUIDE = (ROOT / "docs/writing-a-client.md").read_text("utf-8")
EXCHANGES = {
    section.partition("\n")[0]: "".join(blocks).splitlines()
    for section in GUIDE.split("\n## ")
    if (blocks := re.findall(r"^```text\n(.*?)^```", section, re.DOTALL | re.MULTILINE))
}
"""Lines of the guide's abridged examples, by heading."""


class Client:
    """A WebSocket, a counter of requests, and what came meanwhile."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse, binary: bool = False) -> None:
        self.socket = socket
        self.events: list[dict[str, Any]] = []
        self._binary = binary
        self._requests = 0

    async def call(self, method: str, **params: Any) -> Any:
        """The result, or the error with a key `reason` for brevity."""
        self._requests += 1
        request = {"jsonrpc": "2.0", "id": self._requests, "method": method, "params": params}
        if self._binary:
            await self.socket.send_bytes(msgspec.msgpack.encode(request))
        else:
            await self.socket.send_str(json.dumps(request))
        while True:
            message = await self.receive()
            if message.get("id") == self._requests:
                return message["result"] if "result" in message else message["error"]["data"]
            self.events.append(message)

    async def event(self, method: str) -> dict[str, Any]:
        """The next event of that name."""
        while True:
            for at, message in enumerate(self.events):
                if message["method"] == method:
                    params: dict[str, Any] = self.events.pop(at)["params"]
                    return params
            self.events.append(await self.receive())

    async def receive(self) -> dict[str, Any]:
        message = await self.socket.receive(timeout=TIMEOUT_SECONDS)
        assert message.type in (aiohttp.WSMsgType.TEXT, aiohttp.WSMsgType.BINARY), message
        decode = msgspec.msgpack.decode if self._binary else json.loads
        decoded: dict[str, Any] = decode(message.data)
        return decoded

    async def closed(self) -> int | None:
        """Reads to the end and returns the close code."""
        while not self.socket.closed:
            await self.socket.receive(timeout=TIMEOUT_SECONDS)
        return self.socket.close_code


@contextlib.asynccontextmanager
async def clients(node: RunningNode, *identities: str) -> AsyncIterator[list[Client]]:
    """Connected clients; the second speaks MessagePack."""
    async with contextlib.AsyncExitStack() as stack:
        sockets = [(await stack.enter_async_context(connected_client(node.url))).socket for _ in identities]
        assert {each.protocol for each in sockets} == {"palaver.v1"}
        yield [Client(each, binary=number == 1) for number, each in enumerate(sockets)]


def learn(shown: Any, real: Any, words: dict[str, Any]) -> None:
    """Holds a message to the one that the page shows: fields, types, small numbers. Its words get their real ones."""
    assert type(shown) is type(real), (shown, real)
    if isinstance(shown, dict):
        assert shown.keys() == real.keys()
        for key in shown:
            learn(shown[key], real[key], words)
    elif isinstance(shown, list):
        assert len(shown) == len(real)
    elif isinstance(shown, str):
        words[shown] = real
    elif shown != real:
        assert shown > 2**32, (shown, real)  # epochs and versions are of the clock
        words[str(shown)] = real


@pytest.mark.quick
async def test_example_message_exchange_in_the_protocol_docs_matches_a_real_node() -> None:
    call, back = re.findall(r"^```\n(→.*?)^```", GUIDE, re.DOTALL | re.MULTILINE)
    async with running_node() as node, clients(node, "alice", "bob", "alice again") as (alice, bob, again):
        first = await bob.call("join", room="demo", token=node.token("bob"), call="p2p")
        words = {"eyJ…": node.token("alice"), "v=0…": SDP, "p_0237": first["you"]["peer"]}

        def send(text: str) -> str:
            text = re.sub(r'"([^"]+)"', lambda word: json.dumps(words.get(word[1], word[1])), text)
            return re.sub(r"\b\d{11,}\b", lambda number: str(words.get(number[0], number[0])), text)

        for arrow, text in re.findall(r"^([→←]) (.*?)(?=^[→←]|\Z)", call, re.DOTALL | re.MULTILINE):
            if arrow == "→":
                await alice.socket.send_str(send(text))
                continue
            shown = json.loads(text)
            if shown.get("method") == "transportAnswer":
                received = await bob.event("transportOffer")
                await bob.call("sdpAnswer", transport="p2p", to=received["from"], sdp=SDP, generation=1)
            learn(shown, await alice.receive(), words)
        await alice.socket.close()
        await again.socket.send_str(send(back.removeprefix("→ ")))
        reply = (await again.receive())["result"]
        assert (reply["resumed"], reply["missed"]) == (True, [])
        assert reply["session"]["ticket"] != words["t_5168"]


def assert_contains(real: Any, shown: Any, placeholders: dict[str, str]) -> None:
    """Assert that a message has the shown fields and values. A string with a final `…` is bound at its first use."""
    if isinstance(shown, dict):
        assert shown.keys() <= real.keys(), real
        for key, value in shown.items():
            assert_contains(real[key], value, placeholders)
    elif isinstance(shown, list):
        for real_item, shown_item in zip(real, shown, strict=True):
            assert_contains(real_item, shown_item, placeholders)
    elif isinstance(shown, str) and shown.endswith("…"):
        assert isinstance(real, str) and real == placeholders.setdefault(shown, real)
    else:
        assert (type(real), real) == (type(shown), shown)


@pytest.mark.quick
@pytest.mark.parametrize("heading", EXCHANGES)
async def test_abridged_exchange_in_the_client_guide_matches_a_real_node(heading: str) -> None:
    names = ("alice", "bob", "carol")
    async with running_node(media={"embedded": True}) as node, clients(node, *names) as connected:
        people = dict(zip(names, connected, strict=True))
        placeholders = {f"{way} offer…": offer(media("opus", f"a={way}")) for way in ("sendonly", "recvonly")}
        placeholders["candidate:…"] = "candidate:1 1 udp 1 127.0.0.1 9 typ host"
        placeholders["token of carol…"] = node.token("carol")
        for name, role in (("alice", "moderator"), ("bob", "participant")):
            joined = await people[name].call("join", room="demo", token=node.token(name, role=role), call="node")
            placeholders[f"p_{name}…"] = joined["you"]["peer"]
        await people["alice"].event("peerJoined")
        replies = {}
        for line in EXCHANGES[heading]:
            name, arrow, label, text = line.split(maxsplit=3)
            if arrow == "→":
                text = re.sub(r'[^"]+…', lambda match: json.dumps(placeholders[match[0]])[1:-1], text)
                replies[name] = await people[name].call(label, **json.loads(text))
            elif label in ("result", "error"):
                reply = replies.pop(name)
                assert ("retry" in reply) == (label == "error"), (line, reply)
                assert_contains(reply, json.loads(text), placeholders)
            else:
                assert_contains(await people[name].event(label), json.loads(text), placeholders)
        assert replies == {}


async def test_a_room_opened_again_has_a_higher_epoch_also_after_a_restart() -> None:
    epochs = []
    for _ in range(2):
        async with running_node() as node:
            for _ in range(2):
                async with clients(node, "alice") as (alice,):
                    joined = await alice.call("join", room="r", token=node.token("alice"))
                    epochs.append(joined["room"]["epoch"])
                    await alice.call("leave")
                    await alice.closed()
    assert epochs == sorted(set(epochs))
    assert epochs[-1] < 2**53


async def test_silent_client_is_closed_with_4003_and_removed_from_its_room() -> None:
    settings = {"gateway": {"ping_ms": 100}, "rooms": {"flap_ms": 0, "grace_ms": 100}}
    async with running_node(**settings) as node, clients(node, "alice", "bob") as (alice, bob):
        await alice.call("join", room="r", token=node.token("alice"))
        gone = await bob.call("join", room="r", token=node.token("bob"))
        bob.socket._autoping = False  # it reads nothing from now on, so it answers no ping
        left = await alice.event("peerLeft")
        assert (left["peer"], left["reason"]) == (gone["you"]["peer"], "timeout")
        assert await bob.closed() == 4003
