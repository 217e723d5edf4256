"""After a partition heals, the two sides of a room merge into one room with the participants and decisions of both."""

from typing import Any

import msgspec
import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, ClusterClient
from harness.simulation.plane import Refusal, Stage
from palaver.cluster.rooms.replica import snapshot as replica
from palaver.features.leases.table import held_leases
from palaver.protocol.methods.conversation import SendMessageResult
from palaver.rooms.participant import MAX_REPLIES, ReplyCache

CUT_SECONDS = 3.0


def role_of(identity: str) -> Any:
    return "owner" if identity.startswith("owner") else "participant"


class Parted:
    """A room with people at every node, whose owner and successor are on different sides of a cut."""

    def __init__(self, *people: str, **options: Any) -> None:
        self.cluster = cluster = Cluster("a", "b", "c", "d", **options)
        self.people: dict[str, ClusterClient] = {}
        first = cluster.enter_at("a", "first")
        self.loser = cluster.owner()
        self.winner = cluster.successor()
        others = [name for name in cluster.nodes if name not in (self.loser, self.winner)]
        self.sides = {"there": (self.loser, others[0]), "here": (self.winner, others[1])}
        """By who keeps the room: here it goes on."""
        for each in people:
            self.enter(each, "there" if each.endswith("there") else "here")
        first.call("leave")

    def enter(self, identity: str, side: str, **grants: Any) -> ClusterClient:
        """Somebody comes to the node of a side that does not decide the room."""
        self.people[identity] = self.cluster.enter_at(self.sides[side][1], identity, role=role_of(identity), **grants)
        return self.people[identity]

    def part(self) -> None:
        self.cluster.partition(*self.sides.values())
        self.cluster.advance(CUT_SECONDS)
        self.come_back()

    def mend(self) -> dict[str, Any]:
        """Returns the replies of those who had to come back."""
        self.cluster.heal_partition()
        self.cluster.advance(1.0)
        assert self.cluster.owner() == self.winner
        return self.come_back()

    def come_back(self) -> dict[str, Any]:
        replies = {}
        for identity, before in self.people.items():
            if before.closed is not None and before.closed[0] == 4010:
                client = self.cluster.connect_at(
                    before.node.name, bearer=self.cluster.token(identity, role_of(identity))
                )
                replies[identity] = client.resume(before)
                assert client.peer == before.peer
                self.people[identity] = client
        return replies

    def roster(self) -> dict[str, str]:
        """Identity → role, which all who are in see alike."""
        views = [
            {each["identity"]: each["role"] for each in client.call("roomInfo")["peers"]}
            for client in self.people.values()
            if client.closed is None
        ]
        assert all(view == views[0] for view in views)
        return views[0]


def test_partition_merge_keeps_participants_of_both_sides_with_their_peer_ids() -> None:
    parted = Parted("owner here", "bob here", "carol there", "dave there")
    parted.part()
    parted.enter("dave there", "there")  # with a new peer id, because a minority admits no new identity
    parted.people["bob here"].take()
    replies = parted.mend()
    assert set(replies) == {"carol there", "dave there"}
    assert {each["missed"] for each in replies.values()} == {"snapshot"}
    assert parted.roster().keys() == {"owner here", "bob here", "carol there", "dave there"}
    told = [(each["event"], each.get("identity")) for each in parted.people["bob here"].take()]
    assert ("peerJoined", "dave there") in told
    assert ("peerLeft", "carol there") not in told, "who was in all the while has not gone"


def test_partition_merge_restores_a_participant_who_timed_out_on_one_side() -> None:
    parted = Parted("owner here", "bob there")
    parted.part()
    parted.cluster.advance(37.0)
    assert [each["event"] for each in parted.people["owner here"].take()][-1] == "peerLeft"
    parted.mend()
    assert parted.roster().keys() == {"owner here", "bob there"}


