"""Reliable data across a resume, with the order of messages of LiveKit's SDKs for Swift, Android and Flutter.

These SDKs use two peer connections, and send and receive data on the publisher's. After `reconnect`, they send `sync_state` and
repeat their packets after `last_message_seq`. They drop received packets whose sequence number they have seen.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from aiohttp import ClientWebSocketResponse
from aiortc import RTCSessionDescription
from livekit.protocol.models import DataPacket

from harness.livekit.raw_client import joined, receive, send
from harness.livekit.server_api import owner_and_other, two_nodes
from harness.processes.node import RunningNode
from harness.rtc.media import LOOPBACK
from harness.suite.waiting import wait_until
from palaver.rtc import peer_connection


class Phone:
    """Client with a reliable data channel, which outlasts the client's WebSockets."""

    def __init__(self, sdk: str) -> None:
        self.sdk = sdk
        self.sid = self.token = ""
        self.received: list[int] = []
        """Sequence number of each received packet, including repeated ones."""
        self.connection = peer_connection(addresses=LOOPBACK)
        self._channel = self.connection.createDataChannel("_reliable")
        self._channel.on("message", lambda data: self.received.append(DataPacket.FromString(data).sequence))

    @asynccontextmanager
    async def joined(self, node: RunningNode, identity: str) -> AsyncIterator[ClientWebSocketResponse]:
        async with joined(node, node.token(identity, "r"), f"/rtc?sdk={self.sdk}") as socket:
            self.sid = (await receive(socket, "join")).join.participant.sid
            self.token = (await receive(socket, "refresh_token")).refresh_token
            await self.connection.setLocalDescription(await self.connection.createOffer())
            await send(socket, offer={"type": "offer", "sdp": self.connection.localDescription.sdp})
            answer = (await receive(socket, "answer")).answer
            await self.connection.setRemoteDescription(RTCSessionDescription(answer.sdp, "answer"))
            await wait_until(lambda: self._channel.readyState == "open")
            yield socket

    def say(self, *sequences: int) -> None:
        for sequence in sequences:
            self._channel.send(DataPacket(sequence=sequence, user={"payload": b"x"}).SerializeToString())


@pytest.mark.parametrize(("sdk", "replayed"), [("android", [2, 3]), ("python", [])])
async def test_livekit_resume_at_another_node_acknowledges_sent_data_packets_and_replays_missed_ones(
    sdk: str, replayed: list[int]
) -> None:
    ann, bob = Phone(sdk), Phone("swift")
    async with two_nodes(media={}, rooms={}) as nodes, bob.joined(nodes[0], "bob"):
        owner, other = owner_and_other(nodes, "r")
        try:
            async with ann.joined(owner, "ann"):
                ann.say(1, 2)
                bob.say(1, 2, 3)
                await wait_until(lambda: (ann.received, bob.received) == ([1, 2, 3], [1, 2]))
            async with joined(other, ann.token, f"/rtc?reconnect=1&sid={ann.sid}&sdk={sdk}") as socket:
                assert (await receive(socket, "reconnect")).reconnect.last_message_seq == 2
                state = {"datachannel_receive_states": [{"publisher_sid": bob.sid, "last_seq": 1}]}
                for request in ({"sync_state": state}, {"sync_state": state}, {"ping": 1}):
                    await send(socket, **request)
                await receive(socket, "pong")
                ann.say(1, 2, 3)
                bob.say(4)
                await wait_until(lambda: 4 in ann.received and 3 in bob.received)
                assert (ann.received, bob.received) == ([1, 2, 3, *replayed, 4], [1, 2, 3])
        finally:
            await asyncio.gather(ann.connection.close(), bob.connection.close())
