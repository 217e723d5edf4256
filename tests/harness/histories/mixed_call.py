"""MixedCall: one call with every kind of client, in a cluster on simulated hosts whose nodes can fail.

| identity | program | checked by |
|---|---|---|
| otto | Palaver's Python client | sees and hears lena |
| lena | LiveKit's Python SDK | sees and hears otto and stage, sees jane |
| jane | livekit-client in Chromium, after `add_browser` | sees lena, and answers her RPC |
| stage | FFmpeg's WHIP muxer | is played |
| viewer | WHEP player made of aiortc | sees and hears stage |
| bystander | the same player, at a spare node in another region | sees and hears lena, and never loses its session |
| echo | LiveKit's Agents SDK | lena hears it repeat otto, and calls it |
| counter | `palaver.worker` | otto gets its messages |
| recorder | started by the room's owner | the files of otto and lena grow |
"""

import asyncio
import os
import signal
import ssl
import time
from collections.abc import AsyncIterator, Collection
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any, Final

import numpy as np

from harness.browsers.browser import chromium
from harness.clients.agent_worker import Caller, agent_worker
from harness.histories import failure_table as table
from harness.livekit.agent_calls import AGENT_TIMEOUT_SECONDS
from harness.livekit.agent_workers import SDK, sdk_worker
from harness.livekit.balancer import balancer
from harness.livekit.client import HERE, LiveKitClient, javascript_client, python_client
from harness.networks.host_cluster import HostCluster, HostNode, host_cluster
from harness.processes.cluster import open_room_at
from harness.processes.loop_stall import LoopStall
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.npm import installed
from harness.programs.venvs import python_with
from harness.rtc.encoder import encoder
from harness.rtc.media import Sink
from harness.rtc.video_measurements import NATIVE, without_congestion, without_ice_timeout
from harness.rtc.whip import Player, endpoint_url, player
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.auth.tokens import mint
from palaver.client import connect
from palaver.rtc.patterns import TestPicture, TestTone

FIRST_HOSTS: Final = {table.OWNER: 1, table.HOME: 2, table.MEDIA: 3}
"""Host of each role, if no node has several."""
SPARE_HOST: Final = 4
CLIENT_HOST: Final = 5
SETTINGS: Final = ("doors.livekit=true", "doors.whip=true")
"""Settings of all nodes. The table of failures describes the default timeouts, so none may be raised here."""
BLOCKED_SECONDS: Final = 5.0
COLUMNS: Final = {
    "otto": "palaver",
    "lena": "livekit",
    "jane": "livekit",
    "stage": "encoder",
    "viewer": "player",
    "echo": "agent",
    "counter": "agent",
    "recorder": "recorder",
}
"""Column of the table of failures for each participant."""


