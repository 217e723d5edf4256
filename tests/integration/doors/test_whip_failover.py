"""Sessions of encoders and players belong to their room, and outlive every node but the one with their media."""

import asyncio
import signal
from functools import partial
from itertools import count
from pathlib import Path

import pytest

from harness.livekit.server_api import owner_and_other, two_nodes
from harness.processes.cluster import ClusterNode, process_cluster
from harness.processes.node import running_node
from harness.rtc.encoder import encoder
from harness.rtc.video_measurements import NATIVE
from harness.rtc.whip import CREDENTIALS, ENCODER, FRAGMENT, WHIP_ENABLED, ask, endpoint_url, player
from harness.suite.waiting import wait_until
from palaver.doors.client import InProcessClient
from palaver.doors.livekit.ingress_store import IngressStore, new_ingress
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.protocol.methods.room_admin import Ban, KickUser
from palaver.signaling.administration import OPERATOR


async def open_room_at(owner: ClusterNode) -> str:
    """Return the name of a new room that this node owns. An encoder that never connects keeps the room open."""
    for number in count():
        room = f"studio{number}"
        reply = await ask(endpoint_url(owner.running, f"/whip/{room}"), body=ENCODER, token=owner.running.token("idle"))
        assert reply.status == 201, reply.text
        if room in owner.rooms():
            return room
    raise AssertionError


def has_sessions(node: ClusterNode, room: str, *identities: str) -> bool:
    """Return whether a node owns a room, and has the connections of the participants whose identities begin like these."""
    if room not in node.rooms():
        return False
    participants = node.get(f"/v1/rooms/{room}/participants")["participants"]
    here = [each["identity"] for each in participants if each.get("node", {}).get("name") == node.name]
    return {identity.partition("~")[0] for identity in here} >= set(identities)


@pytest.mark.soak  # test_failure_table.py has an encoder in each failure
@pytest.mark.parametrize("signals", ["SIGKILL SIGTERM", "SIGTERM SIGKILL"])
async def test_whip_stream_survives_the_loss_of_any_node_but_its_media_node_where_ffmpeg_exits_with_an_error(
    tmp_path: Path, signals: str
) -> None:
    first, second = (signal.Signals[name] for name in signals.split())
    with process_cluster(
        tmp_path, "a", "--set", "doors.whip=true", "--set", "gateway.drain_seconds=1", *NATIVE
    ) as cluster:
        media = cluster.nodes["a"]
        home, owner = (cluster.start(name, "--set", "media.embedded=false") for name in "bc")
        room, token = await open_room_at(owner), media.running.token
        whep = endpoint_url(home.running, f"/whep/{room}?publisher=main&backup=spare")
        async with player(whep, token("viewer")) as watching:
            async with encoder(endpoint_url(home.running, f"/whip/{room}"), token("spare"), tmp_path):
                await watching.wait_for_playback()
                for lost, successor, number in ((home, owner, first), (owner, media, second)):
                    lost.process.send_signal(number)
                    await asyncio.to_thread(lost.process.wait, 30)
                    await wait_until(partial(has_sessions, successor, room, "viewer", "spare"), "both are adopted")
                    await watching.wait_for_playback()
            await wait_until(lambda: not has_sessions(media, room, "spare"), "the encoder's session ends")
            async with encoder(endpoint_url(media.running, f"/whip/{room}"), token("main"), tmp_path) as ffmpeg:
                await watching.wait_for_playback()
                media.process.send_signal(first)
                assert await asyncio.to_thread(ffmpeg.wait, 30) != 0


@pytest.mark.parametrize("ending", ["DELETE", "DeleteIngress", "revoke", "ban", "media"])
async def test_whip_session_taken_over_by_another_node_can_restart_ice_at_any_node_and_be_ended(ending: str) -> None:
    async with two_nodes(doors={"livekit": True, "whip": True}, media={}, rooms={}) as nodes:
        plane = nodes[0].node.plane
        invitation = plane.administration.invite("studio", CreateInvitation(), OPERATOR)
        ingress = new_ingress()
        ingress.room_name, ingress.participant_identity = "studio", "stage"
        plane.writes.run(lambda: IngressStore(plane).put(ingress))
        await wait_until(lambda: len(nodes[1].node.plane.register) == 2)
        await ask(endpoint_url(nodes[0], "/whip/studio"), body=ENCODER, token=nodes[0].token("idle"))
        owner, home = owner_and_other(nodes, "studio")
        room = owner.node.plane.sessions.rooms["studio"]
        key = ingress.stream_key if ending == "DeleteIngress" else invitation.code
        url = endpoint_url(home, (await ask(endpoint_url(home, f"/whip/{key}"), body=ENCODER)).headers["Location"])
        patch = partial(ask, url, "PATCH", content_type=FRAGMENT)
        assert (await patch(CREDENTIALS.replace("kite", "dove"))).headers["ETag"] == '"2"'
        _, stage = room.participants.values()

        await home.node.gateway.drain(0)
        await wait_until(lambda: isinstance(stage.session.sink, InProcessClient))
        assert (await patch(CREDENTIALS.replace("kite", "dove"), If_Match='"2"')).status == 204
        assert (await patch(CREDENTIALS.replace("kite", "lark"))).headers["ETag"] == '"3"'

        match ending:
            case "DELETE":
                await ask(url, "DELETE")
            case "DeleteIngress":
                home.node.plane.writes.run(lambda: IngressStore(home.node.plane).delete(ingress.ingress_id))
            case "revoke":
                home.node.plane.administration.revoke_invitation("studio", invitation.id, OPERATOR)
            case "ban":
                owner.node.plane.administration.kick(room, KickUser(stage.peer, ban=Ban()), OPERATOR)
            case "media":
                owner.node.plane.media_reports.media_node_lost(room.media.media_at)
        await wait_until(lambda: stage.peer not in room.participants)
        assert (await patch(CREDENTIALS)).status == 404


async def test_whip_session_taken_over_after_a_node_shutdown_ends_when_its_token_expires() -> None:
    async with running_node(doors=WHIP_ENABLED) as node:
        plane = node.node.plane
        await ask(endpoint_url(node, "/whip/studio"), body=ENCODER, token=node.token("stage"))
        (session,) = plane.sessions.sessions.values()
        lost = session.sink
        lost.close(CloseCode.SHUTDOWN, "the node restarts")
        await wait_until(lambda: session.sink not in (None, lost))
        plane.auth.token_expiry._expire(session)
        await wait_until(lambda: not plane.sessions.sessions)
