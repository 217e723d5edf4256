"""Soak test of recordings: short calls are recorded into SeaweedFS by the shipped systemd unit, through faults.

    make soak-recordings            # 200 calls
    make soak-recordings CALLS=30

Each accepted recording must end with one event, and play from the store. Only the event can excuse sound that is missing. In the
end, no media file may remain on the disk. The test needs root, systemd, nftables and `weed`.
The program exits with 1 and prints the reasons if a check failed. It then keeps the node's log.
"""

import argparse
import asyncio
import compileall
import io
import itertools
import os
import re
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, closing, redirect_stdout, suppress
from dataclasses import dataclass, field
from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple

sys.path.insert(0, str(Path(__file__).parent.parent))

import aiohttp
from av.error import FFmpegError
from botocore.exceptions import ClientError
from livekit import api

from harness.apps.webhook_receiver import WebhookReceiver, webhook_receiver
from harness.clients.operator import ADMIN_TOKEN
from harness.deployment.machine import PYTHON, Machine, running_machine
from harness.networks.host_network import HostNetwork
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.media import LOOPBACK
from harness.rtc.mp4 import Mp4
from harness.services.object_store import ACCESS_KEY, BUCKET, SECRET_KEY, ObjectStore
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.auth.tokens import mint
from palaver.client import TestPicture, TestTone, connect
from palaver.server import AdminError, AdminUnreachable, AsyncAdmin

HOST = 1
GATEWAY, SIDE_PORT = "127.0.0.1:7880", "127.0.0.1:7881"
DISK = "/var/lib/private"
"""Mount point of a small disk, which has the node's state directory with its events and recordings."""
TALK_SECONDS = 4.0
"""Duration of a call after its recorder has joined, in seconds."""
UNREPORTED_SECONDS = 2.0
"""Time of a call that may be neither heard nor named as a gap, in seconds. A recorder subscribes only after it has joined."""
FAULT_SECONDS = 12.0
"""Time for which the disk stays full, or the store stays down after the first failed upload, in seconds."""
RECONNECT_SECONDS = 0.5
"""Pause of a caller after a restart has ended its call, in seconds."""
CALLS_PER_FAULT = 10
PATIENCE_SECONDS = 5 * TIMEOUT_SECONDS
"""Longest wait for a node that is faulty or behind with its work, in seconds."""
WIDTH, HEIGHT, FPS = 160, 128, 5

SETTINGS = """
[http]
admin_token = "{admin_token}"
[gateway]
drain_seconds = 1
[media]
addresses = ["127.0.0.1"]
[doors]
livekit = true
[webhooks]
urls = ["{webhooks}"]
key = "{key}"
[recording]
folder = "/var/lib/palaver/recordings"
s3_bucket = "{bucket}"
s3_endpoint = "{store}"
s3_access_key = "{access_key}"
s3_secret = "{secret}"
s3_prefix = "settings/"
retention_seconds = 0
"""


class Kind(NamedTuple):
    """Way in which a call is recorded. An egress names its own store, and other recordings use the store of the settings."""

    is_egress: bool
    format: str
    """Format of the mix. Empty: no mix."""
    has_camera: bool = False
    has_picture: bool = False
    """Whether the result has video."""


KINDS = (
    Kind(is_egress=False, format="ogg"),
    Kind(is_egress=True, format="ogg", has_camera=True),
    Kind(is_egress=False, format="mp4", has_camera=True, has_picture=True),
    Kind(is_egress=True, format="mp4"),
    Kind(is_egress=False, format=""),
    Kind(is_egress=True, format="mp4", has_camera=True, has_picture=True),
    Kind(is_egress=False, format="mp3"),
    Kind(is_egress=True, format="ogg"),
)


