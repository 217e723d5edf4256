"""The features of a node in one installation as users have it; see harness/deployment/installation.py.

CI runs the first test with the source tree, and the step `installation` of `make release-check` runs all with the real wheel.
To add a feature, write a test with the marker `release`, the fixture `service`, and a room of its own.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import av
import pytest
import pytest_asyncio

from harness.deployment.installation import INSTALL_SECONDS, RECORDINGS, Installation, running_installation
from harness.deployment.machine import needs_machines
from harness.networks.host_network import needs_hosts
from harness.programs.manual import code_blocks
from harness.releases.wheel_user import TONE_HERTZ, listen, watch
from harness.rtc.mp4 import Mp4
from harness.services.object_store import needs_store
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import RequestRefused, connect
from palaver.rtc.patterns import TestPicture, TestTone

pytestmark = [
    needs_hosts(),
    needs_machines(),
    needs_store,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.timeout(900),  # the first test includes the installation
]
MIX = {"mix": "grid", "mp4": {"width": 320, "height": 180, "fps": 10}}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def installation(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Installation]:
    async with running_installation(tmp_path_factory.mktemp("installation")) as running:
        yield running


@pytest_asyncio.fixture(loop_scope="module")
async def service(installation: Installation) -> AsyncIterator[Installation]:
    """Yield the installation without the settings of earlier tests, and check its log afterwards."""
    start = len(installation.machine.log)
    await installation.configure({})
    yield installation
    log = installation.machine.log[start:]
    print(log)
    assert "Traceback" not in log


@asynccontextmanager
async def call(service: Installation, room: str) -> AsyncIterator[None]:
    """Let alice send a picture and a tone during the block, which begins when bob has seen and heard them."""
    async with connect(service.url, await service.token("alice", room)) as alice:
        await alice.join(room)
        camera, microphone = await alice.publish(TestPicture()), await alice.publish(TestTone(TONE_HERTZ))
        async with connect(service.url, await service.token("bob", room)) as bob, asyncio.timeout(TIMEOUT_SECONDS):
            await bob.join(room)
            video, audio = await bob.subscribe(camera.id), await bob.subscribe(microphone.id)
            pictures, hertz = await asyncio.gather(watch(video.track), listen(audio.track))
        assert pictures == sorted(set(pictures)), "each frame shows a later picture"
        assert hertz == pytest.approx(TONE_HERTZ, abs=25)
        yield


async def status_of(service: Installation, room: str) -> dict[str, Any]:
    (status,) = (await service.ask(f"/v1/mixes?cluster=true&unmixed=true&room={room}"))["mixes"]
    return status


async def start_recording(service: Installation, room: str, request: object, folder: str = RECORDINGS) -> None:
    """Start a recording, and wait until two seconds of alice's camera and microphone are on the disk."""
    answer = await service.ask(f"/v1/rooms/{room}/recording", "POST", request)
    assert answer.get("changed"), answer

    async def has_media() -> bool:
        status = await status_of(service, room)
        assert status["state"] in ("starting", "recording"), status
        await service.machine.run(f"cp {folder}/{status['id']}/alice.webm /root/{room}.webm 2>/dev/null || true")
        return min(recorded_seconds(service.machine.home / f"{room}.webm")) > 2

    await wait_until(has_media, pause=0.5)


def recorded_seconds(path: Path) -> list[float]:
    """Return the duration of the video and of the audio in a file that may be unfinished or missing."""
    times: dict[str, list[float]] = {"video": [], "audio": []}
    try:
        with av.open(str(path)) as file:
            for packet in file.demux():
                if packet.pts is not None:
                    times[packet.stream.type].append(float(packet.pts * packet.time_base))
    except av.FFmpegError:
        pass
    return [max(stamps, default=0) - min(stamps, default=0) for stamps in times.values()]


async def download_result(service: Installation, room: str, folder: Path) -> Path:
    """Wait until the recording of a room is complete, and return a copy of its first object in the store."""

    async def final_status() -> dict[str, Any] | None:
        status = await status_of(service, room)
        return status if status["state"] in ("complete", "failed", "aborted") else None

    status = await wait_until(final_status, pause=0.5)
    assert status["state"] == "complete", status
    key = status["parts"][0]["objects"][0]["key"]
    (path := folder / Path(key).name).write_bytes(service.store.read(key))
    return path


