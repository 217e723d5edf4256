"""Recordings that a node of release 0.4 has left unfinished or failed, and that today's node completes.

    pytest tests/soak/test_upgrade_recordings.py

The test is part of `make soak-builds`, because building the earlier release takes minutes.
"""

import asyncio
import os
import signal
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from typing import Any

import pytest

from harness.clients.operator import ADMIN_SETTINGS, ADMIN_TOKEN
from harness.processes.process import NodeProcess, serving_process
from harness.releases.earlier_release import RELEASE_0_4, earlier_python
from harness.rtc.media import LOOPBACK
from harness.rtc.mp4 import Mp4
from harness.services.object_store import ACCESS_KEY, BUCKET, SECRET_KEY, ObjectStore, needs_store
from harness.suite.waiting import wait_until
from palaver.client import TestTone, connect
from palaver.server import AsyncAdmin

HERTZ = {"failed": 300, "uploading": 400, "uploading-to-own-store": 500, "mixing": 600, "recording": 700}
"""Pitch of the speaker in each room. A room is named after the state in which the earlier node leaves its recording."""

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1_800), needs_store]


def children(node: NodeProcess, argument: str = "") -> list[int]:
    """Return the ids of a node's child processes that have an argument."""
    found = []
    for file in Path(f"/proc/{node.process.pid}/task").glob("*/children"):
        with suppress(OSError):  # the thread or the child has ended
            pids = map(int, file.read_text().split())
            found += [pid for pid in pids if argument in Path(f"/proc/{pid}/cmdline").read_text().split("\0")]
    return found


async def statuses(admin: AsyncAdmin) -> dict[str, Any]:
    return {mix["room"]: mix for mix in await admin.mixes()}


async def leave_unfinished(node: NodeProcess, folder: Path, store: ObjectStore) -> None:
    """Bring one recording into each state of HERTZ while the store is down, and then kill all processes of the node."""
    admin = AsyncAdmin(node.http, ADMIN_TOKEN)
    own_store = {"bucket": BUCKET, "endpoint": store.url, "accessKey": ACCESS_KEY, "secret": SECRET_KEY}

    async def wait_for_status(room: str, field: str, text: str) -> None:
        async def has_text() -> bool:
            return text in (await statuses(admin))[room].get(field, "")

        await wait_until(has_text, f"{field} of {room} has {text}")

    async def signal_mixer(room: str, number: signal.Signals) -> None:
        await admin.stop_recording(room)
        (mixer,) = await wait_until(lambda: children(node, "mix"), "a mixer runs")
        os.kill(mixer, number)

    async with AsyncExitStack() as calls:
        for room, hertz in HERTZ.items():
            alice = await calls.enter_async_context(connect(node.url, node.token("alice"), addresses=LOOPBACK))
            await alice.join(room, call="node")
            await alice.publish(TestTone(hertz))
            await admin.start_recording(room, format="ogg", **({"s3": own_store} if "own" in room else {}))
        try:
            await wait_until(
                lambda: sum(file.stat().st_size > 30_000 for file in folder.glob("*/alice.webm")) == len(HERTZ),
                "all rooms are recorded",
            )
            await signal_mixer("failed", signal.SIGKILL)
            await wait_for_status("failed", "state", "failed")
            for room in ("uploading", "uploading-to-own-store"):
                await admin.stop_recording(room)
                await wait_for_status(room, "problem", "the upload has failed")
            await signal_mixer("mixing", signal.SIGSTOP)
        finally:
            node.process.send_signal(signal.SIGSTOP)
            for pid in children(node):
                os.kill(pid, signal.SIGKILL)
            node.kill()


async def test_recordings_that_release_0_4_left_unfinished_or_failed_are_completed(tmp_path: Path) -> None:
    store, folder = ObjectStore(tmp_path / "store"), tmp_path / "recordings"
    recording = {"folder": folder, "s3_bucket": BUCKET, "s3_endpoint": store.url}
    recording |= {"s3_access_key": ACCESS_KEY, "s3_secret": SECRET_KEY}
    settings = ["media.embedded=true", "media.port=0", f"media.addresses={LOOPBACK[0]}"]
    flags = [f"--set={setting}" for setting in (*settings, *(f"recording.{k}={v}" for k, v in recording.items()))]
    with serving_process(tmp_path, ADMIN_SETTINGS, *flags, python=earlier_python(RELEASE_0_4)) as earlier:
        await leave_unfinished(earlier, folder, store)

    flags.append("--set=recording.retention_seconds=0")
    with store.running(), serving_process(tmp_path, ADMIN_SETTINGS, *flags) as node:
        admin = AsyncAdmin(node.http, ADMIN_TOKEN)

        async def final_statuses() -> dict[str, Any]:
            found = await statuses(admin)
            return found if found.keys() == HERTZ.keys() and all(mix.get("ended") for mix in found.values()) else {}

        # The earlier node has announced the failure, so only a request repeats that mix.
        failed = (await wait_until(final_statuses))["failed"]
        assert failed["state"] == "failed"
        await admin.retry_recording(failed["id"])
        finals = await wait_until(final_statuses)

        assert {room: mix["state"] for room, mix in finals.items()} == dict.fromkeys(HERTZ, "complete")
        assert [room for room, mix in finals.items() if "cut off" in str(mix.get("missing"))] == ["recording"]
        for room, mix in finals.items():
            (tmp_path / "stored").write_bytes(await asyncio.to_thread(store.read, mix["parts"][0]["objects"][0]["key"]))
            assert Mp4(tmp_path / "stored").audible_seconds(HERTZ[room]) > 1, room
        await wait_until(
            lambda: {file.name for file in folder.glob("*/*")} <= {"mix.json", ".part", ".lock", ".upload.json"},
            lambda: f"only the statuses remain: {[*folder.glob('*/*')]}",
        )
