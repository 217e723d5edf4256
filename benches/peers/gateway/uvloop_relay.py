"""A relay on uvloop as one writes it first: it parses each message, and sends it on to whom it is for.

Connects with /?id=N; a message is for its field `to`. No TLS, no fragments, no limits, no checks. Prints its port.
"""

import asyncio
import json
import re
from base64 import b64encode
from hashlib import sha1
from typing import cast

import uvloop

GUID = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
TEXT, CLOSE = 1, 8
clients: dict[str, asyncio.WriteTransport] = {}


class Client(asyncio.Protocol):
    """One client's connection."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.WriteTransport, transport)
        self._received = b""
        self._is_open = False

    def data_received(self, data: bytes) -> None:
        self._received += data
        if not self._is_open:
            self._upgrade()
        while self._is_open and (frame := self._next_frame()):
            opcode, payload = frame
            if opcode == CLOSE:
                self._transport.close()
            elif opcode == TEXT:
                to = clients.get(json.loads(payload)["to"])
                if to is not None:
                    to.write(bytes([0x81, 126]) + len(payload).to_bytes(2, "big") + payload)

    def _upgrade(self) -> None:
        """Answer the handshake once its head is complete (RFC 6455 § 4.2.2)."""
        head, end, rest = self._received.partition(b"\r\n\r\n")
        key = re.search(rb"Sec-WebSocket-Key: (\S+)", head)
        name = re.search(rb"[?&]id=(\w+)", head)
        if not end or key is None or name is None:
            return
        accept = b64encode(sha1(key[1] + GUID).digest())
        self._transport.write(
            b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
            b"Sec-WebSocket-Accept: " + accept + b"\r\n\r\n"
        )
        clients[name[1].decode()] = self._transport
        self._is_open, self._received = True, rest

    def _next_frame(self) -> tuple[int, bytes] | None:
        """Take a whole frame from what was received, and return its opcode and payload (RFC 6455 § 5.2)."""
        received = self._received
        if len(received) < 8:
            return None
        size, start = received[1] & 0x7F, 6
        if size == 126:
            size, start = int.from_bytes(received[2:4], "big"), 8
        if len(received) < start + size:
            return None
        mask = received[start - 4 : start] * (size // 4 + 1)
        masked = int.from_bytes(received[start : start + size], "big")
        payload = (masked ^ int.from_bytes(mask[:size], "big")).to_bytes(size, "big")
        self._received = received[start + size :]
        return received[0] & 0x0F, payload


async def main() -> None:
    server = await asyncio.get_running_loop().create_server(Client, "127.0.0.1", 0)
    print(server.sockets[0].getsockname()[1], flush=True)
    await server.serve_forever()


uvloop.run(main())
