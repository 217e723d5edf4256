"""Encoders publish by WHIP and players watch by WHEP, beside clients of the signaling protocol."""

import base64
import hmac
import re
from pathlib import Path
from urllib.parse import urljoin

import pytest

from harness.inputs.offers import media, offer
from harness.processes.cluster import process_cluster
from harness.processes.node import RunningNode, running_node
from harness.processes.process import serving_process
from harness.rtc.encoder import encoder
from harness.rtc.media import LOOPBACK, Sink
from harness.rtc.video_measurements import NATIVE
from harness.rtc.whip import CREDENTIALS, ENCODER, FRAGMENT, H264, OBS, PLAYER, WHIP_ENABLED, ask, endpoint_url, player
from harness.suite.waiting import wait_until
from palaver.client import connect
from palaver.doors.publisher_choice import select_producers
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.protocol.methods.producer import ProducerInfo
from palaver.protocol.sdp.text import ParsedSdp
from palaver.rooms.participant import Participant
from palaver.signaling.administration import OPERATOR


def people(node: RunningNode, room: str = "studio") -> list[Participant]:
    known = node.node.plane.sessions.rooms.get(room)
    return [] if known is None else [*known.participants.values()]


async def test_connected_whep_player_gets_the_whip_stream_when_ffmpeg_starts_and_after_it_restarts(
    tmp_path: Path,
) -> None:
    async with running_node(doors=WHIP_ENABLED) as node:
        viewing, publishing = node.token("viewer", "studio"), node.token("encoder", "studio", name="Stage")
        async with (
            player(endpoint_url(node, "/whep"), viewing) as watching,
            connect(node.url, node.token("anna", "studio"), addresses=LOOPBACK) as anna,
        ):
            await anna.join("studio")
            async with encoder(endpoint_url(node, "/whip"), publishing, tmp_path):
                await wait_until(lambda: len(anna.room.producers) == 2, "both tracks are announced")
                assert "Stage" in [peer.name for peer in anna.room.peers.values()]
                video = next(each for each in anna.room.producers.values() if each.kind == "video")
                await Sink((await anna.subscribe(video.id)).track).wait_for_frames()
                await watching.wait_for_playback()
            await wait_until(lambda: not anna.room.producers, "the encoder leaves the room")
            async with encoder(endpoint_url(node, "/whip"), publishing, tmp_path):
                await watching.wait_for_playback()


async def test_whip_accepts_every_simulcast_layer_that_obs_offers() -> None:
    async with running_node(doors=WHIP_ENABLED) as node:
        answer = await ask(endpoint_url(node, "/whip/studio"), body=OBS, token=node.token("obs"))
        assert answer.status == 201
        assert answer.headers["Content-Type"] == "application/sdp"
        video = ParsedSdp.parse(answer.text).media[1]
        assert video.attributes["rid"] == ["0 recv", "1 recv", "2 recv"]
        assert video.attributes["simulcast"] == ["recv 0;1;2"]
        assert [producer.source for producer in people(node)[0].producers.values()] == ["microphone", "camera"]


async def test_whip_link_header_lists_stun_and_turn_servers() -> None:
    secret = "a secret that the TURN server knows, too"
    servers = {"ice_servers": ("stun:127.0.0.1:3478",), "turn_servers": ("turn:127.0.0.1:3478?transport=tcp",)}
    async with running_node(doors=WHIP_ENABLED, media={**servers, "turn_secret": secret}) as node:
        for path, body in (("/whip/studio", ENCODER), ("/whep/studio", PLAYER)):
            begun = await ask(endpoint_url(node, path), body=body, token=node.token("anna"))
            stun, turn = begun.headers["Link"].split(", ")
            assert stun == '<stun:127.0.0.1:3478>; rel="ice-server"'
            url, *parameters = turn.split("; ")
            assert url == "<turn:127.0.0.1:3478?transport=tcp>"
            link = {name: value.strip('"') for name, _, value in (parameter.partition("=") for parameter in parameters)}
            assert (link["rel"], link["credential-type"]) == ("ice-server", "password")
            assert base64.b64decode(link["credential"]) == hmac.digest(
                secret.encode(), link["username"].encode(), "sha1"
            )
            assert "link" in begun.headers["Access-Control-Expose-Headers"]


