"""Uploads of recordings to a real S3 server, from the settings and from LiveKit's egress request."""

import asyncio
import contextlib
import io
import json
import logging
import os
import random
import socket
import time
from collections.abc import AsyncIterator, Iterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, patch

import av
import pytest
from aiohttp import web
from livekit import api

from harness.apps.web_app import serve_application
from harness.clients.operator import ADMIN_TOKEN
from harness.inputs.doctor import VALID_SETTINGS, doctor
from harness.livekit.server_sdks import http_url
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, SECRET, node_settings
from harness.rtc.media import LOOPBACK
from harness.rtc.mp4 import encoded_tone
from harness.services.object_store import ACCESS_KEY, BUCKET, SECRET_KEY, WRITER_KEY, ObjectStore, needs_store
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Client, TestTone, connect
from palaver.protocol.mixes import (
    EgressOptions,
    ImageOutput,
    ImageSeries,
    Mix,
    Mp4Options,
    RecordingPart,
)
from palaver.protocol.object_store import S3Store
from palaver.recording import part_folder
from palaver.recording.part_processor import PartProcessor
from palaver.recording.recording_folder import RecordingFolder
from palaver.recording.upload import CHUNK_BYTES, UploadJob, UploadResult, run_job
from palaver.server import Admin
from palaver.settings import LiveSettings, Override, load

pytestmark = needs_store
PARTS: dict[str, Any] = {
    "media": {"engine": "native"},
    "http": {"admin_token": ADMIN_TOKEN},
    "doors": {"livekit": True},
}


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ObjectStore]:
    with ObjectStore(tmp_path_factory.mktemp("store")).running() as running:
        yield running


@contextlib.asynccontextmanager
async def speaker(node: RunningNode, room: str = "r") -> AsyncIterator[Client]:
    async with connect(node.url, node.token("alice", room, role="owner"), addresses=LOOPBACK) as alice:
        await alice.join(room)
        await alice.publish(TestTone())
        yield alice


async def wait_for_audio(folder: Path) -> None:
    await wait_until(
        lambda: any(file.stat().st_size > 3_000 for file in folder.glob("**/alice.webm")), "audio is recorded"
    )


def is_audible(data: bytes) -> bool:
    with av.open(io.BytesIO(data)) as file:
        return max(abs(frame.to_ndarray()).max() for frame in file.decode(audio=0)) > 0.01


def keys_in(store: ObjectStore, prefix: str) -> list[str]:
    return [stored["Key"] for stored in store.client.list_objects_v2(Bucket=BUCKET, Prefix=prefix).get("Contents", ())]


def settings_for(store: ObjectStore, folder: Path, **more: Any) -> dict[str, Any]:
    credentials = {"s3_access_key": ACCESS_KEY, "s3_secret": SECRET_KEY}
    return {"folder": str(folder), "s3_bucket": BUCKET, "s3_endpoint": store.url} | credentials | more


async def delete(node: RunningNode, id: str) -> Any:
    """Delete a recording, and wait for the store's answers even on a busy machine."""
    admin = Admin("http://{}:{}".format(*node.node.http_address), ADMIN_TOKEN, TIMEOUT_SECONDS)
    with patch("palaver.recording.finished_recordings.DELETE_SECONDS", TIMEOUT_SECONDS, create=True):
        return await asyncio.to_thread(admin.delete_recording, id)


async def test_interrupted_upload_continues_after_its_confirmed_chunks(store: ObjectStore, tmp_path: Path) -> None:
    data, sent, limit = random.Random(1).randbytes(2 * CHUNK_BYTES + 1_000), 0, 1.5 * CHUNK_BYTES
    (tmp_path / "call.mp4").write_bytes(data)

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal sent
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while (chunk := await reader.read(1 << 16)) and (sent := sent + len(chunk)) < limit:
                writer.write(chunk)

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        from_store, to_store = await asyncio.open_connection(LOOPBACK[0], store.port)
        await asyncio.gather(copy(reader, to_store), copy(from_store, writer))

    with contextlib.closing(await asyncio.start_server(forward, LOOPBACK[0], 0)) as link:
        url, key = "http://{}:{}".format(*link.sockets[0].getsockname()), "große Runde/a+b?.mp4"
        job = UploadJob(
            S3Store(BUCKET, url, "", ACCESS_KEY, SECRET_KEY), str(tmp_path), {str(tmp_path / "call.mp4"): key}
        )
        interrupted = await asyncio.to_thread(run_job, job)
        assert (bool(interrupted.error), interrupted.is_refused, interrupted.objects) == (True, False, [])
        sent = 0  # the limit still allows no upload from the start
        (uploaded,) = (await asyncio.to_thread(run_job, job)).objects
    assert uploaded.url == f"{url}/calls/gro%C3%9Fe%20Runde/a%2Bb%3F.mp4"
    assert store.read(key) == data


