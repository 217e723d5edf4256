"""Benchmark of a node's processor time for the set-up and the end of a direct call, with and without its TURN server on offer.

make bench-turn                  # prints the table
make bench-turn ARGS="--write"   # and puts it into docs/benchmarks/

Browsers allocate at a TURN server before they know whether they need it, so the callers are real ones: Chromium with its
default settings, behind a home router, 40 ms from the nodes.
"""

from __future__ import annotations

import asyncio
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, ExitStack, closing, redirect_stdout
from io import StringIO
from itertools import count
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

sys.path.append(str(Path(__file__).parents[1] / "tests"))

import trustme
from call_setup import thread_seconds
from loaded_node import ADMIN_API, print_progress
from page import Row, Section, check_condition, describe_origin, format_ratio, options, report
from playwright.async_api import Browser

from harness.guest_networks import HOME, Device, add_public_addresses
from harness.guests import APPLICATION, JOIN_WITH_LIVEKIT, UDP, Guest, guests_of, missing_requirement, new_profile
from harness.host_network import HostNetwork
from harness.nat import public_address
from harness.process import NodeProcess, serving_process
from harness.settings import KEY_ID, SECRET
from harness.tls import certificate
from palaver.signaling.tokens import mint

ROUNDS: Final = 8
BAR: Final = 1.15
"""Maximum ratio between the processor times with and without the TURN server."""
HEAD: Final = ("CPU of a node for a call of two", "with TURN", "without", "ratio")
SETTLE_SECONDS: Final = 0.2
"""Time in which the node sees the end of all connections."""

LOAD_PALAVER: Final = """async (server) => {
    globalThis.palaver = await import(`https://${server}/palaver.js`);
    globalThis.media = await import(`https://${server}/palaver-media.js`);
}"""
JOIN_WITH_PALAVER: Final = """async (url, token, kind) => {
    const client = new palaver.Palaver(`${url}/v1`);
    const stream = await navigator.mediaDevices.getUserMedia({ audio: true, video: true });
    await client.join({ token, call: kind });
    const call = media.callOf(client);
    call.start();
    await call.publish({ microphone: stream.getAudioTracks()[0], camera: stream.getVideoTracks()[0] });
    globalThis.room = { disconnect: () => (call.close(), client.leave()) };
}"""
WAIT_FOR_AUDIO_PACKETS: Final = """async () => {
    const receives = async (pc) => [...(await pc.getStats()).values()].some(({ type, kind, packetsReceived }) =>
        type === "inbound-rtp" && kind === "audio" && packetsReceived > 0);
    const connected = () => kept.filter(({ connectionState }) => connectionState === "connected");
    while (!(await Promise.all(connected().map(receives))).includes(true)) await new Promise((done) => setTimeout(done, 20));
}"""


class Client(NamedTuple):
    label: str
    load: Callable[[Guest, str], Awaitable[None]]
    """Opens a page with the client's scripts. The second argument is the name of the node."""
    join: str
    """JavaScript function that joins and publishes. Its arguments are the node's URL, a token and `call`."""
    call: str = "node"


async def load_palaver(guest: Guest, server: str) -> None:
    await guest.open_application()
    await guest.call(LOAD_PALAVER, server)


CLIENTS: Final = (
    Client("through the SFU, Palaver's client", load_palaver, JOIN_WITH_PALAVER),
    Client("through the SFU, `livekit-client`", lambda guest, _server: guest.load_livekit(), JOIN_WITH_LIVEKIT),
    Client("peer to peer", load_palaver, JOIN_WITH_PALAVER, "p2p"),
)
NAMES: Final = {1: "turn.example.org", 2: "plain.example.org"}
"""Name of each node by host. Only the first node runs its TURN server."""

_rooms = count()