class MixedCall:
    """Call from `mixed_call`. Cause a failure with `fail`, and then call `assert_outcomes`."""

    def __init__(self, cluster: HostCluster, stack: AsyncExitStack, tls: ssl.SSLContext | None, ttl: float) -> None:
        self.cluster = cluster
        self._room = ""
        self._stack = stack
        self._tls = tls
        self._ttl = ttl
        self._addresses = (cluster.network.address(CLIENT_HOST),)
        self._spare = cluster.nodes[SPARE_HOST]
        self._failed: set[str] = set()
        """Names of the nodes that are down."""
        self._names = COLUMNS.keys() - {"jane"}
        self._livekit: dict[str, LiveKitClient] = {}
        self._ottos_events: list[str] = []
        self._ottos_sinks: dict[str, Sink] = {}
        self._before: dict[str, dict[str, object]] = {}

    # --- start ---

    async def start(self, owner: HostNode, home: HostNode, media_node: HostNode) -> None:
        enter = self._stack.enter_async_context
        self._room = await asyncio.to_thread(open_room_at, owner)
        self._proxy = await enter(balancer(home.running.url))
        self._url = self._proxy.url.replace("ws:", "wss:") if self._tls else self._proxy.url
        await enter(sdk_worker(self._url, "echo", program="echo_agent.py"))
        self._stack.enter_context(agent_worker(home.running.url))
        self.lena = self._livekit["lena"] = await enter(python_client())

        self.otto = await enter(
            connect(home.running.url, self._token("otto"), addresses=self._addresses, tls=self._tls)
        )
        await self.otto.join(self._room)
        self._caller = Caller(self.otto)
        self.otto.on("resumed", lambda event: self._ottos_events.append(event.name))
        self.otto.on("transportState", lambda event: self._ottos_events.append(event["state"]))
        for agent in ("echo", "counter"):
            await asyncio.to_thread(owner.post, f"/v1/rooms/{self._room}/agents", {"agent": agent, "metadata": "0.5"})
        await wait_until(lambda: len(self.otto.room.peers) == 2, "both agents join", AGENT_TIMEOUT_SECONDS)
        await self.otto.publish(TestPicture(160, 120, 5), source="camera")
        await self.otto.publish(TestTone(), source="microphone")
        await asyncio.to_thread(owner.post, f"/v1/rooms/{self._room}/recording")
        await self.lena.join(self._url, self._token("lena"), audioFrameMs=200)
        await self.lena.run("publish")
        self._stream = await enter(AsyncExitStack())
        await self._start_stream()
        self._bystander = await self._watch(self._stack, endpoint_url(self._spare.running, "/"), "bystander", "lena")

        self._before = await self._check_call()
        seats = await self._seats()
        assert {seats[name]["node"]["name"] for name in self._names - {"recorder"}} == {home.name}
        assert {seats[name]["mediaNode"] for name in self._names - {"counter"}} == {media_node.name}
        assert self._room in await asyncio.to_thread(owner.rooms)

    async def add_browser(self) -> None:
        enter = self._stack.enter_async_context
        jane = self._livekit["jane"] = await enter(javascript_client(await enter(chromium())))
        await jane.join(self._url, self._token("jane"), played=["lena video"])
        await jane.run("show")
        self._names.add("jane")
        self._before = await self._check_call()

    def _token(self, identity: str) -> str:
        return mint(KEY_ID, SECRET, identity=identity, room=self._room, now=time.time(), ttl_seconds=self._ttl)

    async def _start_stream(self) -> None:
        """Start the encoder and its player, in place of earlier ones."""
        await self._stream.aclose()
        url = self._url.replace("ws", "http", 1) + "/"
        ffmpeg = await self._stream.enter_async_context(
            encoder(f"{url}whip", self._token("stage"), self.cluster.directory)
        )
        self._stream.callback(ffmpeg.kill)  # its DELETE might wait for a failed node
        self._viewer = await self._watch(self._stream, url, "viewer", "stage")

    async def _watch(self, stack: AsyncExitStack, url: str, identity: str, publisher: str) -> Player:
        whep, token = f"{url}whep?publisher={publisher}", self._token(identity)
        return await stack.enter_async_context(player(whep, token, addresses=self._addresses, tls=self._tls or True))

    # --- failures ---

    async def fail(self, node: HostNode, failure: str) -> None:
        """Cause a failure, and take the node out of the load balancer, as a health check would."""
        self._failed.add(node.name)
        nearby = self.cluster.others(node, self._spare)
        self._proxy.use(*(other.running.url for other in nearby or [self._spare]))
        match failure:
            case table.KILL:
                node.running.kill()
            case table.POWER_LOSS:
                self.cluster.network.partition([node.host], {*self.cluster.nodes, CLIENT_HOST} - {node.host})
                _kill_processes(self.cluster, node.host)
            case table.STALL:
                node.process.send_signal(signal.SIGSTOP)
            case table.BLOCKED:
                with LoopStall(self.cluster.directory).of(node.process.pid):
                    await asyncio.sleep(BLOCKED_SECONDS)  # the stall itself
                await asyncio.to_thread(self.cluster.wait_until_formed)
                self._failed.remove(node.name)
            case table.DRAIN:
                await asyncio.to_thread(node.running.stop)

    async def bring_back(self, node: HostNode) -> None:
        """Continue a stalled node or start a stopped one, and wait until the node is a member again."""
        if node.process.poll() is None:
            node.process.send_signal(signal.SIGCONT)
        else:
            await asyncio.to_thread(self.cluster.launch, node.host)
        await asyncio.to_thread(self.cluster.wait_until_formed)
        self._failed.remove(node.name)

    # --- checks ---

    async def assert_outcomes(self, expected: table.Outcomes) -> None:
        """Wait until the call works again, and compare what each participant has noticed since the previous check."""
        observed = await self._recover()
        wrong = {
            name: observed[name]
            for name in self._names
            if observed[name] not in getattr(expected, COLUMNS[name]).split(" or ")
        }
        assert not wrong, f"{wrong} instead of {expected}"

    async def _recover(self) -> dict[str, str]:
        """Wait until the call works again, and return each participant's outcome. Restart a stream that has ended."""
        seats = await self._wait_for_seats(self._names - {"stage", "viewer"})
        kept = {name: table.NOTHING for name in ("stage", "viewer") if name in seats}
        if len(kept) < 2:
            await self._start_stream()
        before, self._before = self._before, await self._check_call()
        observed = {
            name: next((outcome for outcome, value in signs.items() if value != before[name][outcome]), None)
            or (table.CONTINUES if table.REPLACED in signs else table.NOTHING)
            for name, signs in self._before.items()
        }
        print("outcomes:", observed)
        assert observed["bystander"] == table.NOTHING
        # The restart of a stream must not hide that only its encoder or only its player has ended.
        return observed | (kept if len(kept) < 2 else {})

    async def _seats(self) -> dict[str, Any]:
        """Return the participants of the admin API by their names in `COLUMNS`, or none during a takeover."""
        try:
            page = await asyncio.to_thread(self._spare.get, f"/v1/rooms/{self._room}/participants")
        except AssertionError:
            return {}
        return {
            next(filter(seat["identity"].startswith, [*COLUMNS, "bystander"]), "recorder"): seat
            for seat in page["participants"]
        }

    async def _wait_for_seats(self, names: Collection[str]) -> dict[str, Any]:
        """Wait until these participants are in the room, and all in the room are connected to working nodes."""
        seats: dict[str, Any] = {}

        def is_connected(seat: dict[str, Any]) -> bool:
            has_media = all(line["state"] == "connected" for line in seat.get("lines", ()))
            return "node" in seat and has_media and not self._failed & {seat["node"]["name"], seat.get("mediaNode")}

        def pending() -> dict[str, Any]:
            absent = {name: "absent" for name in names if name not in seats}
            return absent | {name: seat for name, seat in seats.items() if not is_connected(seat)}

        async def is_complete() -> bool:
            nonlocal seats
            seats = await self._seats()
            return not pending()

        await wait_until(is_complete, lambda: f"all are connected: {pending()}", 1.5 * TIMEOUT_SECONDS, pause=0.25)
        return seats

    async def _check_call(self) -> dict[str, dict[str, object]]:
        """Wait until everybody perceives the others.

        Return each participant's possible outcomes, the gravest first, each with a value that changes when it occurs.
        """
        echo = (await self._wait_for_seats(self._names))["echo"]["identity"]
        if "jane" in self._names:
            await self._call("jane")
            await self.lena.receives("jane", "video")
            await self._livekit["jane"].receives("lena", "video")
        await self._call(echo)
        async with asyncio.TaskGroup() as checks:
            checks.create_task(self._check_otto())
            checks.create_task(self._check_lena(echo))
            checks.create_task(_check_playback("viewer", self._viewer.video, self._viewer.audio))
            checks.create_task(_check_playback("bystander", self._bystander.video, self._bystander.audio))
            checks.create_task(self._check_recording())
        seats, events = await self._wait_for_seats(self._names), self._ottos_events
        logs = {name: (await client.run("state"))["log"] for name, client in self._livekit.items()}
        peers = {name: seat["peer"] for name, seat in seats.items()}
        return {
            "otto": {
                table.REJOINS: peers["otto"],
                table.NEW_MEDIA: events.count("failed"),
                table.RESUMES: events.count("resumed"),
            },
            **{
                name: {table.REJOINS: peers[name], table.RESUMES: log.count("reconnecting")}
                for name, log in logs.items()
            },
            **{name: {table.ENDS: peers[name]} for name in ("stage", "viewer", "bystander")},
            "echo": {table.REPLACED: await self._call(echo)},
            "counter": {table.REPLACED: (await self._caller.wait_for_message(len(self._caller.messages)))["attempt"]},
            "recorder": {table.REPLACED: peers["recorder"]},
        }

    async def _call(self, identity: str) -> str:
        """Return the answer to an RPC of lena, who repeats a call that fails because one side is reconnecting."""

        async def call() -> str | None:
            with suppress(AssertionError):
                return await self.lena.run("call", identity, "hello")
            return None

        return await wait_until(call, f"{identity} answers", pause=0.5)

    async def _check_lena(self, agent: str) -> None:
        for identity in ("otto", "stage"):
            await self.lena.receives(identity, "video")
        for identity in ("otto", "stage", agent):
            await self.lena.hears(identity, frames=3)

    async def _check_otto(self) -> None:
        room = self.otto.room

        def lenas_tracks() -> dict[str, str]:
            return {track.kind: id for id, track in room.producers.items() if room.peers[track.peer].identity == "lena"}

        await wait_until(lambda: len(lenas_tracks()) == 2, "otto knows lena's tracks")
        tracks = lenas_tracks()
        for id in {*tracks.values()} - self._ottos_sinks.keys():
            self._ottos_sinks[id] = Sink((await self.otto.subscribe(id)).track)
        await _check_playback("otto", self._ottos_sinks[tracks["video"]], self._ottos_sinks[tracks["audio"]])

    async def _check_recording(self) -> None:
        def size(identity: str) -> int:
            with suppress(FileNotFoundError):  # a finished file is renamed
                return sum(file.stat().st_size for file in self.cluster.directory.glob(f"calls/**/{identity}*.webm"))
            return 0

        goals = {identity: size(identity) + 5_000 for identity in ("otto", "lena")}
        await wait_until(lambda: all(size(name) > goal for name, goal in goals.items()), "the files grow", pause=0.2)


