"""Which stream a section is in, so that browsers play the tracks of one participant in sync."""

from harness.inputs.offers import media, offer
from palaver.protocol.sdp.streams import assign_streams, find_section, join_stream, set_stream_ids


class Receiver:
    """A client that offers a section for each track that finds none, as clients of the protocol do."""

    def __init__(self) -> None:
        self.sections: dict[str, str] = {}
        self.streams: dict[str, str] = {}
        self.taken: dict[str, str] = {}

    def receive(self, kind: str, group: str) -> str:
        mid = find_section(kind, group, self.sections, self.streams, self.taken)
        if mid is None:
            self.sections[str(len(self.sections))] = kind
            mid = find_section(kind, group, self.sections, self.streams, self.taken)
            assert mid is not None, "a new section is open to every track"
        join_stream(mid, group, self.streams, self.taken)
        self.taken[mid] = group
        assign_streams(self.sections, self.streams, self.taken)
        return mid

    def groups(self) -> dict[str, set[str]]:
        """Return the sync groups that are in each stream."""
        found: dict[str, set[str]] = {}
        for mid, group in self.taken.items():
            found.setdefault(self.streams[mid], set()).add(group)
        return found


def test_tracks_share_a_media_stream_only_within_one_lip_sync_group() -> None:
    receiver = Receiver()
    for kind in ("audio", "video"):
        for group in ("anna/camera", "ben/camera", "anna/screen"):
            receiver.receive(kind, group)
    assert sorted(receiver.groups().values(), key=sorted) == [{"anna/camera"}, {"anna/screen"}, {"ben/camera"}]


def test_reused_sdp_section_keeps_its_media_stream_id() -> None:
    receiver = Receiver()
    camera, _ = receiver.receive("video", "anna/camera"), receiver.receive("audio", "anna/camera")
    del receiver.taken[camera]
    assert receiver.receive("video", "ben/camera") != camera, "Anna's microphone is still in that stream"
    assert receiver.receive("video", "anna/camera") == camera
    receiver.taken.clear()
    streams = {**receiver.streams}
    for group in ("cleo/camera", "dan/camera"):
        receiver.receive("video", group)
        receiver.receive("audio", group)
    assert all(len(groups) == 1 for groups in receiver.groups().values())
    assert streams.items() <= receiver.streams.items()
    assert len(receiver.sections) == 4


def test_sdp_section_count_stays_bounded_under_participant_churn() -> None:
    receiver = Receiver()
    for n in range(200):
        first, second = ("audio", "video") if n % 3 else ("video", "audio")
        receiver.receive(first, f"{n}/camera")
        if n % 2:
            receiver.receive(second, f"{n}/camera")
        for mid, group in [*receiver.taken.items()]:
            if group == f"{n - 4}/camera":
                del receiver.taken[mid]
        assert all(len(groups) == 1 for groups in receiver.groups().values())
    assert len(receiver.sections) <= 15


def test_preallocated_sdp_sections_are_assigned_in_audio_video_pairs_per_lip_sync_group() -> None:
    receiver = Receiver()
    receiver.sections = {"a": "audio", "b": "audio", "c": "video", "d": "video"}
    assign_streams(receiver.sections, receiver.streams, {})
    assert [receiver.receive(kind, "anna/camera") for kind in ("audio", "video")] == ["a", "c"]
    assert [receiver.receive(kind, "ben/camera") for kind in ("video", "audio")] == ["d", "b"]


def test_setting_stream_ids_rewrites_the_msid_of_only_the_given_sdp_sections() -> None:
    about = ("a=msid:old track", "a=ssrc:7 msid:old track", "a=ssrc:7 cname:old")
    sdp = offer(media("opus", *about), media("VP8", *about), media("VP8", *about))
    named = set_stream_ids(sdp, {"0": "first", "2": "third"})
    lines = [line for line in named.splitlines() if "msid" in line]
    assert [line.partition("msid:")[2] for line in lines] == [
        *["first track"] * 2,
        *["old track"] * 2,
        *["third track"] * 2,
    ]
    assert named.replace("first", "old").replace("third", "old") == sdp
