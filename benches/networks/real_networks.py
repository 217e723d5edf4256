"""Benchmark of video and audio over networks with a long delay, packet loss or low bandwidth, and over changing networks.

    make bench-networks                                      # prints the rows of the manual
    make bench-networks ARGS=--write                         # and puts them into docs/benchmarks/
    make bench-networks ARGS="--only poor,events"            # all rows of both tables, in half an hour
    make bench-networks ARGS="--only drop,door --runs 1"     # one call of one row and column

The table `poor` compares clients and servers on lossy and congested links; poor_networks.py describes it. For the table `events`,
Chromium runs the meeting page on two hosts of their own (network namespaces), as the sender and as the viewer. The viewer's
link has the delay and rate that a row names. Further rows measure a single distant browser, the Python client in a new
network, calls in a partitioned cluster, and calls whose media node falls silent.
The program needs root, `ip`, `nft`, a C compiler, Chromium, Go and npm. The production cluster also needs systemd and nginx.
"""

import argparse
import asyncio
import shutil
import statistics
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import redirect_stdout
from functools import partial
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from benches.common.loaded_node import print_progress
from benches.common.page import Row, Section, describe_origin, options, report, row_with_verdict
from benches.networks import poor_networks
from benches.program import WorkMissing
from harness.browsers.browser import Participant
from harness.browsers.distant_browser import distant_browser
from harness.browsers.shaped_call import (
    SENDER,
    TEXT_SCREEN,
    VIEWER,
    Frames,
    ShapedCall,
    missing_requirement,
    record_frames,
    shaped_call,
    video,
)
from harness.browsers.silent_media_node import CallOnHosts, call_on_hosts
from harness.browsers.steady_tone import listen, longest_pause, wait_for_sound
from harness.browsers.still_screen import STILL_SCREEN, wait_until_sharp
from harness.clients import moving_client
from harness.deployment.machine import missing_for_machines
from harness.deployment.production_call import lose_machine
from harness.deployment.production_site import prepared_site
from harness.histories.failover_calls import calls_on_both_sides, room_on_hosts
from harness.rtc.video_measurements import longest_freeze, send_video

SETTLE_SECONDS: Final = 10.0
"""Time that the bandwidth estimate has to settle before a measurement, in seconds."""
QUICK_SCALE: Final = 0.1
"""Factor for the durations of the measurements in a call with `--quick`."""

RUNS: Final = 3
"""Number of calls of which a pause of the audio is the median."""
LOSS_SECONDS: Final = 600.0

# Presses "Join", and returns the milliseconds until a frame of another participant's camera is shown.
_JOIN: Final = """async (selector) => {
    const begin = performance.now();
    document.querySelector("#join").click();
    for (;;) {
        const video = document.querySelector(selector);
        if (video) {
            await new Promise((done) => video.requestVideoFrameCallback(done));
            return performance.now() - begin;
        }
        await new Promise((done) => requestAnimationFrame(done));
    }
}"""


async def watch_video(viewer: Participant, selector: str, seconds: float, scale: float) -> Frames:
    """Record a video for `scale * seconds`. Raise WorkMissing if the last quarter of a full measurement has no frame.

    A freeze that outlasts the measurement would be reported as too short.
    """
    seen = await record_frames(viewer, selector, scale * seconds)
    if scale == 1 and not any(at > seen.end - seconds / 4 for at, _ in seen.shown):
        raise WorkMissing(f"{selector} showed no frame in the last {seconds / 4:g} s")
    return seen


async def distant_join(call: ShapedCall, scale: float) -> list[Row]:
    await (await call.join(SENDER, "ada")).wait_until_connected(1)
    call.link.shape(round_trip_ms=150)
    viewer = await call.join(VIEWER, "ben", auto=False)
    await viewer.page.wait_for_load_state("networkidle")
    seconds = await viewer.page.evaluate(_JOIN, video("ada")) / 1000
    return [
        row_with_verdict("150 ms round trip: from “Join” to the first video frame, seconds", seconds, ".2f", 1.5, 1.2)
    ]


