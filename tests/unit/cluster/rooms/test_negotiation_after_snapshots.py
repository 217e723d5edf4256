"""Offers, answers and candidates reach a receiver that resumes with a snapshot, or their sender is asked to repeat them."""

from typing import Any

import pytest

from harness.histories.takeover import FAULTS, Takeover
from harness.simulation.nodes import Cluster
from harness.simulation.plane import SDP, Client, Stage
from palaver.rooms.negotiation_backlog import MAX_CANDIDATE_BYTES

NEGOTIATION = ("transportOffer", "transportAnswer", "transportIce", "transportRejected", "transportRestart")
LARGE_SDP = SDP + f"a=x:{'x' * 40_000}\r\n"
CANDIDATE = {"candidate": "candidate:1 1 udp 1 127.0.0.1 9 typ host", "sdpMid": "0"}


def offer(sender: Client, receiver: Client, generation: int = 1, sdp: str = SDP, transport: str = "p2p") -> None:
    sender.call("sdpOffer", transport=transport, direction="p2p", to=receiver.peer, sdp=sdp, generation=generation)


def answer(sender: Client, receiver: Client, generation: int = 1) -> None:
    sender.call("sdpAnswer", transport="p2p", to=receiver.peer, sdp=SDP, generation=generation)


def trickle(sender: Client, receiver: Client, generation: int = 1, candidate: Any = CANDIDATE) -> None:
    sender.call("iceCandidate", transport="p2p", to=receiver.peer, generation=generation, candidates=[candidate])


def negotiation(client: Client) -> list[tuple[str, int]]:
    return [(event["event"].removeprefix("transport"), event["generation"]) for event in client.take(*NEGOTIATION)]


class BusyRoom:
    """Room in which Ada calls Ben, and other participants fill the event log."""

    def __init__(self, *, binary: bool = False) -> None:
        self.stage = Stage()
        self.ada, self.ben = (self.stage.enter(name, binary=binary) for name in ("ada", "ben"))
        self.others = [self.stage.enter(f"other {number}", role="moderator") for number in range(30)]

    def send_messages(self) -> None:
        for sender in self.others:
            for _ in range(35):
                sender.call("sendMessage", topic="cursor", data=0, to=[self.ada.peer])

    def send_descriptions(self) -> None:
        for sender, receiver in zip(self.others, reversed(self.others), strict=True):
            offer(sender, receiver, sdp=LARGE_SDP, transport=sender.peer)

    def resume(self, before: Client) -> Client:
        client = self.stage.connect(self.stage.token("ben"), binary=before.binary)
        assert client.resume(before)["missed"] == "snapshot"
        return client


def break_silently(client: Client) -> None:
    """Discard all messages to a client, while its node still takes the socket for open."""
    client.send = lambda message, droppable=False: True  # type: ignore[method-assign]


@pytest.mark.parametrize("binary", [False, True], ids=["json", "msgpack"])
@pytest.mark.parametrize("overflow", [BusyRoom.send_messages, BusyRoom.send_descriptions])
def test_offer_and_candidates_follow_the_snapshot(overflow: Any, binary: bool) -> None:
    room = BusyRoom(binary=binary)
    ada, ben = room.ada, room.ben
    break_silently(ben)
    offer(ada, ben)  # on the fast path
    ben.lose()
    trickle(ada, ben)
    overflow(room)
    ben = room.resume(ben)
    sent = {"from": ada.peer, "transport": "p2p", "generation": 1}
    assert ben.take(*NEGOTIATION) == [
        {"event": "transportOffer", **sent, "sdp": SDP},
        {"event": "transportIce", **sent, "candidates": [CANDIDATE]},
    ]
    answer(ben, ada)
    assert negotiation(ada) == [("Answer", 1)]


def test_missed_answer_precedes_the_newest_offer_and_received_events_are_not_repeated() -> None:
    room = BusyRoom()
    ada, ben = room.ada, room.ben
    offer(ben, ada)
    trickle(ada, ben)
    ben.lose()
    answer(ada, ben)
    for generation in (2, 3):
        trickle(ada, ben, generation - 1)
        offer(ada, ben, generation)
    room.send_messages()
    assert negotiation(room.resume(ben)) == [("Answer", 1), ("Ice", 1), ("Offer", 3)]


def test_rejection_follows_the_snapshot() -> None:
    room = BusyRoom()
    offer(room.ben, room.ada)
    room.ben.lose()
    room.ada.call("sdpReject", transport="p2p", to=room.ben.peer, generation=1, message="no codec")
    room.send_messages()
    assert negotiation(room.resume(room.ben)) == [("Rejected", 1)]


def test_offer_survives_the_loss_of_the_reply_with_the_snapshot() -> None:
    room = BusyRoom()
    room.ben.lose()
    offer(room.ada, room.ben)
    room.send_messages()
    room.resume(room.ben).lose()
    assert negotiation(room.resume(room.ben)) == [("Offer", 1)]


