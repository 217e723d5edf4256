"""The most expensive inputs that are known for each entrance, and a node that measures what they cost."""

import base64
import contextlib
import gzip
import json
import re
import signal as signals
import sys
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from livekit.protocol.room import CreateRoomRequest, SendDataRequest
from livekit.protocol.rtc import JoinRequest, WrappedJoinRequest

from harness.clients.entrances import (
    API_CALLER,
    CLIENTS,
    JSON_API_CALLER,
    LIVEKIT,
    PARTICIPANT,
    ROOM,
    WHEP,
    WHIP,
    WORKER,
    Client,
    entered,
    exchange,
    frame,
    from_worker,
    http_request,
    raw_connection,
    rpc,
    signal,
)
from harness.inputs.offers import media, offer
from harness.processes.process import NodeProcess, serving_process
from harness.rtc.video_measurements import NATIVE
from harness.rtc.whip import ENCODER, FRAGMENT

MEMORY_CAP_BYTES = 1 << 30
FIELDS = 9_900
"""Number of fields that is just within the limit of a message."""
Input = Callable[[str, str], Awaitable[object]]
"""Function that sends an input to a gateway's URL, with an identity of its own, and returns once the node has handled it."""


class Cost(NamedTuple):
    longest_turn: float
    """Longest time for which the node's event loop served nobody else, in seconds of CPU time."""
    growth: int
    """Peak growth of the node's resident memory, in bytes."""


@contextlib.contextmanager
def measured_node(directory: Path, *settings: str) -> Iterator[NodeProcess]:
    """Run a node with all doors, a cap on its memory and the probe for `cost_of` during the block."""
    flags = [part for setting in ("doors.livekit=true", "doors.whip=true", *settings) for part in ("--set", setting)]
    probe = Path(__file__).with_name("turn_probe.py")
    before = ("prlimit", f"--data={MEMORY_CAP_BYTES}", sys.executable, "-P", str(probe))
    with serving_process(directory, "", *NATIVE, *flags, before=before) as node:
        yield node


def memory_of(node: NodeProcess, field: str = "VmRSS") -> int:
    status = Path(f"/proc/{node.process.pid}/status").read_text()
    return int(re.findall(rf"{field}:\s*(\d+)", status)[0]) << 10


async def cost_of(node: NodeProcess, work: Awaitable[object]) -> Cost:
    def longest_turn() -> float:
        node.process.send_signal(signals.SIGUSR1)
        return float(node.read_line())

    longest_turn()
    Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")  # resets the peak, VmHWM
    before = memory_of(node)
    await work
    return Cost(longest_turn(), memory_of(node, "VmHWM") - before)


def requests(count: int, request_of: Callable[[str], bytes]) -> Input:
    """Return the input in which `count` connections send the same request at once."""

    async def send(url: str, identity: str) -> None:
        request = request_of(identity)
        async with contextlib.AsyncExitStack() as stack:
            connections = [await stack.enter_async_context(raw_connection(url)) for _ in range(count)]
            for connection in connections:
                connection.writer.write(request)
            for connection in connections:
                await connection.read_response()

    return send


def messages(client: Client, data: Callable[[], bytes], **grants: object) -> Input:
    """Return the input in which a client sends WebSocket frames at once, and then closes its WebSocket."""

    async def send(url: str, identity: str) -> None:
        async with entered(url, client, client.token(identity, **grants)) as connection:
            assert connection.is_admitted
            connection.writer.write(data() + frame(b"\xff", client.opcode))
            await connection.closed()

    return send


def join_query(request: JoinRequest) -> str:
    wrapped = WrappedJoinRequest(
        compression=WrappedJoinRequest.GZIP, join_request=gzip.compress(request.SerializeToString())
    )
    return "?join_request=" + base64.urlsafe_b64encode(wrapped.SerializeToString()).decode().rstrip("=")


def joins(request: Callable[[], JoinRequest]) -> Input:
    return requests(20, lambda identity: LIVEKIT.request(LIVEKIT.token(identity), query=join_query(request())))


def bodies(client: Client, count: int, body: Callable[[], bytes], **headers: object) -> Input:
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return requests(count, lambda identity: client.request(client.token(identity), named, body()))


def calls(method: str, content_type: str, body: Callable[[], bytes]) -> Input:
    def request_of(identity: str) -> bytes:
        token = API_CALLER.token(identity, roomCreate=True)
        headers = {"Authorization": f"Bearer {token}", "Content-Type": f"application/{content_type}"}
        return http_request("POST", f"/twirp/livekit.RoomService/{method}", headers, body())

    return requests(8, request_of)


