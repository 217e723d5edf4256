"""Webinars: viewers who chat, the way to the stage and back, and deleted messages (docs/webinars.md)."""

from contextlib import suppress
from typing import Any

import pytest

from harness.simulation.nodes import Cluster
from harness.simulation.plane import Client, Refusal, Stage
from palaver.protocol.methods.prepared import ChangeRoomSettings, PrepareRoom

MICROPHONE = {"transport": "t", "kind": "audio", "source": "microphone"}


class Webinar(Stage):
    """Room with a host and viewers, who get their events in batches."""

    def __init__(self, viewers: int = 3) -> None:
        super().__init__()
        self.plane.sessions.delivery.max_immediate = 0
        self.plane.prepared.prepare(PrepareRoom(id="room", listed_peers=1, chat="everybody"))
        self.host = self.enter("host", role="moderator")
        self.viewers = [self.enter(f"viewer-{number}", role="observer") for number in range(viewers)]

    def history(self) -> list[str]:
        return [message["data"] for message in self.connect().join(token=self.token("late")).get("messages", [])]


def say(client: Client, text: str, **params: Any) -> str:
    return client.call("sendMessage", topic="chat", data=text, keep="to" not in params, **params)["id"]


def assert_forbidden(client: Client, method: str, **params: Any) -> None:
    with pytest.raises(Refusal, match="forbidden"):
        client.call(method, **params)


def test_viewer_chats_and_publishes_only_between_promotion_and_return_to_the_audience() -> None:
    webinar = Webinar()
    viewer, witness, _ = webinar.viewers
    for _ in range(2):
        say(viewer, "a question")
        assert_forbidden(viewer, "createProducer", **MICROPHONE)
        assert_forbidden(viewer, "claim", name="floor")
        webinar.host.call("setRole", peer=viewer.peer, role="participant")
        assert webinar.host.take("peerJoined")[0]["role"] == "participant"
        viewer.call("createProducer", **MICROPHONE)
        webinar.host.call("setRole", peer=viewer.peer, role="observer")
    webinar.advance(3)
    seen = witness.take("message", "peerJoined", "producerClosed", "peerLeft")
    assert [event["event"] for event in seen] == ["message", "peerJoined", "producerClosed", "peerLeft"] * 2
    assert seen[-1]["unlisted"]
    assert viewer.take("peerRole", "peerLeft", "peerJoined") == []
    assert len(viewer.take("producerClosed")) == 2
    joined = webinar.connect().join(token=webinar.token("late"))
    assert (len(joined["peers"]), joined["room"]["audience"]) == (1, 4)


def test_observer_of_a_room_below_its_audience_threshold_stays_listed(stage: Stage) -> None:
    host, guest = stage.enter("host", role="owner"), stage.enter("guest")
    host.call("updateRoom", listedPeers=2)
    host.call("setRole", peer=guest.peer, role="observer")
    assert host.take("peerLeft") == []


def test_moderator_grants_no_more_than_the_token_of_a_viewer_allows() -> None:
    webinar = Webinar()
    viewer = webinar.connect()
    joined = viewer.join(token=webinar.token("silent", "observer", canPublish=False))
    assert "canChat" not in joined["you"]["grants"]
    assert_forbidden(viewer, "sendMessage", topic="chat", data="hello")
    assert not webinar.host.call("setRole", peer=viewer.peer, role="presenter")["grants"]["canPublish"]
    assert_forbidden(viewer, "createProducer", **MICROPHONE)


def test_closed_chat_lets_participants_write_only_to_moderators() -> None:
    webinar = Webinar()
    speaker, viewer = webinar.enter("speaker"), webinar.viewers[0]
    webinar.plane.prepared.change("room", ChangeRoomSettings(chat="moderators"))
    for sender, to in (speaker, None), (speaker, [viewer.peer, webinar.host.peer]), (viewer, "moderators"):
        assert_forbidden(sender, "sendMessage", topic="chat", data="hello", to=to)
    say(speaker, "help", to="moderators")
    say(webinar.host, "quiet, please")
    webinar.host.call("updateRoom", chat="everybody")
    say(viewer, "thanks")
    assert [event["chat"] for event in viewer.take("roomUpdated")] == ["moderators", "everybody"]


