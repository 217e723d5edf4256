"""Invitations are valid at all nodes, across a kill and a full restart, until they are revoked. So are locks."""

import asyncio
import json
from pathlib import Path

import pytest

from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import joined_client
from harness.processes.cluster import ClusterNode, process_cluster
from harness.processes.command import palaver
from harness.processes.node import running_node
from harness.services.nats import also_over_nats_for_soak
from integration.failures.test_planned_restart import assert_locked_out
from palaver.client import RequestRefused, connect
from palaver.server import Admin, AdminError

ROOM = "a room/?"


async def come(node: ClusterNode, code: str) -> str:
    """The identity of a guest who has come in and left."""
    async with connect(node.running.url, code) as guest:
        return (await guest.join(ROOM, name="Anna")).you.identity


@pytest.mark.soak  # test_room_locks.py and test_guest_moderation.py simulate crashes and restarts
@also_over_nats_for_soak
async def test_invitation_and_lock_survive_the_loss_of_a_node_and_a_restart_of_the_whole_cluster(
    tmp_path: Path, transport: tuple[str, ...]
) -> None:
    with process_cluster(tmp_path, "ab", *transport) as cluster:
        first, second = cluster.nodes["a"], cluster.nodes["b"]
        state = str(tmp_path / "a" / "state")
        made = json.loads(palaver("invite", ROOM, "--uses", "5", "--state-dir", state, "--json"))
        assert palaver("invite", ROOM, "--uses", "5", "--state-dir", state).strip().isalnum(), "no page, no link"
        async with joined_client(second.running, "alice", "private"):
            second.post("/v1/rooms/private/lock")
            guests = {await come(first, made["code"]), await come(second, made["code"])}
            assert len(guests) == 2
            first.running.kill()
            guests.add(await come(second, made["code"]))
            second.running.kill()
        first, second = cluster.start("a", forms=False), cluster.start("b")
        admin = Admin(second.http, ADMIN_TOKEN)
        shown = {each["id"]: each for each in admin.invitations(ROOM)}
        assert (len(shown), shown[made["id"]]["used"], shown[made["id"]]["by"]) == (2, 3, "operator")
        guests.add(await come(first, made["code"]))
        assert len(guests) == 4
        await assert_locked_out(second.running, "private")
        async with joined_client(first.running, "alice", "private"):
            await assert_locked_out(first.running, "private")
        assert admin.revoke(ROOM, made["id"]) == {"changed": True}
        with pytest.raises(RequestRefused) as refused:
            await come(first, made["code"])
        assert (refused.value.reason, refused.value.data["why"]) == ("invitation_over", "revoked")
        assert made["code"] not in palaver("invite", ROOM, "--list", "--state-dir", state)


async def test_invite_revokes_an_invitation_by_its_id_code_or_link() -> None:
    async with running_node(http={"admin_token": ADMIN_TOKEN}) as node:
        for form in ("{id}", "{code}", "https://call.example.org/#{code}&mode=p2p"):
            made = (await node.ask("/v1/rooms/demo/invitations", "POST", {})).json
            options = ("--revoke", form.format(**made), "--url", node.http, "--admin-token", ADMIN_TOKEN, "--json")
            assert json.loads(await asyncio.to_thread(palaver, "invite", "demo", *options)) == {"changed": True}


@pytest.mark.parametrize("room", ["x" * 129, "a\x07b", "e\u0301"])
async def test_invitation_to_an_invalid_room_name_is_refused(room: str) -> None:
    async with running_node(http={"admin_token": ADMIN_TOKEN}) as node:
        with pytest.raises(AdminError, match="the name of the room is invalid"):
            await asyncio.to_thread(Admin(node.http, ADMIN_TOKEN).invite, room)
