"""Benchmark of rooms whose media use nodes in several regions: traffic between nodes, a killed node, and delay.

    make bench-regions                       # some minutes; prints the table
    make bench-regions ARGS="--only delay"   # one part
    make bench-regions ARGS="--earlier"      # with a node of the last release in each cluster

Nodes and clients run on hosts of their own (network namespaces). The program needs root, `ip`, `nft`, a C compiler and Chromium.
"""

import asyncio
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, closing, redirect_stdout
from functools import partial
from io import StringIO
from itertools import combinations, pairwise
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

from playwright.async_api import Browser

from benches.common.loaded_node import print_progress
from benches.common.page import ROOT, Row, options, print_results
from benches.common.ratio import format_ratio
from benches.media.media_callers import Callers
from benches.media.media_doors import PalaverSignaling
from benches.media.media_floor import AUDIO_PACKETS_PER_SECOND, FRAMES, packets_per_frame
from benches.program import WorkMissing, require_arrival
from harness.browsers.browser import Participant, join_link, participant
from harness.browsers.shaped_call import chromium_on_host, missing_requirement, video
from harness.networks.host_cluster import HostCluster, HostNode
from harness.networks.host_network import HostNetwork
from harness.releases.earlier_release import chosen_release, earlier_python
from palaver.client import Client, Event, connect

MEDIA_PORT: Final = 7883
EARLIER_HOST, CLIENT_HOST, DISTANT_CLIENT_HOST, CAMERA_HOST = 4, 5, 6, 7

THREE_REGIONS: Final = {1: "europe", 2: "america", 3: "asia"}
"""Region of each node, by host."""
PUBLISHER_HOME: Final = 1
"""Host of the publisher's node. The publisher's media come from `CAMERA_HOST`, so that they can be counted apart."""
VIEWERS_PER_NODE: Final = 10
VIDEO_BITRATE: Final = 500_000
"""Bitrate of a video without simulcast, in bits per second."""
TRACKS: Final = {"video": "video of 500 kbit/s", "audio": "audio of 32 kbit/s"}
"""Description of each measured track, by the callers' name for its kind."""

NEAR_HOST, DISTANT_HOST = 1, 2
TWO_REGIONS: Final = {NEAR_HOST: "europe", DISTANT_HOST: "america"}
ROUND_TRIP_MS: Final = 150
LOSS_PERCENT: Final = 2
CAMERA_FPS: Final = 20

SETTLE_SECONDS: Final = 3.0
"""Time for key frames, bandwidth estimates and jitter buffers before a measurement, in seconds."""
MEASURE_SECONDS: Final = 8.0
QUICK_MEASURE_SECONDS: Final = 2.0
MESSAGE_INTERVAL_SECONDS: Final = 0.25

# Replaces the camera with a canvas that shows the low 16 bits of the time in ms, as black and white bars. The moving text below
# the bars gives the encoder some work.
_CLOCK_CAMERA: Final = f"""navigator.mediaDevices.getUserMedia = async () => {{
    const canvas = Object.assign(document.createElement("canvas"), {{ width: 320, height: 180 }});
    const context = canvas.getContext("2d", {{ alpha: false }});
    setInterval(() => {{
        const now = Date.now();
        for (let bit = 0; bit < 16; bit++) {{
            context.fillStyle = (now >> bit) & 1 ? "white" : "black";
            context.fillRect(20 * bit, 0, 20, 180);
        }}
        context.fillStyle = "gray";
        context.font = "30px monospace";
        context.fillText(now, (now / 20) % 100, 160);
    }}, {1000 / CAMERA_FPS});
    return canvas.captureStream();
}};
MediaStreamTrack.prototype.applyConstraints = async () => {{}};"""
# Watches the video of a `_CLOCK_CAMERA` for some seconds. Returns the time and the age of each shown frame, in ms.
_FRAME_AGES: Final = """async ([selector, seconds]) => {
    const video = document.querySelector(selector);
    const context = new OffscreenCanvas(160, 90).getContext("2d", { willReadFrequently: true });
    const frames = [];
    const begin = Date.now();
    const read = () => {
        const now = Date.now();
        if (now > begin + 1000 * seconds) return;
        context.drawImage(video, 0, 0, 160, 90);
        const { data } = context.getImageData(0, 20, 160, 1);
        let drawn = 0;
        for (let bit = 0; bit < 16; bit++) drawn |= (data[4 * (10 * bit + 5)] > 127) << bit;
        frames.push([now - begin, (now - drawn) & 0xffff]);
        video.requestVideoFrameCallback(read);
    };
    video.requestVideoFrameCallback(read);
    await new Promise((done) => setTimeout(done, 1000 * seconds));
    return frames;
}"""

