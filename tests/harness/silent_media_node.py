"""A call between two pages in Chromium, in a cluster on simulated hosts whose media node can fall silent."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Final, NamedTuple

from harness.browser import Participant, join_link, participant
from harness.failover_calls import CLIENT_HOST, media_flags, moves, owners
from harness.host_cluster import HostCluster, HostNode, host_cluster
from harness.shaped_call import chromium_on_host
from harness.shaped_link import ShapedLink
from harness.spanning_rooms import media_nodes
from harness.video_measurements import ROOM

# A steady tone as the microphone, and no camera.
_TONE: Final = """navigator.mediaDevices.getUserMedia = async ({ audio }) => {
    if (!audio) throw new DOMException("none", "NotFoundError");
    const context = new AudioContext();
    const [tone, microphone] = [context.createOscillator(), context.createMediaStreamDestination()];
    tone.connect(microphone);
    tone.start();
    return microphone.stream;
};"""
# Listens to the audio track that the tile of a participant has at each moment. `heard` has the times of sound, in ms.
_LISTEN: Final = """(identity) => {
    const context = new AudioContext();
    const analyser = Object.assign(context.createAnalyser(), { fftSize: 256 });
    const samples = new Float32Array(analyser.fftSize);
    let playing, source;
    globalThis.heard = [];
    setInterval(() => {
        const track = document.querySelector(`.tile[data-identity=${identity}] video`)?.srcObject?.getAudioTracks()[0];
        if (track !== playing) {
            source?.disconnect();
            source = track && context.createMediaStreamSource(new MediaStream([track]));
            source?.connect(analyser);
        }
        playing = track;
        analyser.getFloatTimeDomainData(samples);
        if (track && samples.some((value) => Math.abs(value) > 0.05)) heard.push(performance.now());
    }, 10);
}"""
_LONGEST_PAUSE: Final = "Math.max(...heard.slice(1).map((at, index) => at - heard[index])) / 1000"


class CallOnHosts(NamedTuple):
    """Ada and Ben, who hear each other."""

    cluster: HostCluster
    owner: HostNode
    home: HostNode
    media_node: HostNode
    ada: Participant
    ben: Participant
    link: ShapedLink | None
    """Link of the host with both pages, if it is shaped."""

    def cut_public_network(self) -> None:
        self.cluster.network.isolate(self.media_node.host, CLIENT_HOST)

    def silence_machine(self) -> None:
        self.cluster.network.partition(
            [self.media_node.host], {*self.cluster.nodes, CLIENT_HOST} - {self.media_node.host}
        )

    async def listen(self) -> None:
        """Start to record when Ben hears Ada, and wait for the first second of sound."""
        await self.ben.page.evaluate(_LISTEN, "ada")
        await self.wait_for_sound()

    async def wait_for_sound(self) -> None:
        count = await self.ben.page.evaluate("heard.length")
        await self.ben.page.wait_for_function(f"() => heard.length > {count + 100}", polling=100)

    async def longest_pause(self) -> float:
        """Return the longest time without sound since the previous call, in seconds."""
        return float(await self.ben.page.evaluate(f"[{_LONGEST_PAUSE}, heard = heard.slice(-1)][0]"))

    async def wait_until_moved(self) -> None:
        while self.media_node.name in (await media_nodes(self.owner)).values():
            await asyncio.sleep(0.1)

    async def moves(self) -> int:
        return await asyncio.to_thread(moves, self.cluster, self.owner)


@asynccontextmanager
async def call_on_hosts(directory: Path, *, is_shaped: bool = False) -> AsyncIterator[CallOnHosts]:
    """Start three nodes and the call. The pages' home is not the owner, and unless it is busy, it is their media node, too."""
    page_flags = ("--set", "http.host=0.0.0.0", "--set", "http.demo=true", "--set", "gateway.origins=*")
    async with AsyncExitStack() as stack:
        flags = {host: (*media_flags(host), *page_flags) for host in (1, 2, 3)}
        cluster = stack.enter_context(host_cluster(directory, 3, flags))
        network = cluster.network
        link = network.add_shaped(CLIENT_HOST) if is_shaped else None
        if link is None:
            network.add(CLIENT_HOST)
        await asyncio.to_thread(cluster.nodes[1].post, f"/v1/rooms/{ROOM}/open", {"waitS": 300})
        (owner,) = await asyncio.to_thread(owners, cluster)
        home = cluster.others(owner)[0]
        page = f"http://{network.address(home.host)}:{home.running.http.rpartition(':')[2]}"
        secure = f"--unsafely-treat-insecure-origin-as-secure={page}"
        browser = await stack.enter_async_context(chromium_on_host(network, CLIENT_HOST, directory, secure))

        async def join(name: str) -> Participant:
            address = join_link(page, home.running.token(name), ROOM)
            return await stack.enter_async_context(participant(browser, address, name, camera=_TONE))

        ada, ben = await join("ada"), await join("ben")
        for listener, speaker in ((ada, "ben"), (ben, "ada")):
            await listener.tile(speaker).wait_for()
            await listener.wait_for_audio(speaker)
        (name,) = {*(await media_nodes(owner)).values()}
        yield CallOnHosts(
            cluster, owner, home, next(node for node in cluster.alive if node.name == name), ada, ben, link
        )
