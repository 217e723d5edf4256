"""Rooms with an audience: who is listed, what the unlisted may do, and how events reach them (docs/webinars.md)."""

from typing import Any

import pytest

from harness.processes.settings import node_settings
from harness.simulation.plane import SDP, Client, Refusal, Stage
from palaver.protocol.methods.prepared import ChangeRoomSettings, PrepareRoom
from palaver.rooms.audience import BATCH_SECONDS, SIZE_INTERVAL_SECONDS
from palaver.rooms.chat_rules import MESSAGES_AT_ONCE, MESSAGES_PER_SECOND

MICROPHONE = {"id": "mic", "transport": "t", "kind": "audio", "source": "microphone"}


class Hall(Stage):
    """Room that lists one participant, the host. An audience of more than two gets events in batches, in slices of three."""

    def __init__(self, audience: int = 0, **limits: Any) -> None:
        self.observed: list[Any] = []
        super().__init__(node_settings(rooms={"listed_peers": 1}, limits=limits), observer=self.observed.append)
        self.plane.sessions.delivery.max_immediate, self.plane.sessions.delivery.slice_size = 2, 3
        self.host = self.enter("host", role="owner")
        self.audience = [self.enter(f"guest-{number}", name=f"Guest {number}") for number in range(audience)]
        self.settle()

    def settle(self) -> None:
        self.advance(SIZE_INTERVAL_SECONDS + 2 * BATCH_SECONDS)
        for client in self.host, *self.audience:
            client.take()


def names(client: Client) -> list[str]:
    return [event["event"] for event in client.take()]


def chat(client: Client) -> list[Any]:
    return [event["data"] for event in client.take("message")]


def test_audience_of_a_large_room_is_reported_as_a_count_and_left_out_of_the_peer_list() -> None:
    hall = Hall(audience=3)
    version = hall.host.call("roomInfo")["version"]
    newcomer = hall.connect()
    joined = newcomer.join(token=hall.token("newcomer"))
    assert [peer["identity"] for peer in joined["peers"]] == ["host"]
    assert (joined["room"]["audience"], joined["you"]["unlisted"]) == (4, True)
    hall.audience[0].call("leave")
    hall.audience[1].lose()
    hall.audience[2].call("networkQuality", rttMs=20)
    hall.advance(60)
    assert {event["event"] for event in hall.host.take()} == {"audienceSize"}
    info = hall.host.call("roomInfo")
    assert (info["version"], info["room"]["audience"], info["counts"]["peers"]) == (version, 2, 1)
    assert [event.event for event in hall.observed].count("participant_joined") == 5


def test_audience_size_is_announced_at_most_every_two_seconds_and_converges() -> None:
    hall = Hall()
    for number in range(50):
        hall.audience.append(hall.enter(f"guest-{number}"))
        hall.advance(0.1)
    hall.advance(SIZE_INTERVAL_SECONDS + BATCH_SECONDS)
    sizes = [event["size"] for event in hall.host.take("audienceSize")]
    assert len(sizes) == 4 and sizes[-1] == 50
    assert hall.audience[-1].take()[-1] == {"event": "audienceSize", "size": 50, "listed": 1}


def test_moderators_publishers_and_recorders_are_always_announced_in_a_room_with_an_audience() -> None:
    hall = Hall(audience=1)
    hall.enter("moderator", role="moderator")
    hall.enter("publisher", producers=[MICROPHONE])
    hall.enter_with("recorder", recorder=True)
    assert [event["identity"] for event in hall.host.take("peerJoined")] == ["moderator", "publisher", "recorder"]


def test_hidden_viewers_get_room_events_and_count_neither_as_audience_nor_towards_the_limit() -> None:
    hall = Hall(room_participants=2)
    viewers = [hall.enter_with(f"viewer-{number}", hidden=True) for number in range(5)]
    hall.host.call("sendMessage", topic="chat", data="hello")
    hall.advance(SIZE_INTERVAL_SECONDS)
    assert [names(viewer) for viewer in viewers] == [["message"]] * 5
    assert "audience" not in hall.host.call("roomInfo")["room"]


LISTING_REQUESTS = {
    "createProducer": lambda host: MICROPHONE,
    "updatePeer": lambda host: {"attributes": {"hand": "up"}},
    "claim": lambda host: {"name": "floor"},
    "audioLevel": lambda host: {"level": 0.5},
    "sdpOffer": lambda host: {"transport": "p", "generation": 1, "direction": "p2p", "to": host.peer, "sdp": SDP},
}