def test_partition_merge_applies_producer_changes_of_the_losing_side() -> None:
    parted = Parted("owner here", "bob there", "carol there")
    track = {"transport": "t", "kind": "video", "source": "camera"}
    bob = parted.people["bob there"]
    bob.call("createProducer", id="old", **track)
    bob.call("createProducer", id="stays", **track)
    parted.part()
    bob = parted.people["bob there"]
    bob.call("closeProducer", id="old")
    bob.call("createProducer", id="new", **track)
    parted.people["carol there"].call("createConsumer", id="c", producer="new", transport="r", paused=False)
    parted.people["owner here"].take()
    parted.mend()
    told = [(each["event"], each["id"]) for each in parted.people["owner here"].take() if "id" in each]
    assert told == [("producerClosed", "old"), ("producerAdded", "new")]
    for client in parted.people.values():
        assert {each["id"] for each in client.call("roomInfo")["producers"]} == {"stays", "new"}
    parted.people["carol there"].call("closeConsumer", id="c")


@pytest.mark.parametrize("is_released", [False, True])
def test_a_returning_owner_neither_ends_a_lease_nor_brings_one_back(is_released: bool) -> None:
    cluster = Cluster("a", "b", "c")
    cluster.enter_at("a", "first")
    owner, successor = cluster.owner(), cluster.successor()
    ada = cluster.enter_at(successor, "ada")
    lease = {"peer": ada.peer, "number": ada.call("claim", name="wheel")["number"]}
    cluster.stop(owner)
    while ada.closed is None:
        cluster.advance(0.05)
    again = cluster.connect_at(successor, bearer=cluster.token("ada"))
    again.resume(ada)
    if is_released:
        assert again.call("release", name="wheel") == {"changed": True}
    cluster.resume(owner)
    cluster.advance(CUT_SECONDS)
    assert again.call("roomInfo")["room"].get("leases") == (None if is_released else {"wheel": lease})


def test_the_lease_of_the_majority_survives_a_merge_into_the_room_of_a_lone_successor() -> None:
    cluster = Cluster("a", "b", "c")
    cluster.enter_at("a", "first")
    owner, successor = cluster.owner(), cluster.successor()
    ada, idle = cluster.enter_at(owner, "ada"), cluster.enter_at(successor, "idle")
    lease = {"peer": ada.peer, "number": ada.call("claim", name="wheel")["number"]}
    cluster.partition([successor], cluster.others(successor))
    cluster.advance(CUT_SECONDS)
    cluster.connect_at(successor, bearer=cluster.token("idle")).resume(idle)
    cluster.heal_partition()
    while ada.closed is None:
        cluster.advance(0.05)
    assert cluster.owner() == successor
    assert cluster.connect_at(owner, bearer=cluster.token("ada")).resume(ada)["room"]["leases"] == {"wheel": lease}


def test_minority_side_of_a_partition_grants_no_lease() -> None:
    cluster = Cluster("a", "b", "c")
    clients = {node: cluster.enter_at(node, f"{node} {node}") for node in "abc"}
    held = clients["a"].call("claim", name="arm")["number"]
    cluster.partition("ab", "c")
    cluster.advance(CUT_SECONDS)
    alone = cluster.connect_at("c", bearer=cluster.token("c c"))
    alone.join()
    with pytest.raises(Refusal, match="unavailable"):
        alone.call("claim", name="wheel")
    cluster.heal_partition()
    cluster.advance(10.0)
    back = cluster.connect_at("c", bearer=cluster.token("c c"))
    back.join()
    assert back.call("claim", name="wheel")["number"] > held


def test_majority_side_of_a_partition_grants_the_lease_of_a_cut_off_holder_with_a_higher_fencing_number() -> None:
    cluster = Cluster("a", "b", "c")
    cluster.enter_at("a", "first")
    owner, successor = cluster.owner(), cluster.successor()
    alice = cluster.enter_at(owner, "alice")
    held = alice.call("claim", name="wheel")["number"]
    cluster.partition([owner], cluster.others(owner))
    cluster.advance(CUT_SECONDS)
    assert cluster.enter_at(successor, "bob").call("claim", name="wheel")["number"] > held
    with pytest.raises(Refusal, match="no majority"):
        alice.call("claim", name="wheel")


@pytest.mark.parametrize("side", ["here", "there"])
def test_partition_merge_keeps_room_locks_roles_and_mutes_of_either_side(side: str) -> None:
    parted = Parted("owner here", "owner there", "bob here", "bob there")
    parted.part()
    owner, bob = parted.people[f"owner {side}"], parted.people[f"bob {side}"]
    owner.call("lockRoom", admit=["carol"])
    owner.call("setRole", peer=bob.peer, role="observer")
    owner.call("mute", target={"allExcept": []})
    parted.mend()
    assert parted.roster()[f"bob {side}"] == "observer"
    with pytest.raises(Refusal, match="room_locked"):
        parted.enter("dave", "here")
    carol = parted.enter("carol", "there")
    assert carol.call("createProducer", transport="t", kind="audio", source="microphone")["paused"] is True


