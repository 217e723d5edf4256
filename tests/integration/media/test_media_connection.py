"""Peer connections of palaver.rtc on loopback: candidate gathering, and closing at any moment."""

import asyncio
import random

import pytest

from harness.rtc.media import LOOPBACK, count_decoders, no_tasks_left, open_sockets
from harness.suite.waiting import wait_until
from palaver.protocol.sdp import Description
from palaver.rtc import apply_description, close_connection, peer_connection
from palaver.rtc.patterns import TestPicture, TestTone


async def test_peer_connection_gathers_only_host_candidates_of_the_configured_addresses() -> None:
    pc = peer_connection(addresses=LOOPBACK)
    pc.addTransceiver("audio")
    await pc.setLocalDescription()
    candidates = [line for line in pc.localDescription.sdp.splitlines() if line.startswith("a=candidate:")]
    assert candidates
    assert all(" 127.0.0.1 " in line and line.endswith("typ host") for line in candidates)
    await close_connection(pc)


async def test_peer_connection_finishes_closing_after_the_caller_is_cancelled() -> None:
    async with no_tasks_left():
        pc = peer_connection(addresses=LOOPBACK)
        pc.addTransceiver("audio")
        await pc.setLocalDescription()
        closing = asyncio.create_task(close_connection(pc))
        await asyncio.sleep(0)
        closing.cancel()
        await asyncio.wait([closing])
        await wait_until(lambda: pc.connectionState == "closed", "the connection closes")
        await close_connection(pc)


@pytest.mark.parametrize("seed", range(12))
async def test_peer_connection_closed_while_connecting_leaks_no_tasks_sockets_or_decoders(seed: int) -> None:
    chance = random.Random(seed)
    sockets = open_sockets()
    async with no_tasks_left():
        a, b = peer_connection(addresses=LOOPBACK), peer_connection(addresses=LOOPBACK)
        a.addTransceiver(TestPicture(), "sendonly")
        a.addTransceiver(TestTone(), "sendonly")
        await a.setLocalDescription()
        await apply_description(b, Description.parse(a.localDescription.sdp), "offer")
        await b.setLocalDescription()
        await apply_description(a, Description.parse(b.localDescription.sdp), "answer")
        await asyncio.sleep(chance.random() * 0.1)  # the moment is the point
        await asyncio.gather(close_connection(a), close_connection(b))
    assert count_decoders() == 0
    await wait_until(lambda: open_sockets() <= sockets, "sockets are closed")
