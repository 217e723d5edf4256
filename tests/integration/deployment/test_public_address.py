"""Nodes behind NAT that learn their public addresses from coturn, with clients outside."""

import asyncio
import re
import subprocess
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest

from harness.networks.host_cluster import HostCluster, host_cluster
from harness.networks.host_network import needs_hosts
from harness.networks.nat import GATEWAY_PORT, MEDIA_PORT, OUTSIDE, ROUTER, build_nat, public_address
from harness.processes.command import run
from harness.processes.process import serving_process, write_settings
from harness.rtc.media_room import subscribe_and_wait
from harness.rtc.spanning_rooms import exchange_video, media_nodes
from harness.rtc.video_measurements import ROOM, joined_client, send_video, without_ice_timeout
from harness.services.coturn import coturn, fixed_user_options, needs_coturn
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Client, TestTone, connect
from palaver.settings.addresses import url_host

pytestmark = needs_coturn
OTHER_PORT = 31_883


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[HostCluster]:
    with host_cluster(tmp_path, 0) as cluster:
        cluster.tolerates_stalls = True
        build_nat(cluster.network, {1: MEDIA_PORT, 2: OTHER_PORT})
        yield cluster


@asynccontextmanager
async def stun_server(cluster: HostCluster, version: int = 4) -> AsyncIterator[str]:
    before = cluster.network.command(OUTSIDE)
    async with coturn(cluster.directory, host=public_address(OUTSIDE, version), before=before) as (host, port):
        yield f"stun:{url_host(host)}:{port}"


def flags(cluster: HostCluster, host: int, url: str, *more: str) -> tuple[str, ...]:
    settings = ("media.embedded=true", f"media.stun_server={url}", f"gateway.host={cluster.network.address(host)}")
    return (f"--port={GATEWAY_PORT}", *(f"--set={setting}" for setting in (*settings, *more)))


def announced(client: Client) -> list[str]:
    """Return address and port of the UDP candidates that a client has received from its media node."""
    sdp = "".join(transport.pc.remoteDescription.sdp for transport in client.media._transports)
    return [*dict.fromkeys(re.findall(r"(?i) udp \d+ (\S+ \d+) typ", sdp))]


@pytest.mark.soak  # another test here forwards video behind NAT
@needs_hosts()
@without_ice_timeout
async def test_call_from_outside_crosses_a_pipe_and_is_recorded_behind_nat(
    cluster: HostCluster, tmp_path: Path
) -> None:
    """The first node also announces its private address, as with the Helm chart. The second has another port outside."""
    network = cluster.network
    async with stun_server(cluster) as url:
        for host, setting in ((1, f"media.advertise={network.address(1)}"), (2, f"media.advertise_port={OTHER_PORT}")):
            more = (setting, f"node.region=region-{host}", f"recording.folder={tmp_path}/recordings")
            cluster.flags[host] = flags(cluster, host, url, *more)
        await asyncio.to_thread(cluster.launch_all, (1, 2))
        first, second = cluster.nodes[1], cluster.nodes[2]
        with network.inside(OUTSIDE):
            join = partial(joined_client, addresses=[public_address(OUTSIDE)])
            async with join(second, "bob") as bob, join(first, "alice") as alice:
                await exchange_video({"alice": alice, "bob": bob})
                assert await media_nodes(second) == {"alice": first.name, "bob": second.name}
                assert announced(alice) == [f"{public_address(1)} {MEDIA_PORT}", f"{network.address(1)} {MEDIA_PORT}"]
                assert announced(bob) == [f"{public_address(2)} {OTHER_PORT}"]

                microphone = await alice.publish(TestTone())
                await asyncio.to_thread(second.post, f"/v1/rooms/{ROOM}/recording", {})
                with network.inside(2):
                    async with joined_client(first, "agent", [network.address(2)]) as agent:
                        await subscribe_and_wait(agent, microphone)
                files = partial(tmp_path.glob, "recordings/*/alice*.webm")
                await wait_until(lambda: any(file.stat().st_size > 2_000 for file in files()), "alice is recorded")

        def doctor() -> str:
            with network.inside(1):
                return run("doctor", f"--state-dir={tmp_path}/1/state", f"--timeout={TIMEOUT_SECONDS}").stdout

        assert "public address" not in await asyncio.to_thread(doctor)
        rule = f"insert rule ip nat after ip saddr {network.address(1)} snat to {public_address(2)}"
        await asyncio.to_thread(subprocess.run, [*network.command(ROUTER), "nft", rule], check=True)
        report = " ".join((await asyncio.to_thread(doctor)).split())
        with network.inside(OUTSIDE):  # the node's own regular query may come before that of the doctor
            discovered = (await asyncio.to_thread(first.get, "/v1/node"))["discoveredAddresses"]
        assert (
            f"has changed from {public_address(1)} to {public_address(2)}" in report or public_address(2) in discovered
        )


@needs_hosts()
@pytest.mark.parametrize("version", [6, *for_soak(4)])
async def test_workers_behind_nat_forward_video_from_outside(
    cluster: HostCluster, tmp_path: Path, version: int
) -> None:
    network = cluster.network
    async with stun_server(cluster, version) as url:
        settings = flags(cluster, 1, url, "gateway.workers=2")
        with serving_process(tmp_path, "", *settings, before=network.command(1)) as node, network.inside(OUTSIDE):
            client = partial(connect, node.url, addresses=[public_address(OUTSIDE, version)])
            try:
                async with client(node.token("alice")) as alice, client(node.token("bob")) as bob:
                    await alice.join(ROOM)
                    await bob.join(ROOM)
                    await send_video(alice, bob)
                    assert announced(bob) == [f"{public_address(1, version)} {MEDIA_PORT}"]
            finally:
                node.stop()


@pytest.mark.parametrize("workers", [1, *for_soak(2)])
async def test_node_without_its_public_address_exits_with_a_status_that_systemd_retries(
    tmp_path: Path, workers: int
) -> None:
    async with coturn(tmp_path, "--secure-stun", *fixed_user_options()) as (host, port):
        settings = ("media.embedded=true", "media.port=0", f"media.stun_server=stun:{host}:{port}")
        command = (
            "serve",
            f"--config={write_settings(tmp_path)}",
            f"--state-dir={tmp_path}/state",
            f"--workers={workers}",
        )
        result = await asyncio.to_thread(
            run, *command, "--port=0", "--http-port=0", *(f"--set={text}" for text in settings)
        )
    assert result.returncode == 1
    assert "the server refuses it with error 401" in result.stderr