async def _check_playback(name: str, video: Sink, audio: Sink) -> None:
    pictures, sounds = video.frames + 10, audio.frames + 10
    await wait_until(
        lambda: audio.frames > sounds and np.max(audio.last.to_ndarray()) > 1_000, f"{name} hears a tone", pause=0.1
    )
    await wait_until(lambda: video.frames > pictures, f"{name} decodes video", pause=0.1)


def _kill_processes(cluster: HostCluster, host: int) -> None:
    """Kill a node and the recorders that it has started, which would outlive it."""
    running = cluster.nodes[host].running
    running.kill()
    for pid in {entry.get("pid") for entry in running.logged("recording")} & cluster.network.pids(host):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def install_clients() -> None:
    """Install the third-party clients of the call, which takes minutes at the first time."""
    python_with(SDK)
    installed("livekit-client", HERE)


@asynccontextmanager
async def mixed_call(
    directory: Path,
    roles: Collection[str],
    *settings: str,
    blocked_roles: Collection[str] = (),
    tls: ssl.SSLContext | None = None,
    ttl: float = 3600,
) -> AsyncIterator[tuple[MixedCall, HostNode]]:
    """Run a call in which one node has all of `roles`, and each other role has a node of its own. Yield the call and that node.

    `settings` apply to all nodes, and `ttl` is the lifetime of the tokens, in seconds. Only the nodes with `blocked_roles` can
    have their event loops blocked, because such nodes cannot be forked.
    """
    install_clients()  # an installation during the call would block its clients
    shared = min(FIRST_HOSTS[role] for role in roles)
    hosts = FIRST_HOSTS | dict.fromkeys(roles, shared)
    with host_cluster(directory, 0) as cluster, ExitStack() as processes:
        for host in range(1, SPARE_HOST + 1):
            address, region = cluster.network.address(host), "far" if host == SPARE_HOST else "near"
            own = (f"media.addresses={address}", f"gateway.host={address}", f"node.region={region}")
            url = f"gateway.url={'wss' if tls else 'ws'}://{address}:7880/v1"
            every = (*SETTINGS, *settings, *own, url, f"recording.folder={directory / 'calls'}")
            media = NATIVE if host >= hosts[table.MEDIA] else ()
            cluster.flags[host] = (*media, "--port=7880", *(f"--set={setting}" for setting in every))
        prefix = ("env", *map("=".join, LoopStall(directory).environ.items()))
        cluster.prefixes = {hosts[role]: prefix for role in blocked_roles}
        cluster.start_all([*{*hosts.values()}, SPARE_HOST])
        processes.callback(lambda: [_kill_processes(cluster, host) for host in cluster.nodes])
        cluster.network.add(CLIENT_HOST)
        # A starved aiortc would report congestion, and take the late answers to its consent checks for a dead connection.
        with cluster.network.inside(CLIENT_HOST), without_congestion, without_ice_timeout:
            async with AsyncExitStack() as stack:
                call = MixedCall(cluster, stack, tls, ttl)
                await call.start(*(cluster.nodes[host] for host in hosts.values()))
                yield call, cluster.nodes[shared]