def permission(identities: int) -> bytes:
    allowed = [{"participant_identity": f"{number:x}", "all_tracks": True} for number in range(identities)]
    return frame(signal(subscription_permission={"track_permissions": allowed}))


def video_offer(line: str, count: int, formats: str = "") -> str:
    """Return an offer whose video section has `count` more lines, in which {n} is the number of the line."""
    section = media("VP8", "a=sendonly", *(line.format(n=number, type=number % 128) for number in range(count)))
    section[0] += formats
    return offer(section)


ALL_TYPES = "".join(f" {number}" for number in range(128))
OFFERS = {
    "200,000 blank lines": ENCODER + "\n" * 200_000 + "a=x",
    "45,000 attributes": ENCODER + "a=x\n" * 45_000,
    "attributes": ENCODER + "a=x\n" * 10_000,
    "sections": offer(*[media("VP8", "a=sendonly", *["a=rtcp-fb:96 nack"] * 140)] * 64),
    "formats": video_offer("a=rtcp-fb:96 nack", 5000, " 96" * 30_000),
    "codecs": video_offer("a=rtpmap:{type} VP8/90000", 8000, ALL_TYPES),
    "feedback": video_offer("a=rtcp-fb:* nack\r\na=rtpmap:{type} VP8/90000", 4500, ALL_TYPES),
    "parameters": video_offer("a=fmtp:96 " + "x=1;" * 45_000, 1),
    "sources": video_offer("a=ssrc:{n} cname:x", 9000),
    "source groups": video_offer("a=ssrc-group:FID {n} 1{n}", 6000),
    "layers": video_offer("a=rid:{n} send", 8000) + f"a=simulcast:send {';'.join(map(str, range(8000)))}\r\n",
    "extensions": video_offer("a=extmap:{n} urn:x", 9000),
    "candidates": video_offer("a=candidate:1 1 udp 1 127.0.0.1 {n} typ host", 4000),
}
"""Offers with many items of one kind."""


def bomb(mebibytes: int) -> bytes:
    return gzip.compress(bytes(1 << 20)) * mebibytes


def _for_every_client() -> Iterator[tuple[str, Input]]:
    gzipped = {"Content-Encoding": "gzip"}
    unfinished = gzipped | {"Content-Length": 100_000}
    many_headers = {f"X-{number}": "x" * 140 for number in range(90)}
    for client in CLIENTS:
        yield (
            f"{client.name}: 500 large heads without a token",
            requests(500, lambda _, c=client: c.request("x", many_headers)),
        )
        if client.opcode:
            yield f"{client.name}: pings", messages(client, lambda c=client: frame(c.ping, c.opcode) * 20_000)
            yield f"{client.name}: empty messages", messages(client, lambda c=client: frame(b"", c.opcode) * 200_000)
        if client.body:
            yield (
                f"{client.name}: 200 unfinished gzip bodies without a token",
                requests(200, lambda _, c=client: c.request("x", unfinished, bomb(1))),
            )
            yield (
                f"{client.name}: gzip bombs without a token",
                requests(4, lambda _, c=client: c.request("x", gzipped, bomb(500))),
            )
            yield (
                f"{client.name}: gzip bombs",
                bodies(client, 200, lambda: gzip.compress(bytes(8 << 20)), Content_Encoding="gzip"),
            )
            yield f"{client.name}: 300 large bodies", bodies(client, 300, lambda: b"\xff" * 200_000)
            yield (
                f"{client.name}: tiny chunks",
                bodies(client, 8, lambda: b"1\r\nx\r\n" * 60_000 + b"0\r\n\r\n", Transfer_Encoding="chunked"),
            )
    for name, sdp in OFFERS.items():
        yield f"encoder: offer with {name}", bodies(WHIP, 4, sdp.encode)
        yield f"player: offer with {name}", bodies(WHEP, 4, sdp.replace("a=sendonly", "a=recvonly").encode)
        request = rpc("sdpOffer", transport="t", direction="send", generation=1, sdp=sdp)
        yield f"participant: offer with {name}", messages(PARTICIPANT, lambda r=request: frame(r, 1) * 4)
        request = signal(offer={"sdp": sdp})
        yield f"LiveKit participant: offer with {name}", messages(LIVEKIT, lambda r=request: frame(r) * 4)