Rows = list[Row]


class Setup(NamedTuple):
    """Resources of one part of the benchmark."""

    folder: Path
    network: HostNetwork
    callers: Path
    """Program of the native media clients."""
    earlier: Path | None
    """Interpreter of the last release, if a node of that release joins the cluster."""
    is_quick: bool

    @property
    def seconds(self) -> float:
        """Duration of one measurement."""
        return QUICK_MEASURE_SECONDS if self.is_quick else MEASURE_SECONDS


@asynccontextmanager
async def regional_cluster(setup: Setup, regions: Mapping[int, str]) -> AsyncIterator[HostCluster]:
    """Run a node on each of these existing hosts. New sockets and processes of this thread are on `CLIENT_HOST`.

    A node of the last release is in the region of host 1.
    """
    network = setup.network
    with ExitStack() as stack:
        cluster = HostCluster(setup.folder, network, stack)
        if setup.earlier is not None:
            network.add(EARLIER_HOST)
            cluster.pythons[EARLIER_HOST] = setup.earlier
            regions = {**regions, EARLIER_HOST: regions[1]}
        for host, region in regions.items():
            address = network.address(host)
            settings = (
                *(f"node.region={region}", f"gateway.host={address}", f"http.host={address}", "http.demo=true"),
                *(
                    "media.embedded=true",
                    "media.engine=native",
                    f"media.addresses={address}",
                    f"media.port={MEDIA_PORT}",
                ),
            )
            cluster.flags[host] = tuple(word for setting in settings for word in ("--set", setting))
        cluster.launch_all([*regions])
        stack.enter_context(network.inside(CLIENT_HOST))
        yield cluster


@asynccontextmanager
async def joined(node: HostNode, room: str, identity: str) -> AsyncIterator[Client]:
    """Join a room without media during the block."""
    async with connect(node.running.url, node.running.token(identity)) as client:
        await client.join(room)
        yield client


@asynccontextmanager
async def chat_with_earlier_node(cluster: HostCluster, room: str, rows: Rows) -> AsyncIterator[None]:
    """Send numbered messages to a client of the node of the last release during the block, and add a row with the result.

    Do nothing in a cluster without such a node.
    """
    if EARLIER_HOST not in cluster.nodes:
        yield
        return
    async with (
        joined(cluster.nodes[1], room, "writer") as writer,
        joined(cluster.nodes[EARLIER_HOST], room, "reader") as reader,
    ):
        received: list[int] = []
        reader.on("message", lambda event: received.append(event["data"]))
        sent: list[int] = []
        ended = asyncio.Event()

        async def write() -> None:
            while not ended.is_set():
                await writer.say(len(sent))
                sent.append(len(sent))
                await asyncio.sleep(MESSAGE_INTERVAL_SECONDS)

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(write())
            yield
            ended.set()
        await reader.call("roomInfo")  # the reply follows all earlier events
        rows.append(
            Row("… messages that a client of the last release misses", f"{len({*sent} - {*received})} of {len(sent)}")
        )


def media_nodes(node: HostNode, room: str) -> dict[str, str]:
    """Return the name of each participant's media node by identity. Participants without media are left out."""
    participants = node.get(f"/v1/rooms/{room}/participants")["participants"]
    return {entry["identity"]: entry["mediaNode"] for entry in participants if "mediaNode" in entry}