# For SeaweedFS, unlike Amazon S3, s3:PutObject in a bucket's policy allows no multipart upload.
@pytest.mark.parametrize(("size", "access_key"), [(10, WRITER_KEY), (CHUNK_BYTES + 1, ACCESS_KEY)])
def test_upload_with_a_fallback_key_replaces_no_object_and_can_be_repeated(
    store: ObjectStore, tmp_path: Path, size: int, access_key: str
) -> None:
    allowed = {"Effect": "Allow", "Principal": "*", "Action": ["s3:PutObject"], "Resource": f"arn:aws:s3:::{BUCKET}/*"}
    store.client.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Version": "2012-10-17", "Statement": [allowed]}))
    writer, key = S3Store(BUCKET, store.url, "", access_key, SECRET_KEY, force_path_style=True), f"{size}/daily.ogg"
    for id, expected in (("a", key), ("b", f"{size}/b/room.ogg")):
        (folder := tmp_path / id).mkdir()
        (file := folder / "daily.ogg").write_bytes(id.encode() * size)
        job = UploadJob(writer, str(folder), {str(file): key}, fallback_keys={str(file): f"{size}/{id}/room.ogg"})
        result = run_job(job)
        assert (result.error, [uploaded.key for uploaded in result.objects]) == ("", [expected])
        assert (run_job(job), store.read(expected)[:1]) == (result, id.encode())
    assert store.read(key)[:1] == b"a"
    store.client.delete_bucket_policy(Bucket=BUCKET)


@pytest.mark.soak  # other tests here continue an upload and outlast a restart
async def test_restarted_node_uploads_a_recording_with_a_secret_from_a_file_and_deletes_its_files_only_then(
    store: ObjectStore, tmp_path: Path
) -> None:
    recording = {"folder": str(tmp_path), "delete_uploaded": True, "s3_prefix": "all/"}
    recording |= {"s3_bucket": BUCKET, "s3_endpoint": store.url, "s3_access_key": ACCESS_KEY}
    async with running_node(recording=recording | {"s3_secret": "a typo"}, **PARTS) as node, speaker(node) as alice:
        await alice.call("startRecording")
        await wait_for_audio(tmp_path)
        await alice.call("stopRecording")
        await wait_until(
            lambda: any("SignatureDoesNotMatch" in issue.message for issue, _ in node.node.health.current_issues()),
            "the operator is told",
        )
    (file,) = tmp_path.glob("*/alice.webm")
    recorded = file.read_bytes()

    (tmp_path / "secret").write_text(f"{SECRET_KEY}\r\n", "utf-8-sig")
    flag = Override("--set", "recording.s3_secret", f"file:{tmp_path}/secret")
    async with running_node(load(overrides=[flag], base=node_settings(recording=recording, **PARTS))) as node:
        await wait_until(lambda: not file.exists(), "the uploaded file is deleted")
        events = (await node.ask("/v1/events")).json["events"]
        (status,) = [event["mix"] for event in events if event["event"] == "recording_finished"]
        assert (await node.ask("/v1/mixes?unmixed=true")).json["mixes"] == [status]
        assert (await node.ask("/v1/mixes")).json["mixes"] == []
    keys = [uploaded["key"] for uploaded in status["parts"][0]["objects"]]
    assert keys == [f"all/{status['id']}/{name}" for name in ("alice.webm", "scenes.jsonl", "recording.json")]
    assert (status["state"], store.read(keys[0]), is_audible(recorded)) == ("complete", recorded, True)


