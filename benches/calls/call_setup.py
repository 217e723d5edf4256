"""Benchmark of a node's processor time for filling a call, and of the wait that this causes in another room.

make bench-calls                                            # prints the table
make bench-calls ARGS="--earlier ../old/.venv/bin/python"   # compares with the node of another checkout
make bench-calls ARGS="--sizes 50 100 --protocols palaver --wait-size 0"
"""

import asyncio
import multiprocessing
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, redirect_stdout
from functools import partial
from io import StringIO
from itertools import count
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Final, NamedTuple

from benches.common.gateway_tls import issue_certificate
from benches.common.loaded_node import ADMIN_API, print_progress
from benches.common.page import Check, check_bars, options, print_results
from benches.common.ratio import Ratio, format_ratio
from benches.program import WorkMissing
from harness.clients.raw_client import connected_client
from harness.processes.process import NodeProcess, serving_process
from harness.rtc.scripted_calls import CallerFactory, CallFailed, LiveKitCaller, PalaverCaller, scripted_call
from harness.rtc.video_measurements import NATIVE

PROTOCOLS: Final = {
    "palaver": "Palaver's protocol",
    "livekit": "LiveKit's, one connection",
    "livekit-two": "LiveKit's, two connections",
}
SIZES: Final = (2, 4, 25)
WAIT_SIZE: Final = 50
"""Size of the meeting that fills while another room's wait is measured."""
PEOPLE_PER_ROW: Final = 40
"""Number of people over whose calls the median of a row is taken. A larger call is filled once."""
PROBE_SECONDS: Final = 0.01
"""Pause between two requests in the other room."""
HEAD: Final = ("", "total", "event loop", "media thread", "offers", "SDP", "earlier node", "ratio")
BARS: Final = {(25, "palaver"): (0.2, 0.05), (25, "livekit"): (0.3, 0.05), (25, "livekit-two"): (0.3, 0.05)}
"""Bar and goal for the ratio of the CPU time to that of release 0.3.0, by size of the call and protocol."""

_rooms = count()


class Cost(NamedTuple):
    """Cost of filling one call. Times are CPU time in seconds."""

    loop: float
    media: float
    """Time of all threads except the event loop."""
    offers: int
    sdp_bytes: int

    @property
    def total(self) -> float:
        return self.loop + self.media


class CallRow(NamedTuple):
    cells: Sequence[str]
    check: Check = Check()
    is_published: bool = True


class MeasuredNode(NamedTuple):
    process: NodeProcess
    version: str
    authority: str
    """Certificate of the issuer of the node's certificate, in PEM."""

    def caller(self, protocol: str) -> CallerFactory:
        """Return the scripted client of a protocol. Palaver's client behaves like that of the node's release."""
        if protocol == "palaver":
            is_frugal = self.version not in ("0.3.0", "0.4.0")
            return partial(PalaverCaller, gathers=self.version != "0.3.0", is_frugal=is_frugal)
        return partial(LiveKitCaller, has_subscriber=protocol == "livekit-two")


@contextmanager
def measured_node(python: str = sys.executable) -> Iterator[MeasuredNode]:
    """Run a node with TLS and its default limits, after one call by each protocol has loaded its code."""
    asked = [python, "-c", "import palaver; print(palaver.__version__)"]
    version = subprocess.check_output(asked, text=True).strip()
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        certificate = issue_certificate(stack)
        flags = (*NATIVE, *ADMIN_API, *certificate.flags, "--set", "doors.livekit=true")
        process = stack.enter_context(serving_process(Path(folder), "", *flags, python=python))
        node = MeasuredNode(process, version, certificate.authority.decode())
        for protocol in PROTOCOLS:
            fill(node, protocol, 2)
        yield node
        with redirect_stdout(StringIO()):  # the end of the log matters only after a failure
            stack.close()


def thread_seconds(node: NodeProcess) -> tuple[float, float]:
    """Return the CPU time of a node's event loop and of its other threads so far, in seconds."""
    # /proc/PID/stat counts in steps of 10 ms, which is too coarse for a small call.
    files = Path(f"/proc/{node.process.pid}/task").glob("*/schedstat")
    seconds = {int(file.parent.name): int(file.read_text().split()[0]) / 1e9 for file in files}
    return seconds.pop(node.process.pid), sum(seconds.values())


def fill(node: MeasuredNode, protocol: str, size: int, on_full: Callable[[], None] = lambda: None) -> Cost:
    """Fill a new call, and return its cost without the departures. Raise CallFailed unless everybody receives all tracks."""

    async def run() -> Cost:
        tls = ssl.create_default_context(cadata=node.authority)
        async with scripted_call(node.process.url, f"call-{next(_rooms)}", tls) as call:
            loop_before, media_before = thread_seconds(node.process)
            await call.fill(node.caller(protocol), size)
            loop, media = thread_seconds(node.process)
            on_full()
            return Cost(loop - loop_before, media - media_before, call.offers, call.sdp_bytes)

    return asyncio.run(run())


