"""Events for room observers: rate-limited participant updates, invitations, and messages of configured topics."""

from typing import Any

import msgspec
import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster
from harness.simulation.plane import Refusal, Stage
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.protocol.webhooks import WebhookInvitation, WebhookMessage
from palaver.rooms.observer import Observer, RoomChangeEvent
from palaver.rooms.timers import UPDATES_AT_ONCE, UPDATES_PER_SECOND
from palaver.signaling.administration import OPERATOR


def updates(seen: list[RoomChangeEvent]) -> list[RoomChangeEvent]:
    return [each for each in seen if each.event == "participant_updated"]


def test_participant_update_events_for_observers_are_rate_limited_and_coalesced_without_loss() -> None:
    seen: list[RoomChangeEvent] = []
    stage = Stage(observer=seen.append)
    people = [stage.enter(f"guest {number}") for number in range(UPDATES_AT_ONCE + 20)]
    for name in "abc":
        for client in people:
            client.call("updatePeer", name=name)
    assert len(updates(seen)) == UPDATES_AT_ONCE
    stage.advance(1.0)
    assert len(updates(seen)) == UPDATES_AT_ONCE + UPDATES_PER_SECOND
    people[0].call("leave")
    stage.advance(60.0)
    last = {each.participant.peer: each.participant.name for each in seen if each.participant}
    assert {*last.values()} == {"c"}
    told = [each for each in updates(seen) if each.participant and each.participant.peer != people[0].peer]
    assert sum(each.changes for each in told) == 3 * (len(people) - 1)


def test_participant_update_by_a_moderator_reaches_room_observers_despite_the_rate_limit() -> None:
    seen: list[RoomChangeEvent] = []
    stage = Stage(observer=seen.append)
    owner, bob = stage.enter("olivia", role="owner"), stage.enter("bob")
    for number in range(UPDATES_AT_ONCE + 1):
        bob.call("updatePeer", name=str(number))
    owner.call("updatePeer", peer=bob.peer, name="Bob")
    last = seen[-1]
    assert last.participant is not None
    assert last.by is not None
    assert (last.participant.name, last.by.identity, last.changes) == ("Bob", "olivia", 2)


def test_invitation_events_name_the_actor_and_omit_the_code() -> None:
    seen: list[RoomChangeEvent] = []
    stage = Stage(observer=seen.append)
    stage.plane.administration.invite("room", CreateInvitation(), OPERATOR)
    olivia = stage.enter("olivia", role="owner")
    made = [olivia.call("createInvitation", knock=True, key="k") for _ in range(2)]
    guest = stage.connect()
    with pytest.raises(Refusal):
        guest.join(token=f"{made[0]['code']}~abcdefgh")
    (knock,) = olivia.take("peerKnocking")
    olivia.call("admit", identity=knock["identity"])
    olivia.call("revokeInvitation", id=made[0]["id"])
    told = [each for each in seen if isinstance(each.details, WebhookInvitation)]
    assert [(each.event, each.by and each.by.identity, each.is_independent) for each in told] == [
        ("invitation_created", "operator", True),
        ("invitation_created", "olivia", False),
        ("guest_admitted", "olivia", False),
        ("invitation_revoked", "olivia", False),
    ]
    assert told[2].details.guest == knock["identity"]
    assert made[0]["code"].encode() not in msgspec.json.encode([each.details for each in told])


class Observed(Cluster):
    def __init__(self, *names: str) -> None:
        self.seen: list[RoomChangeEvent] = []
        super().__init__(*names)

    def observer_at(self, name: str) -> Observer:
        return self.seen.append


def test_rate_limited_participant_update_events_are_emitted_by_the_new_owner_after_failover() -> None:
    cluster = Observed("a", "b")
    clients = {name: cluster.enter_at(name, name) for name in cluster.nodes}
    owner = cluster.owner()
    (other,) = cluster.nodes.keys() - {owner}
    for number in range(UPDATES_AT_ONCE + 5):
        clients[other].call("updatePeer", name=str(number))
    assert len(updates(cluster.seen)) == UPDATES_AT_ONCE
    cluster.kill(owner)
    cluster.advance(2.0)
    last = updates(cluster.seen)[-1]
    assert last.participant is not None
    assert (last.participant.name, last.changes) == (str(UPDATES_AT_ONCE + 4), 5)


@pytest.mark.parametrize("topics", [("chat",), ("*",), ()])
def test_room_observers_get_message_sent_events_only_for_configured_topics(topics: tuple[str, ...]) -> None:
    seen: list[RoomChangeEvent] = []
    stage = Stage(node_settings(events={"messages": topics, "message_bytes": 100}), observer=seen.append)
    alice, bob = stage.enter("alice"), stage.enter("bob")
    said: list[dict[str, Any]] = [
        {"topic": "chat", "data": "hello", "id": "m1"},
        {"topic": "chat", "data": "hello", "id": "m1"},
        {"topic": "chat", "data": "x" * 200, "id": "m2"},
        {"topic": "chat", "data": {"for": "you"}, "id": "m3", "to": [bob.peer]},
        {"topic": "chat", "data": "a cursor", "lossy": True},
        {"topic": "votes", "data": 1, "id": "m4"},
    ]
    for each in said:
        alice.call("sendMessage", **each)
    told = [each.details for each in seen if each.event == "message_sent"]
    assert all(isinstance(each, WebhookMessage) for each in told)
    expected = [
        {"id": "m1", "topic": "chat", "data": "hello", "bytes": 7},
        {"id": "m2", "topic": "chat", "bytes": 202},
        {"id": "m3", "topic": "chat", "data": {"for": "you"}, "bytes": 13, "to": [bob.peer]},
        {"id": "m4", "topic": "votes", "data": 1, "bytes": 1},
    ]
    assert msgspec.to_builtins(told) == expected[: {"chat": 3, "*": 4, "": 0}["".join(topics)]]