@pytest.mark.parametrize("method", LISTING_REQUESTS)
def test_audience_member_is_announced_as_joined_before_its_first_action_that_others_see(method: str) -> None:
    hall = Hall(audience=4)
    speaker = hall.audience[0]
    speaker.call(method, **LISTING_REQUESTS[method](hall.host))
    hall.advance(1)
    seen = hall.host.take()
    assert (seen[0]["event"], seen[0]["peer"], seen[0]["name"]) == ("peerJoined", speaker.peer, "Guest 0")
    assert len(seen) > 2 and {"event": "audienceSize", "size": 3, "listed": 2} in seen
    assert names(hall.audience[1])[0] == "peerJoined"
    speaker.call("leave")
    assert "peerLeft" in names(hall.host)


@pytest.mark.parametrize("method", LISTING_REQUESTS)
def test_full_peer_list_refuses_audience_members_and_reserves_places_for_moderators(method: str) -> None:
    hall = Hall(audience=12, room_participants=10)
    for guest in hall.audience[:8]:
        guest.call("updatePeer", name="listed")
    hall.settle()
    with pytest.raises(Refusal, match="limit: the room lists at most 9"):
        hall.audience[8].call(method, **LISTING_REQUESTS[method](hall.host))
    hall.advance(3)
    assert hall.host.take() == []
    hall.host.call("setRole", peer=hall.audience[8].peer, role="moderator")
    with pytest.raises(Refusal, match="limit: the room lists at most 10"):
        hall.host.call("setRole", peer=hall.audience[9].peer, role="moderator")
    with pytest.raises(Refusal, match="room_full"):
        hall.enter("guest-10", producers=[MICROPHONE])
    hall.enter("one more in the audience")


def test_audience_member_joins_the_peer_list_on_promotion_but_not_on_other_moderator_actions() -> None:
    hall = Hall(audience=4)
    promoted, demoted, renamed, witness = hall.audience
    hall.host.call("setRole", peer=demoted.peer, role="observer")
    hall.host.call("updatePeer", peer=renamed.peer, name="Renamed")
    hall.host.call("mute", target={"peer": renamed.peer})
    hall.host.call("setRole", peer=promoted.peer, role="moderator")
    hall.host.call("kickUser", peer=demoted.peer)
    hall.advance(1)
    assert [event["peer"] for event in witness.take("peerJoined", "peerRole")] == [promoted.peer] * 2
    assert names(witness) == ["audienceSize"]
    assert names(renamed)[:2] == ["peerUpdated", "youMuted"]
    assert names(demoted) == ["youRole", "peerJoined", "peerRole", "youKicked"]


def test_max_peers_of_a_room_includes_its_unlisted_audience() -> None:
    hall = Hall(audience=2)
    hall.host.call("updateRoom", maxPeers=3)
    with pytest.raises(Refusal, match="at most 3"):
        hall.enter("late")


def test_audience_threshold_listed_peers_is_set_by_prepare_room_and_update_room(stage: Stage) -> None:
    stage.plane.prepared.prepare(PrepareRoom(id="room", listed_peers=2))
    host, _, third = stage.enter("host", role="owner"), stage.enter("second"), stage.enter("third")
    room = host.call("roomInfo")["room"]
    assert (room["listedPeers"], room["audience"]) == (2, 1)
    stage.plane.prepared.change("room", ChangeRoomSettings(listed_peers=3))
    stage.plane.sessions.deliver_all()
    assert third.take("roomUpdated")[0]["listedPeers"] == 3
    assert "unlisted" not in stage.connect().join(token=stage.token("fourth"))["you"]
    assert stage.connect().join(token=stage.token("fifth"))["you"]["unlisted"]
    host.call("updateRoom", listedPeers=0)
    assert "listedPeers" not in third.take("roomUpdated")[0]
    assert "unlisted" not in stage.connect().join(token=stage.token("sixth"))["you"]


def test_join_reply_to_an_audience_member_has_the_current_state_of_listed_participants() -> None:
    hall = Hall(audience=1)
    speaker = hall.audience[0]

    def seen_by_newcomer() -> dict[str, Any]:
        return hall.connect().join(token=hall.token("newcomer"))["peers"][-1]

    speaker.call("updatePeer", name="Speaker")
    assert seen_by_newcomer()["name"] == "Speaker"
    hall.host.call("mute", target={"peer": speaker.peer, "source": "camera"})
    assert seen_by_newcomer()["muted"] == ["camera"]
    speaker.lose()
    hall.advance(3)
    assert seen_by_newcomer()["suspended"]


