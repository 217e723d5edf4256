"""Downloads of finished recordings, by the moderators in their room at the gateway's port and by the admin API."""

import asyncio
import json
import os
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from urllib.parse import urlencode

import pytest
from msgspec.structs import replace

from harness.clients.entrances import Response, exchange, http_request, raw_connection
from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import connected_client
from harness.processes.node import RunningNode, running_node
from harness.suite.waiting import wait_until
from palaver.doors import adapters
from palaver.protocol.mixes import Mix, Mp4Options, RecordedObject, RecordingPart
from palaver.recording import part_folder

ROOM = "garden"
CONTENT = os.urandom(1000)
LARGE_BYTES = 64 << 20
"""Size of a file that no socket buffer holds."""


def store(root: Path, id: str, room: str = ROOM, /, *, has_files: bool = True, **changes: object) -> None:
    """Write a finished recording with one part. `changes` apply to that part."""
    folder = root / id
    part = RecordingPart(part_folder.part_id(folder), 1, "a", "complete", 1, 2, path=str(folder))
    if has_files:
        (folder / "zoë.webm").write_bytes(CONTENT)
        index = {"ended": "stopped", "files": [{"file": "zoë.webm", "name": "Zoë K."}]}
        (folder / part_folder.INDEX_FILE).write_text(json.dumps(index))
    status = Mix(id, room, 1, "none", Mp4Options(), "complete", 1, 2, 2, stopped=2, parts=[replace(part, **changes)])
    part_folder.write_status(folder, status)


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[RunningNode]:
    root = tmp_path / "recordings"
    store(root, "monday")
    store(root, "secret", "board")
    store(root, "uploaded", has_files=False, objects=[RecordedObject("zoë.webm", "s3://calls/zoë.webm", 1000)])
    store(root, "elsewhere", has_files=False, id="other")
    (root / "monday/link.webm").symlink_to(root / "secret/zoë.webm")
    with (root / "monday/large.webm").open("wb") as file:
        file.truncate(LARGE_BYTES)
    async with running_node(recording={"folder": str(root)}, http={"admin_token": ADMIN_TOKEN}) as node:

        async def is_loaded() -> bool:
            return len((await node.ask("/v1/mixes?unmixed=true")).json["mixes"]) == 4

        await wait_until(is_loaded)
        yield node


@pytest.fixture
async def stack(node: RunningNode) -> AsyncIterator[AsyncExitStack]:
    async with AsyncExitStack() as stack:
        yield stack


async def join(stack: AsyncExitStack, node: RunningNode, token: str, room: str = ROOM) -> str:
    """Join until the end of the test, and return the token."""
    client = await stack.enter_async_context(connected_client(node.url))
    await client.call("join", room=room, token=token)
    return token


def request(token: str, room: str = ROOM, **query: str) -> bytes:
    target = f"/recordings?{urlencode({'room': room, **query})}"
    return http_request("GET", target, {"Cookie": f"other=1; palaver-download={token}"})


async def get(node: RunningNode, token: str, id: str = "monday", file: str = "zoë.webm", room: str = ROOM) -> Response:
    return await exchange(node.url, request(token, room, id=id, file=file))


async def test_only_the_current_moderators_of_a_room_get_its_recording(
    node: RunningNode, stack: AsyncExitStack
) -> None:
    host = await stack.enter_async_context(connected_client(node.url))
    await host.call("join", room=ROOM, token=(hosts_token := node.token("olga", ROOM, "owner")))
    ben = await stack.enter_async_context(connected_client(node.url))
    await ben.call("join", room=ROOM, token=(bens_token := node.token("ben", ROOM)))
    stranger = await join(stack, node, node.token("olga", "board", "owner"), "board")
    knocking = (await host.call("createInvitation", role="moderator", knock=True))["code"]
    invitation = await host.call("createInvitation", role="moderator")
    invited = await join(stack, node, f"{invitation['code']}~guest-one")
    response = await get(node, hosts_token)
    assert (response.status, response.body, response.headers["cache-control"]) == (200, CONTENT, "no-store")
    assert response.headers["content-disposition"].startswith("attachment")
    assert (await exchange(node.url, request(invited))).status == 200

    await host.call("revokeInvitation", id=invitation["id"])
    refused = {
        "moderator who stays after the revocation of their link": (invited, 403),
        "no token": ("", 401),
        "admin token": (ADMIN_TOKEN, 401),
        "participant": (bens_token, 403),
        "moderator of another room": (stranger, 403),
        "moderator who has not joined": (node.token("maud", ROOM, "moderator"), 403),
        "moderator who was not admitted": (f"{knocking}~guest-two", 403),
        "participant with the host's identity": (node.token("olga", ROOM), 403),
    }
    for name, (token, status) in refused.items():
        assert (await get(node, token)).status == (await exchange(node.url, request(token))).status == status, name
    assert (await get(node, stranger, room="board")).status == 404

    participants = (await node.ask(f"/v1/rooms/{ROOM}/participants")).json["participants"]
    (peer,) = (participant["peer"] for participant in participants if participant["identity"] == "ben")
    for role, status in (("moderator", 200), ("participant", 403)):
        await host.call("setRole", peer=peer, role=role)
        assert (await exchange(node.url, request(bens_token))).status == status