async def test_whip_patch_accepts_trickled_candidates_and_restarts_ice_on_new_credentials() -> None:
    async with running_node(doors=WHIP_ENABLED) as node:
        begun = await ask(endpoint_url(node, "/whip/studio"), body=ENCODER, token=node.token("encoder"))
        session = urljoin(endpoint_url(node), begun.headers["Location"])
        candidate = "m=audio 9 RTP/AVP 0\r\na=mid:0\r\na=candidate:1 1 udp 2 192.0.2.1 9 typ host\r\n"

        trickled = await ask(
            session, "PATCH", CREDENTIALS + candidate, content_type=FRAGMENT, If_Match=begun.headers["ETag"]
        )
        assert (trickled.status, trickled.text) == (204, "")
        assert (await ask(session, "PATCH", CREDENTIALS + candidate, content_type=FRAGMENT)).status == 204

        restarted = await ask(
            session, "PATCH", CREDENTIALS.replace("kite", "dove"), content_type=FRAGMENT, If_Match="*"
        )
        assert restarted.status == 200
        assert restarted.text.count("a=candidate:") == 1
        lines = restarted.text.splitlines()
        names = [re.split("[: ]", line)[0] for line in lines]
        assert "a=ice-lite" in names[: names.index("m=audio")]
        assert lines[names.index("m=audio") + 1] == "a=mid:0"
        assert lines[names.index("a=ice-ufrag")] not in begun.text
        assert lines[names.index("a=ice-pwd")] not in begun.text
        assert names[-2:] == ["a=candidate", "a=end-of-candidates"]
        assert restarted.headers["ETag"] != begun.headers["ETag"]
        late = await ask(session, "PATCH", CREDENTIALS, content_type=FRAGMENT, If_Match=begun.headers["ETag"])
        assert (late.status, late.text) == (412, "the ICE session has been restarted since\n")
        assert len(people(node)) == 1

        assert (await ask(session, "DELETE")).status == 200
        assert not people(node)
        assert (await ask(session, "DELETE")).status == 200
        assert (await ask(session, "PATCH", CREDENTIALS, content_type=FRAGMENT)).status == 404


async def test_whip_and_whep_error_responses_name_their_cause() -> None:
    async with running_node(doors=WHIP_ENABLED, limits={"room_participants": 1}) as node:
        token = node.token("encoder", "studio")
        deaf, mute = node.token("viewer", canSubscribe=False), node.token("viewer", canPublish=False)
        speex = ENCODER.replace("opus/48000/2", "speex/16000")
        for path, asked, status, cause in (
            ("/whip/studio", {}, 401, "a token is missing: add the header Authorization: Bearer <token>"),
            ("/whip/studio", {"token": "secret"}, 401, "the token is not a JWT: a JWT has three parts"),
            ("/whip/studio", {"token": node.token("encoder", ttl_seconds=-90)}, 401, "the token has expired, 9"),
            ("/whip/garden", {"token": token}, 403, "the token is for another room"),
            ("/whip", {"token": node.token("encoder")}, 400, "neither the URL nor the token names a room"),
            ("/whip/studio", {"token": mute}, 403, "the token does not allow you to publish microphone"),
            ("/whep/studio", {"token": deaf, "body": PLAYER}, 403, "the token does not allow you to watch"),
            ("/whip", {"token": token, "body": speex}, 406, "no codec in common for audio"),
            ("/whip", {"token": token, "body": PLAYER}, 406, "the offer sends no audio or video; players use /whep"),
            ("/whep", {"token": token}, 406, "the offer receives no audio or video; encoders use /whip"),
            ("/whip?publisher=anna", {"token": token}, 400, "publisher and backup are only for players"),
            ("/whep?backup=anna", {"token": token}, 400, "the URL can name one publisher, and one backup besides"),
            ("/whep?publisher=", {"token": token}, 400, "publisher and backup must have 1 to 256 characters"),
            ("/whip", {"token": token, "body": "hello"}, 400, "an SDP starts with v=0"),
            ("/whip", {"token": token, "body": b"\xff"}, 400, "the body is not text in UTF-8"),
            ("/whip", {"token": token, "body": "v=0" * 500_000}, 413, "the request can have at most 204800 bytes"),
            ("/whip", {"token": token, "content_type": "text/plain"}, 415, "the Content-Type must be application/sdp"),
        ):
            reply = await ask(endpoint_url(node, path), **{"body": ENCODER, **asked})
            assert (reply.status, reply.text[: len(cause)]) == (status, cause)
            assert reply.headers["Access-Control-Allow-Origin"] == "*"
            assert not people(node)
        assert (await ask(endpoint_url(node, "/whip"), "PUT")).status == 405
        await wait_until(lambda: not node.node.gateway.table.sockets, "no connection is left")

        assert (await ask(endpoint_url(node, "/whip"), body=ENCODER, token=token)).status == 201
        full = await ask(endpoint_url(node, "/whep"), body=PLAYER, token=token)
        assert (full.status, full.text) == (503, "the room holds at most 1 participants\n")
        node.node.gateway.set_draining(True)
        draining = await ask(endpoint_url(node, "/whep"), body=PLAYER, token=token)
        assert (draining.status, draining.text) == (503, "this node is draining\n")
        assert draining.headers["Retry-After"] == "5"