@dataclass
class Call:
    """Attempt at a recorded call, in a room of its own."""

    number: int
    kind: Kind
    is_accepted: bool = False
    talk_began: float = 0.0
    """Time at which the recorder had joined, in seconds since the Unix epoch."""
    faults: set[str] = field(default_factory=set)
    """Faults that have hit the call while it lasted."""

    @property
    def room(self) -> str:
        return f"call-{self.number}"

    @property
    def hertz(self) -> int:
        """Pitch of the caller, which differs from that of all simultaneous calls."""
        return 300 + 100 * (self.number % 13)


class Soak:
    """Callers of one node, and the faults that hit the node meanwhile."""

    def __init__(
        self, network: HostNetwork, machine: Machine, store: ObjectStore, webhooks: WebhookReceiver, wanted: int
    ) -> None:
        self._network, self._machine, self._store, self._webhooks = network, machine, store, webhooks
        self._wanted = wanted
        self._admin = AsyncAdmin(f"http://{SIDE_PORT}", ADMIN_TOKEN, TIMEOUT_SECONDS)
        self._running_store = ExitStack()
        self._calls: list[Call] = []
        self._live: dict[int, Call] = {}
        self._fault = ""
        self._has_faults_left = True
        self._refusals: Counter[str] = Counter()
        self._began = time.monotonic()

    async def run(self, parallel: int) -> list[str]:
        """Run the test, and return the failed checks."""
        with self._running_store:
            await self._start_store()
            await self._shell(
                f"mkdir -p {DISK}; mount -t tmpfs -o size=300m,mode=700 disk {DISK}\n"
                "cp /clone/deploy/systemd/palaver.* /etc/systemd/system; systemctl start palaver"
            )
            async with asyncio.TaskGroup() as group:
                group.create_task(self._cause_faults())
                for _ in range(parallel):
                    group.create_task(self._call_repeatedly())
            self._report("the calls are over")
            with suppress(AssertionError):  # the checks name what is left
                await wait_until(self._is_finished, seconds=PATIENCE_SECONDS, pause=1)
                await wait_until(self._is_disk_clean, pause=1)
            return await self._check()

    # --- calls ---

    @property
    def _accepted(self) -> int:
        return sum(call.is_accepted for call in self._calls)

    async def _call_repeatedly(self) -> None:
        while self._accepted + sum(not call.is_accepted for call in self._live.values()) < self._wanted or (
            self._has_faults_left
        ):
            call = Call(len(self._calls), KINDS[len(self._calls) % len(KINDS)], faults={self._fault} - {""})
            self._calls.append(call)
            self._live[call.number] = call
            try:
                await self._call(call)
            except Exception as error:
                if "restart" not in call.faults:
                    raise
                self._report(f"the restart has ended {call.room}: {error!r}")
                await asyncio.sleep(RECONNECT_SECONDS)
            finally:
                del self._live[call.number]

    async def _call(self, call: Call) -> None:
        token = mint(KEY_ID, SECRET, identity="alice", room=call.room, now=time.time(), ttl_seconds=3_600)
        async with connect(f"ws://{GATEWAY}/v1", token, addresses=LOOPBACK) as alice:
            await alice.join(call.room, call="node")
            await alice.publish(TestTone(call.hertz))
            if call.kind.has_camera:
                await alice.publish(TestPicture(WIDTH, HEIGHT, FPS), source="camera")
            await wait_until(lambda: self._try_start(call), f"{call.room} is accepted", PATIENCE_SECONDS, pause=1)
            call.is_accepted = True
            if self._accepted % 5 == 0:
                self._report()
            try:
                await wait_until(lambda: self._has_begun(call), f"{call.room} is recorded", pause=0.25)
                call.talk_began = time.time()
                await asyncio.sleep(TALK_SECONDS)
            finally:
                await wait_until(lambda: self._try_stop(call), f"the recording of {call.room} stops", pause=0.5)

    async def _try_start(self, call: Call) -> bool:
        """Request the recording, and return False if the node cannot record at the moment."""
        try:
            await (self._start_egress(call) if call.kind.is_egress else self._start_recording(call))
        except (AdminError, api.TwirpError) as refusal:
            if refusal.status not in (429, 503):
                raise
            self._refusals[re.sub(r"\d+", "N", refusal.message)] += 1
            return False
        except aiohttp.ClientConnectionError:
            # The node closes a connection that a starved caller leaves idle. The list shows whether the request has arrived.
            self._refusals["the connection was closed"] += 1
            return bool(await self._admin.mixes(room=call.room))
        return True

    async def _start_recording(self, call: Call) -> None:
        options: dict[str, Any] = {"format": call.kind.format} if call.kind.format else {}
        if call.kind.has_picture:
            options = {"mix": "grid", "mp4": {"width": WIDTH, "height": HEIGHT, "fps": FPS}}
        await self._admin.start_recording(call.room, **options)

    async def _start_egress(self, call: Call) -> None:
        s3 = api.S3Upload(bucket=BUCKET, endpoint=self._store.url, access_key=ACCESS_KEY, secret=SECRET_KEY)
        request = api.RoomCompositeEgressRequest(
            room_name=call.room,
            audio_only=not call.kind.has_picture,
            advanced=api.EncodingOptions(width=WIDTH, height=HEIGHT, framerate=FPS) if call.kind.has_picture else None,
            file_outputs=[api.EncodedFileOutput(filepath=f"egress/{{room_name}}.{call.kind.format}", s3=s3)],
        )
        async with api.LiveKitAPI(f"http://{GATEWAY}", KEY_ID, SECRET) as server:
            await server.egress.start_room_composite_egress(request)

    async def _has_begun(self, call: Call) -> bool:
        with suppress(AdminUnreachable):  # the node restarts
            return any(mix["state"] != "starting" for mix in await self._admin.mixes(room=call.room, unmixed=True))
        return False

    async def _try_stop(self, call: Call) -> bool:
        try:
            await self._admin.stop_recording(call.room)
        except AdminError as error:
            return error.reason == "not_found"
        return True

    # --- faults ---

    async def _cause_faults(self) -> None:
        faults: dict[str, Callable[[], Awaitable[None]]] = {
            "killed mixer": self._kill_mixer,
            "restart": self._restart,
            "full disk": self._fill_disk,
            "outage": self._interrupt_store,
        }
        count = max(len(faults), self._wanted // CALLS_PER_FAULT - 1)
        for number, name in enumerate(itertools.islice(itertools.cycle(faults), count), 1):
            due = number * self._wanted / (count + 1)
            await wait_until(lambda due=due: self._accepted >= due, "calls are accepted", PATIENCE_SECONDS, pause=0.1)
            await faults[name]()
            self._report(f"end of the {self._fault}")
            self._fault = ""
            # A fault counts only if it hits a node that has recovered from the previous one.
            goal = self._accepted + 1
            await wait_until(
                lambda goal=goal: self._accepted >= goal, "calls are accepted", PATIENCE_SECONDS, pause=0.1
            )
        self._has_faults_left = False

    def _begin_fault(self, name: str) -> None:
        self._fault = name
        for call in self._live.values():
            call.faults.add(name)
        self._report(f"{name}, with {len(self._live)} calls in progress")

    def _find_mixer(self) -> int | None:
        for pid in self._network.pids(HOST):
            with suppress(OSError):
                if b"\0palaver\0mix\0" in Path(f"/proc/{pid}/cmdline").read_bytes():
                    return pid
        return None

    async def _wait_for_mixer(self) -> int:
        return await wait_until(
            lambda: asyncio.to_thread(self._find_mixer), "a mixer runs", PATIENCE_SECONDS, pause=0.2
        )

    async def _kill_mixer(self) -> None:
        while not self._fault:
            with suppress(ProcessLookupError):
                os.kill(await self._wait_for_mixer(), signal.SIGKILL)
                self._begin_fault("killed mixer")

    async def _restart(self) -> None:
        await self._wait_for_mixer()
        self._begin_fault("restart")
        await self._shell("systemctl restart palaver")

    async def _fill_disk(self) -> None:
        await self._wait_for_mixer()
        self._begin_fault("full disk")
        await self._shell(f"! cat /dev/zero > {DISK}/ballast")
        await asyncio.sleep(FAULT_SECONDS)
        await self._shell(f"rm {DISK}/ballast")

    async def _interrupt_store(self) -> None:
        await self._wait_for_mixer()
        self._begin_fault("outage")
        earlier = len(self._webhooks.taken)
        await asyncio.to_thread(self._running_store.close)
        await wait_until(
            lambda: any("upload" in event.get("reason", "") for event in self._webhooks.taken[earlier:]),
            "an upload fails",
            PATIENCE_SECONDS,
            pause=0.2,
        )
        await asyncio.sleep(FAULT_SECONDS)
        await self._start_store()

    async def _start_store(self) -> None:
        await asyncio.to_thread(self._running_store.enter_context, self._store.running())

    async def _shell(self, script: str) -> str:
        return await self._machine.run(script, seconds=PATIENCE_SECONDS)

    # --- checks ---

    def _final_statuses(self) -> dict[str, list[dict[str, Any]]]:
        """Return the status in each final event, by room. A webhook that is delivered twice counts once."""
        statuses = defaultdict(list)
        for event in {event["id"]: event for event in self._webhooks.taken}.values():
            if event["event"] in ("mix_updated", "recording_finished") and event["mix"].get("ended"):
                statuses[event["mix"]["room"]].append(event["mix"])
        return statuses

    async def _is_finished(self) -> bool:
        # The list also has recordings whose reply was lost in a restart.
        rooms = {mix["room"] for mix in await self._admin.mixes(unmixed=True)}
        return rooms | {call.room for call in self._calls if call.is_accepted} <= self._final_statuses().keys()

    async def _remaining_files(self) -> list[str]:
        """Return all files of recordings, except the small ones that keep a status."""
        status_files = "-name mix.json -o -name .part -o -name .lock -o -name .upload.json"
        return (await self._shell(f"find {DISK}/palaver/recordings -type f ! \\( {status_files} \\)")).split()

    async def _is_disk_clean(self) -> bool:
        return not await self._remaining_files()

    async def _check(self) -> list[str]:
        broken, outcomes, statuses = [], Counter[str](), self._final_statuses()
        for call in self._calls:
            finals = statuses.get(call.room, [])
            if len(finals) == 1:
                is_good, outcome = judge(call, finals[0], self._store, self._machine.home / "object")
            elif finals or call.is_accepted:
                is_good, outcome = False, f"{len(finals)} final events"
            else:
                continue
            outcomes[outcome if is_good else "broken"] += 1
            if not is_good:
                broken.append(f"{call.room} ({call.kind}, faults: {sorted(call.faults)}): {outcome}: {finals}")
        for text, count in (*outcomes.most_common(), *((f"refused: {why}", n) for why, n in self._refusals.items())):
            print(f"{count:6}  {text}", file=sys.stderr)
        broken += [f"{file} remains on the disk" for file in await self._remaining_files()]
        if "Traceback" in self._machine.log:
            broken.append("the node's log has a traceback")
        return broken

    def _report(self, text: str = "") -> None:
        counts = f"{self._accepted:4} accepted {len(self._final_statuses()):4} finished"
        print(f"{time.monotonic() - self._began:6.0f} s {counts}  {text}", file=sys.stderr)


def judge(call: Call, status: dict[str, Any], store: ObjectStore, scratch: Path) -> tuple[bool, str]:
    """Decode the stored result of a call. Return whether the result agrees with the final status, and a description."""
    is_hit = bool(call.faults & {"restart", "full disk"})
    if any(part["state"] == "failed" for part in status.get("parts", ())):
        return False, "a mix or an upload has failed"
    if status["state"] != "complete" and not is_hit:
        return False, f"{status['state']} without a cause"
    keys = [stored["key"] for part in status.get("parts", ()) for stored in part.get("objects", ())]
    if any(key.startswith("settings/") == call.kind.is_egress for key in keys):
        return False, "an object has the key of another store"
    heard, has_picture = 0.0, False
    for key in (key for key in keys if key.endswith(f".{call.kind.format or 'webm'}")):
        try:
            scratch.write_bytes(store.read(key))
            media = Mp4(scratch)
        except (ClientError, FFmpegError) as error:
            return False, f"{key} does not play: {error}"
        heard += media.audible_seconds(call.hertz)
        has_picture |= media.size is not None and media.picture(media.seconds).std(axis=(0, 1)).max() > 10
    if has_picture and not call.kind.has_picture:
        return False, "the result has a picture"
    has_all_tracks, required = has_picture == call.kind.has_picture, TALK_SECONDS - UNREPORTED_SECONDS
    if heard >= required and has_all_tracks:
        return True, "plays"
    if status["state"] == "complete" and not keys:
        return False, "complete, but not in the store"
    if named := re.sub(r"\d+", "N", status.get("error") or next(iter(status.get("missing", ())), "")):
        return is_hit, f"{'plays in part' if heard else 'has no sound'}, and the event says: {named}"
    start, end = call.talk_began, call.talk_began + TALK_SECONDS
    in_gaps = sum(max(0, min(gap["end"], end) - max(gap["start"], start)) for gap in status.get("gaps", ()))
    if in_gaps and heard + in_gaps >= required and (has_all_tracks or heard < required):
        return True, "plays in part, and the event has the gap"
    return False, f"{heard:.1f} s from {start:.1f} on are heard, {'with' if has_picture else 'without'} a picture"


async def soak(network: HostNetwork, directory: Path, calls: int, parallel: int) -> list[str]:
    store = ObjectStore(directory / "store", before=network.command(HOST))
    async with webhook_receiver() as webhooks:
        settings = SETTINGS.format(
            admin_token=ADMIN_TOKEN,
            webhooks=webhooks.url,
            key=KEY_ID,
            bucket=BUCKET,
            store=store.url,
            access_key=ACCESS_KEY,
            secret=SECRET_KEY,
        )
        files = {
            "/opt/palaver/bin/palaver": f'#!/bin/sh\nexec {PYTHON} -P -m palaver "$@"',
            "/etc/palaver/palaver.toml": settings,
            f"/etc/palaver/secrets/auth.keys.{KEY_ID}": SECRET,
        }
        async with running_machine(network.command(HOST), directory / "machine", files) as machine:
            return await Soak(network, machine, store, webhooks, calls).run(parallel)


def compile_modules() -> None:
    """Write the bytecode that an installation has. The machine cannot, so each of its processes would compile its modules."""
    for package in ("palaver", "av", "botocore", "numpy", "typer", "urllib3", "dateutil"):
        compileall.compile_dir(import_module(package).__path__[0], quiet=2, rx=re.compile("/tests/"))


def main() -> int:
    parser = argparse.ArgumentParser(description="Run a soak test of recordings.")
    parser.add_argument("--calls", type=int, default=200, help="minimum number of accepted recordings")
    parser.add_argument("--parallel", type=int, default=3, help="number of simultaneous calls")
    options = parser.parse_args()
    compile_modules()
    directory = Path(tempfile.mkdtemp(prefix="palaver-soak-"))
    print(f"the node's log: {directory}/machine/services.log", flush=True)
    with closing(HostNetwork()) as network:
        network.add(HOST)
        # A machine prints all its output, which would hide the progress.
        with network.inside(HOST), redirect_stdout(io.StringIO()):
            broken = asyncio.run(soak(network, directory, options.calls, options.parallel))
    print("broken:\n" + "\n".join(broken) if broken else "every promise held")
    if not broken:
        shutil.rmtree(directory)
    return 1 if broken else 0


if __name__ == "__main__":
    sys.exit(main())
