"""The files of a recording become one file that shows and sounds like the call."""

import json
from pathlib import Path

import av
import numpy as np
import pytest
from typer.testing import CliRunner

from harness.rtc.mp4 import BLUE, GREEN, RED, Mp4, encoded_tone, encoded_video, needs_fonts
from palaver.cli.app import build_app
from palaver.client.recording import RecordingError
from palaver.protocol.mixes import EgressOptions, ImageOutput, Layout, Mp4Options
from palaver.recording.file_repair import repair_file
from palaver.recording.mixing.layout import MAX_TILES, arrange
from palaver.recording.mixing.mixer import NothingRecorded, mix_recording
from palaver.recording.part_images import image_file
from palaver.recording.recording_folder import LiveStream, RecordingFolder

SMALL = Mp4Options(width=320, height=180, fps=10)
ALICE, BOB = LiveStream("a", "alice", "Alice", "camera", True), LiveStream("b", "bob", "", "camera", True)
SCREEN = LiveStream("s", "bob", "", "screen", True)


def write_file(folder: RecordingFolder, stream: LiveStream, codec: str, video: list, audio: list) -> None:
    packets = sorted([(p, True) for p in video] + [(p, False) for p in audio], key=lambda entry: entry[0].pts)
    sources = ["camera", "microphone"] if stream.source == "camera" else ["screen", "screenAudio"]
    size = (96, 54) if codec else (0, 0)
    file = folder.open_file(stream.identity, stream.name, sources, packets[0][0].pts / 1000, codec, size, stream.id)
    for packet, is_video in packets:
        file.write(packet, is_video)
    file.close()


def finish(folder: RecordingFolder, now: float) -> Path:
    folder.save(now)
    folder.close()
    return folder.path


def mix(folder: Path, layout: Layout = "grid", options: Mp4Options = SMALL) -> Mp4:
    return Mp4(Path(mix_recording(folder, folder / "room.mp4", layout, options).path))