async def test_whip_publisher_is_refused_with_409_in_a_peer_to_peer_room() -> None:
    async with running_node(doors=WHIP_ENABLED) as node, connect(node.url, node.token("anna", "studio")) as anna:
        await anna.call("join", room="studio", token=node.token("anna", "studio"), call="p2p")
        reply = await ask(endpoint_url(node, "/whip/studio"), body=ENCODER, token=node.token("encoder"))
        assert (reply.status, reply.text) == (409, "the call in this room is peer to peer, without a media node\n")
        assert len(people(node)) == 1


async def test_node_with_whip_disabled_answers_404_and_names_the_setting() -> None:
    async with running_node() as node:
        reply = await ask(endpoint_url(node, "/whip/studio"), body=ENCODER)
        assert (reply.status, reply.text) == (404, "this node has no WHIP and WHEP: doors.whip is off\n")


async def test_whip_endpoint_answers_cors_preflight_requests() -> None:
    async with running_node(doors=WHIP_ENABLED) as node:
        for token in ("", node.token("encoder", "studio")):
            options = await ask(endpoint_url(node, "/whip/studio"), "OPTIONS", token=token)
            assert options.status == 204
            assert options.headers["Accept-Post"] == "application/sdp"
            assert "PATCH" in options.headers["Access-Control-Allow-Methods"]


async def test_whep_players_sharing_a_token_replace_neither_each_other_nor_the_whip_publisher() -> None:
    async with running_node(doors=WHIP_ENABLED) as node:
        token = node.token("anna", "studio", role="owner")
        for path, body in (("/whip/", ENCODER), ("/whep", PLAYER), ("/whep/studio/", PLAYER)):
            assert (await ask(endpoint_url(node, path), body=body, token=token)).status == 201
        anna, *viewers = people(node)
        assert (anna.identity, anna.role) == ("anna", "owner")
        assert [viewer.role for viewer in viewers] == ["observer", "observer"]
        assert all(viewer.identity.startswith("anna~") for viewer in viewers)


async def test_whip_and_whep_accept_an_invitation_code_in_the_url_instead_of_a_token() -> None:
    async with running_node(doors=WHIP_ENABLED) as node:
        made = node.node.plane.administration
        code = made.invite("studio", CreateInvitation(), OPERATOR).code
        for path, body in (("/whip/", ENCODER), ("/whip/", ENCODER), ("/whep/", PLAYER), ("/whep/", PLAYER)):
            begun = await ask(endpoint_url(node, path + code), body=body)
            assert begun.headers["Location"].startswith(f"{path}studio/")
        assert [person.name for person in people(node)] == ["Encoder", "Player", "Player"]