@pytest.mark.parametrize("side", ["here", "there"])
def test_partition_merge_enforces_bans_and_kicks_of_either_side(side: str) -> None:
    parted = Parted("owner here", "owner there", "bob here", "bob there", "carol here", "carol there")
    parted.part()
    other = "there" if side == "here" else "here"
    owner = parted.people[f"owner {side}"]
    owner.call("kickUser", identity=f"bob {other}", ban={"ttlS": 3600})
    owner.call("kickUser", identity=f"carol {other}")
    parted.cluster.heal_partition()
    parted.cluster.advance(1.0)
    for identity in (f"bob {other}", f"carol {other}"):
        client = parted.people.pop(identity)
        assert client.closed is not None
        if client.closed[0] == 4010:  # it lost its side, and comes to hear why it is out
            again = parted.cluster.connect_at(
                client.node.name, bearer=parted.cluster.token(identity, role_of(identity))
            )
            with pytest.raises(Refusal) as refused:
                again.resume(client)
            assert refused.value.reason == ("banned" if identity.startswith("bob") else "session_ended")
        else:
            # A ban comes by a way of its own: before or after the room.
            assert client.closed[0] in ((4502, 4503) if identity.startswith("bob") else (4502,))
    parted.come_back()
    assert parted.roster().keys() == {"owner here", "owner there", f"bob {side}", f"carol {side}"}


def test_partition_merge_does_not_restore_participants_who_left() -> None:
    parted = Parted("owner here", "bob here", "bob there", "carol there")
    parted.part()
    parted.people.pop("bob here").call("leave")
    parted.people.pop("bob there").call("leave")
    parted.mend()
    assert parted.roster().keys() == {"owner here", "carol there"}


def test_partition_merge_keeps_the_newer_of_two_sessions_of_one_identity() -> None:
    parted = Parted("owner here", "bob there")
    parted.part()
    before = parted.people.pop("bob there")
    before.lose()
    parted.enter("bob there", "here")
    parted.mend()
    assert parted.roster().keys() == {"owner here", "bob there"}
    assert parted.people["bob there"].closed is None


def test_rooms_opened_on_both_sides_of_a_partition_are_merged() -> None:
    cluster = Cluster("a", "b", "c", "d")
    cluster.partition("ab", "cd")
    cluster.advance(CUT_SECONDS)
    people = {name: cluster.enter_at(name, name) for name in "abcd"}
    for name in "ac":
        people[name].call("createProducer", id="same", transport="t", kind="audio", source="microphone")
    cluster.heal_partition()
    cluster.advance(1.0)
    for name, client in people.items():
        if client.closed is not None:
            people[name] = cluster.connect_at(name, bearer=cluster.token(name))
            assert people[name].resume(client)["missed"] == "snapshot"
    for client in people.values():
        info = client.call("roomInfo")
        assert {each["identity"] for each in info["peers"]} == {*"abcd"}
        assert len(info["producers"]) == 1, "an id is one producer's for whoever sees it"


def test_room_above_its_limit_after_a_partition_merge_keeps_participants_and_refuses_joins() -> None:
    parted = Parted("one there", "two there", settings=node_settings(limits={"room_participants": 3}))
    parted.part()
    parted.enter("one here", "here")
    parted.cluster.advance(37.0)
    parted.enter("two here", "here")
    parted.mend()
    assert len(parted.roster()) == 4
    for leaving in ("one here", "two here"):
        with pytest.raises(Refusal, match="room_full"):
            parted.enter("new", "here")
        parted.people.pop(leaving).call("leave")
    parted.enter("new", "here")


def test_room_is_replicated_after_a_partition_merge_and_survives_the_loss_of_its_owner() -> None:
    parted = Parted("owner here", "bob there")
    parted.part()
    parted.cluster.heal_partition()
    parted.cluster.advance(1.0)
    parted.cluster.kill(parted.winner)
    parted.cluster.advance(0.5)
    assert parted.come_back()["bob there"]["missed"] == "snapshot"
    assert parted.roster().keys() == {"owner here", "bob there"}


