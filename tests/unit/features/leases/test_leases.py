"""A lease has one holder and an increasing fencing number, both announced to the room."""

from typing import Any

import pytest

from harness.simulation.nodes import Cluster
from harness.simulation.plane import Client, Refusal, Stage
from palaver.features.leases.feature import Leases
from palaver.features.leases.reservations import MAX_HOLD_SECONDS
from palaver.features.leases.table import MAX_LEASES


def shown(client: Client) -> Any:
    return client.call("roomInfo")["room"].get("leases")


def test_lease_has_one_holder_and_claim_and_release_are_announced(
    stage: Stage, alice: Client, bob: Client, carol: Client
) -> None:
    number = alice.call("claim", name="wheel")["number"]
    taken = {"event": "leaseTaken", "name": "wheel", "peer": alice.peer, "number": number}
    assert bob.take("leaseTaken") == carol.take("leaseTaken") == [taken]
    assert alice.take("leaseTaken") == []
    with pytest.raises(Refusal) as refused:
        bob.call("claim", name="wheel")
    assert (refused.value.reason, refused.value.data["retry"]) == ("held", "never")
    assert (refused.value.data["holder"], refused.value.data["number"]) == (alice.peer, number)
    newcomer = stage.connect(bearer=stage.token("dave"))
    assert newcomer.join()["room"]["leases"] == {"wheel": {"peer": alice.peer, "number": number}}
    assert alice.call("release", name="wheel") == {"changed": True}
    assert alice.call("release", name="wheel") == {"changed": False}
    ended = {**taken, "event": "leaseEnded", "reason": "released", "by": alice.peer}
    assert bob.take("leaseEnded") == [ended]
    assert bob.call("claim", name="wheel")["number"] > number
    assert "leases" not in stage.enter("eve", room="another").call("roomInfo")["room"]


