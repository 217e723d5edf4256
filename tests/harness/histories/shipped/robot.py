"""Programs that use the Python client as its manual says, and report what they see. Run as a module, by `testbed.py`."""

from harness.histories.shipped.lockstep import inputs, person, see, serve  # isort: split

import asyncio
import hashlib
import math
import random
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any, Final

from aiortc import MediaStreamTrack
from aiortc.mediastreams import MediaStreamError

from harness.histories.shipped import transports
from palaver.client import ClientError, Event, connect
from palaver.client import media as media  # imported once for all histories
from palaver.client.peer_call import PeerCall

KINDS: Final = ("audio", "video", "video", "audio")
ODD_VALUES: Final = {
    "binary": b"\x01\x02\x03",
    "array": {"samples": bytearray(b"\x01\x02")},
    "set": {1},
    "map": {1: "one"},
    "nan": [math.nan],
    "infinity": {"limit": math.inf},
}
"""Values that JSON cannot carry, by the names of the workload."""
NEWCOMER_SECONDS: Final = 2.0
"""Time after which a program that calls everybody stops waiting for a newcomer's call."""
RETRY_SECONDS: Final = 5.0


def describe(value: Any) -> str:
    """Return a short text that differs for different values. Both programs return the same text for the same JSON."""
    match value:
        case str():
            return hashlib.md5(value.encode()).hexdigest() if len(value) > 40 else f"'{value}'"
        case list():
            return f"[{','.join(map(describe, value))}]"
        case dict():
            return "{" + ",".join(f"{describe(key)}:{describe(item)}" for key, item in value.items()) + "}"
    return "null" if value is None else repr(value)


def _value_of(name: int | str) -> Any:
    return "x" * name if isinstance(name, int) else ODD_VALUES[name]


def _explain(error: BaseException) -> str:
    return f"{type(error).__name__}: {error}"


def _see_effect(**details: Any) -> None:
    """Record an event in the next turn of the event loop, in which the handler of an `ask` that arrived now would start."""
    asyncio.get_running_loop().call_soon(partial(see, "effect", **details))


class Device(MediaStreamTrack):
    """Camera or microphone that returns one frame for each `flash`."""

    def __init__(self, picture: int) -> None:
        super().__init__()
        self.kind, self._picture = KINDS[picture % 4], picture
        self.flashed = asyncio.Event()

    async def recv(self) -> Any:
        await self.flashed.wait()
        self.flashed.clear()
        return transports.frame_of(self.kind, self._picture)


class Robot:
    def __init__(self) -> None:
        self._devices: list[Device] = []
        self._calls: list[PeerCall] = []
        self._tasks: set[asyncio.Task[Any]] = set()

    def join(self, url: str, token: str, name: str, only_answers: bool = False) -> None:
        client = self._client = connect(url, token, chance=random.Random(random.random()))
        client.on("resumed", lambda event: self._see_seat("resumed", event.get("mayLackMessages", False)))
        client.on("rejoined", lambda event: self._see_seat("joined"))
        client.on("message", lambda event: _see_effect(call=int(event["topic"]), value=describe(event.get("data"))))
        client.on("peerUpdated", self._on_update)
        client.on("problem", lambda event: see("problem", error=event["message"]))
        client.on("absence", lambda event: client.resume_sending())
        client.answer("echo", lambda params, peer: see("effect", call=params["call"], value=describe(params["value"])))
        if not only_answers:
            client.on("rejoined", lambda event: self._call_everybody())
            client.on("peerJoined", lambda event: self._start(self._call(event["peer"], NEWCOMER_SECONDS)))
        self._start(self._run(name, only_answers))

    def publish(self, *pictures: int) -> None:
        devices = [*map(Device, pictures)]
        self._devices += devices
        for call in self._open_calls():
            call.send(*devices)

    def say(self, call: int, name: int | str) -> None:
        self._send(call, _value_of(name), partial(self._client.say, topic=str(call)))

    def ask(self, call: int, name: int | str, identity: str) -> None:
        peers = ["", *(id for id, peer in self._client.room.peers.items() if peer.identity == identity)]
        self._send(
            call, _value_of(name), lambda value: self._client.ask(peers[-1], "echo", {"call": call, "value": value})
        )

    def update(self, call: int) -> None:
        self._start(self._request(call, partial(self._client.call, "updatePeer", attributes={"step": str(call)})))

    def leave(self) -> None:
        self._start(self._client.leave())

    def refuse_description(self) -> None:
        transports.refusing.add(person.get())

    def accept_descriptions(self) -> None:
        transports.refusing.discard(person.get())

    def flash(self) -> None:
        for device in self._devices:
            device.flashed.set()

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.remove)

    async def _run(self, name: str, only_answers: bool) -> None:
        try:
            await self._client.join("room", name=name, attributes={"seat": name}, call="p2p")
            self._see_seat("joined")
            self._client.answer_calls(self._accept)
            if not only_answers:
                self._call_everybody()
            async for _ in self._client.events():
                pass
        except ClientError as error:
            see("closed", error=_explain(error))

    def _see_seat(self, name: str, may_lack_messages: bool = False) -> None:
        you = self._client.room.you
        seat = you.attributes.get("seat")
        see(name, peer=you.id, identity=you.identity, name=you.name, seat=seat, may_lack_messages=may_lack_messages)

    def _on_update(self, event: Event) -> None:
        if step := event.get("attributes", {}).get("step"):
            _see_effect(call=int(step))

    def _send(self, call: int, value: Any, send: Callable[[Any], Awaitable[Any]]) -> None:
        see("sent", call=call, value=describe(value))
        self._start(self._request(call, partial(send, value)))

    async def _request(self, call: int, send: Callable[[], Awaitable[Any]]) -> None:
        try:
            await send()
        except (ClientError, TypeError, ValueError) as error:
            see("returned", call=call, error=_explain(error))
        else:
            see("returned", call=call)

    # --- calls ---

    def _open_calls(self) -> list[PeerCall]:
        return [call for call in self._calls if call.state != "closed"]

    def _call_everybody(self) -> None:
        for peer in self._client.room.peers:
            self._start(self._call(peer, 0.01))

    async def _call(self, peer: str, delay_seconds: float) -> None:
        await asyncio.sleep(delay_seconds)
        if peer in self._client.room.peers and all(call.peer != peer for call in self._open_calls()):
            devices = [*self._devices]
            try:
                call = await self._client.call_peer(peer, devices)
            except ClientError as error:
                see("problem", error=_explain(error))
                return await self._call(peer, RETRY_SECONDS)
            call.send(*self._accept(call)[len(devices) :])

    def _accept(self, call: PeerCall) -> list[Device]:
        self._calls.append(call)
        call.on_track = lambda track: self._start(self._watch(call, track))
        for track in call.tracks:
            call.on_track(track)
        return [*self._devices]

    async def _watch(self, call: PeerCall, track: MediaStreamTrack) -> None:
        with suppress(MediaStreamError):
            while True:
                picture = transports.picture_of(await track.recv())
                if (peer := self._client.room.peers.get(call.peer)) is not None:
                    see("frame", sender=peer.identity, picture=picture)


def main() -> None:
    robots: dict[str, Robot] = {}

    def act(name: str, action: str, *arguments: Any) -> None:
        person.set(name)
        getattr(robots.setdefault(name, Robot()), action)(*arguments)

    inputs["act"] = act
    transports.install()
    serve()


if __name__ == "__main__":
    main()