def start_node(stack: ExitStack, hosts: HostNetwork, host: int, directory: Path, authority: trustme.CA) -> NodeProcess:
    directory.mkdir()
    hosts.add(host)
    add_public_addresses(hosts, host)
    settings = {
        "gateway.host": "::",
        "gateway.url": f"wss://{NAMES[host]}/v1",
        **{f"gateway.{name}": file for name, file in certificate(directory, authority, NAMES[host]).items()},
        "gateway.origins": APPLICATION,
        "media.embedded": "true",
        "media.advertise": public_address(host),
        "doors.livekit": "true",
        "turn.enabled": str(host == 1).lower(),
    }
    flags = [part for name, value in settings.items() for part in ("--set", f"{name}={value}")]
    process = serving_process(directory, "", "--port", "443", *ADMIN_API, *flags, before=hosts.command(host))
    return stack.enter_context(process)


async def measure_call(
    nodes: Mapping[str, NodeProcess], server: str, client: Client, device: Device, browser: Browser
) -> float:
    """Return the CPU time of the node `server` from the first join until both callers have received audio and left, in seconds.

    The time that the other node has used meanwhile is subtracted, as the cost of being idle.
    """
    room = f"call-{next(_rooms)}"

    def read_seconds() -> float:
        return sum((1 if name == server else -1) * sum(thread_seconds(node)) for name, node in nodes.items())

    async with new_profile("Anna", device, browser) as anna, new_profile("Ben", device, browser) as ben:

        async def join(guest: Guest) -> None:
            token = mint(KEY_ID, SECRET, identity=guest.name, room=room, now=time.time())
            await guest.call(client.join, f"wss://{server}", token, client.call)
            await guest.call(WAIT_FOR_AUDIO_PACKETS)
            await guest.wait_for_path(UDP)

        await asyncio.gather(client.load(anna, server), client.load(ben, server))
        before = read_seconds()
        await asyncio.gather(join(anna), join(ben))
        await asyncio.gather(*(guest.call("() => room.disconnect()") for guest in (anna, ben)))
        await asyncio.sleep(SETTLE_SECONDS)
        return read_seconds() - before


async def measure(directory: Path, rounds: int) -> list[Row]:
    authority, root = trustme.CA(), directory / "root.pem"
    authority.cert_pem.write_to_path(root)
    async with AsyncExitStack() as stack:
        hosts = stack.enter_context(closing(HostNetwork()))
        processes = stack.enter_context(ExitStack())
        nodes = {name: start_node(processes, hosts, host, directory / name, authority) for host, name in NAMES.items()}
        names = {name: [host] for host, name in NAMES.items()}
        guests = await stack.enter_async_context(guests_of(hosts, directory, names, root))
        device, browser = await stack.enter_async_context(guests.running_chromium(HOME))
        rows = []
        for client in CLIENTS:
            print_progress(client.label)
            _warm_up, *pairs = [
                [await measure_call(nodes, name, client, device, browser) for name in nodes] for _ in range(1 + rounds)
            ]
            rows.append(compare(client, pairs))
        with redirect_stdout(StringIO()):  # the end of the logs matters only after a failure
            processes.close()
        return rows


def compare(client: Client, pairs: list[list[float]]) -> Row:
    """Return the row for pairs of times with and without the TURN server."""
    ratios = [with_turn / without for with_turn, without in pairs]
    times = (f"{median(seconds) * 1000:.1f} ms" for seconds in zip(*pairs, strict=True))
    ratio = median(ratios)
    return Row(
        client.label, *times, format_ratio(ratio, (min(ratios), max(ratios))), check_condition(f"≤ {BAR}", ratio <= BAR)
    )


def main() -> int:
    chosen = options(
        "Measure what the offer of the TURN server adds to a node's processor time for a direct call."
    ).parse_args()
    if problem := missing_requirement():
        print(f"Skipped: {problem}")
        return 0
    with tempfile.TemporaryDirectory() as folder:
        rows = asyncio.run(measure(Path(folder), 1 if chosen.quick else ROUNDS))
    return report(Section("turn-setup", describe_origin("bench-turn"), rows, head=HEAD), chosen)


if __name__ == "__main__":
    sys.exit(main())
