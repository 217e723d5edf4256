"""Guests in all kinds of networks hear each other at a server that was set up by docs/one-server.md.

Anna is at home, and Ben is in the network of the test.
"""

import asyncio
import re
import subprocess
from collections.abc import AsyncIterator
from typing import NamedTuple

import pytest
import pytest_asyncio

from harness.browsers.firefox import needs_firefox
from harness.browsers.guests import TCP, TURN_TLS, TURN_UDP, UDP, Guest, needs_guests, wait_for_mutual_media
from harness.clients.raw_client import connected_client
from harness.deployment.one_server import DOMAIN, check_operation, needs_one_server
from harness.deployment.public_server import HOST, KINDS, LIVEKIT, PEER_TO_PEER, SFU, PublicServer, public_server
from harness.networks import guest_networks as networks
from harness.networks.nat import public_address
from harness.services.coturn import needs_coturn
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until

pytestmark = [*needs_one_server(), needs_guests(), pytest.mark.shaped_link]


class Case(NamedTuple):
    network: networks.Network
    path_to_sfu: str
    """Path of Ben's media in a call through the SFU."""
    path_to_peer: str
    """Path of Ben's media in a peer-to-peer call."""
    annas_network: networks.Network = networks.HOME
    moves: bool = False
    """Whether Ben moves to a mobile network during the call."""


CASES = {
    "home routers": Case(networks.HOME, UDP, UDP),
    "symmetric NAT": Case(networks.SYMMETRIC_NAT, UDP, TURN_UDP, annas_network=networks.SYMMETRIC_NAT),
    "UDP blocked": Case(networks.NO_UDP, TCP, TURN_TLS),
    "only TCP 443": Case(networks.ONLY_TCP_443, TURN_TLS, TURN_TLS),
    "only TLS on 443": Case(networks.ONLY_TLS_443, TURN_TLS, TURN_TLS),
    "CONNECT proxy": Case(networks.CONNECT_PROXY, TURN_TLS, TURN_TLS),
    "IPv6 only": Case(networks.ONLY_IPV6, UDP, TURN_UDP),
    "MTU 1280": Case(networks.SMALL_MTU, UDP, UDP),
    "Wi-Fi to mobile": Case(networks.HOME, UDP, TURN_UDP, moves=True),
}
IN_CI = {("only TLS on 443", SFU), ("symmetric NAT", PEER_TO_PEER), ("CONNECT proxy", LIVEKIT)}

# A changed page, which stays in a call as long as its packets arrive.
NEVER_HANG_UP = """() => {
    Object.getPrototypeOf(RTCPeerConnection).prototype.close = () => {};
    globalThis.connection = kept.find(({ connectionState }) => connectionState === "connected");
}"""


@pytest_asyncio.fixture(scope="module", loop_scope="package")
async def public(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[PublicServer]:
    async with public_server(tmp_path_factory.mktemp("public")) as public:
        yield public


async def check_call(public: PublicServer, case: Case, kind: str, anna: Guest, ben: Guest) -> None:
    """Check that both guests hear and see each other, and that Ben's media take the best path that his network allows."""
    room = await public.start_call(kind, anna, ben)
    await wait_for_mutual_media(anna, ben)
    if case.moves:
        public.guests.internet.move_to_mobile_network(ben.device)
        await wait_for_mutual_media(anna, ben)
    assert (await public.server.ask(f"/v1/rooms/{room}"))["call"] == ("p2p" if kind == PEER_TO_PEER else "node")
    await ben.wait_for_path(case.path_to_peer if kind == PEER_TO_PEER else case.path_to_sfu)


@pytest.mark.parametrize(
    ("network", "kind"),
    [
        pytest.param(network, kind, marks=() if (network, kind) in IN_CI else pytest.mark.soak)
        for network in CASES
        for kind in KINDS
    ],
)
async def test_guests_with_chromium_hear_each_other(public: PublicServer, network: str, kind: str) -> None:
    case = CASES[network]
    async with (
        public.guests.with_chromium("Anna", case.annas_network) as anna,
        public.guests.with_chromium("Ben", case.network) as ben,
    ):
        await check_call(public, case, kind, anna, ben)


@needs_firefox
@pytest.mark.soak
@pytest.mark.parametrize("kind", [SFU, PEER_TO_PEER])
@pytest.mark.parametrize("network", ["only TLS on 443", "symmetric NAT"])
async def test_guests_with_firefox_and_chromium_hear_each_other(public: PublicServer, network: str, kind: str) -> None:
    case = CASES[network]
    async with (
        public.guests.with_chromium("Anna", case.annas_network) as anna,
        public.guests.with_firefox("Ben", case.network) as ben,
    ):
        await check_call(public, case, kind, anna, ben)


@pytest.mark.soak
async def test_a_kick_ends_relayed_peer_to_peer_media_even_if_no_page_hangs_up(public: PublicServer) -> None:
    async with (
        public.guests.with_chromium("Anna", networks.HOME) as anna,
        public.guests.with_chromium("Ben", networks.ONLY_TLS_443) as ben,
    ):
        room = await public.start_call(PEER_TO_PEER, anna, ben)
        await wait_for_mutual_media(anna, ben)
        for guest in (anna, ben):
            await guest.call(NEVER_HANG_UP)
        participants = (await public.server.ask(f"/v1/rooms/{room}/participants"))["participants"]
        (peer,) = (participant["peer"] for participant in participants if participant["name"] == "Ben")
        assert "error" not in await public.server.ask(f"/v1/rooms/{room}/kick", "POST", {"peer": peer})
        for guest in (anna, ben):
            await wait_until(lambda guest=guest: guest.call("() => connection.connectionState === 'failed'"))


@needs_coturn
@pytest.mark.soak
@pytest.mark.parametrize(
    ("network", "options"),
    [
        pytest.param(networks.SYMMETRIC_NAT, (), id="UDP"),
        pytest.param(networks.ONLY_TLS_443, ("-t", "-S"), id="TLS"),
    ],
)
async def test_coturns_client_exchanges_messages_between_its_allocations(
    public: PublicServer, network: networks.Network, options: tuple[str, ...]
) -> None:
    token = (await public.server.palaver("token --room coturn --identity carl")).strip()
    trust = public.server.pebble.client_context()
    internet = public.guests.internet
    with internet.device(network) as device, internet.hosts.inside(device.host):
        async with connected_client(f"wss://{public_address(HOST)}/v1", ssl=trust, server_hostname=DOMAIN) as client:
            (server,) = (await client.call("join", room="coturn", token=token))["iceServers"]
            user = ("-u", server["username"], "-w", server["credential"])
            command = [*device.command, "turnutils_uclient", *options, *user, "-y", "-p", "443", public_address(HOST)]
            output = await asyncio.to_thread(subprocess.check_output, command, text=True, timeout=TIMEOUT_SECONDS)
    sent, received = re.findall(r"tot_send_msgs=(\d+), tot_recv_msgs=(\d+)", output)[-1]
    assert int(sent) == int(received) > 0, output


async def test_the_other_commands_of_the_page_work_after_the_calls(public: PublicServer) -> None:
    await check_operation(public.server)