INPUTS: dict[str, Input] = {
    **dict(_for_every_client()),
    "session URL: 500 fragments": requests(
        500, lambda _: http_request("PATCH", f"/whip/{ROOM}/-x", {"Content-Type": FRAGMENT}, b"a=ice-pwd:x\n" * 1300)
    ),
    "LiveKit participant: pings after 25,000 permissions": messages(
        LIVEKIT, lambda: permission(25_000) + frame(signal(ping_req={})) * 500, canPublish=False
    ),
    "LiveKit participant: pings after 3,300 permissions": messages(
        LIVEKIT, lambda: permission(FIELDS // 3) + frame(signal(ping_req={})) * 400
    ),
    "LiveKit participant: permissions": messages(LIVEKIT, lambda: permission(FIELDS // 3) * 100),
    "LiveKit participant: subscriptions": messages(
        LIVEKIT, lambda: frame(signal(subscription={"track_sids": ["TR_0123456789abcdef"] * FIELDS})) * 100
    ),
    "LiveKit participant: large announcements": messages(
        LIVEKIT, lambda: b"".join(frame(signal(add_track={"cid": f"{n}", "name": "x" * 120_000})) for n in range(32))
    ),
    "LiveKit participant: announcements with many layers": messages(
        LIVEKIT,
        lambda: b"".join(frame(signal(add_track={"cid": f"{n}", "layers": [{"height": 1}] * 900})) for n in range(32)),
    ),
    "LiveKit participant: attributes": messages(
        LIVEKIT, lambda: frame(signal(update_metadata={"attributes": {f"{n}": "x" for n in range(FIELDS // 3)}})) * 20
    ),
    "LiveKit participant: sections of a resume": messages(
        LIVEKIT, lambda: frame(signal(sync_state={"offer": {"sdp": "m=\n" * 85_000}})) * 15
    ),
    "LiveKit participant: 130,000 tracks in a join": joins(lambda: JoinRequest(add_track_requests=[{}] * 130_000)),
    "LiveKit participant: attributes in a join": joins(
        lambda: JoinRequest(participant_attributes={f"{n % 100}.{n // 100}": "" for n in range(2000)})
    ),
    "LiveKit participant: an offer in a join": joins(
        lambda: JoinRequest(publisher_offer={"sdp": ENCODER + "a=x\n" * 50_000})
    ),
    "worker: running jobs": messages(
        WORKER,
        lambda: (
            frame(
                from_worker(
                    migrate_job={
                        "jobs": [
                            {"id": f"AJ_{n:012}_1", "dispatch_id": "j", "room": {"name": "r"}} for n in range(1000)
                        ]
                    }
                )
            )
            + frame(from_worker(update_worker={})) * 500
        ),
    ),
    "worker: 130,000 jobs": messages(WORKER, lambda: frame(from_worker(migrate_job={"jobs": [{}] * 130_000})) * 15),
    "API caller: 500,000 agents": calls(
        "CreateRoom", "protobuf", lambda: CreateRoomRequest(name=ROOM, agents=[{}] * 500_000).SerializeToString()
    ),
    "API caller: agents": calls(
        "CreateRoom", "protobuf", lambda: CreateRoomRequest(name=ROOM, agents=[{}] * FIELDS).SerializeToString()
    ),
    "API caller: recipients": calls(
        "SendData",
        "protobuf",
        lambda: SendDataRequest(room=ROOM, destination_identities=["x" * 100] * FIELDS).SerializeToString(),
    ),
    "API caller with JSON: agents": calls(
        "CreateRoom", "json", lambda: json.dumps({"name": ROOM, "agents": [{}] * 1200}).encode()
    ),
    "API caller with JSON: recipients": calls(
        "SendData", "json", lambda: json.dumps({"room": ROOM, "destination_identities": ["x"] * 2400}).encode()
    ),
    "API caller with JSON: 300,000 objects": bodies(JSON_API_CALLER, 8, lambda: b'{"x":[' + b"{}," * 300_000 + b"{}]}"),
    "API caller with JSON: nesting": bodies(JSON_API_CALLER, 8, lambda: b'{"x":' + b"[" * 2400 + b"]" * 2400 + b"}"),
}


async def warm_up(url: str) -> None:
    """Enter as every kind of client, so that the node has imported its modules."""
    for client in CLIENTS:
        await exchange(url, client.request(client.token("first")))