def test_resume_repeated_after_a_partition_merge_gets_a_snapshot_again() -> None:
    parted = Parted("owner here", "bob there")
    parted.part()
    parted.cluster.heal_partition()
    parted.cluster.advance(1.0)
    before = parted.people["bob there"]
    token = parted.cluster.token("bob there")
    parted.cluster.connect_at(before.node.name, bearer=token).resume(before)
    assert parted.cluster.connect_at(before.node.name, bearer=token).resume(before)["missed"] == "snapshot"


def test_room_suspended_on_the_minority_side_of_a_partition_can_be_resumed_after_healing() -> None:
    cluster = Cluster("a", "b", "c", "d", "e", settings=node_settings(rooms={"partition": "refuse"}))
    bob = cluster.enter_at("a", "bob")
    successor = cluster.successor()
    small = {cluster.owner(), successor}
    cluster.partition(small, {*cluster.nodes} - small)
    cluster.advance(CUT_SECONDS)
    assert all("room" not in node.plane.sessions.rooms for node in cluster.nodes.values())
    cluster.heal_partition()
    cluster.advance(3.0)
    again = cluster.connect_at("a", bearer=cluster.token("bob"))
    assert again.resume(bob)["resumed"]


def test_room_suspended_on_the_minority_side_is_merged_into_the_room_that_the_majority_reopened() -> None:
    cluster = Cluster("a", "b", "c", "d", "e", settings=node_settings(rooms={"partition": "refuse"}))
    alice = cluster.enter_at("a", "alice", role="owner")
    alice.call("lockRoom", admit=["bob"])
    successor = cluster.successor()
    small = {cluster.owner(), successor}
    large = {*cluster.nodes} - small
    cluster.partition(small, large)
    cluster.advance(CUT_SECONDS)
    cluster.enter_at(min(large), "bob")
    cluster.heal_partition()
    cluster.advance(3.0)
    room = cluster.nodes[cluster.owner()].plane.sessions.rooms["room"]
    assert room.lock is not None
    assert {*room.peer_of} == {"alice", "bob"}


def test_room_stays_on_the_side_of_a_partition_that_has_all_participants() -> None:
    """The other side has gone on with its copy, later, and to nobody."""
    parted = Parted("alice there", "bob there")
    parted.part()
    before = dict(parted.people)
    assert parted.winner in {name for name, node in parted.cluster.nodes.items() if "room" in node.plane.sessions.rooms}
    parted.cluster.heal_partition()
    parted.cluster.advance(1.0)
    assert parted.cluster.owner() == parted.loser
    assert not parted.come_back()
    assert parted.people == before
    assert parted.roster().keys() == {"alice there", "bob there"}


def test_owner_that_wins_a_partition_merge_replaces_the_other_sides_replica_at_its_successor() -> None:
    """The successor held the copy of the other side, which has a higher term, for the right one."""
    for seed in range(1, 6):  # the links open in one order or another
        a_successor_is_started_on_the_other_side(Cluster("a", "b", "c", seed=seed))


def a_successor_is_started_on_the_other_side(cluster: Cluster) -> None:
    client = cluster.enter_at("a", "alice")
    owner = cluster.owner()
    successor = cluster.successor()
    (other,) = {*cluster.nodes} - {owner, successor}
    client.lose()
    alice = cluster.connect_at(owner, bearer=cluster.token("alice"))
    alice.resume(client)
    cluster.kill(successor)
    cluster.advance(0.5)
    cluster.partition([owner], [successor, other])
    cluster.advance(CUT_SECONDS)
    cluster.start(successor)
    cluster.advance(CUT_SECONDS)
    cluster.heal_partition()
    cluster.advance(1.0)
    assert (cluster.owner(), alice.closed) == (owner, None), "it stays where its people are"
    assert cluster.nodes[cluster.successor()].router.replicas["room"].owner == cluster.nodes[owner].member
    cluster.kill(owner)
    cluster.advance(0.5)
    assert cluster.connect_at(successor, bearer=cluster.token("alice")).resume(alice)["resumed"]


class Slow(Cluster):
    delay = (0.001, 0.002)