class Broadcast:
    """Room with one publisher at `PUBLISHER_HOME`, and viewers at each node of `THREE_REGIONS`."""

    def __init__(self, cluster: HostCluster, callers: Callers, room: str) -> None:
        self._cluster = cluster
        self.room = room
        self.callers = callers
        hosts = [host for _ in range(VIEWERS_PER_NODE) for host in THREE_REGIONS]
        self.viewers = {2 * person + 1: host for person, host in enumerate(hosts, 1)}
        """Host of each viewer's node, by caller."""
        self.failed_at: list[int] = []
        """Host of the client's node for each transport that was reported as failed."""

    async def start(self, stack: AsyncExitStack, camera: Callers, kind: str) -> None:
        """Connect the viewers, and let `camera` publish a track. The participants leave when `stack` closes."""

        async def join(callers: Callers, caller: int, host: int) -> PalaverSignaling:
            node = self._cluster.nodes[host].running
            signaling = PalaverSignaling(stack, callers, node.url, node.process.pid, node.token, self.room)
            (await signaling.participant(caller)).on("transportState", partial(self._note_failure, host))
            return signaling

        await (await join(camera, 0, PUBLISHER_HOME)).send(0, kind)
        for caller, host in self.viewers.items():
            await (await join(self.callers, caller, host)).receive(caller)
        await camera.wait_for_connections(1)
        await self.callers.wait_for_connections(len(self.viewers))
        camera.ask("send", VIDEO_BITRATE)
        await asyncio.sleep(SETTLE_SECONDS)

    def require_track(self, kind: str, setup: Setup) -> None:
        """Raise WorkMissing unless all viewers have received the track for one measurement since the callers' last report."""
        packets = self.callers.report()
        rate = FRAMES * packets_per_frame(VIDEO_BITRATE) if kind == "video" else AUDIO_PACKETS_PER_SECOND
        expected = rate * setup.seconds * len(self.viewers)
        require_arrival(f"{kind} packets", packets.got + packets.voices, expected, is_strict=not setup.is_quick)

    def viewers_at_own_node(self) -> int:
        """Return the number of viewers whose media node is the node of their WebSocket."""
        nodes = self._cluster.nodes
        used = media_nodes(nodes[PUBLISHER_HOME], self.room)
        return sum(used[f"person-{caller // 2}"] == nodes[host].name for caller, host in self.viewers.items())

    def _note_failure(self, host: int, event: Event) -> None:
        if event["state"] == "failed":
            self.failed_at.append(host)


@asynccontextmanager
async def broadcast(setup: Setup, cluster: HostCluster, kind: str, owner: int) -> AsyncIterator[Broadcast]:
    """Run a broadcast of one track in a room that is opened at the node on host `owner`."""
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(joined(cluster.nodes[owner], kind, "opener"))
        viewers = stack.enter_context(Callers(setup.callers, setup.network.address(CLIENT_HOST)))
        with setup.network.inside(CAMERA_HOST):
            camera = stack.enter_context(Callers(setup.callers, setup.network.address(CAMERA_HOST)))
        running = Broadcast(cluster, viewers, kind)
        await running.start(stack, camera, kind)
        yield running


async def measure_traffic(setup: Setup) -> Rows:
    """Compare the bytes between two nodes, in both directions, with the bytes that the publisher sends to its node."""
    network, rows = setup.network, Rows()
    for host in (*THREE_REGIONS, CAMERA_HOST):
        network.add_shaped(host)  # for exact counts; the links have no delay
    network.add(CLIENT_HOST)
    network.count_udp(MEDIA_PORT)
    async with regional_cluster(setup, THREE_REGIONS) as cluster:
        for kind, description in TRACKS.items():
            async with (
                broadcast(setup, cluster, kind, PUBLISHER_HOME) as running,
                chat_with_earlier_node(cluster, running.room, rows),
            ):
                running.callers.report()
                before = network.udp_bytes()
                await asyncio.sleep(setup.seconds)
                counted = network.udp_bytes() - before
                running.require_track(kind, setup)
                between = max(
                    counted[one, other] + counted[other, one] for one, other in combinations(THREE_REGIONS, 2)
                )
                if not (published := counted[CAMERA_HOST, PUBLISHER_HOME]):
                    raise WorkMissing("the publisher's media did not reach its own node, which may have been full")
                ratio = between / published
                rows += [
                    Row(
                        f"30 viewers at three nodes, {description}: bytes between two nodes ÷ the track",
                        format_ratio(ratio),
                    ),
                    Row(
                        "… viewers who use their own node", f"{running.viewers_at_own_node()} of {len(running.viewers)}"
                    ),
                ]
    return rows


