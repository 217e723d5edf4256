"""A LiveKit client that joins again with a new token, as after a reload, keeps its promotion and its admission."""

from harness.livekit.raw_client import joined, receive, send
from harness.processes.node import running_node
from harness.suite.waiting import wait_until
from palaver.protocol.methods.room_admin import SetRole
from palaver.rooms.rule_values import RoomLock
from palaver.signaling.administration import OPERATOR


async def test_promoted_livekit_client_returns_to_a_locked_room_and_may_publish() -> None:
    async with running_node(doors={"livekit": True}) as node, joined(node, node.token("host", "meeting")):
        plane = node.node.plane
        async with joined(node, node.token("lena", "meeting", role="observer")) as socket:
            assert not (await receive(socket, "join")).join.participant.permission.can_publish
            room = plane.sessions.rooms["meeting"]
            plane.administration.set_role(room, SetRole(room.peer_of["lena"], "presenter"), OPERATOR)
            plane.administration.set_lock(room, RoomLock("closed"), OPERATOR)
            await send(socket, leave={})
            await wait_until(lambda: "lena" not in room.peer_of)
        async with joined(node, node.token("lena", "meeting", role="observer")) as socket:
            assert (await receive(socket, "join")).join.participant.permission.can_publish