def test_second_partition_during_the_merge_of_a_room_loses_no_state() -> None:
    cluster = Slow("a", "b", "c", "d")
    for name in cluster.nodes:
        cluster.enter_at(name, f"at {name}", role="owner")
    owner = cluster.owner()
    sides = [owner], [name for name in cluster.nodes if name != owner]
    cluster.partition(*sides)
    cluster.advance(CUT_SECONDS)
    everywhere = {name: cluster.enter_at(name, f"at {name}", role="owner") for name in cluster.nodes}
    everywhere[owner].request("lockRoom")
    cluster.heal_partition()
    while sum("room" in node.plane.sessions.rooms for node in cluster.nodes.values()) > 1:
        cluster.advance(0.0001)
    cluster.partition(*sides)
    cluster.advance(CUT_SECONDS)
    cluster.heal_partition()
    cluster.advance(CUT_SECONDS)
    room = cluster.nodes[cluster.owner()].plane.sessions.rooms["room"]
    assert room.lock is not None
    assert {client.peer for client in everywhere.values()} == {*room.participants}


@pytest.mark.parametrize("first", ["here", "there"])
def test_halves_of_a_partitioned_room_handed_over_to_the_same_node_are_merged_there(first: str) -> None:
    parted = Parted("owner here", "bob there")
    parted.part()
    parted.enter("dave here", "here")
    cluster, sides = parted.cluster, parted.sides
    between = cluster.start("e").name
    cluster.advance(0.5)
    for name in {*cluster.nodes} - {between}:
        cluster.nodes[name].router.roster.set_status(weight=0)
    cluster.advance(0.1)
    for side in sorted(sides, reverse=first == "there"):
        assert cluster.nodes[sides[side][0]].router.rooms.hand_over("room")
    cluster.advance(1.0)
    parted.come_back()
    assert cluster.owner() == between
    assert parted.roster().keys() == {"owner here", "bob there", "dave here"}


def test_handover_to_a_node_that_also_owns_the_room_merges_both() -> None:
    """The other side of a cut drains in the moment in which the network is whole again."""
    cluster, elsewhere = Cluster("a", "b"), Stage()
    here = cluster.enter_at("a", "here")
    elsewhere.enter("first", room="another")  # chance gives the same ids in the same order
    elsewhere.enter("there")
    other = msgspec.msgpack.encode(replica.take_snapshot(elsewhere.plane.sessions.rooms["room"]))
    owner = cluster.nodes[cluster.owner()]
    (drains,) = owner.router.roster.members
    owner.router.replicas.store(drains, msgspec.msgpack.decode(other, type=replica.Snapshot), 1, "")
    owner.router.ownership.accept_handover("room", drains)
    cluster.pump()
    assert [each["identity"] for each in here.take("peerJoined")] == ["there"]
    assert len(owner.plane.sessions.sessions) == len(here.call("roomInfo")["peers"]) == 2


def messages_to(client: ClusterClient) -> list[str]:
    return [each["id"] for each in client.take("message")]


def say(client: ClusterClient, *ids: str, **more: Any) -> None:
    for id in ids:
        client.call("sendMessage", topic="chat", data="", id=id, **more)


def test_client_that_resumed_on_the_other_side_of_a_partition_gets_no_duplicate_messages() -> None:
    parted = Parted("alice here", "bob there", "carol there")
    carol = parted.people["carol there"]
    parted.cluster.partition(*parted.sides.values())
    say(parted.people["bob there"], "first")
    parted.cluster.advance(0.1)
    assert messages_to(carol) == ["first"]
    carol.lose()
    del parted.people["carol there"]
    parted.cluster.advance(CUT_SECONDS)
    parted.come_back()
    say(parted.people["bob there"], "second")
    again = parted.cluster.connect_at(parted.sides["here"][1], bearer=parted.cluster.token("carol there"))
    assert again.resume(carol)["missed"] == "snapshot"
    parted.people["carol there"] = again
    parted.mend()
    assert messages_to(again) == ["second"]
    assert messages_to(parted.people["alice here"]) == ["first", "second"]


def test_chat_message_retried_after_a_partition_merge_is_delivered_once() -> None:
    parted = Parted("alice here", "bob there")
    parted.part()
    bob = parted.people["bob there"]
    say(bob, "only")
    bob.lose()
    parted.mend()
    again = parted.cluster.connect_at(bob.node.name, bearer=parted.cluster.token("bob there"))
    again.resume(bob)
    say(again, "only")
    parted.cluster.advance(0.1)
    assert messages_to(parted.people["alice here"]) == ["only"]


