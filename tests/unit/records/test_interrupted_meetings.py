"""A meeting continues with its state after any interruption, and begins afresh after an end on purpose."""

import pytest

from harness.processes.settings import node_settings
from harness.simulation.plane import Refusal, Stage, make_plane, save_rooms
from harness.simulation.slow_media import SlowMedia
from palaver.admin.room_state import StateBlock, read_state, write_state
from palaver.features.recording.feature import Recordings
from palaver.features.recording.state import requested_id
from palaver.protocol.methods.conversation import UpdateRoom
from palaver.records.rule_store import OUTAGE_SECONDS, RENEW_SECONDS
from palaver.rooms.rule_values import PreparedRoomSettings
from palaver.rooms.standings import MAX_STANDINGS, RETURN_SECONDS
from palaver.signaling.administration import OPERATOR
from unit.records.test_room_locks import count_writes
from unit.signaling.test_prepared_rooms import prepare

FRESH = {
    "locked": False,
    "attributes": {},
    "maxPeers": None,
    "mona": "moderator",
    "paul": "participant",
    "muted": [],
    "state": {},
}
DECIDED = {
    "locked": True,
    "attributes": {"topic": "Plenum"},
    "maxPeers": 9,
    "mona": "participant",
    "paul": "moderator",
    "muted": ["camera", "microphone"],
    "state": {"score": "7"},
}


class Meeting(Stage):
    """Room with default settings in which the owner and the application have decided everything in DECIDED."""

    def __init__(self, *, is_locked=True):
        super().__init__()
        self.tokens = {name: self.token(name, role, 20_000) for name, role in self.ROLES.items()}
        self.clients = {name: self.rejoin(name)[0] for name in self.tokens}
        otto, mona, paul = self.clients.values()
        otto.call("setRole", peer=mona.peer, role="participant")
        otto.call("setRole", peer=paul.peer, role="moderator")
        otto.call("mute", target={"peer": mona.peer})
        otto.call("updateRoom", attributes={"topic": "Plenum"}, maxPeers=9)
        otto.call("sendMessage", topic="chat", data="hello", keep=True)
        write_state(self.room, StateBlock("", data={"score": "7"}))
        if is_locked:
            otto.call("lockRoom")
        self.advance(1)

    ROLES = {"otto": "owner", "mona": "moderator", "paul": "participant"}

    @property
    def room(self):
        return self.plane.sessions.rooms["room"]

    def rejoin(self, name):
        client = self.connect()
        return client, client.join(token=self.tokens[name])

    def rules(self):
        """Let everybody return, and return what they see."""
        self.clients["paul"], _ = self.rejoin("paul")
        self.clients["mona"], _ = self.rejoin("mona")
        self.clients["otto"], joined = self.rejoin("otto")
        room, peers = joined["room"], {peer["identity"]: peer for peer in joined["peers"]}
        self.messages = [message["data"] for message in joined.get("messages", ())]
        return {
            "locked": room["locked"],
            "attributes": room["attributes"],
            "maxPeers": room.get("maxPeers"),
            "mona": peers["mona"]["role"],
            "paul": peers["paul"]["role"],
            "muted": sorted({"camera", "microphone"}.intersection(peers["mona"].get("muted", ()))),
            "state": read_state(self.room),
        }

    def assert_refuses_strangers(self):
        with pytest.raises(Refusal, match="room_locked"):
            self.enter("eve")

    # --- interruptions ---

    def stop(self):
        save_rooms(self.plane)
        self.crash()

    def crash(self):
        self.plane = make_plane(self)

    def outage(self):
        for client in self.clients.values():
            client.lose()
        self.advance(11)
        assert not self.plane.sessions.rooms

    def reload(self):
        for client in self.clients.values():
            client.call("leave", mayReturn=True)
        assert not self.plane.sessions.rooms

    # --- ends ---

    def leave(self):
        for client in self.clients.values():
            client.call("leave")

    def close(self):
        self.plane.prepared.close("room", "")