async def test_whip_and_whep_answer_get_with_204_and_end_a_session_only_at_its_secret_url() -> None:
    async with running_node(doors=WHIP_ENABLED) as node:
        for path, body in (("/whip/studio", ENCODER), ("/whep/studio", PLAYER)):
            token = node.token("anna")
            session = (await ask(endpoint_url(node, path), body=body, token=token)).headers["Location"]
            for target in (path[:5], path, session):
                reply = await ask(endpoint_url(node, target), "GET")
                assert (reply.status, reply.text) == (204, "")
            assert len(base64.urlsafe_b64decode(session.partition("-")[2] + "==")) == 16
            await ask(endpoint_url(node, session[:-1]), "DELETE", token=token)
            assert len(people(node)) == 1
            await ask(endpoint_url(node, session), "DELETE")
            assert not people(node)


async def test_revoking_an_invitation_ends_only_the_whip_and_whep_sessions_that_used_it() -> None:
    async with running_node(doors=WHIP_ENABLED) as node:
        administration = node.node.plane.administration
        revoked, other = (administration.invite("studio", CreateInvitation(name=name), OPERATOR) for name in "ab")
        for invitation in (revoked, other):
            for path, body in (("/whip/", ENCODER), ("/whep/", PLAYER)):
                assert (await ask(endpoint_url(node, path + invitation.code), body=body)).status == 201
        administration.revoke_invitation("studio", revoked.id, OPERATOR)
        await wait_until(lambda: [person.name for person in people(node)] == ["b", "b"], "two sessions end")


@pytest.mark.parametrize(
    ("available", "named", "chosen"),
    [
        ("anna:microphone ben:camera", "", "ben:camera"),
        ("ben:camera anna:microphone anna:camera", "", "anna:camera anna:microphone"),
        ("anna:camera ben:camera carl:camera", "", "anna:camera"),
        ("anna:microphone ben:microphone ben:camera anna:camera", "", "ben:camera ben:microphone"),
        ("anna:microphone anna:camera anna:screenAudio anna:screen", "", "anna:screen anna:microphone"),
        ("anna:microphone anna:camera ben:camera", "ben anna", "ben:camera"),
        ("anna:microphone anna:camera", "ben", ""),
    ],
)
def test_whep_player_selects_a_named_publisher_or_the_first_with_video_and_audio(
    available: str, named: str, chosen: str
) -> None:
    producers = []
    for id in available.split():
        peer, source = id.split(":")
        kind = "audio" if source in ("microphone", "screenAudio") else "video"
        producers.append(ProducerInfo(id, peer, kind, source, paused=False))
    ranks = {peer: rank for rank, peer in enumerate(named.split())} or None
    assert select_producers(producers, {"audio": 1, "video": 1}, ranks) == chosen.split()


async def wait_until_players_show(node: RunningNode, *names: str) -> None:
    """Wait until each player receives audio and video of the participant with its name in `names`, or nothing for ""."""

    def shown() -> list[list[str]]:
        name_of = {person.peer: person.name for person in people(node)}
        players = [person for person in people(node) if person.role == "observer"]
        return [[name_of[each.source.peer] for each in player.consumers.values() if each.mid] for player in players]

    await wait_until(lambda: shown() == [[name, name] if name else [] for name in names], f"players show {names}")


async def test_early_and_late_whep_players_show_the_same_participant() -> None:
    async with running_node(doors=WHIP_ENABLED) as node:
        whip, whep = endpoint_url(node, "/whip/studio"), endpoint_url(node, "/whep/studio")
        await ask(whep, body=PLAYER, token=node.token("viewer"))
        anna, *_ = [
            await ask(whip, body=ENCODER, token=node.token(name, name=name)) for name in ("anna", "ben", "carl")
        ]
        await ask(whep, body=PLAYER, token=node.token("viewer"))
        await wait_until_players_show(node, "anna", "anna")
        await ask(urljoin(whip, anna.headers["Location"]), "DELETE")
        await wait_until_players_show(node, "ben", "ben")