async def longer_route(call: ShapedCall, scale: float) -> list[Row]:
    _, viewer = await call.begin()
    await asyncio.sleep(scale * SETTLE_SECONDS)
    watched = asyncio.create_task(watch_video(viewer, video("ada"), 20, scale))
    await asyncio.sleep(scale * 2)
    call.link.shape(round_trip_ms=300)
    seen = await watched
    return [
        row_with_verdict("150 ms more delay during a call: longest freeze, seconds", seen.longest_gap, ".2f", 1.0, 0.5),
        row_with_verdict("… time with a smaller video, seconds", seen.small_seconds, ".1f", 5, 3),
    ]


async def new_network(call: ShapedCall, scale: float) -> list[Row]:
    _, viewer = await call.begin()
    watched = asyncio.create_task(watch_video(viewer, video("ada"), 30, scale))
    await asyncio.sleep(scale * 2)
    call.network.change_address(VIEWER)
    seen = await watched
    return [row_with_verdict("Change of network: time without video, seconds", seen.longest_gap, ".1f", 3, 2)]


async def shared_screen(call: ShapedCall, scale: float) -> list[Row]:
    sender, viewer = await call.begin(TEXT_SCREEN)
    await sender.click("screen")
    await viewer.page.wait_for_selector(video("ada", "screen"))
    await asyncio.sleep(scale * SETTLE_SECONDS)
    seen = await watch_video(viewer, video("ada", "screen"), 10, scale)
    lines = seen.shown[-1][1] if seen.shown else 0
    return [row_with_verdict(f"Shared screen of text, {lines} lines: frames per second", seen.rate, ".1f", 10, 12)]


async def narrow_line(call: ShapedCall, scale: float) -> list[Row]:
    sender, viewer = await call.begin(TEXT_SCREEN)
    await sender.click("screen")
    await viewer.page.wait_for_selector(video("ada", "screen"))
    call.link.shape(kbit=500, round_trip_ms=40)
    await asyncio.sleep(scale * SETTLE_SECONDS)
    both = await asyncio.gather(*(watch_video(viewer, video("ada", kind), 40, scale) for kind in ("screen", "tile")))
    names = (
        "Screen and camera on 500 kbit/s: longest freeze of the screen, seconds",
        "… longest freeze of the camera, seconds",
    )
    return [row_with_verdict(name, seen.longest_gap, ".1f", 3, 2) for name, seen in zip(names, both, strict=True)]


async def late_joiner(call: ShapedCall, scale: float) -> list[Row]:
    sender = await call.join(SENDER, "ada", STILL_SCREEN)
    await sender.wait_until_connected(1)
    await sender.click("screen")
    await asyncio.sleep(scale * SETTLE_SECONDS)
    seconds = await wait_until_sharp(await call.join(VIEWER, "ben"), "ada")
    return [
        row_with_verdict("Late joiner: from the connection to a sharp still screen, seconds", seconds, ".2f", 1, 0.5)
    ]


async def chromium_handshake(folder: Path) -> list[Row]:
    with distant_browser(folder) as distant:
        round_trips = await distant.connect_chromium(300)
    return [row_with_verdict("300 ms round trip: ICE and DTLS in Chromium, round trips", round_trips, ".1f", 4.5, 3.5)]


async def firefox_handshake(folder: Path) -> list[Row]:
    what = "300 ms round trip: ICE and DTLS in Firefox, round trips"
    if shutil.which("firefox-esr") is None:
        return [Row(what, "not measured: needs Firefox")]
    with distant_browser(folder) as distant:
        return [row_with_verdict(what, await distant.connect_firefox(300), ".1f", 4.5, 3.5)]


async def page_load(folder: Path) -> list[Row]:
    """Measure the load of the meeting page. TCP, the HTML and a script beyond TCP's first window take four round trips."""
    rows = []
    for language in ("en", "de"):
        (folder / language).mkdir()
        with distant_browser(folder / language) as distant:
            async with distant.guest(language) as page:
                round_trips = await distant.open_invitation(page, 600)
        what = f"600 ms round trip: from an invitation to the name field (`{language}`), round trips"
        rows.append(row_with_verdict(what, round_trips, ".1f", 7, 5))
    return rows


async def moving_python_client(folder: Path) -> list[Row]:
    rows = []
    for role, start_call in (
        ("sender", partial(moving_client.call_over_node, moving_host=moving_client.ROBOT)),
        ("receiver", partial(moving_client.call_over_node, moving_host=moving_client.VIEWER)),
        ("peer", moving_client.peer_to_peer_call),
    ):
        (folder / role).mkdir()
        async with start_call(folder / role) as (_, move):
            began = time.monotonic()
            await move()
            seconds = time.monotonic() - began
        what = f"Change of network, Python client as {role}: time without video, seconds"
        rows.append(row_with_verdict(what, seconds, ".1f", 2, 1))
    return rows