def test_audience_members_chat_under_their_name_and_get_private_replies() -> None:
    hall = Hall(audience=4)
    asker = hall.audience[0]
    asker.call("sendMessage", topic="chat", data="a question")
    (question,) = hall.host.take()
    assert (question["identity"], question["name"]) == ("guest-0", "Guest 0")
    hall.host.call("sendMessage", topic="chat", data="an answer", to=[question["from"]])
    assert chat(asker) == ["an answer"]
    hall.advance(1)
    assert chat(hall.audience[1]) == ["a question"]


def test_audience_shares_one_chat_rate_limit_that_does_not_apply_to_listed_participants() -> None:
    hall = Hall(audience=MESSAGES_AT_ONCE + 2)
    *senders, refused, listed = hall.audience
    listed.call("updatePeer", name="Speaker")
    for sender in senders:
        sender.call("sendMessage", topic="chat", data="hello")
    with pytest.raises(Refusal, match="rate_limited") as refusal:
        refused.call("sendMessage", topic="chat", data="hello")
    assert refusal.value.data["afterMs"] == 1000 // MESSAGES_PER_SECOND
    refused.call("sendMessage", topic="chat", data="a private question", to="moderators")
    for sender in listed, hall.host:
        sender.call("sendMessage", topic="chat", data="hello")
    with pytest.raises(Refusal) as refusal:
        refused.call("sendMessage", topic="chat", data="x" * 4000)
    assert refusal.value.data["afterMs"] == 4000 // MESSAGES_PER_SECOND, "a long message counts as several"


def test_room_events_reach_the_audience_in_staggered_batches_and_listed_participants_at_once() -> None:
    hall = Hall(audience=8)
    listed = hall.enter("moderator", role="moderator")
    hall.settle()
    listed.take()
    for number in range(3):
        hall.host.call("sendMessage", topic="chat", data=number)
    assert chat(listed) == [0, 1, 2]
    served = [sum(bool(guest.events) for guest in hall.audience)]
    for _ in range(3):
        hall.now += 0.05
        hall.plane.sessions.advance(hall.now)
        served.append(sum(bool(guest.events) for guest in hall.audience))
    assert served == [0, 3, 6, 8]
    assert [chat(guest) for guest in hall.audience] == [[0, 1, 2]] * 8


def test_request_of_an_audience_member_flushes_batched_events_only_to_that_member() -> None:
    hall = Hall(audience=4)
    asker, other = hall.audience[:2]
    hall.host.call("sendMessage", topic="chat", data="waiting")
    asker.call("heartbeat", t=0, seqSeen=asker.seq)
    assert (chat(asker), chat(other)) == (["waiting"], [])
    hall.advance(1)
    assert (chat(asker), chat(other)) == ([], ["waiting"])


def test_events_batched_for_the_audience_are_sent_before_they_outgrow_the_event_log() -> None:
    hall = Hall(audience=4, log_events=8)
    for number in range(3):
        hall.host.call("sendMessage", topic="chat", data=number)
    assert [chat(guest) for guest in hall.audience] == [[0, 1, 2]] * 4


def test_closing_a_room_flushes_batched_events_to_the_audience() -> None:
    hall = Hall(audience=4)
    hall.host.call("sendMessage", topic="chat", data="goodbye")
    hall.plane.sessions.close_room(hall.plane.sessions.rooms["room"], "over")
    assert [(chat(guest), guest.closed) for guest in hall.audience] == [(["goodbye"], (4506, "over"))] * 4


def test_audience_member_with_subscribe_none_gets_events_only_of_producers_that_it_consumes() -> None:
    hall = Hall(audience=3)
    choosy = hall.enter("choosy", subscribe="none")
    hall.host.call("createProducer", **MICROPHONE)
    hall.host.call("createProducer", **MICROPHONE | {"id": "other"})
    choosy.call("createConsumer", id="c", producer="mic", transport="r")
    for producer in "mic", "other":
        hall.host.call("pauseProducer", id=producer)
    hall.advance(1)
    assert [event["id"] for event in choosy.take("producerAdded", "producerPaused")] == ["mic"]
    assert len(hall.audience[0].take("producerAdded", "producerPaused")) == 4


def test_new_token_lists_a_viewer_only_as_a_moderator_and_within_the_limit() -> None:
    hall = Hall(audience=2, room_participants=2)
    first, second = hall.audience
    second.call("refreshToken", token=hall.token("guest-1", "presenter"))
    first.call("refreshToken", token=hall.token("guest-0", "moderator"))
    with pytest.raises(Refusal, match="limit"):
        second.call("refreshToken", token=hall.token("guest-1", "moderator"))
    hall.advance(2 * BATCH_SECONDS)
    assert [event["role"] for event in second.take("youRole")] == ["presenter"]
    assert [peer["role"] for peer in hall.host.call("roomInfo")["peers"]] == ["owner", "moderator"]
