"""PublicServer: the server of docs/one-server.md with public addresses, and guests who reach it from their own networks."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from itertools import count
from pathlib import Path
from typing import Any

from livekit.api import AccessToken, VideoGrants

from harness.browsers.guests import Guest, Guests, guests_of
from harness.deployment.one_server import DOMAIN, KEY_ID, Server, running_server
from harness.networks.guest_networks import add_public_addresses
from harness.networks.host_network import HostNetwork
from harness.networks.nat import public_address

HOST = 1
KINDS = SFU, PEER_TO_PEER, LIVEKIT = "SFU", "peer to peer", "livekit-client"
"""Kinds of calls. The first two use the meeting page."""


class PublicServer:
    def __init__(self, server: Server, guests: Guests) -> None:
        self.server, self.guests = server, guests
        self._rooms = count(1)

    async def start_call(self, kind: str, *guests: Guest) -> str:
        """Let guests join a new room, and return the name of the room."""
        room = f"call-{next(self._rooms)}"
        if kind == LIVEKIT:
            for guest in guests:
                token = AccessToken(KEY_ID, self.server.secret).with_identity(guest.name)
                await guest.join_with_livekit(
                    f"wss://{DOMAIN}", token.with_grants(VideoGrants(room_join=True, room=room)).to_jwt()
                )
            return room
        if kind == PEER_TO_PEER:
            await self.server.ask("/v1/rooms", "POST", {"id": room, "call": "p2p"})
        link = await self.server.palaver(f"invite {room}")
        for guest in guests:
            await guest.follow_invitation(link.strip())
        return room


@asynccontextmanager
async def public_server(directory: Path, **options: Any) -> AsyncIterator[PublicServer]:
    """Install and run the server, with LiveKit's protocol as its only own setting. `options` are for `running_server`."""
    with closing(HostNetwork()) as hosts:
        hosts.add(HOST)
        add_public_addresses(hosts, HOST)
        addresses, settings = (public_address(HOST), public_address(HOST, 6)), "[doors]\nlivekit = true\n"
        async with (
            running_server(hosts.command(HOST), directory, *addresses, settings=settings, **options) as server,
            guests_of(hosts, directory, {DOMAIN: [HOST]}, server.root_certificate) as guests,
        ):
            yield PublicServer(server, guests)