async def cut_link(folder: Path) -> list[Row]:
    async with (
        room_on_hosts(folder) as room,
        room.join(room.media_node, "alice") as alice,
        room.join(room.third_node, "bob") as bob,
    ):
        sink = await send_video(alice, bob)
        room.cut_owner_from_media_node()
        freeze = await longest_freeze(sink)
    return [row_with_verdict("Link between owner and media node cut: longest freeze, seconds", freeze, ".2f", 1, 0.5)]


async def partition(folder: Path) -> list[Row]:
    rows = []
    async with room_on_hosts(folder) as room, calls_on_both_sides(room) as (sinks, _, _):
        for what, change in (
            ("Owner partitioned from all other nodes: longest freeze on either side, seconds", room.isolate_owner),
            ("… longest freeze when the partition ends, seconds", room.cluster.network.remove_faults),
        ):
            change()
            freezes = await asyncio.gather(*(longest_freeze(sink, 90) for sink in sinks))
            rows.append(row_with_verdict(what, max(freezes), ".2f", 2, 1))
    return rows


async def median_pause(folder: Path, fault: Callable[[CallOnHosts], None]) -> float:
    """Return for how long a listener hears nothing after a fault of the node that has the call's media and WebSockets."""
    pauses: list[float] = []
    for run in range(2 * RUNS):
        (folder / str(run)).mkdir()
        async with call_on_hosts(folder / str(run)) as call:
            if call.media_node is not call.home:  # the node was busy, and the fault would be an easier one
                continue
            await listen(call.ben, "ada")
            await longest_pause(call.ben)
            fault(call)
            await wait_for_sound(call.ben)
            pauses.append(await longest_pause(call.ben))
        print_progress(f"pause of the audio: {pauses[-1]:.2f} s")
        if len(pauses) == RUNS:
            return statistics.median(pauses)
    raise WorkMissing("too few calls had their media at their home")


async def lost_public_network(folder: Path) -> list[Row]:
    seconds = await median_pause(folder, CallOnHosts.cut_public_network)
    return [
        row_with_verdict("Media node loses its public network: pause of the audio, seconds", seconds, ".2f", 2, 0.6)
    ]


async def silent_machine(folder: Path) -> list[Row]:
    seconds = await median_pause(folder, CallOnHosts.silence_machine)
    return [
        row_with_verdict("Media node is lost, but not the owner: pause of the audio, seconds", seconds, ".1f", 1, 0.6)
    ]


async def production_pauses(folder: Path, *, has_proxy: bool) -> list[float]:
    """Return the pauses of `RUNS` calls whose room, WebSockets and media were all on the machine that fell silent.

    Each call gets a new cluster, because a member that fails repeatedly is avoided for a minute.
    """
    pauses: list[float] = []
    for run in range(2 * RUNS):
        room = f"call-{has_proxy:d}-{run}"
        async with prepared_site(folder / room) as site, site.browser() as browser:
            await site.install()
            loss = await lose_machine(site, browser, room, has_proxy=has_proxy)
        print_progress(f"pause of the audio: {loss.pause:.2f} s{'' if loss.had_whole_call else ' (not counted)'}")
        if loss.had_whole_call:
            pauses.append(loss.pause)
        if len(pauses) == RUNS:
            return pauses
    raise WorkMissing("too few calls were on a single machine")


async def production_machine(folder: Path) -> list[Row]:
    labels = {
        False: "Production cluster loses a call's machine: pause of the audio, seconds",
        True: "… if the pages also used that machine's nginx",
    }
    if missing := missing_for_machines():
        return [Row(labels[False], f"not measured: {missing}")]
    rows = []
    for has_proxy, label in labels.items():
        pauses = await production_pauses(folder, has_proxy=has_proxy)
        spread = f" ({min(pauses):.1f} to {max(pauses):.1f})"
        rows.append(row_with_verdict(label, statistics.median(pauses), ".1f", 3, 2, spread))
    return rows


