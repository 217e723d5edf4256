"""Agents of a room: one at a time per job, in a seat that the next one takes over."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

import pytest

from harness.plane import Client, Refusal, Stage
from palaver.node.agents import AgentDispatcher
from palaver.rooms.jobs import Job
from palaver.rooms.room import RoomPlan
from palaver.settings import LiveSettings


class Office(Stage):
    """Stage with a dispatcher, a caller in a room, and workers."""

    def __init__(self) -> None:
        super().__init__()
        self.dispatcher = AgentDispatcher(
            LiveSettings(self.settings), self.plane.sessions, lambda: self.now, lambda: self.now + 1_700_000_000, None
        )
        self.frozen: set[Client] = set()
        self.reporting: list[Client] = []
        self.caller = self.enter("caller")

    @property
    def room(self) -> Any:
        return self.plane.sessions.rooms["room"]

    def request(self, **options: Any) -> Job:
        return self.plane.sessions.request_agent(self.room, "helper", **options)

    def worker(self, name: str) -> Client:
        worker = self.connect()
        worker.join("agents:helper", token=self.token(name, agent=True, hidden=True))
        self.reporting.append(worker)
        return worker

    def run(self, seconds: float) -> None:
        """Let time pass. All clients report that are neither frozen nor disconnected."""
        for step in range(round(seconds / 0.05)):
            self.advance(0.05)
            if step % 10 == 0:
                for client in self.reporting:
                    if client.is_open and client not in self.frozen:
                        client.call("reportAgent", free=3)
            self.dispatcher.tick()

    def accept(self, worker: Client) -> Client:
        """Join as the agent of the newest offer."""
        offer = worker.take("jobOffered")[-1]
        agent = self.connect()
        agent.join(offer["room"], token=offer["token"])
        self.reporting.append(agent)
        return agent


@pytest.fixture
def office() -> Office:
    return Office()


def test_a_job_is_offered_to_a_worker_who_joins(office: Office) -> None:
    job = office.request(metadata="{}")
    ann = office.worker("ann")
    office.run(0.1)
    (offer,) = ann.take("jobOffered")
    assert (offer["job"], offer["room"], offer["attempt"], offer["metadata"]) == (job.id, "room", 1, "{}")
    agent = office.connect()
    joined = agent.join("room", token=offer["token"])
    assert joined["you"]["identity"] == job.id
    office.reporting.append(agent)
    office.run(5.0)
    assert ann.take("jobOffered") == []
    assert office.caller.take("peerJoined")[0]["identity"] == job.id


@pytest.mark.parametrize("how", ["killed", "frozen"])
def test_the_next_agent_continues_in_the_same_seat(office: Office, how: str) -> None:
    office.request()
    ann, ben = office.worker("ann"), office.worker("ben")
    office.run(0.1)
    first, other = (ann, ben) if ann.events else (ben, ann)
    agent = office.accept(first)
    agent.call("createProducer", id="voice", transport="t", kind="audio", source="microphone")
    agent.call("sendMessage", topic="chat", data="hello", keep=True)
    agent.call("reportAgent", state="42")
    office.run(2.0)
    office.caller.take()
    if how == "killed":
        first.lose()
        agent.lose()
        office.run(0.5)
    else:
        office.frozen |= {first, agent}
        office.run(1.6)
    (offer,) = other.take("jobOffered")
    assert (offer["state"], offer["attempt"]) == ("42", 2)
    following = office.connect()
    joined = following.join("room", token=offer["token"])
    assert joined["you"]["peer"] == agent.peer
    assert [message["data"] for message in joined["messages"]] == ["hello"]
    assert agent.closed is not None
    assert {event["event"] for event in office.caller.take()} == {"producerClosed"}
    following.call("createProducer", id="voice", transport="t", kind="audio", source="microphone")
    assert [event["event"] for event in office.caller.take()] == ["producerAdded"]
    late = office.connect()
    with pytest.raises(Refusal, match="conflict"):
        late.join("room", token=offer["token"])
    with pytest.raises(Refusal, match="not_found"):
        office.connect(bearer=offer["token"]).resume(agent)


def test_only_the_first_of_two_workers_gets_the_job(office: Office) -> None:
    office.request()
    ann, ben = office.worker("ann"), office.worker("ben")
    office.run(1.0)
    offers = [worker.take("jobOffered")[0] for worker in (ann, ben)]
    office.connect().join(token=offers[0]["token"])
    with pytest.raises(Refusal, match="conflict"):
        office.connect().join(token=offers[1]["token"])


def test_an_older_offer_is_void_once_a_newer_one_was_accepted(office: Office) -> None:
    office.request()
    ann = office.worker("ann")
    office.run(1.0)
    older, newer = ann.take("jobOffered")
    agent = office.connect()
    agent.join(token=newer["token"])
    agent.lose()
    office.run(0.5)
    with pytest.raises(Refusal, match="conflict"):
        office.connect().join(token=older["token"])
    office.connect().join(token=newer["token"])


def test_a_job_ends_with_its_agent_or_with_the_last_caller(office: Office) -> None:
    job = office.request()
    ann = office.worker("ann")
    office.run(0.1)
    office.accept(ann).call("leave")
    assert office.room.jobs == {}
    with pytest.raises(Refusal, match="not_found"):
        office.connect().join(token=office.token(job.id, agent=True, job=1 << 50))
    office.request()
    office.run(0.1)
    agent = office.accept(ann)
    office.caller.call("leave")
    assert agent.closed == (4506, "the last participant has left the room")
    assert "room" not in office.plane.sessions.rooms


def test_nobody_else_can_take_the_identity_of_an_agent_or_become_a_worker(office: Office) -> None:
    job = office.request()
    with pytest.raises(Refusal, match="conflict"):
        office.connect().join(token=office.token(job.id))
    guest = office.enter("guest", room="agents:helper")
    with pytest.raises(Refusal, match="forbidden"):
        guest.call("reportAgent", free=5)
    office.run(1.0)
    assert guest.take("jobOffered") == []


def test_a_job_without_restart_ends_with_the_loss_of_its_agent(office: Office) -> None:
    office.request(restart=False)
    ann = office.worker("ann")
    office.run(0.1)
    office.accept(ann).lose()
    office.run(0.5)
    assert office.room.jobs == {}
    assert office.caller.take("peerLeft")


def test_an_agent_that_fails_again_and_again_is_started_less_often(office: Office) -> None:
    office.request()
    ann = office.worker("ann")
    times = []
    for _ in range(8):
        while not any(event["method"] == "jobOffered" for event in ann.events):
            office.run(0.05)
        times.append(office.now)
        office.accept(ann).lose()
    pauses = [later - earlier for earlier, later in pairwise(times)]
    assert pauses[0] < 0.6
    assert 5.0 < pauses[-1] < 6.0


def test_an_agent_alone_does_not_keep_a_room_open(office: Office) -> None:
    room = office.plane.prepared.open("later", RoomPlan(), 5.0)
    office.plane.sessions.request_agent(room, "helper")
    ann = office.worker("ann")
    office.run(0.1)
    agent = office.accept(ann)
    office.run(4.0)
    assert agent.is_open
    office.run(1.0)
    assert not agent.is_open
    assert "later" not in office.plane.sessions.rooms


def test_a_caller_stays_in_a_room_that_has_opened_for_a_dismissed_agent(office: Office) -> None:
    sessions = office.plane.sessions
    room = office.plane.prepared.open("later", RoomPlan(empty_seconds=9.0), 5.0)
    sessions.end_job(room, sessions.request_agent(room, "helper").id, "dismissed")
    caller = office.connect()
    caller.join("later", token=office.token("caller"))
    office.run(10.0)
    assert caller.is_open
    assert sessions.rooms["later"] is room


def test_jobs_that_wait_for_the_same_agent_search_one_at_a_time(
    office: Office, monkeypatch: pytest.MonkeyPatch
) -> None:
    jobs = {office.request().id for _ in range(20)}
    searches = []
    offer = office.dispatcher.offer
    monkeypatch.setattr(office.dispatcher, "offer", lambda *request: searches.append(request) or offer(*request))
    office.run(1.0)
    assert len(searches) <= 5
    ann = office.worker("ann")
    office.reporting.clear()
    ann.call("reportAgent", free=20)
    office.run(0.3)
    assert {event["job"] for event in ann.take("jobOffered")} == jobs