INTERRUPTIONS = ["stop", "crash", "outage", "reload"]


@pytest.mark.parametrize("second", INTERRUPTIONS)
@pytest.mark.parametrize("first", INTERRUPTIONS)
def test_decisions_outlast_interruptions_and_no_older_value_returns(first, second):
    meeting = Meeting()
    getattr(meeting, first)()
    meeting.advance(5)
    meeting.assert_refuses_strangers()
    assert meeting.rules() == DECIDED
    assert meeting.messages == ([] if first == "crash" else ["hello"])
    meeting.clients["otto"].call("updateRoom", attributes={"topic": "Budget"})
    write_state(meeting.room, StateBlock("", data={"score": "8"}))
    meeting.advance(1)
    getattr(meeting, second)()
    meeting.assert_refuses_strangers()
    assert meeting.rules() == DECIDED | {"attributes": {"topic": "Budget"}, "state": {"score": "8"}}


@pytest.mark.parametrize("is_locked", [False, True])
@pytest.mark.parametrize("interruption", ["stop", "crash", "outage"])
def test_all_rules_last_an_hour_and_kept_messages_some_minutes(interruption, is_locked):
    for seconds, expected in (OUTAGE_SECONDS, DECIDED | {"locked": is_locked}), (OUTAGE_SECONDS + RENEW_SECONDS, FRESH):
        meeting = Meeting(is_locked=is_locked)
        meeting.advance(2 * RENEW_SECONDS + 100)
        getattr(meeting, interruption)()
        meeting.advance(seconds)
        assert (meeting.rules(), meeting.messages) == (expected, [])


@pytest.mark.parametrize("end", ["leave", "close"])
@pytest.mark.parametrize("interruption", [None, *INTERRUPTIONS])
def test_meeting_that_ends_on_purpose_begins_afresh(interruption, end):
    meeting = Meeting()
    if interruption:
        getattr(meeting, interruption)()
        meeting.rules()
    getattr(meeting, end)()
    meeting.crash()
    assert (meeting.rules(), meeting.messages) == (FRESH, [])


@pytest.mark.parametrize("interruption", INTERRUPTIONS)
def test_operator_ends_an_interrupted_meeting(interruption):
    meeting = Meeting()
    getattr(meeting, interruption)()
    meeting.close()
    assert (meeting.rules(), meeting.messages) == (FRESH, [])


@pytest.mark.parametrize("interruption", INTERRUPTIONS)
def test_meeting_that_expires_during_an_interruption_leaves_nothing_to_the_next(interruption):
    meeting = Meeting()
    prepare(meeting.plane, endsAt=meeting.plane.wall() + 15)
    getattr(meeting, interruption)()
    meeting.advance(16)
    prepare(meeting.plane)
    assert (meeting.rules(), meeting.messages) == (FRESH, [])


def test_stop_keeps_no_meeting_that_everybody_but_a_recorder_has_left():
    meeting = Meeting(is_locked=False)
    meeting.enter_with("recorder", hidden=True, recorder=True)
    meeting.leave()
    meeting.stop()
    assert (meeting.rules(), meeting.messages) == (FRESH, [])


def test_closing_a_room_awaits_nobody_who_has_timed_out():
    meeting = Meeting()
    meeting.clients["mona"].lose()
    meeting.advance(11)
    meeting.close()
    assert meeting.rules() == FRESH


def test_page_that_was_closed_keeps_the_room_only_for_the_time_of_a_reload():
    meeting = Meeting()
    meeting.reload()
    meeting.advance(meeting.settings.rooms.departure_seconds)
    assert (meeting.rules(), meeting.messages) == (FRESH, [])


def test_rules_but_no_messages_wait_for_a_host_whose_guests_have_given_up():
    meeting = Meeting()
    meeting.clients.pop("otto").lose()
    meeting.advance(50)
    meeting.leave()
    meeting.assert_refuses_strangers()
    assert (meeting.rules(), meeting.messages) == (DECIDED, [])
    meeting.leave()
    assert meeting.rules() == FRESH