async def measure_killed_node(setup: Setup, *, kills_owner: bool) -> Rows:
    """Kill a node that has only viewers, and watch the video of the viewers at the two other nodes."""
    rows, victim = Rows(), 3
    for host in (*THREE_REGIONS, CLIENT_HOST, CAMERA_HOST):
        setup.network.add(host)
    async with (
        regional_cluster(setup, THREE_REGIONS) as cluster,
        broadcast(setup, cluster, "video", victim if kills_owner else 2) as running,
        chat_with_earlier_node(cluster, running.room, rows),
    ):
        assert (running.room in cluster.nodes[victim].rooms()) == kills_owner, (
            "a room belongs to the region that opens it"
        )
        assert running.viewers_at_own_node() == len(running.viewers), "every node has viewers"
        survivors = [caller for caller, host in running.viewers.items() if host != victim]
        for caller in survivors:
            running.callers.ask("narrow", caller, 0)  # resets the statistics
        cluster.nodes[victim].process.kill()
        await asyncio.sleep(setup.seconds)
        videos = await asyncio.gather(*map(running.callers.watch_resumed, survivors))
        missed, shown = sum(video.missed for video in videos), sum(video.frames for video in videos)
        failed = sum(host != victim for host in running.failed_at)
        what = "The media node that owns the room" if kills_owner else "One of three media nodes"
        rows += [
            Row(f"{what} is killed: transports that fail at the other nodes", f"{failed} of {len(survivors) + 1}"),
            Row("… frames that their viewers lose", f"{missed} of {missed + shown:,}"),
            Row("… longest freeze", f"{max(video.freeze for video in videos):.2f} s"),
        ]
    return rows


class Playback(NamedTuple):
    """Quality of a video as a viewer sees it."""

    delay_ms: float
    """Median time from drawing a frame at the sender to showing the frame at the viewer."""
    frames_per_second: float
    longest_freeze_seconds: float


async def watch(viewer: Participant, identity: str, seconds: float) -> Playback:
    """Watch a participant's camera for some seconds."""
    frames = await viewer.page.evaluate(_FRAME_AGES, [video(identity), seconds])
    times = [0, *(time for time, _ in frames), 1000 * seconds]
    freeze_ms = max(later - earlier for earlier, later in pairwise(times))
    return Playback(median(age for _, age in frames), len(frames) / seconds, freeze_ms / 1000)


@asynccontextmanager
async def meeting(room: str, people: Mapping[str, tuple[Browser, HostNode]]) -> AsyncIterator[Participant]:
    """Let people join on the meeting page one after the other. Yield the last one, who sees all others."""
    async with AsyncExitStack() as stack:
        for count, (identity, (browser, node)) in enumerate(people.items(), 1):
            link = join_link(node.http, node.running.token(identity), room)
            page = participant(browser, link, identity, camera=_CLOCK_CAMERA, viewport={"width": 640, "height": 480})
            person = await stack.enter_async_context(page)
            await person.wait_until_connected(count)
        for identity in [*people][:-1]:
            await person.wait_for_video(identity)
        await asyncio.sleep(SETTLE_SECONDS)
        yield person


