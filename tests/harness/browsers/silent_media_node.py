"""A call between two pages in Chromium, in a cluster on simulated hosts whose media node can fall silent."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import NamedTuple

from harness.browsers.browser import Participant, join_link, participant
from harness.browsers.shaped_call import chromium_on_host
from harness.browsers.steady_tone import TONE
from harness.histories.failover_calls import CLIENT_HOST, media_flags, moves, owners
from harness.networks.host_cluster import HostCluster, HostNode, host_cluster
from harness.networks.shaped_link import ShapedLink
from harness.rtc.spanning_rooms import media_nodes
from harness.rtc.video_measurements import ROOM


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
            return await stack.enter_async_context(participant(browser, address, name, camera=TONE))

        ada, ben = await join("ada"), await join("ben")
        for listener, speaker in ((ada, "ben"), (ben, "ada")):
            await listener.tile(speaker).wait_for()
            await listener.wait_for_audio(speaker)
        (name,) = {*(await media_nodes(owner)).values()}
        yield CallOnHosts(
            cluster, owner, home, next(node for node in cluster.alive if node.name == name), ada, ben, link
        )
