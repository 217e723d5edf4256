"""Calls through the built-in TURN server continue at another node of a cluster."""

from pathlib import Path

import pytest
import trustme

from harness.browsers.guests import TURN_TLS, guests_of, needs_guests, wait_for_mutual_media
from harness.networks.guest_networks import HOME, ONLY_TLS_443, add_public_addresses
from harness.networks.host_cluster import host_cluster
from harness.networks.nat import public_address
from harness.processes.cluster import open_room_at
from harness.services.tls import certificate

pytestmark = [needs_guests(), pytest.mark.default_timeouts, pytest.mark.shaped_link]

NAMES = {1: "one.example.org", 2: "two.example.org"}
"""Name of each node by host."""


def node_flags(host: int, call: str, tls: dict[str, str]) -> tuple[str, ...]:
    settings = {
        "gateway.host": "::",
        "gateway.url": f"wss://{NAMES[host]}/v1",
        "gateway.origins": "https://*.example.org",
        **{f"gateway.{name}": file for name, file in tls.items()},
        "http.demo": "true",
        "media.embedded": "true",
        "media.advertise": public_address(host),
        "rooms.call": call,
        "turn.enabled": "true",
    }
    return "--port", "443", *(part for name, value in settings.items() for part in ("--set", f"{name}={value}"))


@pytest.mark.soak  # test_turn_cluster.py kills the node of a relayed call
@pytest.mark.parametrize("call", ["node", "p2p"])
async def test_a_relayed_call_continues_after_its_node_is_killed(tmp_path: Path, call: str) -> None:
    """The killed node has Ben's WebSocket and TURN allocations, and owns the room."""
    authority, root = trustme.CA(), tmp_path / "root.pem"
    authority.cert_pem.write_to_path(root)
    tls = certificate(tmp_path, authority, "*.example.org")
    with host_cluster(tmp_path, 0, {host: node_flags(host, call, tls) for host in NAMES}) as cluster:
        for host in NAMES:
            cluster.network.add(host)
            add_public_addresses(cluster.network, host)
        cluster.launch_all([*NAMES])
        async with (
            guests_of(cluster.network, tmp_path, {name: [host] for host, name in NAMES.items()}, root) as guests,
            guests.with_chromium("Anna", HOME) as anna,
            guests.with_chromium("Ben", ONLY_TLS_443) as ben,
        ):
            killed = cluster.nodes[1]
            code = killed.post(f"/v1/rooms/{open_room_at(killed)}/invitations")["code"]
            await ben.follow_invitation(f"https://{NAMES[1]}/#{code}")
            await anna.follow_invitation(f"https://{NAMES[2]}/#{code}")
            await wait_for_mutual_media(anna, ben)
            await ben.wait_for_path(TURN_TLS)
            killed.running.kill()
            await wait_for_mutual_media(anna, ben)
            await ben.wait_for_path(TURN_TLS)