def probe(url: str, authority: str, token: str, parent: Connection) -> None:
    """Send small requests in a room until the parent sends a message, and reply with the longest round trip in seconds."""

    async def run() -> float:
        async with connected_client(url, ssl=ssl.create_default_context(cadata=authority)) as client:
            await client.call("join", room="other", token=token)
            parent.send(None)
            longest = 0.0
            while not parent.poll(PROBE_SECONDS):
                began = time.perf_counter()
                await client.call("roomInfo")
                longest = max(longest, time.perf_counter() - began)
            await client.call("leave")
            return longest

    parent.send(asyncio.run(run()))


def longest_wait(node: MeasuredNode, protocol: str, size: int) -> float:
    """Return the longest round trip in another room while a call fills, in seconds. Raise CallFailed."""
    # In this process, the requests would also wait for the scripted clients.
    ours, theirs = multiprocessing.Pipe()
    arguments = (node.process.url, node.authority, node.process.token("probe"), theirs)
    process = multiprocessing.get_context("spawn").Process(target=probe, args=arguments)
    process.start()
    theirs.close()
    try:
        ours.recv()
        fill(node, protocol, size, on_full=lambda: ours.send(None))
        seconds: float = ours.recv()
        return seconds
    finally:
        process.kill()
        process.join()


def in_turns[T](
    nodes: Sequence[MeasuredNode], rounds: int, measure: Callable[[MeasuredNode], T]
) -> list[list[T] | str]:
    """Measure the nodes in turns. Return the results of each node, or the reason why a call failed there."""
    results: list[list[T] | str] = [[] for _ in nodes]
    for _ in range(rounds):
        for index, node in enumerate(nodes):
            if isinstance(own := results[index], list):
                try:
                    own.append(measure(node))
                except CallFailed as error:
                    results[index] = f"failed: {error}"
    return results


def format_ms(seconds: float) -> str:
    return f"{seconds * 1000:,.0f} ms"


def cost_row(nodes: Sequence[MeasuredNode], protocol: str, size: int, rounds: int) -> CallRow:
    what = f"CPU for a call of {size}: {PROTOCOLS[protocol]}"
    print_progress(what)
    costs, *others = in_turns(nodes, rounds, lambda node: fill(node, protocol, size))
    if isinstance(costs, str):
        raise WorkMissing(f"{what}: {costs}")

    def middle(costs: list[Cost]) -> Cost:
        return sorted(costs, key=lambda cost: cost.total)[len(costs) // 2]

    cost = middle(costs)
    times = map(format_ms, (cost.total, cost.loop, cost.media))
    cells = (what, *times, f"{cost.offers:,}", f"{cost.sdp_bytes / 1e6:.2f} MB")
    if not others or isinstance(others[0], str):
        return CallRow((*cells, "".join(map(str, others)), ""))
    earlier = middle(others[0])
    ratio = Ratio([own.total for own in costs], [other.total for other in others[0]])
    baseline = f"{format_ms(earlier.loop)} + {format_ms(earlier.media)}, {earlier.offers:,} offers"
    bars = BARS.get((size, protocol)) if nodes[1].version == "0.3.0" else None
    return CallRow((*cells, f"{nodes[1].version}: {baseline}", str(ratio)), check_bars(ratio.value, bars))


def wait_row(nodes: Sequence[MeasuredNode], protocol: str, size: int) -> CallRow:
    what = f"longest wait of another room while a call of {size} fills: {PROTOCOLS[protocol]}"
    print_progress(what)
    waits, *others = in_turns(nodes, 1, lambda node: longest_wait(node, protocol, size))
    if isinstance(waits, str):
        raise WorkMissing(f"{what}: {waits}")
    cells = (what, format_ms(waits[0]), "", "", "", "")
    if not others or isinstance(others[0], str):
        return CallRow((*cells, "".join(map(str, others)), ""))
    return CallRow((*cells, f"{nodes[1].version}: {format_ms(others[0][0])}", format_ratio(waits[0] / others[0][0])))


def main() -> int:
    parser = options(
        "Measure a node's processor time for filling calls in which everybody sends and receives.", has_table=False
    )
    parser.add_argument("--earlier", metavar="PYTHON", help="Python of another checkout, whose node takes turns")
    parser.add_argument("--sizes", type=int, nargs="*", metavar="PEOPLE", help=f"sizes of the calls (default: {SIZES})")
    parser.add_argument("--protocols", nargs="+", choices=PROTOCOLS, help="the first is used for the other room's wait")
    parser.add_argument("--wait-size", type=int, metavar="PEOPLE", help=f"default: {WAIT_SIZE}; 0 leaves the wait out")
    chosen = parser.parse_args()
    sizes, wait_size = (SIZES[:2], 4) if chosen.quick else (SIZES, WAIT_SIZE)
    protocols = chosen.protocols or [*PROTOCOLS]
    with ExitStack() as stack:
        nodes = [stack.enter_context(measured_node(python)) for python in (sys.executable, chosen.earlier) if python]
        rows = [
            cost_row(nodes, protocol, size, 1 if chosen.quick else max(1, PEOPLE_PER_ROW // size))
            for size in (sizes if chosen.sizes is None else chosen.sizes)
            for protocol in protocols
        ]
        if chosen.wait_size != 0:
            rows.append(wait_row(nodes, protocols[0], chosen.wait_size or wait_size))
    return print_results(rows, chosen, HEAD)


if __name__ == "__main__":
    sys.exit(main())