def test_lease_survives_a_brief_disconnect_and_ends_after_one_second(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    number = alice.call("claim", name="wheel")["number"]
    alice.lose()
    stage.advance(0.6)
    again = stage.connect(bearer=stage.token("alice"))
    assert again.resume(alice)["room"]["leases"]["wheel"]["number"] == number
    stage.advance(5.0)
    assert bob.take("leaseEnded") == []
    again.lose()
    stage.advance(1.0)
    assert [each["reason"] for each in bob.take("leaseEnded")] == ["disconnected"]
    back = stage.connect(bearer=stage.token("alice"))
    assert [each["method"] for each in back.resume(again)["missed"]] == ["leaseEnded"]
    assert shown(back) is None


def test_lease_expires_after_its_ttl_unless_renewed(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter("bob")
    first = alice.call("claim", name="job", ttlMs=2000)
    stage.advance(1.5)
    assert alice.call("claim", name="job", ttlMs=2000) == first
    stage.advance(1.5)
    assert bob.take("leaseEnded") == []
    stage.advance(0.6)
    assert [each["reason"] for each in bob.take("leaseEnded")] == ["expired"]
    assert [each["reason"] for each in alice.take("leaseEnded")] == ["expired"]


def test_claim_with_a_number_only_renews(alice: Client, bob: Client) -> None:
    number = alice.call("claim", name="job")["number"]
    assert alice.call("claim", name="job", number=number) == {"number": number}
    for client, name, claimed in ((alice, "job", number + 1), (bob, "job", number), (alice, "free", number)):
        with pytest.raises(Refusal) as refused:
            client.call("claim", name=name, number=claimed)
        assert refused.value.reason == "not_found"
    assert shown(alice) == {"job": {"peer": alice.peer, "number": number}}


def test_leaving_ends_the_participants_leases(alice: Client, bob: Client) -> None:
    alice.call("claim", name="wheel")
    alice.call("leave")
    told = [each["event"] for each in bob.take("leaseEnded", "peerLeft")]
    assert told == ["leaseEnded", "peerLeft"]


def test_moderator_releases_a_lease_only_with_its_current_fencing_number(stage: Stage) -> None:
    alice, boss = stage.enter("alice"), stage.enter("boss", role="moderator")
    number = alice.call("claim", name="wheel")["number"]
    assert boss.call("release", name="wheel", number=number - 1) == {"changed": False}
    assert boss.call("release", name="wheel", number=number) == {"changed": True}
    assert [(each["reason"], each["by"]) for each in alice.take("leaseEnded")] == [("released", boss.peer)]


def test_losing_the_publish_data_grant_ends_leases(stage: Stage) -> None:
    alice, bob, boss = stage.enter("alice"), stage.enter("bob"), stage.enter("boss", role="owner")
    alice.call("claim", name="a")
    bob.call("claim", name="b")
    boss.call("setRole", peer=alice.peer, role="observer")
    bob.call("refreshToken", token=stage.token("bob", canPublishData=False))
    assert [(each["name"], each["reason"]) for each in boss.take("leaseEnded")] == [
        ("a", "forbidden"),
        ("b", "forbidden"),
    ]


def test_lease_fencing_number_increases_across_reopenings_of_a_room(stage: Stage) -> None:
    numbers = []
    for _ in range(5):
        alice = stage.enter("alice")
        numbers += [alice.call("claim", name=each)["number"] for each in "abc"]
        alice.call("leave")
        stage.advance(30.0 if len(numbers) == 6 else 0.0)
    assert numbers == sorted({*numbers})
    assert numbers[-1] < 2**53, "JavaScript can read it"


def test_leases_per_room_are_limited(stage: Stage, alice: Client) -> None:
    for number in range(MAX_LEASES):
        alice.call("claim", name=f"{number}")
        stage.advance(0.1)
    with pytest.raises(Refusal, match="limit"):
        alice.call("claim", name="one more")
    alice.call("claim", name="0")


def test_lease_survives_the_failure_of_the_rooms_owner_node_and_still_expires() -> None:
    cluster = Cluster("a", "b", "c")
    cluster.enter_at("a", "first")
    owner = cluster.owner()
    near, far = cluster.others(owner)
    alice, bob = cluster.enter_at(near, "alice"), cluster.enter_at(far, "bob")
    number = alice.call("claim", name="job", ttlMs=5000)["number"]
    cluster.kill(owner)
    cluster.advance(3.0)
    assert shown(bob) == {"job": {"peer": alice.peer, "number": number}}
    cluster.advance(3.0)
    assert [(each["number"], each["reason"]) for each in bob.take("leaseEnded")] == [(number, "expired")]
    cluster.advance(1.0)  # a new leader counts the reservation anew
    assert bob.call("claim", name="job")["number"] > number


@pytest.mark.parametrize(("holder_sends", "seconds"), [("heartbeat", MAX_HOLD_SECONDS), ("release", 0.0)])
def test_a_lease_that_a_moderator_has_ended_is_free_once_its_holder_knows(
    stage: Stage, holder_sends: str, seconds: float
) -> None:
    alice, boss = stage.enter("alice"), stage.enter("boss", role="moderator")
    number = alice.call("claim", name="wheel", ttlMs=60_000)["number"]
    boss.call("release", name="wheel")
    request = boss.request("claim", name="wheel")
    stage.advance(max(0.0, seconds - 0.1))
    assert request not in boss.replies
    alice.request(holder_sends, **({"name": "wheel", "number": number} if holder_sends == "release" else {}))
    stage.advance(0.2)
    assert boss.result(request)["number"] > number


def test_the_lease_of_a_holder_who_leaves_is_free_at_once(alice: Client, bob: Client) -> None:
    number = alice.call("claim", name="wheel", ttlMs=60_000)["number"]
    alice.call("leave")
    assert bob.call("claim", name="wheel", ttlMs=1000)["number"] > number


def test_a_restarted_node_waits_for_the_leases_of_its_previous_process(stage: Stage, alice: Client) -> None:
    stage.plane.sessions.features.get(Leases).reservations.mark_restarted()
    request = alice.request("claim", name="wheel", ttlMs=1000)
    stage.advance(MAX_HOLD_SECONDS - 0.1)
    assert request not in alice.replies
    stage.advance(0.2)
    assert alice.result(request)["number"]
