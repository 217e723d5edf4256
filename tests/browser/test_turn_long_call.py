"""Long calls through the built-in TURN server, at a server that was set up by docs/one-server.md.

The environment variable `TEST_CALL_MINUTES` shortens the calls.
"""

import asyncio
import os
import time
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from harness.browsers.guests import TURN_TLS, TURN_UDP, Guest, needs_guests, wait_for_mutual_media
from harness.deployment.one_server import needs_one_server
from harness.deployment.public_server import PEER_TO_PEER, SFU, public_server
from harness.networks.guest_networks import HOME, ONLY_TLS_443, SYMMETRIC_NAT

pytestmark = [*needs_one_server(), needs_guests(), pytest.mark.soak, pytest.mark.shaped_link]

CALL_SECONDS = 60 * float(os.environ.get("TEST_CALL_MINUTES", "15"))
"""Duration of the calls. Permissions of TURN expire after 5 minutes, and allocations and channels after 10 (RFC 8656)."""
CHECK_PAUSE_SECONDS = 5

# An ICE restart changes the user name, and a replaced connection adds one.
ICE_USERS = """() => kept.filter(({ connectionState }) => connectionState !== "closed")
    .map((pc) => pc.localDescription?.sdp.match(/^a=ice-ufrag:.*/m)[0])"""


@pytest.mark.timeout(CALL_SECONDS + 300)
async def test_relayed_calls_last_through_a_renewal_of_the_certificate_without_reconnecting(tmp_path: Path) -> None:
    """The first certificate expires during the calls, so a guest who joins at the end needs a renewed one."""
    async with AsyncExitStack() as stack:
        public = await stack.enter_async_context(public_server(tmp_path, validity_seconds=int(CALL_SECONDS)))

        async def guest(name: str, network=ONLY_TLS_443) -> Guest:
            return await stack.enter_async_context(public.guests.with_chromium(name, network))

        guests = anna, ben, cleo, dan = [
            await guest("Anna", HOME),
            await guest("Ben"),
            await guest("Cleo", SYMMETRIC_NAT),
            await guest("Dan"),
        ]
        room = await public.start_call(SFU, anna, ben)
        await public.start_call(PEER_TO_PEER, cleo, dan)
        await wait_for_mutual_media(*guests)
        for relayed, path in ((ben, TURN_TLS), (cleo, TURN_UDP), (dan, TURN_TLS)):
            await relayed.wait_for_path(path)
        ice_users = [await guest.call(ICE_USERS) for guest in guests]
        orders = public.server.pebble.count_orders()

        end = time.monotonic() + CALL_SECONDS
        while time.monotonic() < end:
            await asyncio.sleep(CHECK_PAUSE_SECONDS)
            await wait_for_mutual_media(*guests)
            assert [await guest.call(ICE_USERS) for guest in guests] == ice_users

        assert public.server.pebble.count_orders() > orders
        latecomer = await guest("Eve")
        await latecomer.follow_invitation((await public.server.palaver(f"invite {room}")).strip())
        await latecomer.wait_for_media()