async def test_livekit_egress_uploads_only_to_allowed_stores_and_reveals_no_credentials(
    store: ObjectStore, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG, "palaver")
    recording = {"folder": str(tmp_path), "s3_allowed_endpoints": (store.url,), "delete_uploaded": True}
    async with (
        running_node(recording=recording, **PARTS) as node,
        speaker(node, "../r"),
        api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as server,
    ):

        async def record(**fields: Any) -> api.EgressInfo:
            s3 = {"bucket": BUCKET, "endpoint": store.url, "access_key": ACCESS_KEY, "secret": SECRET_KEY} | fields
            output = api.EncodedFileOutput(filepath=".talks//{room_name}.mp4", s3=s3)
            request = api.RoomCompositeEgressRequest(room_name="../r", audio_only=True, file_outputs=[output])
            id = (await server.egress.start_room_composite_egress(request)).egress_id
            await wait_for_audio(tmp_path / id.removeprefix("EG_"))
            if "secret" in fields:
                mixes = node.node.recorders.mixes.current
                await wait_until(lambda: "check s3.secret" in mixes()[-1].problem, "the refusal is reported early")
            assert (tmp_path / id.removeprefix("EG_") / ".store.json").stat().st_mode & 0o077 == 0
            await server.egress.stop_egress(api.StopEgressRequest(egress_id=id))
            await wait_until(lambda: all(mix.is_final for mix in node.node.recorders.mixes.current()), "it has ended")
            return (await server.egress.list_egress(api.ListEgressRequest(egress_id=id))).items[0]

        with pytest.raises(api.TwirpError, match="s3_allowed_endpoints"):
            await record(endpoint=f"{store.url}/another")
        (tmp_path / "secret").write_text(SECRET_KEY)
        refused = await record(secret=f"file:{tmp_path}/secret")  # a request must not read the node's files
        uploaded = await record(metadata={"topic": "costs"}, tagging="team=a", content_disposition="attachment")
        assert is_audible(Path(refused.file.location).read_bytes())
        s3 = {"bucket": BUCKET, "endpoint": store.url, "accessKey": ACCESS_KEY, "secret": SECRET_KEY}
        retry = f"/v1/recordings/{refused.egress_id.removeprefix('EG_')}/retry"
        assert (await node.ask(retry, "POST", {"s3": s3 | {"endpoint": f"{store.url}/another"}})).status == 400
        head = store.client.head_object(Bucket=BUCKET, Key=".talks/%2E%2E%2Fr.mp4")
        tags = store.client.get_object_tagging(Bucket=BUCKET, Key=".talks/%2E%2E%2Fr.mp4")["TagSet"]
        reply = await node.ask(retry, "POST", {"s3": s3})
        await wait_until(lambda: not any(tmp_path.glob("*/.store.json")), "the credentials are deleted")
        assert [mix.state for mix in node.node.recorders.mixes.current()] == ["complete"] * 2
        replies = [reply.text] + [
            (await node.ask(path)).text for path in ("/v1/events", "/v1/mixes", "/v1/node", "/v1/rooms/..%2Fr")
        ]

    assert (refused.status, "SignatureDoesNotMatch" in refused.error) == (api.EGRESS_FAILED, True)
    assert (uploaded.status, uploaded.file.location) == (
        api.EGRESS_COMPLETE,
        f"{store.url}/calls/.talks/%252E%252E%252Fr.mp4",
    )
    assert is_audible(store.read(uploaded.file.filename))
    assert (head["ContentType"], head["ContentDisposition"]) == ("video/mp4", "attachment")
    assert [*head["Metadata"].values()] == ["costs"]
    assert tags == [{"Key": "team", "Value": "a"}]
    assert not any(tmp_path.glob("*/alice.webm"))
    files = [file.read_bytes() for file in tmp_path.rglob("*.json")]
    visible = str([refused, uploaded, replies, files, [vars(record) for record in caplog.records]])
    assert ACCESS_KEY not in visible and SECRET_KEY not in visible