@pytest.mark.parametrize(("ours", "theirs"), [(101, 100), (100, 101), (300, 100), (100, 300), (300, 3)])
def test_merged_reply_cache_has_the_latest_messages_of_both_copies(ours: int, theirs: int) -> None:
    def cache_after(messages: int) -> ReplyCache:
        return ReplyCache({f"m{at}": SendMessageResult(f"m{at}", at) for at in range(messages)})

    merged, latest = cache_after(ours), cache_after(max(ours, theirs))
    merged.merge(cache_after(theirs))
    assert [*merged.replies(SendMessageResult)] == [*latest.replies(SendMessageResult)]


@pytest.mark.parametrize("is_kept", [False, True], ids=["plain", "retained"])
def test_partition_merge_does_not_resend_old_messages_that_the_event_log_has_dropped(is_kept: bool) -> None:
    """The other side, which has nobody, still has them in its replica."""
    parted = Parted(settings=node_settings(limits={"kept_messages": 2}))
    alice, bob = (parted.cluster.enter_at(parted.loser, name) for name in ("alice", "bob"))
    say(alice, "one", "two", keep=is_kept)
    parted.part()
    say(alice, *(f"later {number}" for number in range(MAX_REPLIES)), keep=is_kept)
    bob.take()
    for client in (alice, bob):
        client.call("heartbeat", t=0, seqSeen=client.seq)
    parted.cluster.heal_partition()
    parted.cluster.advance(1.0)
    assert parted.cluster.owner() == parted.loser, "the room stays where its people are"
    assert messages_to(bob) == []


@pytest.mark.parametrize("side", ["here", "there"])
@pytest.mark.parametrize("heckler", ["heckler here", "heckler there"])
def test_partition_merge_keeps_the_webinar_decisions_of_either_side(side: str, heckler: str) -> None:
    parted = Parted("owner here", "owner there", heckler)
    people = parted.people
    people["owner here"].call("updateRoom", listedPeers=1, chat="everybody")
    people[heckler].call("sendMessage", topic="chat", data="before", keep=True)
    parted.part()
    people[heckler].call("sendMessage", topic="chat", data="during", keep=True)
    people[f"owner {side}"].call("deleteMessages", identity=heckler)
    people[f"owner {side}"].call("setRole", peer=people[heckler].peer, role="observer")
    people[f"owner {side}"].call("updateRoom", chat="moderators")
    snapshot = parted.mend()["owner there"]
    assert (snapshot["room"]["chat"], snapshot.get("messages"), len(snapshot["deletions"])) == ("moderators", None, 1)
    assert len(people["owner here"].take("messagesDeleted")) == 1
    assert heckler not in parted.roster()


def test_node_that_is_added_during_a_partition_sends_resumes_elsewhere_for_the_grace_period() -> None:
    cluster = Cluster("a", "b", "c")
    alice = cluster.enter_at("a", "alice")
    side = cluster.owner(), cluster.successor()
    (alone,) = cluster.others(*side)
    cluster.partition(side, [alone])
    cluster.start_on_side("d", alone)
    cluster.nodes[alone].router.roster.set_status(weight=0)  # so that the new node answers for the room
    for seconds, reason in (CUT_SECONDS, "unavailable"), (cluster.settings.rooms.grace_ms / 1000, "not_found"):
        cluster.advance(seconds)
        with pytest.raises(Refusal, match=reason):
            cluster.connect_at("d", cluster.token("alice")).resume(alice)


@pytest.mark.parametrize("has_started_late", [False, True], ids=["at a cut-off node", "at a new node"])
def test_partition_merge_delivers_messages_that_a_reopened_room_has_seen_acknowledged(has_started_late: bool) -> None:
    cluster = Cluster("a", "b", "c")
    cluster.enter_at("a", "first")
    sides = cluster.owner(), cluster.successor()
    listener = cluster.enter_at(sides[0], "listener")
    (alone,) = cluster.others(*sides)
    cluster.partition(sides, [alone])
    cluster.advance(CUT_SECONDS)
    if has_started_late:
        cluster.start_on_side("d", alone)
        cluster.advance(6.0)
        cluster.kill(alone)
        alone = "d"
        cluster.advance(CUT_SECONDS)
    speaker = cluster.enter_at(alone, "speaker")
    speaker.call("sendMessage", id="m", topic="chat", data="hello")
    speaker.call("heartbeat", t=0, seqSeen=speaker.seq)
    cluster.heal_partition()
    cluster.advance(CUT_SECONDS)
    if listener.closed is None:
        messages = listener.take("message")
    else:
        messages = cluster.connect_at(sides[0], bearer=cluster.token("listener")).resume(listener)["messages"]
    assert [message["id"] for message in messages] == ["m"]


