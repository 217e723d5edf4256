"""A LiveKit client receives a meeting of 100. Beyond a limit it gets audio first, and is told what it misses."""

import logging
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from harness.clients.silent_publishers import silent_publishers
from harness.livekit.raw_client import joined, receive
from harness.processes.node import running_node
from harness.rtc.scripted_calls import LiveKitCaller, ScriptedCall, scripted_call
from harness.rtc.spanning_rooms import ROOM, room_in_regions
from harness.suite.suites import for_soak
from harness.suite.waiting import wait_until
from palaver.doors.client import InProcessClient, RequestRefused
from palaver.doors.livekit.media_sections import parse_sdp
from palaver.protocol.sdp.codecs import codec_names

NODE = {"doors": {"livekit": True}, "media": {"engine": "native"}}
both_modes = pytest.mark.parametrize("has_subscriber", [False, True], ids=["one connection", "two connections"])


def sids(name: str, numbers: Iterable[int]) -> set[str]:
    return {f"TR_{name}-{number}" for number in numbers}


def all_sids(people: int) -> set[str]:
    return sids("mic", range(people)) | sids("camera", range(people))


async def enter(call: ScriptedCall, has_subscriber: bool = False) -> LiveKitCaller:
    caller = LiveKitCaller(call, has_subscriber=has_subscriber)
    call.callers.append(caller)
    await caller.enter()
    return caller


async def wait_until_accounted_for(caller: LiveKitCaller, tracks: set[str]) -> None:
    """Wait until the caller receives each of the tracks, or has been told that it does not."""
    await wait_until(
        lambda: caller.received == tracks - caller.omitted,
        lambda: f"{len(caller.received)} received and {len(caller.omitted)} omitted make {len(tracks)} tracks",
    )