async def test_whep_players_show_only_the_named_publisher_or_its_backup() -> None:
    async with running_node(doors=WHIP_ENABLED) as node:
        main = node.node.plane.administration.invite("studio", CreateInvitation(name="Main"), OPERATOR)
        whip, whep = (
            endpoint_url(node, "/whip/studio"),
            endpoint_url(node, f"/whep/studio?publisher={main.id}&backup=spare"),
        )
        await ask(whip, body=ENCODER, token=node.token("visitor", name=main.id))
        await ask(whep, body=PLAYER, token=node.token("viewer"))
        await wait_until_players_show(node, "")
        backup = await ask(whip, body=ENCODER, token=node.token("spare", name="Backup"))
        await ask(whep, body=PLAYER, token=node.token("viewer"))
        await wait_until_players_show(node, "Backup", "Backup")
        for _ in range(2):
            begun = await ask(endpoint_url(node, f"/whip/{main.code}"), body=ENCODER)
            await wait_until_players_show(node, "Main", "Main")
            await ask(urljoin(whip, begun.headers["Location"]), "DELETE")
            await wait_until_players_show(node, "Backup", "Backup")
        await ask(urljoin(whip, backup.headers["Location"]), "DELETE")
        await wait_until_players_show(node, "", "")


async def test_draining_the_only_node_ends_its_whip_sessions() -> None:
    async with running_node(doors=WHIP_ENABLED, rooms={"grace_ms": 1000}) as node:
        begun = await ask(endpoint_url(node, "/whip/studio"), body=ENCODER, token=node.token("encoder"))
        assert begun.status == 201
        assert [each.identity for each in people(node)] == ["encoder"]
        await node.node.drain(0)
        await wait_until(lambda: not people(node), "the session ends")


async def test_any_node_serves_requests_for_a_whip_session_until_its_media_node_stops(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "ab", "--set", "doors.whip=true", *NATIVE) as cluster:
        first, second = (node.running for node in cluster.nodes.values())
        token = first.token("encoder")
        for room in ("garden", "studio", "stage"):  # some are owned by the other node
            begun = await ask(endpoint_url(first, f"/whip/{room}"), body=ENCODER, token=token)
            session = endpoint_url(second, begun.headers["Location"])
            tag = {"content_type": FRAGMENT, "If_Match": begun.headers["ETag"]}
            assert (await ask(session, "PATCH", CREDENTIALS, **tag)).status == 204
            assert (await ask(session, "PATCH", CREDENTIALS.replace("kite", "dove"), **tag)).status == 200
            assert (await ask(session, "PATCH", CREDENTIALS, **tag)).status == 412
            assert (await ask(session, "DELETE")).status == 200
            assert (await ask(session, "PATCH", CREDENTIALS, **tag)).status == 404
        async with player(endpoint_url(first, "/whep/garden"), token) as watching:
            await wait_until(lambda: watching.connection.connectionState == "connected", "it connects")
            first.process.terminate()
            await wait_until(lambda: watching.connection.connectionState == "closed", "the media connection ends")
        assert (await ask(session, "DELETE")).status == 200


async def test_worker_processes_on_one_port_serve_requests_for_each_others_whip_sessions(tmp_path: Path) -> None:
    flags = ("--workers", "2", "--set", "doors.whip=true", *NATIVE)
    with serving_process(tmp_path, "", *flags) as node:
        for _ in range(6):  # the system chooses a worker for each connection
            begun = await ask(endpoint_url(node, "/whip/studio"), body=ENCODER, token=node.token("encoder"))
            session = endpoint_url(node, begun.headers["Location"])
            assert (await ask(session, "PATCH", CREDENTIALS, content_type=FRAGMENT)).status == 204
            assert (await ask(session, "DELETE")).status == 200


async def test_whep_player_gets_a_screen_share_with_the_microphone_of_the_same_participant() -> None:
    async with running_node(doors=WHIP_ENABLED) as node:
        video = media("H264", H264, "a=sendonly")
        both = offer(media("opus", "a=sendonly"), video, video)
        for path, body in (("/whip/studio", both), ("/whep/studio", PLAYER)):
            assert (await ask(endpoint_url(node, path), body=body, token=node.token("anna"))).status == 201
        viewer = people(node)[1]
        received = {consumer.source.source for consumer in viewer.consumers.values() if consumer.mid}
        assert received == {"microphone", "screen"}