def write_stopped_recording(root: Path, id: str, file: str = "") -> Path:
    """Write the folder of a recording with a second of audio, which waits for its mix."""
    folder = RecordingFolder(root / id, "r", 0)
    media = folder.open_file("alice", "", ["camera", "microphone"], 0, "", (0, 0), "a")
    for packet in encoded_tone(400, 0, 1):
        media.write(packet, False)
    media.close()
    folder.index.ended = "stopped"
    folder.save(1)
    folder.close()
    part = RecordingPart(part_folder.part_id(folder.path), 1, "", "pending", 1, 1)
    options = Mp4Options(file=file or f"{id}.ogg")
    part_folder.write_status(folder.path, Mix(id, "r", 1, "audio", options, "mixing", 1, 1, stopped=2, parts=[part]))
    return folder.path


@pytest.mark.soak  # another test here has a mix that fails
async def test_mix_outlasts_a_full_disk_and_a_signal_and_its_files_end_with_the_retention_time(
    store: ObjectStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = write_stopped_recording(tmp_path, "tuesday")
    part_folder.write_store(folder, S3Store(BUCKET, store.url, "", ACCESS_KEY, SECRET_KEY, force_path_style=True))
    start_process, mixers = asyncio.create_subprocess_exec, []

    async def terminate_first_mixer(*arguments: Any, **options: Any) -> asyncio.subprocess.Process:
        process = await start_process(*arguments, **options)
        if "mix" in arguments:
            mixers.append(process)
            if len(mixers) == 1:
                process.terminate()
        return process

    monkeypatch.setattr(asyncio, "create_subprocess_exec", terminate_first_mixer)
    monkeypatch.setattr("palaver.recording.lifecycle.MIN_PAUSE_SECONDS", 0.05)
    recording = {"folder": str(tmp_path), "s3_allowed_endpoints": (store.url,), "delete_uploaded": True}
    with monkeypatch.context() as full_disk:
        full_disk.setattr("palaver.recording.part_processor.RESERVED_BYTES", 10**18)
        async with running_node(recording=recording | {"retention_seconds": 0}, **PARTS) as node:
            await wait_until(lambda: part_folder.read_status(folder).parts[0].objects, "the sources are uploaded")
            assert store.read("tuesday/alice.webm") == (folder / "alice.webm").read_bytes()
            assert "the disk is full" in (await node.ask("/v1/mixes")).json["mixes"][0]["problem"]
            assert (await node.ask("/v1/recordings/tuesday", "DELETE")).status == 409
            full_disk.undo()
            await wait_until(lambda: not (folder / "recording.json").exists(), "the files are removed")
            statuses = [event["mix"] for event in (await node.ask("/v1/events")).json["events"] if "mix" in event]
    assert [status["state"] for status in statuses if "ended" in status] == ["complete"]
    assert (len(mixers), is_audible(store.read("tuesday.ogg"))) == (2, True)
    assert {file.name for file in tmp_path.rglob("*")} == {"tuesday", "mix.json", ".part", ".lock", ".upload.json"}


@pytest.mark.soak  # a race of the mixer, which other tests here run
async def test_node_that_stops_just_as_its_mixer_ends_leaves_one_mix(tmp_path: Path) -> None:
    folder = write_stopped_recording(tmp_path, "monday")
    status = part_folder.read_status(folder)
    # The name of the mix only reaches a copy of the part, as in a node that stops before it stores the status.
    await PartProcessor(LiveSettings(node_settings())).prepare(status, status.parts[0], folder)
    async with running_node(recording={"folder": str(tmp_path)}, media={"embedded": False}):
        await wait_until(lambda: part_folder.read_status(folder).is_final, "the mix is repeated")
    assert [str(file) for file in tmp_path.glob("*.ogg")] == [part_folder.read_status(folder).path]
    assert [path for path in tmp_path.rglob("*") if path.stat().st_mode & 0o077] == []


async def test_failed_mix_uploads_its_sources_and_the_operator_repeats_it_and_deletes_the_recording(
    store: ObjectStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = write_stopped_recording(tmp_path / "calls", "friday", "out/friday.ogg")
    (link := folder.with_name("out")).symlink_to(tmp_path)
    monkeypatch.setattr("palaver.recording.mixes.SWEEP_SECONDS", 0.05)
    monkeypatch.setattr(
        "palaver.recording.retention.shutil", SimpleNamespace(disk_usage=lambda _: SimpleNamespace(free=1))
    )
    recording = {"folder": str(folder.parent), "s3_bucket": BUCKET, "s3_endpoint": store.url}
    recording |= {"s3_access_key": ACCESS_KEY, "s3_secret": SECRET_KEY}
    async with running_node(recording=recording, **PARTS) as node:
        admin = Admin("http://{}:{}".format(*node.node.http_address), ADMIN_TOKEN)
        mixes, issues = node.node.recorders.mixes.current, node.node.health.current_issues
        await wait_until(lambda: any("pile up" in issue.message for issue, _ in issues()), "the operator is warned")
        monkeypatch.undo()
        assert ([mix.state for mix in mixes()], is_audible(store.read("friday/alice.webm"))) == (["failed"], True)
        link.unlink()
        assert (await asyncio.to_thread(admin.retry_recording, "friday"))["mix"]["state"] == "mixing"
        await wait_until(lambda: mixes()[0].state == "complete", "the retry has succeeded")
        assert is_audible(store.read("out/friday.ogg"))
        assert await delete(node, "friday") == {"deleted": "friday", "unreached": []}
        assert (mixes(), [*folder.parent.rglob("*")]) == ([], [link])
    assert keys_in(store, "friday/") + keys_in(store, "out/") == []


@pytest.mark.soak  # another test here uploads the sources of a mix
@pytest.mark.parametrize(
    ("upload_sources", "sources"),
    [(True, ["alice.webm", "recording.json"]), (False, [])],
)
async def test_upload_sources_decides_whether_the_bucket_gets_more_than_the_mix(
    store: ObjectStore, tmp_path: Path, upload_sources: bool, sources: list[str]
) -> None:
    prefix = f"sources-{upload_sources}/"
    folder = write_stopped_recording(tmp_path, "call")
    recording = settings_for(store, tmp_path, s3_prefix=prefix, upload_sources=upload_sources)
    async with running_node(recording=recording, media={"embedded": False}):
        await wait_until(lambda: part_folder.read_status(folder).is_final, "it has ended")
    assert {Path(key).name for key in keys_in(store, prefix)} == {"call.ogg", *sources}


@pytest.mark.soak  # other tests here upload an egress and delete a recording
async def test_egress_leaves_only_the_requested_object_and_private_files_until_it_is_deleted(
    store: ObjectStore, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    request.addfinalizer(partial(os.umask, os.umask(0o022)))
    root, readable = tmp_path / "calls", set()

    def media_files() -> set[str]:
        """Return the names of the files with media or names of participants, and note those that others can read."""
        names = set()
        with contextlib.suppress(FileNotFoundError):
            for path in tmp_path.rglob("*"):
                readable.update([path] if path.stat().st_mode & 0o077 else [])
                names |= {path.name} if path.is_file() and not path.name.startswith(".") else set()
            return {name for name in names if name.endswith((".webm", ".ogg", ".jsonl", "recording.json"))}
        return media_files()

    settings = settings_for(store, root, s3_prefix="egress/")
    async with (
        running_node(recording=settings, state_dir=str(tmp_path / "state"), **PARTS) as node,
        speaker(node, "r"),
        api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as server,
    ):
        output = api.EncodedFileOutput(filepath="talks/call.ogg")
        composite = api.RoomCompositeEgressRequest(room_name="r", audio_only=True, file_outputs=[output])
        id = (await server.egress.start_room_composite_egress(composite)).egress_id
        await wait_for_audio(root)
        assert "alice.webm" in media_files()
        await server.egress.stop_egress(api.StopEgressRequest(egress_id=id))
        (mix,) = node.node.recorders.mixes.current()
        await wait_until(lambda: not media_files() or part_folder.read_status(root / mix.id).is_final, "it has ended")
        (info,) = (await server.egress.list_egress(api.ListEgressRequest(egress_id=id))).items
        assert (keys_in(store, "egress/"), readable) == ([info.file.filename], set())
        assert is_audible(store.read(info.file.filename))
        await wait_until(lambda: not media_files(), "the node has no media")
        assert "remaining" not in await delete(node, id.removeprefix("EG_"))
    assert (keys_in(store, "egress/"), [*root.rglob("*")], readable) == ([], [root / "talks"], set())


def write_uploaded_recording(store: ObjectStore, root: Path, id: str, key: str, bucket: str = BUCKET) -> Mix:
    """Write a finished egress whose local files are gone, and upload its mix, which has the id as its content."""
    folder, now = root / id, time.time()
    part = RecordingPart(part_folder.part_id(folder), 1, "a", "complete", now, now, path=str(folder / "room.ogg"))
    Path(part.path).write_text(id)
    target = S3Store(bucket, store.url, "", ACCESS_KEY, SECRET_KEY, force_path_style=True)
    part.objects, part.updated = run_job(UploadJob(target, str(folder), {part.path: key})).objects, time.time()
    mix = Mix(id, "r", 1, "audio", Mp4Options(), "complete", now, now, part.updated, parts=[part], key=key)
    part_folder.write_status(folder, mix)
    return mix


async def test_deletion_spares_later_objects_covers_absent_nodes_and_versions_and_names_the_rest(
    store: ObjectStore, tmp_path: Path
) -> None:
    store.client.create_bucket(Bucket="versioned")
    store.client.put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Enabled"})
    for id in ("monday", "friday"):
        write_uploaded_recording(store, tmp_path, id, "daily/a b+ü.ogg")
    write_uploaded_recording(store, tmp_path, "sunday", "call.ogg", "versioned")
    requested = S3Store("versioned", store.url, "", ACCESS_KEY, SECRET_KEY, force_path_style=True)
    part_folder.write_store(tmp_path / "sunday", requested)
    (tmp_path / "sunday" / part_folder.UNRELEASED_FILE).unlink()  # keeps the credentials, like a failed recording
    mix = write_uploaded_recording(store, tmp_path, "tuesday", "call.ogg", "foreign")
    absent = write_uploaded_recording(store, tmp_path / "absent", "tuesday", "moved/part 2.ogg").parts[0]
    absent.node, absent.number, absent.images = "b", 2, [ImageSeries(1, "moved/image")]
    store.client.put_object(Bucket=BUCKET, Key="moved/image_00000.jpeg", Body=b"image")
    absent.updated = time.time()
    mix.parts, mix.egress = [*mix.parts, absent], EgressOptions(images=[ImageOutput("", "", "index", 1, 0, 0)])
    part_folder.write_status(tmp_path / "tuesday", mix)

    async with running_node(recording=settings_for(store, tmp_path), **PARTS) as node:
        assert "remaining" not in await delete(node, "monday")
        assert store.read("daily/a b+ü.ogg") == b"friday"
        assert "remaining" not in await delete(node, "friday")
        assert "remaining" not in await delete(node, "sunday")
        reply = await delete(node, "tuesday")
    foreign = {"url": f"{store.url}/foreign/call.ogg", "why": "the node has no credentials for this store"}
    assert (reply["unreached"], reply["remaining"]) == (["b"], [foreign])
    assert keys_in(store, "daily/") + keys_in(store, "moved/") == []
    assert "Versions" not in store.client.list_object_versions(Bucket="versioned")
    assert [folder.name for folder in tmp_path.iterdir()] == ["absent"]


@pytest.mark.soak  # another test here names the objects that a deletion leaves
async def test_deletion_names_the_object_that_the_credentials_may_not_delete(
    store: ObjectStore, tmp_path: Path
) -> None:
    write_uploaded_recording(store, tmp_path, "monday", "protected/call.ogg")
    async with running_node(recording=settings_for(store, tmp_path, s3_access_key=WRITER_KEY), **PARTS) as node:
        (left,) = (await delete(node, "monday"))["remaining"]
    assert (left["url"], "s3:DeleteObject" in left["why"]) == (f"{store.url}/{BUCKET}/protected/call.ogg", True)
    assert (store.read("protected/call.ogg"), [*tmp_path.iterdir()]) == (b"monday", [])


@pytest.mark.soak  # test_upload_scheduler.py simulates outages, and another test here deletes
async def test_deletion_outlasts_an_outage_of_the_store_and_a_restart(store: ObjectStore, tmp_path: Path) -> None:
    write_uploaded_recording(store, root := tmp_path / "calls", "monday", "outage/call.ogg")
    parts = PARTS | {"state_dir": str(tmp_path / "state")}
    unreachable = AsyncMock(return_value=UploadResult(error="the store does not answer"))
    async with running_node(recording=settings_for(store, root), **parts) as node:
        with patch("palaver.recording.eraser.run_uploader", unreachable):
            (left,) = (await delete(node, "monday"))["remaining"]
            assert left["why"] == "the deletion will be repeated: the store does not answer"
            assert (await node.ask("/v1/mixes")).json["mixes"] == []
            await node.node.close()
    assert keys_in(store, "outage/")
    async with running_node(recording=settings_for(store, root), **parts):
        await wait_until(lambda: not any(root.iterdir()), "the deletion is complete")
    assert keys_in(store, "outage/") == []


@pytest.mark.soak  # test_livekit_egress_requests.py shows that no two rooms share a key
async def test_rooms_with_similar_names_get_their_own_objects(store: ObjectStore, tmp_path: Path) -> None:
    rooms = [f"tenant/{'0' * 60}: +49 room {number}" for number in (1041, 1042)]
    recording = {"folder": str(tmp_path), "s3_bucket": BUCKET, "s3_endpoint": store.url, "s3_prefix": "tenants/"}
    recording |= {"s3_access_key": ACCESS_KEY, "s3_secret": SECRET_KEY}
    async with (
        running_node(recording=recording, **PARTS) as node,
        api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as server,
    ):

        async def record(room: str) -> api.EgressInfo:
            output = api.EncodedFileOutput(filepath="{room_name}.ogg")
            request = api.RoomCompositeEgressRequest(room_name=room, audio_only=True, file_outputs=[output])
            async with speaker(node, room):
                started = await server.egress.start_room_composite_egress(request)
                await wait_for_audio(tmp_path / started.egress_id.removeprefix("EG_"))
                await server.egress.stop_egress(api.StopEgressRequest(egress_id=started.egress_id))
            return started

        started = await asyncio.gather(*map(record, rooms))
        mixes = node.node.recorders.mixes.current
        await wait_until(lambda: all(mix.is_final for mix in mixes()), "both are uploaded")
        parts = {mix.room: mix.parts[0] for mix in mixes()}

    for room, info in zip(rooms, started, strict=True):
        assert (Path(parts[room].path).parent, is_audible(store.read(f"tenants/{room}.ogg"))) == (tmp_path, True)
        assert info.file.filename == f"{room}.ogg"
    keys = [uploaded.key for part in parts.values() for uploaded in part.objects]
    assert len(set(keys)) == len(keys) == 2


async def test_egress_that_release_0_4_left_unfinished_is_uploaded_under_its_old_key(
    store: ObjectStore, tmp_path: Path
) -> None:
    (folder := tmp_path / "monday").mkdir()
    (mixed := tmp_path / "a_b.ogg").write_bytes(b"mixed")
    part = {"id": "p", "number": 2, "node": "", "state": "pending", "started": 1, "updated": 2, "path": str(mixed)}
    status = {"id": "monday", "room": "a b", "epoch": 1, "layout": "audio", "mp4": {"file": mixed.name}}
    status |= {"state": "mixing", "started": 1, "updated": 2, "stopped": 2, "parts": [part]}
    requested = {"bucket": BUCKET, "endpoint": store.url, "accessKey": ACCESS_KEY, "secret": SECRET_KEY}
    (folder / "mix.json").write_text(json.dumps(status))
    (folder / ".store.json").write_text(json.dumps(requested))
    (folder / ".part").write_text("p")
    recording = {"folder": str(tmp_path), "s3_allowed_endpoints": (store.url,)}
    async with running_node(recording=recording, media={"embedded": False}) as node:
        await wait_until(lambda: [mix.state for mix in node.node.recorders.mixes.current()] == ["complete"])
    assert store.read("a_b-part2-p.ogg") == b"mixed"


def contents(store: ObjectStore) -> list[object]:
    """Return the buckets, and the objects and unfinished uploads of BUCKET."""
    client = store.client
    objects = client.list_objects_v2(Bucket=BUCKET)["Contents"]
    return [client.list_buckets()["Buckets"], objects, client.list_multipart_uploads(Bucket=BUCKET).get("Uploads")]


def test_probe_needs_only_the_permission_for_its_key_and_changes_nothing(
    store: ObjectStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    def probe(access_key: str, key: str, url: str = store.url) -> str:
        requested = S3Store(BUCKET, url, "", access_key, SECRET_KEY, force_path_style=url == store.url)
        return run_job(UploadJob(requested, "", {}, probe_key=key)).error

    store.client.put_object(Bucket=BUCKET, Key="talks/only.mp4", Body=b"an earlier recording")
    allowed = [f"arn:aws:s3:::{BUCKET}/talks/{name}.mp4" for name in ("only", "new")]
    statement = {"Effect": "Allow", "Principal": "*", "Action": ["s3:PutObject"], "Resource": allowed}
    store.client.put_bucket_policy(
        Bucket=BUCKET, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    )
    before = contents(store)
    assert [probe(ACCESS_KEY, "new/call.mp4"), probe(ACCESS_KEY, ""), probe(WRITER_KEY, "talks/only.mp4")] == [""] * 3
    assert probe(WRITER_KEY, "talks/new.mp4") == ""
    assert "allow s3:PutObject" in probe(WRITER_KEY, "talks/another.mp4")
    assert "check s3.accessKey" in probe("unknown", "call.mp4")
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, *rest, **more: resolve("127.0.0.1", *rest, **more))
    assert "set s3.forcePathStyle" in probe(ACCESS_KEY, "call.mp4", f"http://localhost:{store.port}")
    assert contents(store) == before


@pytest.mark.parametrize(("status", "code"), [(200, ""), (403, ""), (404, "NoSuchBucket")])
async def test_probe_finds_a_missing_bucket_at_a_store_that_checks_the_checksum_first(status: int, code: str) -> None:
    async def answer_like_minio(request: web.Request) -> web.Response:
        if request.method == "HEAD":
            return web.Response(status=status)
        await request.read()
        return web.Response(status=400, text="<Error><Code>BadDigest</Code></Error>")

    async with serve_application(web.route("*", "/{path:.*}", answer_like_minio)) as url:
        job = UploadJob(S3Store(BUCKET, url, "", ACCESS_KEY, SECRET_KEY, force_path_style=True), "", {}, probe_key="")
        result = await asyncio.to_thread(run_job, job, 60)
    assert (result.code, "create the bucket" in result.error) == (code, bool(code))


def test_doctor_tries_a_write_to_the_configured_store(store: ObjectStore, tmp_path: Path) -> None:
    def errors(secret: str) -> list[str]:
        recording = {"folder": tmp_path, "s3_bucket": BUCKET, "s3_endpoint": store.url, "s3_access_key": ACCESS_KEY}
        settings = VALID_SETTINGS | {f"recording.{name}": value for name, value in recording.items()}
        flags = [f"--set={name}={value}" for name, value in (settings | {"recording.s3_secret": secret}).items()]
        return doctor("--state-dir", str(tmp_path / "state"), "--timeout=60", *flags).errors

    assert errors(SECRET_KEY) == []
    (error,) = errors("a typo")
    assert error.endswith("SignatureDoesNotMatch (403); check recording.s3_secret")


@pytest.mark.soak  # another test here probes the store
async def test_wrong_secret_is_reported_before_and_during_a_recording_until_a_reload_corrects_it(
    store: ObjectStore, tmp_path: Path
) -> None:
    recording = {"folder": str(tmp_path), "s3_bucket": BUCKET, "s3_endpoint": store.url, "s3_access_key": ACCESS_KEY}
    settings = node_settings(recording=recording | {"s3_secret": "a typo"}, **PARTS)
    async with running_node(settings, lambda: settings) as node, speaker(node) as alice:

        def issues() -> str:
            return str([issue.message for issue, _ in node.node.health.current_issues()])

        await wait_until(lambda: "check recording.s3_secret" in issues(), "the operator is notified")
        problems: list[str] = []
        alice.on("recordingProblem", lambda event: problems.append(event.get("problem", "")))
        await alice.call("startRecording")
        await wait_until(lambda: any("check recording.s3_secret" in each for each in problems), "alice is notified")
        await wait_for_audio(tmp_path)
        events = (await node.ask("/v1/events")).json["events"]
        assert any(each["event"] == "recording_problem" and "s3_secret" in each.get("reason", "") for each in events)

        settings = node_settings(recording=recording | {"s3_secret": SECRET_KEY}, **PARTS)
        assert await node.node.reload()
        await wait_until(lambda: problems[-1] == "" and "s3_secret" not in issues(), "the problem is over")
