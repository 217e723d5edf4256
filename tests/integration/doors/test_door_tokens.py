"""Tokens appear neither in the responses of the doors nor in the log."""

import asyncio
import time
from pathlib import Path
from urllib.parse import urlsplit

from harness.livekit.raw_client import joined, receive, send
from harness.processes.process import NodeProcess, serving_process
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.video_measurements import NATIVE
from harness.rtc.whip import ENCODER, PLAYER
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.auth.tokens import mint

UPGRADE = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"


def requests_with(token: str) -> list[str]:
    """Return requests to all doors with a token, including malformed ones, whose errors HTTP parsers like to quote."""
    bearer, query = f"Authorization: Bearer {token}\r\n", f"access_token={token}"

    def request(line: str, headers: str = "", content_type: str = "application/sdp", body: str = "") -> str:
        content = f"Content-Type: {content_type}\r\nContent-Length: {len(body)}\r\n"
        return f"{line} HTTP/1.1\r\nHost: localhost\r\n{headers}{content}\r\n{body}"

    return [
        request(f"GET /rtc?{query}"),
        request(f"GET /rtc?{query}", UPGRADE),
        request(f"GET /rtc/v1?{query}&join_request=%25"),
        request(f"GET /rtc/validate?{query}"),
        request("GET /rtc/v1/validate", bearer),
        request(f"GET /rtc/unknown?{query}"),
        request(f"PUT /rtc?{query}"),
        request(f"GET /agent?{query}", bearer),
        request("POST /twirp/livekit.RoomService/ListRooms", bearer, "application/json", "{}"),
        request("POST /twirp/livekit.Egress/ListEgress", bearer, "application/json", "{}"),
        request("POST /whip", bearer, body=ENCODER),
        request("POST /whep", bearer, body=PLAYER),
        request("POST /whip/another-room", bearer, body=ENCODER),
        request("POST /whip", bearer, body="hello"),
        request("DELETE /whip/garden/unknown", bearer),
        request(f"GET /rtc?{query}\x01"),
        request(f"GET /rtc?{query} and more"),
        request("POST /whip", f"Authorization : Bearer {token}\r\n"),
        request("POST /whip", f"Authorization: Bearer {token}\x00\r\n"),
    ]


async def exchange(node: NodeProcess, request: str) -> str:
    """Send the bytes of a request, and return the whole response."""
    url = urlsplit(node.url)
    reader, writer = await asyncio.open_connection(url.hostname, url.port)
    try:
        writer.write(request.encode())
        async with asyncio.timeout(TIMEOUT_SECONDS):
            return (await reader.read()).decode()
    finally:
        writer.close()


async def test_livekit_whip_and_whep_endpoints_never_leak_a_token_into_a_response_or_the_log(tmp_path: Path) -> None:
    now = time.time()
    valid = mint(KEY_ID, SECRET, identity="ann", room="garden", now=now)
    expired = mint(KEY_ID, SECRET, identity="ann", room="garden", now=now - 7200, ttl_seconds=60)
    of_another_key = mint(KEY_ID, SECRET[::-1], identity="ann", room="garden", now=now)
    settings = ("doors.livekit=true", "doors.whip=true", "log.level=debug")
    with serving_process(tmp_path, "", *NATIVE, *(part for setting in settings for part in ("--set", setting))) as node:
        async with joined(node, valid) as ann:
            with_seat = (await receive(ann, "refresh_token")).refresh_token
            await send(ann, offer={"type": "offer", "sdp": "hello"})
            await send(ann, ping=1)
            await receive(ann, "pong")
        tokens = (valid, expired, of_another_key, with_seat)
        # Error messages may quote only the end of a token: its signature, or the seat with the ticket.
        secrets = [token[-24:] for token in tokens]
        for token in tokens:
            for request in requests_with(token):
                response = await exchange(node, request)
                assert response.startswith("HTTP/1."), request
                assert not any(secret in response for secret in secrets), request
        node.process.terminate()
        _, log = node.ended()
    assert "the SDP of a LiveKit client was refused" in log
    assert "a request to a door was not valid HTTP" in log, "the log has the debug level"
    assert not [line for line in log.splitlines() if any(secret in line for secret in secrets)]