def test_repeated_offer_has_the_current_mutes() -> None:
    room = BusyRoom()
    room.ben.lose()
    offer(room.ada, room.ben)
    room.others[0].call("mute", target={"peer": room.ada.peer, "source": "microphone"})
    room.send_messages()
    assert [event["muted"] for event in room.resume(room.ben).take("transportOffer")] == [["microphone"]]


def test_offerer_is_asked_to_repeat_if_the_log_overflows_before_the_node_notices_the_loss() -> None:
    room = BusyRoom()
    ada, ben = room.ada, room.ben
    offer(ben, room.others[0])
    break_silently(ben)
    answer(room.others[0], ben)
    offer(ada, ben)
    room.send_messages()
    ben = room.resume(ben)
    request = {"event": "transportRestart", "transport": "p2p", "generation": 2, "reason": "lost"}
    assert ada.take(*NEGOTIATION) == [{**request, "from": ben.peer}]
    assert ben.take(*NEGOTIATION) == [{**request, "from": room.others[0].peer}]


def test_kept_candidates_and_descriptions_are_bounded() -> None:
    room = BusyRoom()
    ada, ben = room.ada, room.ben
    ben.lose()
    offer(ada, ben)
    for _ in range(40):
        trickle(ada, ben, candidate="x" * 1000)
    for sender in room.others:
        offer(sender, ben, sdp=LARGE_SDP)
    ben = room.resume(ben)
    assert MAX_CANDIDATE_BYTES / 2 < 1000 * len(ben.take("transportIce")) <= MAX_CANDIDATE_BYTES
    assert sum(map(len, ben.raw)) < room.stage.settings.limits.log_bytes * 0.6
    delivered = [event["from"] for event in ben.take("transportOffer")]
    asked = [sender.peer for sender in room.others if sender.take("transportRestart")]
    assert asked and sorted([*delivered, *asked]) == sorted(sender.peer for sender in (ada, *room.others))


@pytest.mark.parametrize("fault", FAULTS)
def test_missed_descriptions_arrive_once_after_a_takeover(fault: str) -> None:
    takeover = Takeover(fault)
    ada, ben, cem = takeover.away
    offer(ben, cem)
    trickle(cem, ben)
    ben.take()
    ben.lose()
    answer(cem, ben)
    offer(ada, ben)
    trickle(ada, ben)
    _, ben, *_ = takeover.fail_and_resume()
    assert negotiation(ben) == [("Answer", 1), ("Offer", 1), ("Ice", 1)]


def test_offer_whose_answer_a_lost_owner_has_not_replicated_blocks_no_later_offer() -> None:
    takeover = Takeover("lost with its machine")
    cluster, (smaller, larger, _) = takeover.cluster, sorted(takeover.away, key=lambda client: client.peer)
    offer(larger, smaller)
    smaller.take()
    takeover.cause_failure()  # for the successor, this is the same as an answer that only the clients have seen
    takeover.settle()
    smaller, larger = takeover.resumed_client(smaller), takeover.resumed_client(larger)
    assert negotiation(larger) == [("Restart", 2)]
    offer(smaller, larger, 2)
    cluster.advance(0.1)
    assert negotiation(larger) == [("Offer", 2)]


def test_offerer_is_asked_to_repeat_after_a_handover_of_a_log_that_has_overflowed() -> None:
    takeover = Takeover("drained")
    ada, ben, cem = takeover.away
    ben.lose()
    offer(ada, ben)
    for generation in range(1, 30):
        offer(cem, ada, generation, LARGE_SDP)
        takeover.cluster.advance(0.2)
    ada, *_ = takeover.fail_and_resume()
    assert [event["from"] for event in ada.take("transportRestart")] == [ben.peer]


def test_offerer_is_asked_to_repeat_an_offer_from_the_other_side_of_a_partition() -> None:
    cluster = Cluster("a", "b", "c", "d")
    first = cluster.enter_at("a", "first")
    owner, successor = cluster.owner(), cluster.successor()
    home, other = (name for name in cluster.nodes if name not in (owner, successor))
    people = {name: cluster.enter_at(home, name) for name in ("ada", "ben")}
    people["cem"] = cluster.enter_at(other, "cem")
    first.call("leave")

    def resume_all() -> None:
        for name, before in people.items():
            if before.closed is not None:
                people[name] = cluster.connect_at(before.node.name, bearer=cluster.token(name))
                people[name].resume(before)

    cluster.partition((owner, home), (successor, other))
    cluster.advance(3.0)
    resume_all()
    people["ben"].lose()
    offer(people["ada"], people["ben"])
    cluster.heal_partition()
    cluster.advance(1.0)
    assert cluster.owner() == successor
    resume_all()
    assert set(negotiation(people["ada"])) == {("Restart", 2)}