async def record_and_check_mix(service: Installation, room: str, scratch: Path, folder: str = RECORDINGS) -> None:
    async with call(service, room):
        await start_recording(service, room, MIX, folder)
        await service.ask(f"/v1/rooms/{room}/recording", "DELETE")
    mix = Mp4(await download_result(service, room, scratch))
    assert mix.codecs == ["h264", "aac"]
    end = mix.seconds - 0.3
    assert mix.volume(TONE_HERTZ, end - 1, end) > 0.02, "the tone is audible"
    assert abs(mix.picture(end).astype(int) - mix.picture(end - 1)).max() > 100, "the picture moves"


@pytest.mark.soak  # test_systemd.py runs the service, and test_recording_uploads.py mixes and uploads
async def test_service_records_and_mixes_a_call_and_uploads_the_mix(service: Installation, tmp_path: Path) -> None:
    await record_and_check_mix(service, "mixed", tmp_path)
    assert "media use the native engine" in service.machine.log
    assert "cannot record" not in service.machine.log


@pytest.mark.release
async def test_restarted_service_keeps_its_bans_and_rooms_and_serves_calls(service: Installation) -> None:
    await service.ask("/v1/bans", "POST", {"identity": "mallory"})
    await service.ask("/v1/rooms", "POST", {"id": "prepared", "attributes": {"title": "Plenum"}})
    async with call(service, "before"):
        await service.machine.run("systemctl restart palaver")
    assert (await service.ask("/v1/rooms/prepared"))["attributes"] == {"title": "Plenum"}
    with pytest.raises(RequestRefused, match="banned"):
        async with connect(service.url, await service.token("mallory", "prepared")) as mallory:
            await mallory.join("prepared")
    async with call(service, "prepared"):
        assert not (await service.ask("/v1/node")).get("attention")


@pytest.mark.release
async def test_update_of_python_restarts_the_service(service: Installation) -> None:
    _, update = code_blocks("docs/installing.md", "sh", "Python on a server")
    before = (await service.ask("/v1/node"))["pid"]
    await service.machine.run(update, seconds=INSTALL_SECONDS)
    async with call(service, "updated"):
        assert (await service.ask("/v1/node"))["pid"] != before


@pytest.mark.release
async def test_service_repairs_and_uploads_the_recording_of_a_crash(service: Installation, tmp_path: Path) -> None:
    async with call(service, "crashed"):
        await start_recording(service, "crashed", {})
        await service.machine.run("systemctl kill --signal KILL palaver; systemctl restart palaver")
    assert Mp4(await download_result(service, "crashed", tmp_path)).seconds > 2, "only a repaired file has a duration"


@pytest.mark.release
async def test_service_with_workers_records_a_call(service: Installation, tmp_path: Path) -> None:
    await service.configure({"gateway.workers": 2})
    await record_and_check_mix(service, "workers", tmp_path)
    assert len((await service.ask("/v1/nodes?cluster=true"))["nodes"]) == 2


@pytest.mark.release
async def test_folder_outside_the_state_directory_is_reported_until_the_drop_in_allows_it(
    service: Installation, tmp_path: Path
) -> None:
    (allow_folder,) = code_blocks("docs/recording-reference.md", "sh", "A folder outside the state directory")
    await service.machine.run("install -d -m 777 /srv/recordings")
    await service.configure({"recording.folder": "/srv/recordings"})

    async def has_issue() -> bool:
        return "ReadWritePaths=" in str((await service.ask("/v1/node")).get("attention"))

    await wait_until(has_issue)
    assert "recording.folder is not writable" in service.machine.log
    await service.machine.run(allow_folder)
    await record_and_check_mix(service, "outside", tmp_path, "/srv/recordings")
    await service.machine.run(
        "systemctl stop palaver.socket palaver; userdel palaver; rm -r /etc/systemd/system/palaver.service.d\n"
        "systemctl daemon-reload"
    )