def test_only_moderators_list_the_audience_in_pages_or_by_identity() -> None:
    webinar = Webinar(viewers=201)
    webinar.enter_with("hidden", hidden=True)
    first = webinar.host.call("roomInfo", audience=True)
    second = webinar.host.call("roomInfo", audience=True, cursor=first["cursor"], ifVersion=first["version"])
    assert [peer["peer"] for peer in first["peers"] + second["peers"]] == [viewer.peer for viewer in webinar.viewers]
    (found,) = webinar.host.call("roomInfo", audience=True, identity="viewer-7")["peers"]
    assert found["peer"] == webinar.viewers[7].peer
    assert_forbidden(webinar.viewers[0], "roomInfo", audience=True)


def test_deleted_messages_reach_neither_newcomers_nor_snapshots() -> None:
    webinar = Webinar()
    heckler, asker, absent = webinar.viewers
    absent.lose()
    say(heckler, "boo")
    typo = say(asker, "a quetsion")
    say(asker, "a question")
    say(heckler, "boo again")
    webinar.host.call("deleteMessages", identity="viewer-1", id=typo)
    assert webinar.history() == ["boo", "a question", "boo again"]
    webinar.host.call("kickUser", peer=heckler.peer, deleteMessages=True)
    assert webinar.history() == ["a question"]
    absent.seq += 10_000  # cannot be replayed
    resumed = webinar.connect(bearer=webinar.token("viewer-2", "observer")).resume(absent)
    assert [message["data"] for message in resumed["messages"]] == ["a question"]
    assert [deletion["identity"] for deletion in resumed["deletions"]] == ["viewer-1", "viewer-0"]
    webinar.enter("owner", role="owner")
    assert_forbidden(webinar.host, "deleteMessages", identity="owner")


@pytest.mark.parametrize(("flooders", "size", "steps_per_question"), [(1, 4000, 1), (2, 16_000, 5), (30, 10, 40)])
def test_flooding_viewers_do_not_use_up_the_chat_of_a_quieter_one(
    flooders: int, size: int, steps_per_question: int
) -> None:
    webinar = Webinar(viewers=flooders + 1)
    quiet, *loud = webinar.viewers
    for step in range(1, 81):
        for viewer in loud:
            with suppress(Refusal):
                say(viewer, "x" * size)
        if step > 50 and step % steps_per_question == 0:
            say(quiet, "a question")
        webinar.advance(0.1)
    cost = sum(1 + len(message["data"]) // 1024 for message in webinar.host.take("message"))
    assert 8 * 20 <= cost <= 8 * 20 + 40, "the senders together get the room's rate"


def test_chat_mode_deletions_and_the_stage_survive_the_loss_of_the_room_owner() -> None:
    cluster = Cluster("a", "b", "c")
    cluster.enter_at("a", "first")
    home = cluster.successor()
    host = cluster.enter_at(home, "host", role="owner")
    host.call("updateRoom", listedPeers=1, chat="everybody")
    speaker, former = (cluster.enter_at(home, identity, role="observer") for identity in ("speaker", "former"))
    for viewer, role in (speaker, "participant"), (former, "participant"), (former, "observer"):
        host.call("setRole", peer=viewer.peer, role=role)
    say(former, "boo")
    host.call("deleteMessages", identity="former")
    cluster.kill(cluster.owner())
    cluster.advance(1.0)
    say(former, "sorry")
    speaker.call("createProducer", **MICROPHONE)
    joined = cluster.connect_at(home).join(token=cluster.token("late"))
    assert [message["data"] for message in joined["messages"]] == ["sorry"]
    assert [peer["identity"] for peer in joined["peers"]] == ["first", "host", "speaker"]
    assert len(joined["deletions"]) == 1