@pytest.fixture(scope="module")
def call(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Recording of 6 s, whose media begin after 10 s.

    | seconds | event |
    |---|---|
    | 0 | alice is alone, red, and speaks at 400 Hz until second 2 |
    | 1 | bob joins, blue, and speaks at 1000 Hz until second 4 |
    | 2 | alice's resolution shrinks |
    | 3 | alice turns her camera off |
    | 4 | bob shares a green screen, which sends a single frame |
    | 5 | bob leaves, and alice's camera is on again, in a new file with another codec |
    """
    folder = RecordingFolder(tmp_path_factory.mktemp("call"), "room", 0)
    red = encoded_video("VP8", RED, 10, 12) + encoded_video("VP8", RED, 12, 13, (48, 28))
    write_file(folder, ALICE, "VP8", red, encoded_tone(400, 10, 12))
    write_file(folder, BOB, "H264", encoded_video("H264", BLUE, 11, 15), encoded_tone(1000, 11, 14))
    write_file(folder, SCREEN, "VP9", encoded_video("VP9", GREEN, 14, 14.1), [])
    write_file(folder, ALICE, "VP9", encoded_video("VP9", RED, 15, 16), [])
    camera_off = LiveStream("a", "alice", "Alice", "camera", False)
    scenes = [[ALICE], [ALICE, BOB], [ALICE, BOB], [camera_off, BOB], [camera_off, BOB, SCREEN], [ALICE]]
    for second, streams in enumerate(scenes, 10):
        folder.add_scene(second, streams)
    return finish(folder, 70)


@pytest.fixture(scope="module")
def grid(call: Path) -> Mp4:
    return mix(call)


def test_mixed_recording_is_an_mp4_with_h264_aac_and_its_index_before_the_media(grid: Mp4) -> None:
    assert (grid.codecs, grid.size) == (["h264", "aac"], (320, 180))
    data = grid.path.read_bytes()
    assert data.index(b"moov") < data.index(b"mdat")
    assert grid.seconds == pytest.approx(6, abs=0.3), "the empty room before and after the call is left out"


def test_grid_layout_of_a_mixed_recording_follows_joins_mutes_screen_shares_and_leaves(grid: Mp4) -> None:
    def shares(second: float) -> list[float]:
        return [grid.share(color, second) for color in (RED, BLUE, GREEN)]

    assert shares(0.5) == pytest.approx([1, 0, 0], abs=0.1)
    assert shares(1.5) == pytest.approx([0.25, 0.25, 0], abs=0.05)
    assert shares(2.5) == pytest.approx([0.25, 0.25, 0], abs=0.05), "a smaller resolution fills the same tile"
    assert shares(3.5) == pytest.approx([0, 0.25, 0], abs=0.05), "a camera that is off leaves no still image"
    assert shares(4.8) == pytest.approx([0, 0.03, 0.62], abs=0.025), "a still screen stays large"
    assert shares(5.5) == pytest.approx([1, 0, 0], abs=0.1)


def test_light_layout_has_white_where_the_dark_one_has_black(call: Path, grid: Mp4, tmp_path: Path) -> None:
    light = Mp4(Path(mix_recording(call, tmp_path / "a.mp4", "grid", SMALL, egress=EgressOptions(light=True)).path))
    shares = [mp4.share(color, 1.5) for mp4 in (grid, light) for color in ((0, 0, 0), (255, 255, 255), RED)]
    assert shares == pytest.approx([0.5, 0, 0.25, 0, 0.5, 0.25], abs=0.06)


def test_single_tile_shows_only_the_speaker_or_a_shared_screen(call: Path, tmp_path: Path) -> None:
    mix_recording(call, tmp_path / "a.mp4", "speaker", SMALL, egress=EgressOptions(single_tile=True))
    single = Mp4(tmp_path / "a.mp4")
    assert min(single.share(RED, 1.2), single.share(BLUE, 3.9), single.share(GREEN, 4.8)) > 0.9


def test_images_show_the_call_at_their_interval_up_to_a_limit(
    call: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("palaver.recording.mixing.image_writer.MAX_IMAGES", 5)
    outputs = [
        ImageOutput("", "", "index", 1, 160, 90),
        ImageOutput("", "", "none", 1, 101, 101),
        ImageOutput("", "", "index", 4, 1, 1),
    ]
    result = mix_recording(call, tmp_path / "a.mp4", "grid", SMALL, labels=False, egress=EgressOptions(images=outputs))
    assert (result.images, result.missing) == ([5, 6, 2], ["the images end after the first 5"])
    shares = [[Mp4(image_file(call, 0, index)).share(color, 0) for color in (RED, BLUE, GREEN)] for index in (0, 2, 4)]
    assert np.array(shares) == pytest.approx(np.array([[1, 0, 0], [0.25, 0.25, 0], [0, 0.03, 0.62]]), abs=0.05)
    square = Mp4(image_file(call, 1, 0))
    assert (square.codecs, square.size, square.share(RED, 0)) == (
        ["mjpeg"],
        (101, 101),
        pytest.approx(9 / 16, abs=0.04),
    )


def test_first_image_waits_for_video_that_begins_after_the_audio(tmp_path: Path) -> None:
    folder = RecordingFolder(tmp_path, "room", 0)
    write_file(folder, ALICE, "VP8", encoded_video("VP8", RED, 1, 2), encoded_tone(400, 0, 2))
    folder.add_scene(0, [ALICE])
    options = EgressOptions(images=[ImageOutput("", "", "index", 10, 160, 90)])
    assert mix_recording(finish(folder, 2), tmp_path / "a.mp4", "grid", SMALL, egress=options).images == [1]
    assert Mp4(image_file(folder.path, 0, 0)).share(RED, 0) > 0.9


@needs_fonts
def test_each_video_tile_of_a_mixed_recording_shows_the_participant_name(grid: Mp4) -> None:
    white = grid.picture(1.5).min(axis=2) > 170
    assert white[124:136, :40].any() and white[124:136, 160:200].any()
    assert not white[:120].any()


def test_mixed_recording_keeps_the_timing_and_volume_of_each_participants_audio(grid: Mp4) -> None:
    volumes = [[grid.volume(hertz, second, second + 0.8) for hertz in (400, 1000)] for second in (0.1, 1.1, 2.1, 4.1)]
    assert np.array(volumes) == pytest.approx(np.array([[0.3, 0], [0.3, 0.3], [0, 0.3], [0, 0]]), abs=0.03)
    assert grid.volume(1000, 0.93, 0.98) < 0.03 and grid.volume(1000, 1.03, 1.08) > 0.2, "in sync with bob's video"


def test_speaker_layout_of_a_mixed_recording_enlarges_the_active_speaker(call: Path) -> None:
    mp4 = mix(call, "speaker")
    assert mp4.share(RED, 1.5) > 0.5 > mp4.share(BLUE, 1.5) > 0
    assert mp4.share(BLUE, 3.7) > 0.5


def test_mixed_recording_can_omit_video_or_audio(call: Path) -> None:
    audio = mix(call, "audio", Mp4Options(sample_rate=44100))
    assert audio.codecs == ["aac"] and audio.volume(400, 0.1, 0.9) > 0.25
    assert mix(call, "grid", Mp4Options(width=128, height=128, fps=1, audio=False, video_kbps=50)).codecs == ["h264"]


def test_recording_mixer_does_not_clip_with_many_loud_participants(tmp_path: Path) -> None:
    folder = RecordingFolder(tmp_path, "room", 0)
    for name in "abcdef":
        write_file(folder, LiveStream(name, name, "", "camera", False), "", [], encoded_tone(400, 0, 0.6))
    assert 0.75 < mix(finish(folder, 1), "audio").volume(400, 0.2, 0.5) < 1


def test_recording_mixer_does_not_double_audio_that_two_recorders_both_captured(tmp_path: Path) -> None:
    folder = RecordingFolder(tmp_path, "room", 0)
    write_file(folder, ALICE, "", [], encoded_tone(400, 0, 1.5))
    write_file(folder, ALICE, "", [], encoded_tone(400, 0.5, 2))
    mp4 = mix(finish(folder, 2), "audio")
    assert [mp4.volume(400, start, start + 0.3) for start in (0.1, 0.9, 1.6)] == pytest.approx([0.3] * 3, abs=0.03)


@pytest.mark.parametrize("codec", ["VP9", "AV1"])
def test_a_file_of_a_crashed_recorder_can_be_mixed_and_repaired(tmp_path: Path, codec: str) -> None:
    folder = RecordingFolder(tmp_path, "room", 0)
    file = folder.open_file("alice", "", ["camera", "microphone"], 0, codec, (128, 72), ALICE.id)
    folder.add_scene(0, [ALICE])
    folder.save(0)
    folder.close()
    for packet in encoded_video(codec, RED, 0, 5, (128, 72)):
        file.write(packet, is_video=True)
    unfinished = file.path.read_bytes()
    file.close()
    file.path.write_bytes(unfinished)
    mp4 = mix(tmp_path, "grid", Mp4Options(width=256, height=144, fps=1, audio=False))
    assert mp4.seconds >= 2 and mp4.share(RED, 1) > 0.9
    assert repair_file(file.path)
    with av.open(str(file.path)) as repaired:
        assert len([*repaired.decode(video=0)]) >= 20


def test_recording_mixer_reads_recordings_of_release_0_2_and_names_damaged_files(tmp_path: Path) -> None:
    folder = RecordingFolder(tmp_path, "room", 0)
    for identity, color in ("alice", RED), ("bob", BLUE), ("carol", GREEN):
        write_file(folder, LiveStream("", identity, "", "camera", True), "VP8", encoded_video("VP8", color, 0, 1), [])
    (finish(folder, 1) / "carol.webm").write_bytes(b"no media")
    result = mix_recording(tmp_path, tmp_path / "room.mp4", "grid", SMALL, labels=False)
    assert [Mp4(Path(result.path)).share(color, 0.5) for color in (RED, BLUE)] == pytest.approx([0.25] * 2, abs=0.05)
    assert [message.partition(":")[0] for message in result.missing] == ["carol.webm cannot be read"]


def test_recording_mixer_reports_why_it_failed_and_leaves_no_output_file(tmp_path: Path, call: Path) -> None:
    folder = RecordingFolder(tmp_path, "room", 0)
    folder.add_missing("alice's camera is end-to-end encrypted and cannot be recorded")
    with pytest.raises(NothingRecorded, match="no media; alice's camera is end-to-end encrypted"):
        mix(finish(folder, 1))
    with pytest.raises(RecordingError, match="mp4 cannot be written"):
        mix_recording(call, tmp_path / "recording.json" / "room.mp4", "audio", SMALL)
    assert not [*tmp_path.glob("*.mp4"), *tmp_path.glob(".*.part")]


@pytest.mark.parametrize("is_taken_since", [False, True])
def test_mix_that_a_restarted_node_repeats_replaces_only_its_own_earlier_result(
    tmp_path: Path, is_taken_since: bool
) -> None:
    folder = RecordingFolder(tmp_path / "monday", "room", 0)
    write_file(folder, ALICE, "", [], encoded_tone(400, 0, 0.2))
    finish(folder, 1)
    (target := tmp_path / "call.ogg").write_bytes(b"earlier")
    first = Path(mix_recording(folder.path, target, "audio", SMALL, for_node=True).path)
    if is_taken_since:
        first.write_bytes(b"another recording")
    second = Path(mix_recording(folder.path, target, "audio", SMALL, for_node=True).path)
    assert (first.name, second.name) == ("call-2.ogg", "call-3.ogg" if is_taken_since else "call-2.ogg")
    assert {*tmp_path.glob("*.ogg")} == {target, first, second}


def test_recording_mix_command_reports_progress_and_overwrites_no_file(
    tmp_path: Path, call: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    niceness: list[int] = []
    monkeypatch.setattr("os.nice", lambda increment: niceness.append(increment) or sum(niceness))
    (target := tmp_path / "talk.mp4").write_bytes(b"earlier")
    result = CliRunner().invoke(build_app(), ["mix", str(call), "--layout", "audio", "--to", str(target), "--json"])
    *progress, last = map(json.loads, result.stdout.splitlines())
    assert [line["progress"] for line in progress] == pytest.approx([0, 0.83], abs=0.05)
    assert (last["path"], target.read_bytes()) == (str(tmp_path / "talk-2.mp4"), b"earlier")
    assert sum(niceness) == 10


@pytest.mark.parametrize("size", [(1280, 720), (720, 1280), (128, 128), (128, 3840)])
def test_video_tiles_of_a_mixed_recording_stay_inside_the_frame_and_do_not_overlap(size: tuple[int, int]) -> None:
    for count in range(1, 30):
        cameras = [LiveStream(str(number), "", "", "camera", True) for number in range(count)]
        assert len(arrange(cameras, None, *size)) == min(count, MAX_TILES)
        for streams, speaker in (cameras, None), (cameras, "3"), ([*cameras, SCREEN], None):
            covered = np.zeros(size, np.uint8)
            for x, y, width, height in arrange(streams, speaker, *size).values():
                assert width > 0 and height > 0 and x + width <= size[0] and y + height <= size[1]
                covered[x : x + width, y : y + height] += 1
            assert covered.max() == 1


@pytest.fixture
def keeps_priority(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep `palaver mix` from lowering the priority of the test's process."""
    monkeypatch.setattr("os.nice", lambda increment: 0)


def run_command(folder: Path, target: Path, *options: str) -> tuple[Mp4, list[str]]:
    """Run `palaver mix`, and return the file and the messages about what the file lacks."""
    result = CliRunner().invoke(build_app(), ["mix", str(folder), "--to", str(target), "--json", *options])
    assert result.exit_code == 0, result.output
    return Mp4(target), json.loads(result.stdout.splitlines()[-1])["missing"]


@pytest.mark.usefixtures("keeps_priority")
def test_mix_has_no_labels_on_request(call: Path, tmp_path: Path) -> None:
    mp4, missing = run_command(call, tmp_path / "a.mp4", "--no-labels", "--mp4", '{"width":320,"height":180,"fps":2}')
    assert (mp4.share(RED, 0.5), missing) == (1, [])


def test_mix_without_pango_has_no_labels_and_says_what_to_install(
    call: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("palaver.recording.mixing.labels.LIBRARY", str(tmp_path / "absent.so"))
    result = mix_recording(call, tmp_path / "a.mp4", "grid", SMALL)
    assert Mp4(Path(result.path)).share(RED, 0.5) == 1
    assert result.missing == ["the tiles have no names: install Pango (libpangocairo-1.0-0 in Debian) and fonts"]


@pytest.mark.usefixtures("keeps_priority")
@pytest.mark.parametrize(("suffix", "codec"), [("ogg", "opus"), ("mp3", "mp3float")])
@pytest.mark.parametrize(
    ("channels", "left", "right"),
    [("mixed", [1, 1, 1], [1, 1, 1]), ("agent", [0, 1, 0], [1, 0, 1]), ("alternate", [1, 0, 1], [0, 1, 0])],
)
def test_audio_file_has_each_participant_on_the_requested_channels(
    tmp_path: Path, suffix: str, codec: str, channels: str, left: list[int], right: list[int]
) -> None:
    folder, tones = RecordingFolder(tmp_path, "room", 0), (400, 1000, 1700)
    streams = [LiveStream(name, name, "", "camera", False, name == "agent") for name in ("caller", "agent", "guest")]
    folder.add_scene(0, streams)
    for number, (stream, hertz) in enumerate(zip(streams, tones, strict=True)):
        write_file(folder, stream, "", [], encoded_tone(hertz, number / 10, 1))
    file, missing = run_command(finish(folder, 1), tmp_path / f"call.{suffix}", "--channels", channels)
    assert (file.container, file.codecs, missing) == (suffix, [codec], [])
    volumes = [file.volume(hertz, 0.3, 0.9, channel) / 0.3 for channel in (0, 1) for hertz in tones]
    assert volumes == pytest.approx(left + right, abs=0.08)


def test_mix_with_a_channel_for_agents_says_if_there_was_no_agent(call: Path, tmp_path: Path) -> None:
    result = mix_recording(call, tmp_path / "a.ogg", "audio", Mp4Options(sample_rate=16000), channels="agent")
    assert result.missing == ["the left channel is silent, because the recording names no agent"]


def test_mix_command_refuses_video_in_an_audio_format(call: Path, tmp_path: Path) -> None:
    result = CliRunner().invoke(build_app(), ["mix", str(call), "--to", str(tmp_path / "a.mp3"), "--layout", "grid"])
    assert result.exit_code == 2 and "MP3 has no video" in result.output


@pytest.mark.parametrize("burst", [1, 3])
def test_lost_audio_packets_leave_no_holes_in_a_mix(tmp_path: Path, burst: int) -> None:
    folder = RecordingFolder(tmp_path, "room", 0)
    received = [packet for number, packet in enumerate(encoded_tone(400, 0, 3)) if number % 20 < 20 - burst]
    write_file(folder, ALICE, "", [], received + encoded_tone(400, 4, 4.2))
    mp4 = mix(finish(folder, 5), "audio")
    assert min(mp4.volume(400, start / 100, (start + 1) / 100) for start in range(5, 295)) > 0.1
    assert mp4.volume(400, 3.05, 3.95) < 0.001, "a muted microphone stays silent"


@pytest.mark.parametrize(("silent", "screens"), [(7, [SCREEN]), (MAX_TILES, [])])
def test_crowded_grid_shows_the_speaker_and_the_presenter(
    tmp_path: Path, silent: int, screens: list[LiveStream]
) -> None:
    folder = RecordingFolder(tmp_path, "room", 0)
    others = [LiveStream(str(number), str(number), "", "camera", True) for number in range(silent)]
    folder.add_scene(0, [*others, BOB, ALICE, *screens])
    write_file(folder, others[0], "", [], encoded_tone(400, 0, 0.4))
    write_file(folder, BOB, "VP8", encoded_video("VP8", BLUE, 0, 1), [])
    write_file(folder, ALICE, "VP8", encoded_video("VP8", RED, 0, 1), encoded_tone(400, 0.6, 1))
    mp4 = mix(finish(folder, 1))
    assert mp4.share(RED, 0.3) == 0 and mp4.share(RED, 0.7) > 0.01
    assert (mp4.share(BLUE, 0.7) > 0.01) == bool(screens)


def test_recording_mixer_reads_the_scenes_of_release_0_3(tmp_path: Path) -> None:
    folder = RecordingFolder(tmp_path, "room", 0)
    write_file(folder, ALICE, "VP8", encoded_video("VP8", RED, 0, 1), [])
    scene = '{"at":0.0,"streams":[{"id":"a","identity":"alice","name":"","source":"camera","hasVideo":true}]}'
    (finish(folder, 1) / "scenes.jsonl").write_text(scene)
    assert mix(tmp_path).share(RED, 0.5) > 0.9