@pytest.mark.parametrize("stale_side", ["here", "there"])
def test_partition_merge_keeps_the_ticket_of_an_offline_client_that_has_changed_sides(stale_side: str) -> None:
    parted = Parted("owner here", "bob there", f"carol {stale_side}")
    cluster, identity = parted.cluster, f"carol {stale_side}"
    ticket = parted.people[identity].ticket
    parted.part()
    (new_side,) = parted.sides.keys() - {stale_side}
    stale = parted.people.pop(identity)  # its node does not notice that the client has gone
    moved = cluster.connect_at(parted.sides[new_side][1], bearer=cluster.token(identity))
    cluster.advance(0.1)
    stale.ticket = ticket  # the only one that the other side knows
    moved.resume(stale)
    moved.lose()
    cluster.advance(0.1)
    parted.mend()
    assert stale.closed is not None
    assert cluster.connect_at("a", bearer=cluster.token(identity)).resume(moved)["you"]["peer"] == stale.peer


@pytest.mark.parametrize("loser_owns_room", [False, True], ids=["replica", "suspended room"])
def test_copy_without_a_majority_revives_no_lease_after_the_majority_has_restarted(loser_owns_room: bool) -> None:
    cluster = Cluster("a", "b", settings=node_settings(rooms={"partition": "refuse"}))
    winner, loser = sorted("ab", key=lambda name: cluster.nodes[name].member)
    owner = cluster.nodes[loser if loser_owns_room else winner]
    room = next(name for name in map(str, range(99)) if owner.router.ownership.is_first(name))
    holder = cluster.enter_at(loser, "holder", room)
    holder.call("claim", name="floor")
    assert room in owner.plane.sessions.rooms
    cluster.partition([winner], [loser])
    cluster.advance(CUT_SECONDS)
    cluster.kill(winner, with_machine=True)  # with all memory of what it has granted meanwhile
    cluster.heal_partition()
    cluster.start(winner)
    cluster.advance(0.6)  # less than a disconnected holder keeps its leases
    (reopened,) = (node.plane.sessions.rooms[room] for node in cluster.nodes.values() if node.plane.sessions.rooms)
    assert holder.peer in reopened.participants
    assert held_leases(reopened) == {}


def test_partition_merge_sends_retained_messages_before_the_newer_ones_of_the_log() -> None:
    parted = Parted("ada there", "ben here", settings=node_settings(limits={"log_events": 8}))
    parted.part()
    ids = [f"m{number}" for number in range(12)]
    say(parted.people["ada there"], *ids, keep=True)
    parted.mend()
    assert messages_to(parted.people["ben here"]) == ids


def test_merged_message_seems_no_older_than_a_stale_copy_of_its_predecessor() -> None:
    parted = Parted("ada there", "ben here")
    parted.part()
    for id in ("start", "stop"):
        parted.people["ada there"].call("sendMessage", topic="chat", data=id, id=id)
    parted.cluster.advance(1.0)
    parted.enter("ada there", "here").call("sendMessage", topic="chat", data="start", id="start")
    parted.mend()
    start, stop = parted.people["ben here"].take("message")
    assert stop["at"] < start["at"] <= stop["firstAt"]


def test_an_unknown_session_stays_retryable_until_a_returning_node_has_sent_its_rooms() -> None:
    cluster = Cluster("a", "b")
    cluster.enter_at("a", "ada")
    cluster.partition(["a"], ["b"])
    cluster.advance(CUT_SECONDS)
    router = cluster.nodes["a"].router
    cluster.heal_partition()
    while not router.roster.members:
        cluster.clock.step()
    assert router.has_recent_loss
    cluster.advance(1.0)
    assert not router.has_recent_loss