async def test_promotion_or_invitation_gives_no_recordings_from_before_it(
    node: RunningNode, stack: AsyncExitStack
) -> None:
    async def hosts_link() -> str:
        return str((await node.ask(f"/v1/rooms/{ROOM}/invitations", "POST", {"role": "moderator"})).json["code"])

    def record(id: str, epoch: int) -> None:
        """Make a stored recording one that has begun just now."""
        (mix,) = (mix for mix in node.node.recorders.mixes.current() if mix.id == id)
        mix.epoch, mix.started = epoch, time.time()

    async def ids_for(token: str) -> set[str]:
        listed = {entry["id"] for entry in json.loads((await exchange(node.url, request(token))).body)["recordings"]}
        assert (await get(node, token)).status == (200 if "monday" in listed else 404)
        return listed

    earlier_link = await hosts_link()
    record("uploaded", 2)
    later_link = await hosts_link()
    host = await stack.enter_async_context(connected_client(node.url))
    joined = await host.call("join", room=ROOM, token=(hosts_token := node.token("olga", ROOM, "owner")))
    ben = await stack.enter_async_context(connected_client(node.url))
    peer = (await ben.call("join", room=ROOM, token=(promoted := node.token("ben", ROOM))))["you"]["peer"]
    await host.call("setRole", peer=peer, role="moderator")
    codes = earlier_link, later_link, (await host.call("createInvitation", role="moderator"))["code"]
    regular_host, new_host, invited = [await join(stack, node, f"{code}~guest-one") for code in codes]
    assert await ids_for(hosts_token) == {"monday", "uploaded", "elsewhere"}
    assert [await ids_for(token) for token in (regular_host, new_host, invited, promoted)] == [
        {"uploaded"},
        *[set()] * 3,
    ]
    record("monday", joined["room"]["epoch"])
    assert [await ids_for(token) for token in (new_host, invited, promoted)] == [{"monday"}] * 3


async def test_no_name_leads_out_of_a_recordings_media_and_absent_files_are_explained(
    node: RunningNode, stack: AsyncExitStack, tmp_path: Path
) -> None:
    token = await join(stack, node, node.token("olga", ROOM, "moderator"))
    outside = str(tmp_path / "recordings/secret/zoë.webm")
    for name in ("../secret/zoë.webm", outside, "link.webm", "mix.json", ".part", "", "\0"):
        assert (await get(node, token, file=name)).status == 404, name
    for id in ("secret", "monday/../secret", "..", "\0", "x" * 300):
        assert (await get(node, token, id)).status == 404, id
    assert b"is in the object store" in (await get(node, token, "uploaded")).body
    assert b"is at a" in (await get(node, token, "elsewhere")).body

    listed = json.loads((await exchange(node.url, request(token))).body)
    assert listed == (await node.ask(f"/v1/rooms/{ROOM}/recordings")).json
    assert {
        entry["id"]: ([file["name"] for file in entry["files"]], entry["absent"]) for entry in listed["recordings"]
    } == {
        "monday": (["large.webm", "zoë.webm"], []),
        "uploaded": ([], ["the result of part 1 is in the object store"]),
        "elsewhere": ([], ["the result of part 1 is at a"]),
    }
    assert [file["of"] for entry in listed["recordings"] for file in entry["files"]] == [None, "Zoë K."]


async def test_admin_api_sends_a_file_only_for_the_admin_token(node: RunningNode) -> None:
    async def ask(name: str, token: str) -> Response:
        headers = {"Authorization": f"Bearer {token}", "Connection": "close"}
        return await exchange(node.http, http_request("GET", f"/v1/recordings/monday/files/{name}", headers))

    assert (await ask("zo%C3%AB.webm", ADMIN_TOKEN)).body == CONTENT
    assert (await ask("zo%C3%AB.webm", node.token("olga", ROOM, "owner"))).status == 401
    assert (await ask("..%2Fsecret%2Fzo%C3%AB.webm", ADMIN_TOKEN)).status == 404
    assert (await node.ask("/v1/rooms/a%07b/recordings")).status == 400


async def test_large_downloads_wait_for_their_readers_and_are_limited_in_number(
    node: RunningNode, stack: AsyncExitStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(adapters, "MAX_DOWNLOADS", 2)
    token = await join(stack, node, node.token("olga", ROOM, "moderator"))
    large = request(token, id="monday", file="large.webm")
    patient, impatient = [await stack.enter_async_context(raw_connection(node.url, large)) for _ in range(2)]
    for connection in (patient, impatient):
        assert f"Content-Length: {LARGE_BYTES}".encode() in await connection.reader.readuntil(b"\r\n\r\n")
    assert (await get(node, token)).status == 429, "both files are still open, and the node answers meanwhile"
    impatient.writer.transport.abort()

    async def is_served() -> bool:
        return (await get(node, token)).status == 200

    await wait_until(is_served, pause=0.1)
    assert len(await asyncio.wait_for(patient.reader.read(), 60)) == LARGE_BYTES