async def needless_moves(folder: Path) -> list[Row]:
    """Count the moves on a lossy link. For a third of the time each, both microphones are on, one is, and none is."""
    async with call_on_hosts(folder, is_shaped=True) as call:
        assert call.link is not None
        for seed, end in enumerate(("near", "far")):
            call.link.shape_towards(end, delay_ms=20, loss=15, burst_ms=20, seed=seed)
        for person in (call.ben, call.ada, call.ada):
            await asyncio.sleep(LOSS_SECONDS / 3)
            await person.click("microphone")
        moves = await call.moves()
        await listen(call.ben, "ada")  # the call has survived
    return [row_with_verdict("15 % loss in bursts for ten minutes: moves to another media node", moves, ".0f", 0, 0)]


CALL_ROWS: Final[dict[str, Callable[[ShapedCall, float], Awaitable[list[Row]]]]] = {
    "join": distant_join,
    "delay": longer_route,
    "network": new_network,
    "screen": shared_screen,
    "narrow": narrow_line,
    "late": late_joiner,
}
"""Measurements in a call between two browsers. Their second argument is a factor for their durations."""
OTHER_ROWS: Final[dict[str, Callable[[Path], Awaitable[list[Row]]]]] = {
    "chromium": chromium_handshake,
    "firefox": firefox_handshake,
    "page": page_load,
    "python": moving_python_client,
    "cut": cut_link,
    "partition": partition,
    "public": lost_public_network,
    "production": production_machine,
    "silent": silent_machine,
    "needless": needless_moves,
}
ROWS: Final = (*CALL_ROWS, *OTHER_ROWS)
PUBLISHED_ROWS: Final = ["network", "production", "silent"]
TABLES: Final = {"poor": tuple(poor_networks.SCENARIOS), "events": ROWS}


async def measure(name: str, scale: float) -> list[Row]:
    with redirect_stdout(StringIO()), TemporaryDirectory() as folder:  # hides what the nodes print at their end
        if name in OTHER_ROWS:
            return await OTHER_ROWS[name](Path(folder))
        async with shaped_call(Path(folder)) as call:
            return await CALL_ROWS[name](call, scale)


def parse_selection(text: str) -> list[str]:
    """Return the rows and columns that the value of `--only` names. Raise ArgumentTypeError for an unknown name."""
    names = [name for word in text.split(",") for name in TABLES.get(word, (word,))]
    if unknown := set(names) - {*ROWS, *poor_networks.SCENARIOS, *poor_networks.COLUMNS}:
        raise argparse.ArgumentTypeError(f"no table, row or column is named {', '.join(sorted(unknown))}")
    return names


def report_events(names: Sequence[str], chosen: argparse.Namespace) -> int:
    """Measure and report these rows of the table `events`, and return the exit status."""
    rows = []
    for name in names:
        for row in asyncio.run(measure(name, QUICK_SCALE if chosen.quick else 1.0)):
            print_progress(" | ".join(row.cells))
            rows.append(row)
    section = Section("networks", describe_origin("bench-networks"), rows)
    return report(section, chosen, is_complete=names == PUBLISHED_ROWS)


def main() -> int:
    parser = options("Measure calls over long, lossy, slow and changing networks.")
    tables = "; ".join(f"{table} ({', '.join(rows)})" for table, rows in TABLES.items())
    parser.add_argument(
        "--only",
        type=parse_selection,
        default=[],
        metavar="NAME,…",
        help=f"tables or their rows: {tables}; columns of poor: {', '.join(poor_networks.COLUMNS)}",
    )
    poor_networks.add_options(parser)
    chosen = parser.parse_args()
    if missing := missing_requirement():
        sys.exit(f"bench-networks: {missing}")
    columns = [name for name in poor_networks.COLUMNS if name in chosen.only]
    rows = set(chosen.only) - set(columns) or {*poor_networks.PUBLISHED_SCENARIOS, *(() if columns else PUBLISHED_ROWS)}
    status = 0
    if scenarios := [name for name in poor_networks.SCENARIOS if name in rows]:
        status = poor_networks.report_calls(scenarios, columns, QUICK_SCALE if chosen.quick else 1.0, chosen)
    if events := [name for name in ROWS if name in rows]:
        events_status = report_events(events, chosen)
        status = status or events_status
    return status


if __name__ == "__main__":
    sys.exit(main())