@both_modes
async def test_consumers_start_even_if_the_first_request_to_resume_them_is_refused(
    has_subscriber: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    send, refusals = InProcessClient.call, [RequestRefused("too many requests", "rate_limited")]

    async def refuse_once(client: InProcessClient, method: str, *arguments: Any) -> Any:
        if method == "resumeConsumer" and refusals:
            raise refusals.pop()
        return await send(client, method, *arguments)

    async with (
        running_node(**NODE) as node,
        silent_publishers(node.url, ROOM) as others,
        scripted_call(node.url, ROOM) as call,
    ):
        caller = await enter(call, has_subscriber)
        monkeypatch.setattr(InProcessClient, "call", refuse_once)
        await others.add()
        room = node.node.plane.sessions.rooms[ROOM]
        consumers = room.participants[room.peer_of[caller.identity]].consumers.values()
        await wait_until(lambda: [consumer.paused for consumer in consumers] == [False, False])
        assert not refusals


@pytest.mark.parametrize("has_subscriber", [False, *for_soak(True)], ids=["one connection", "two connections"])
async def test_livekit_client_receives_a_meeting_of_100_and_each_later_track(has_subscriber: bool) -> None:
    async with (
        running_node(**NODE) as node,
        silent_publishers(node.url, ROOM, 99) as others,
        scripted_call(node.url, ROOM) as call,
    ):
        caller = await enter(call, has_subscriber)
        await caller.wait_for_tracks(all_sids(99))
        assert call.offers <= 10
        await others.clients[0].leave()
        await others.add()
        await caller.wait_for_tracks(all_sids(100) - all_sids(1))
        assert not caller.omitted


@pytest.mark.soak
async def test_livekit_client_receives_a_meeting_of_100_whose_owner_is_another_node(tmp_path: Path) -> None:
    async with room_in_regions(tmp_path, "ab", "--set", "doors.livekit=true") as cluster:
        owner, home = (cluster.nodes[name].running.url for name in "ab")
        async with silent_publishers(owner, ROOM, 99), scripted_call(home, ROOM) as call:
            caller = await enter(call)
            await caller.wait_for_tracks(all_sids(99))


@pytest.mark.soak  # the following tests reach lowered limits with fewer publishers
@both_modes
async def test_livekit_client_beyond_the_limit_of_sections_gets_all_audio_and_is_told_of_each_missing_video(
    has_subscriber: bool, caplog: pytest.LogCaptureFixture
) -> None:
    async with (
        running_node(**NODE) as node,
        silent_publishers(node.url, ROOM, 125) as others,
        scripted_call(node.url, ROOM) as call,
    ):
        caller = await enter(call, has_subscriber)
        await wait_until_accounted_for(caller, all_sids(125))
        assert caller.omitted and caller.omitted <= sids("camera", range(100, 125))

        await others.add(5)
        await wait_until_accounted_for(caller, all_sids(130))
        assert sids("mic", range(130)) <= caller.received

        omitted = len(caller.omitted)
        await others.clients[0].leave()
        await wait_until(lambda: len(caller.omitted) == omitted - 1, "an omitted camera takes the free section")
        await wait_until_accounted_for(caller, all_sids(130) - all_sids(1))
    (warning,) = [
        record for record in caplog.records if record.levelno >= logging.WARNING and "tracks" in record.message
    ]
    assert "no more fit into its connection" in warning.message


@both_modes
async def test_livekit_client_stays_within_a_lowered_limit_of_sdp_bytes(has_subscriber: bool) -> None:
    async with (
        running_node(**NODE, limits={"sdp_bytes": 12 * 1024}) as node,
        silent_publishers(node.url, ROOM) as others,
        scripted_call(node.url, ROOM) as call,
    ):
        caller = await enter(call, has_subscriber)
        await others.add(30)
        await wait_until_accounted_for(caller, all_sids(30))
        videos = caller.received & sids("camera", range(30))
        assert 5 < len(videos) < len(caller.received - videos)


async def test_microphone_displaces_a_video_and_then_a_muted_microphone_at_the_limit_of_consumers() -> None:
    async with (
        running_node(**NODE, limits={"consumers_per_peer": 4}) as node,
        silent_publishers(node.url, ROOM, 2) as others,
        scripted_call(node.url, ROOM) as call,
    ):
        caller = await enter(call)
        await caller.wait_for_tracks(all_sids(2))
        await others.add()
        await caller.wait_for_tracks(sids("mic", range(3)) | sids("camera", [0]))
        assert caller.omitted == sids("camera", [1, 2])
        await others.add(2)
        await caller.wait_for_tracks(sids("mic", range(4)))
        await others.clients[1].call("pauseProducer", id="mic-1")
        await caller.wait_for_tracks(sids("mic", [0, 2, 3, 4]))
        assert caller.omitted == all_sids(5) - caller.received


@both_modes
async def test_tracks_that_arrive_together_share_one_negotiation(
    has_subscriber: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running_node(**NODE) as node, scripted_call(node.url, ROOM) as call:
        await call.fill(partial(LiveKitCaller, has_subscriber=has_subscriber), 2)
        monkeypatch.setattr("palaver.doors.livekit.section_map.GATHER_SECONDS", 2.0)  # also on a busy machine
        before = call.offers
        async with silent_publishers(node.url, ROOM, 1):
            for caller, other in call.callers, reversed(call.callers):
                await caller.wait_for_tracks(all_sids(1) | other.published)
            assert call.offers == before + 2


async def test_offer_for_the_go_sdk_lists_all_codecs_once_and_one_update_has_microphone_and_camera() -> None:
    async with running_node(**NODE) as node, scripted_call(node.url, ROOM) as call:
        await call.fill(LiveKitCaller, 2)
        async with joined(node, node.token("gus", room=ROOM), "/rtc?sdk=go") as gus:
            offer = parse_sdp((await receive(gus, "offer")).offer.sdp)
            first, second = ({*codec_names(s.capabilities).values()} for s in offer.media if s.kind == "video")
            assert first > {"VP8", "H264", "AV1"} and second == {"VP8", "rtx"}

            await call.add(LiveKitCaller)
            update = await receive(gus, "update", lambda message: bool(message.update.participants[0].tracks))
            assert len(update.update.participants[0].tracks) == 2