async def measure_delay(setup: Setup) -> Rows:
    """Measure what Cleo sees of Ben in her own region, and of Ada, who opens the room: first nearby, then in the other region."""
    network, rows = setup.network, Rows()
    link = network.add_distant_site(DISTANT_HOST, DISTANT_CLIENT_HOST)
    link.shape(round_trip_ms=ROUND_TRIP_MS)
    for host in (*TWO_REGIONS, CLIENT_HOST, DISTANT_CLIENT_HOST):
        network.add(host)
    async with regional_cluster(setup, TWO_REGIONS) as cluster, AsyncExitStack() as stack:

        async def start_browser(host: int, node: HostNode) -> tuple[Browser, HostNode]:
            secure = f"--unsafely-treat-insecure-origin-as-secure={node.http}"
            return await stack.enter_async_context(chromium_on_host(network, host, setup.folder, secure)), node

        near_node, distant_node = cluster.nodes[NEAR_HOST], cluster.nodes[DISTANT_HOST]
        near = await start_browser(CLIENT_HOST, near_node)
        distant = await start_browser(DISTANT_CLIENT_HOST, distant_node)
        regional, spanning = "regional", "spanning"
        async with meeting(regional, {"ada": near, "ben": near, "cleo": near}) as cleo:
            baseline, _ = await asyncio.gather(watch(cleo, "ben", setup.seconds), watch(cleo, "ada", setup.seconds))
        async with (
            meeting(spanning, {"ada": distant, "ben": near, "cleo": near}) as cleo,
            chat_with_earlier_node(cluster, spanning, rows),
        ):
            assert spanning in distant_node.rooms(), "a room belongs to the region that opens it"
            used = media_nodes(distant_node, spanning)
            assert used == {"ada": distant_node.name, "ben": near_node.name, "cleo": near_node.name}, used
            within, across = await asyncio.gather(watch(cleo, "ben", setup.seconds), watch(cleo, "ada", setup.seconds))
            link.shape(round_trip_ms=ROUND_TRIP_MS, loss=LOSS_PERCENT)
            lossy = await watch(cleo, "ada", 2 * setup.seconds)
            rows += [
                Row(
                    f"Two regions, {ROUND_TRIP_MS} ms round trip: delay within a region",
                    f"{within.delay_ms:.0f} ms",
                    f"one region: {baseline.delay_ms:.0f} ms",
                    format_ratio(within.delay_ms / baseline.delay_ms),
                ),
                Row("… video within the region: delay, frames per second, longest freeze", describe(within)),
                Row("… video across the regions", describe(across)),
                Row(f"… video across the regions with {LOSS_PERCENT} % loss", describe(lossy)),
            ]
    return rows


def describe(playback: Playback) -> str:
    return f"{playback.delay_ms:.0f} ms, {playback.frames_per_second:.1f}, {playback.longest_freeze_seconds:.2f} s"


PARTS: Final[dict[str, Callable[[Setup], Awaitable[Rows]]]] = {
    "traffic": measure_traffic,
    "kill": partial(measure_killed_node, kills_owner=False),
    "kill-owner": partial(measure_killed_node, kills_owner=True),
    "delay": measure_delay,
}


def measure(part: str, callers: Path, earlier: Path | None, is_quick: bool) -> Rows:
    """Run one part on new hosts. The logs of the nodes are only shown if the part fails."""
    logs = StringIO()
    try:
        with redirect_stdout(logs), TemporaryDirectory() as folder, closing(HostNetwork()) as network:
            return asyncio.run(PARTS[part](Setup(Path(folder), network, callers, earlier, is_quick)))
    except Exception:
        print(logs.getvalue(), file=sys.stderr)
        raise


def main() -> int:
    parser = options("Measure rooms whose media use nodes in several regions.", has_table=False)
    parser.add_argument("--only", choices=PARTS, help="measure one part of the table")
    parser.add_argument(
        "--earlier", action="store_true", help="add a node of the last release, which the first run builds"
    )
    parser.add_argument(
        "--callers", type=Path, default=ROOT / "target/release/palaver-callers", help="program of the media clients"
    )
    chosen = parser.parse_args()
    if missing := missing_requirement():
        sys.exit(f"bench-regions: {missing}")
    earlier = earlier_python(chosen_release(), is_optimized=True) if chosen.earlier else None
    rows = []
    for part in [chosen.only] if chosen.only else PARTS:
        for row in measure(part, chosen.callers, earlier, chosen.quick):
            print_progress(" | ".join(row.cells))
            rows.append(row)
    return print_results(rows, chosen)


if __name__ == "__main__":
    sys.exit(main())