def test_room_with_only_kept_messages_has_them_after_a_reload_except_deleted_ones(stage):
    mona = stage.enter("mona", role="moderator")
    for text in "first", "second":
        mona.call("sendMessage", topic="chat", data=text, keep=True, id=text)
    mona.call("leave", mayReturn=True)
    mona = stage.enter("mona", role="moderator")
    mona.call("deleteMessages", identity="mona", id="first")
    mona.call("leave", mayReturn=True)
    joined = stage.connect().join(token=stage.token("mona"))
    assert [message["data"] for message in joined["messages"]] == ["second"]


def test_everybody_returns_to_a_large_locked_room_after_an_outage(stage):
    names = [f"guest{number}" for number in range(MAX_STANDINGS + 20)]
    mona = stage.enter("mona", role="moderator")
    mona.call("updateRoom", listedPeers=1)
    guests = [stage.enter(name) for name in names]
    mona.call("lockRoom")
    for client in mona, *guests:
        client.lose()
    stage.advance(RETURN_SECONDS + 60)
    assert all(stage.enter(name).call("roomInfo")["room"]["locked"] for name in (names[0], names[-1]))


def test_room_that_an_api_has_opened_keeps_its_limit_through_a_crash(stage):
    stage.plane.prepared.open("room", PreparedRoomSettings(max_peers=2), 60)
    stage.enter("alice")
    stage.plane = make_plane(stage)
    assert stage.enter("alice").call("roomInfo")["room"]["maxPeers"] == 2


def test_crash_keeps_all_fields_of_a_change_of_the_state_or_none(stage):
    for seconds, expected in (0.0, {}), (0.05, {"from": "0", "to": "5"}):
        stage.enter("alice")
        write_state(stage.plane.sessions.rooms["room"], StateBlock("", data={"from": "0", "to": "5"}))
        if seconds:
            stage.advance(seconds)
        stage.plane = make_plane(stage)
        stage.enter("alice")
        assert read_state(stage.plane.sessions.rooms["room"]) == expected


def test_rooms_without_rules_write_nothing_and_a_busy_room_twice_a_second(stage):
    writes, sessions = count_writes(stage), stage.plane.sessions
    stage.plane.prepared.open("livekit", sessions.with_departure(None), 60)
    stage.enter("alice").lose()
    stage.advance(120)
    assert not writes
    stage.enter("alice")
    for number in range(40):
        stage.plane.administration.update_room(sessions.rooms["room"], UpdateRoom({"slide": str(number)}), OPERATOR)
        stage.advance(0.05)
    stage.advance(RENEW_SECONDS / 2)
    assert 4 <= len(writes) <= 6


class RecordedMeeting(Stage):
    def __init__(self):
        super().__init__(node_settings(recording={"folder": "recordings"}), media={"slow": SlowMedia()})
        self.enter("alice")
        self.controller.start(self.plane.sessions.rooms["room"])
        self.id = requested_id(self.plane.sessions.rooms["room"])
        save_rooms(self.plane)
        self.plane = make_plane(self)

    @property
    def controller(self):
        return self.plane.sessions.features.get(Recordings).controller

    def recording_after_return(self):
        self.enter("alice")
        return requested_id(self.plane.sessions.rooms["room"])


def test_recording_continues_after_a_restart_unless_it_is_stopped_or_nobody_returns():
    meeting = RecordedMeeting()
    assert meeting.controller.interrupted_id("room") == meeting.recording_after_return() == meeting.id != ""
    meeting = RecordedMeeting()
    meeting.controller.stop_interrupted("room")
    assert meeting.recording_after_return() == ""
    meeting = RecordedMeeting()
    meeting.advance(RETURN_SECONDS)
    assert meeting.controller.interrupted_id("room") == meeting.recording_after_return() == ""
