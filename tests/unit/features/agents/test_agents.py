"""Agents of a room: one at a time per job, in a seat that the next one takes over."""

from functools import partial
from itertools import pairwise
from typing import Any

import pytest

from harness.processes.settings import KEY_ID, SECRET, node_settings
from harness.simulation.plane import Client, Refusal, Stage
from palaver.auth.tokens import mint
from palaver.features.agents.feature import Agents
from palaver.features.agents.jobs import MAX_MESSAGE_BYTES, PARTICIPANT_AGENT, PUBLISHER_AGENT, ROOM_AGENT, Job, jobs_of
from palaver.node.agents import AgentDispatcher
from palaver.rooms.rule_values import PreparedRoomSettings
from palaver.server import make_token
from palaver.settings import LiveSettings, Settings

VALIDITY: dict[str, Any] = {"iat": 1_700_000_000, "nbf": 0, "exp": 1_700_003_600}


class Office(Stage):
    """Stage with a dispatcher, a caller in a room, and workers."""

    def __init__(self, settings: Settings | None = None) -> None:
        super().__init__(settings)
        self.live = LiveSettings(self.settings)
        self.dispatcher = AgentDispatcher(
            self.live,
            self.plane.sessions,
            lambda: self.now,
            lambda: self.now + 1_700_000_000,
            None,
            is_key_withdrawn=self.plane.verifier.is_key_withdrawn,
        )
        self.frozen: set[Client] = set()
        self.reporting: list[Client] = []
        self.offers: dict[Client, list[dict[str, Any]]] = {}
        """Progress of accepted offers, which the workers include in their reports."""
        self.caller = self.enter("caller")

    @property
    def room(self) -> Any:
        return self.plane.sessions.rooms["room"]

    def request(self, **options: Any) -> Job:
        return self.plane.sessions.features.get(Agents).request(self.room, "helper", **options)

    def worker(self, name: str, agent: str = "helper") -> Client:
        worker = self.connect()
        worker.join(f"agents:{agent}", token=self.token(name, agent=True, hidden=True))
        self.reporting.append(worker)
        return worker

    def run(self, seconds: float) -> None:
        """Let time pass. All clients report that are neither frozen nor disconnected."""
        for step in range(round(seconds / 0.05)):
            self.advance(0.05)
            if step % 10 == 0:
                for client in self.reporting:
                    if client.is_open and client not in self.frozen:
                        client.call("reportAgent", free=3, offers=self.offers.get(client, []))
            self.dispatcher.tick()

    def wait_for_offer(self, worker: Client) -> dict[str, Any]:
        for _ in range(200):
            if offers := worker.take("jobOffered"):
                return offers[-1]
            self.run(0.05)
        raise AssertionError("the worker gets no offer")

    def report_progress(self, worker: Client, offer: dict[str, Any], state: str, error: str = "") -> None:
        self.offers[worker] = [{"job": offer["job"], "number": offer["number"], "state": state, "error": error}]
        worker.call("reportAgent", free=3, offers=self.offers[worker])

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


def test_agent_job_is_offered_to_a_newly_registered_worker_until_its_agent_joins(office: Office) -> None:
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
def test_replacement_agent_keeps_the_peer_id_state_and_messages_of_the_failed_agent(office: Office, how: str) -> None:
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
    assert [message["data"] for message in offer["messages"]] == ["hello"]
    assert agent.closed is not None
    assert {event["event"] for event in office.caller.take()} == {"producerClosed"}
    following.call("createProducer", id="voice", transport="t", kind="audio", source="microphone")
    assert [event["event"] for event in office.caller.take()] == ["producerAdded"]
    late = office.connect()
    with pytest.raises(Refusal, match="conflict"):
        late.join("room", token=offer["token"])
    with pytest.raises(Refusal, match="not_found"):
        office.connect(bearer=offer["token"]).resume(agent)


def test_agent_job_offered_to_two_workers_goes_to_the_first_that_joins(office: Office) -> None:
    office.request()
    ann, ben = office.worker("ann"), office.worker("ben")
    office.run(1.0)
    offers = [worker.take("jobOffered")[0] for worker in (ann, ben)]
    office.connect().join(token=offers[0]["token"])
    with pytest.raises(Refusal, match="conflict"):
        office.connect().join(token=offers[1]["token"])


def test_older_offer_of_an_agent_job_is_refused_once_a_newer_one_was_accepted(office: Office) -> None:
    office.request()
    ann = office.worker("ann")
    office.run(0.8)
    older, newer = ann.take("jobOffered")
    agent = office.connect()
    agent.join(token=newer["token"])
    agent.lose()
    office.run(0.5)
    with pytest.raises(Refusal, match="conflict"):
        office.connect().join(token=older["token"])
    office.connect().join(token=newer["token"])


def test_agent_job_ends_when_its_agent_or_the_last_human_participant_leaves(office: Office) -> None:
    job = office.request()
    ann = office.worker("ann")
    office.run(0.1)
    office.accept(ann).call("leave")
    assert jobs_of(office.room) == {}
    with pytest.raises(Refusal, match="not_found"):
        office.connect().join(token=office.token(job.id, agent=True, job=1 << 50))
    office.request()
    office.run(0.1)
    agent = office.accept(ann)
    office.caller.call("leave")
    assert agent.closed == (4506, "the last participant has left the room")
    assert "room" not in office.plane.sessions.rooms


def test_agent_identity_and_worker_registration_require_the_agent_grant(office: Office) -> None:
    job = office.request()
    with pytest.raises(Refusal, match="conflict"):
        office.connect().join(token=office.token(job.id))
    with pytest.raises(Refusal, match="forbidden"):
        office.enter("guest", room="agents:helper")
    with pytest.raises(Refusal, match="forbidden"):
        office.caller.call("reportAgent", free=5)


def test_agent_job_without_restart_ends_when_its_agent_disconnects(office: Office) -> None:
    office.request(restart=False)
    ann = office.worker("ann")
    office.run(0.1)
    office.accept(ann).lose()
    office.run(0.5)
    assert jobs_of(office.room) == {}
    assert office.caller.take("peerLeft")


def start_agent(office: Office, worker: Client) -> tuple[dict[str, Any], Client]:
    """Accept the next offer of a worker, and let the worker report the agent as running."""
    offer, agent = office.wait_for_offer(worker), office.connect()
    agent.join(offer["room"], token=offer["token"])
    office.reporting.append(agent)
    office.report_progress(worker, offer, "starting")
    office.run(0.1)
    return offer, agent


def crash_agent(office: Office, worker: Client, after: float = 0.0) -> None:
    offer, agent = start_agent(office, worker)
    office.run(after)
    agent.lose()
    office.report_progress(worker, offer, "failed", "no model")


def test_agent_job_fails_after_three_crashes_in_a_row(office: Office) -> None:
    job, ann = office.request(), office.worker("ann")
    crash_agent(office, ann, after=40.0)
    for _ in range(2):
        crash_agent(office, ann)
    office.run(10.0)
    assert ann.take("jobOffered") == []
    assert (job.attempts, job.error) == (3, "no model")
    assert office.caller.take("peerLeft")
    assert (office.dispatcher.failed, office.dispatcher.failures, office.dispatcher.waiting) == (1, 1, {})
    office.caller.call("leave")
    assert "room" not in office.plane.sessions.rooms


def test_failure_count_of_an_agent_job_resets_after_the_agent_has_run_for_healthy_seconds() -> None:
    office = Office(node_settings(agents={"healthy_seconds": 2.0}))
    office.request()
    ann = office.worker("ann")
    for _ in range(6):
        crash_agent(office, ann, after=2.1)
        office.run(0.5)
        assert any(event["method"] == "jobOffered" for event in ann.events)


def test_chat_message_that_crashes_three_agent_workers_fails_only_the_job_of_its_room(office: Office) -> None:
    office.enter("bob", room="other")
    sessions = office.plane.sessions
    poisoned, bystander = office.request(), sessions.features.get(Agents).request(sessions.rooms["other"], "helper")
    for number in range(3):
        worker, offers = office.worker(f"worker-{number}"), {}
        while len(offers) < 2:
            office.run(0.05)
            offers |= {offer["job"]: offer for offer in worker.take("jobOffered")}
        agents = [office.connect() for _ in offers]
        for agent, offer in zip(agents, offers.values(), strict=True):
            agent.join(offer["room"], token=offer["token"])
        if number == 0:
            office.caller.call("sendMessage", topic="chat", data="poison")
        office.run(0.1)
        for client in (worker, *agents):
            client.lose()
    assert office.wait_for_offer(office.worker("last"))["job"] == bystander.id
    assert (poisoned.attempts, poisoned.error) == (3, "the agent's worker was lost")


def test_agent_job_that_its_agent_releases_is_reoffered_at_once_and_counts_no_failure(office: Office) -> None:
    job, ann = office.request(), office.worker("ann")
    for _ in range(8):
        _, agent = start_agent(office, ann)
        agent.call("reportAgent", release=True)
        office.run(0.05)
        assert any(event["method"] == "jobOffered" for event in ann.events)
    assert (job.failures, job.error) == (0, "")


def test_agent_keeps_its_job_while_reconnecting_if_its_worker_reports_it_as_running(office: Office) -> None:
    job, ann = office.request(), office.worker("ann")
    offer, agent = start_agent(office, ann)
    agent.lose()
    office.run(8.0)
    again = office.connect()
    assert again.join(token=offer["token"])["you"]["peer"] == agent.peer
    assert (ann.take("jobOffered"), job.attempts) == ([], 1)
    office.run(0.1)
    again.lose()
    office.run(office.settings.agents.reconnect_seconds + 1.0)
    assert ann.take("jobOffered"), "an agent that never returns is replaced"


def test_unresponsive_agent_is_replaced_at_once_but_its_replacement_gets_a_longer_timeout(office: Office) -> None:
    job, ann = office.request(), office.worker("ann")
    office.frozen.add(start_agent(office, ann)[1])
    office.run(1.6)
    assert any(event["method"] == "jobOffered" for event in ann.events)
    office.frozen.add(start_agent(office, ann)[1])
    office.run(8.0)
    office.frozen.clear()
    office.run(5.0)
    assert (ann.take("jobOffered"), job.attempts) == ([], 2)


def test_stall_of_the_node_does_not_cause_a_healthy_agent_to_be_replaced(office: Office) -> None:
    office.request()
    ann = office.worker("ann")
    start_agent(office, ann)
    office.advance(3.0)
    office.dispatcher.tick()
    office.run(2.0)
    assert (ann.take("jobOffered"), office.dispatcher.takeovers) == ([], 0)


def test_agent_job_ends_when_only_avatars_and_hidden_participants_remain_in_the_room(office: Office) -> None:
    office.request()
    _, agent = start_agent(office, office.worker("ann"))
    avatar, supervisor = office.connect(), office.connect()
    avatar.join(token=make_token(KEY_ID, SECRET, "avatar", "room", **VALIDITY, kind="agent"))
    supervisor.join(token=office.token("supervisor", hidden=True))
    office.caller.call("leave")
    assert (agent.is_open, avatar.is_open, supervisor.is_open) == (False, False, True)
    office.request()
    office.run(office.settings.agents.wait_seconds + 1.0)
    assert jobs_of(office.room) == {}


@pytest.mark.parametrize("source", ["setting", "room", "livekit"])
def test_caller_returning_within_the_grace_period_keeps_the_same_agent(source: str) -> None:
    office = Office(node_settings(agents={"departure_seconds": 5.0 if source == "setting" else 0.0}))
    if source == "room":
        office.room.rules.start_with(PreparedRoomSettings(empty_seconds=5.0), 0)
    elif source == "livekit":
        office.room.rules.start_with(PreparedRoomSettings(departure_seconds=5.0), 0)
    office.request()
    _, agent = start_agent(office, office.worker("ann"))
    office.caller.call("leave")
    office.run(4.0)
    caller = office.enter("caller")
    office.run(4.0)
    caller.call("leave")
    office.run(4.0)
    assert agent.is_open
    office.run(2.0)
    assert not agent.is_open
    assert "room" not in office.plane.sessions.rooms


def test_an_agent_alone_does_not_keep_a_room_open(office: Office) -> None:
    room = office.plane.prepared.open("later", PreparedRoomSettings(), 5.0)
    office.plane.sessions.features.get(Agents).request(room, "helper")
    ann = office.worker("ann")
    office.run(0.1)
    agent = office.accept(ann)
    office.run(4.0)
    assert agent.is_open
    office.run(1.0)
    assert not agent.is_open
    assert "later" not in office.plane.sessions.rooms


def test_room_opened_for_an_agent_stays_open_for_a_later_participant_after_the_job_ends(office: Office) -> None:
    sessions = office.plane.sessions
    room = office.plane.prepared.open("later", PreparedRoomSettings(empty_seconds=9.0), 5.0)
    sessions.features.get(Agents).end(room, sessions.features.get(Agents).request(room, "helper").id, "dismissed")
    caller = office.connect()
    caller.join("later", token=office.token("caller"))
    office.run(10.0)
    assert caller.is_open
    assert sessions.rooms["later"] is room


def test_pending_jobs_for_the_same_agent_name_share_one_search_for_a_free_worker(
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


def test_agent_job_is_not_offered_again_while_its_agent_is_starting(office: Office) -> None:
    job = office.request()
    ann = office.worker("ann")
    office.report_progress(ann, office.wait_for_offer(ann), "starting")
    ben = office.worker("ben")
    office.run(office.settings.agents.connect_seconds - 1.0)
    assert ann.take("jobOffered") == ben.take("jobOffered") == []
    assert office.wait_for_offer(ben)["attempt"] == 2
    assert job.attempts == 1


@pytest.mark.parametrize(("how", "seconds"), [("killed", 0.3), ("frozen", 1.3)])
def test_agent_job_is_reoffered_if_its_worker_is_lost_while_the_agent_starts(
    office: Office, how: str, seconds: float
) -> None:
    office.request()
    ann = office.worker("ann")
    office.report_progress(ann, office.wait_for_offer(ann), "starting")
    ben = office.worker("ben")
    office.run(1.0)
    office.frozen.add(ann)
    if how == "killed":
        ann.lose()
    office.run(seconds)
    assert ben.take("jobOffered")


@pytest.mark.parametrize(("state", "restart"), [("done", True), ("failed", False)])
def test_agent_job_ends_if_its_worker_reports_a_final_state_before_the_agent_joins(
    office: Office, state: str, restart: bool
) -> None:
    office.request(restart=restart)
    ann = office.worker("ann")
    office.report_progress(ann, office.wait_for_offer(ann), state)
    office.run(1.0)
    assert jobs_of(office.room) == {}
    assert ann.take("jobOffered") == []


def test_agent_failing_before_its_join_is_retried_with_backoff_up_to_max_attempts() -> None:
    office = Office(node_settings(agents={"max_attempts": 5}))
    job, ann = office.request(), office.worker("ann")
    times = []
    for attempt in range(1, 6):
        offer = office.wait_for_offer(ann)
        assert offer["attempt"] == attempt
        times.append(office.now)
        office.report_progress(ann, offer, "failed", "no model")
    assert [int(later - earlier) for earlier, later in pairwise(times)] == [0, 1, 2, 4]
    office.run(1.0)
    assert job.error == "no model"


def test_agent_job_is_not_ended_by_a_done_report_from_a_worker_that_did_not_get_it(office: Office) -> None:
    job = office.request()
    ann = office.worker("ann")
    first = office.wait_for_offer(ann)
    ben = office.worker("ben")
    second = office.wait_for_offer(ben)
    agent = office.connect()
    agent.join(token=first["token"])
    office.report_progress(ben, second, "done")
    office.run(0.1)
    agent.lose()
    office.run(1.0)
    assert jobs_of(office.room) == {job.id: job}


def texts(messages: list[dict[str, Any]]) -> list[Any]:
    return [message["data"] for message in messages]


def test_replacement_agent_gets_the_conversation_and_the_unacknowledged_messages(office: Office) -> None:
    caller, other = office.caller, office.enter("other")
    caller.call("sendMessage", topic="chat", data="retained", keep=True)
    office.request()
    ann = office.worker("ann")
    office.run(0.1)
    agent = office.accept(ann)
    office.advance(0.01)
    caller.call("sendMessage", topic="chat", data="question", to=[agent.peer])
    agent.call("sendMessage", topic="chat", data="answer")
    caller.call("sendMessage", topic="chat", data="private", to=[other.peer])
    for client in (agent, caller, other):
        client.take()
        client.call("heartbeat", t=0, seqSeen=client.seq)
    agent.call("sendMessage", topic="chat", data="last words")
    agent.lose()
    caller.call("sendMessage", topic="chat", data="anybody there?")
    offer = office.wait_for_offer(ann)
    assert texts(offer["messages"]) == ["retained", "question", "answer", "last words", "anybody there?"]
    caller.call("sendMessage", topic="chat", data="hello?")
    following = office.connect()
    joined = following.join(token=offer["token"])
    assert texts(joined["messages"]) == ["anybody there?", "hello?"]
    following.call("reportAgent", seqSeen=joined["seq"])
    following.lose()
    offer = office.wait_for_offer(ann)
    assert texts(offer["messages"])[-3:] == ["last words", "anybody there?", "hello?"]
    assert not office.connect().join(token=offer["token"]).get("messages")


def test_stored_conversation_of_an_agent_job_is_bounded_and_outlives_the_agents_session(office: Office) -> None:
    office.request()
    ann = office.worker("ann")
    office.run(0.1)
    office.accept(ann).lose()
    ann.lose()
    for number in range(5):
        office.caller.call("sendMessage", topic="chat", data=str(number) * (MAX_MESSAGE_BYTES // 4))
    office.run(office.settings.rooms.grace_ms / 1000 + 1.0)
    assert office.caller.take("peerLeft")
    offer = office.wait_for_offer(office.worker("ben"))
    assert [text[0] for text in texts(offer["messages"])] == ["2", "3", "4"]


def test_join_token_with_a_room_config_starts_only_the_agents_that_the_open_room_lacks(office: Office) -> None:
    office.request()
    config = {"agents": [{"agentName": "helper"}, {"agentName": "translator"}]}
    token = make_token(KEY_ID, SECRET, "bob", "room", **VALIDITY, roomConfig=config)
    office.connect().join(token=token)
    assert [job.agent for job in jobs_of(office.room).values()] == ["helper", "translator"]


def test_join_token_that_asks_for_an_agent_of_a_deployment_is_refused(office: Office) -> None:
    config = {"agents": [{"agentName": "helper", "deployment": "staging"}]}
    with pytest.raises(Refusal, match="deployment is not supported"):
        office.connect().join(token=make_token(KEY_ID, SECRET, "bob", "room", **VALIDITY, roomConfig=config))
    assert not jobs_of(office.room)


def test_unnamed_livekit_agent_workers_get_a_job_per_room_participant_or_publisher() -> None:
    office = Office(node_settings(doors={"livekit": True}))
    office.run(0.5)
    assert jobs_of(office.room) == {}, "there are no such workers yet"
    office.caller.call("leave")
    workers = [office.worker(agent, agent) for agent in (ROOM_AGENT, PARTICIPANT_AGENT, PUBLISHER_AGENT)]
    office.run(0.1)
    bob = office.enter("bob", room="new")
    office.enter("cem", room="new")
    for id in ("one", "two"):
        bob.call("createProducer", id=id, transport="t", kind="audio", source="microphone")
    office.run(0.3)
    office.accept(workers[0]).call("createProducer", id="voice", transport="t", kind="audio", source="microphone")
    office.run(1.0)

    def list_jobs() -> list[tuple[str, str]]:
        return sorted((job.agent, job.participant) for job in jobs_of(office.plane.sessions.rooms["new"]).values())

    assert list_jobs() == [
        (PARTICIPANT_AGENT, "bob"),
        (PARTICIPANT_AGENT, "cem"),
        (PUBLISHER_AGENT, "bob"),
        (ROOM_AGENT, ""),
    ]
    assert office.wait_for_offer(workers[2])["participant"] == "bob"
    bob.call("leave")
    office.run(0.1)
    assert list_jobs() == [(PARTICIPANT_AGENT, "cem"), (ROOM_AGENT, "")]


def test_worker_of_a_replaced_secret_gets_no_job(office: Office) -> None:
    worker = office.worker("mallory")
    office.plane.prepare(node_settings(auth={"keys": {KEY_ID: SECRET[::-1]}}))()
    office.request()
    office.run(2)
    assert not worker.take("jobOffered")
    assert worker.closed is not None and "removed or replaced" in worker.closed[1]


def test_unnamed_livekit_agent_workers_get_one_job_for_callers_who_came_before_them() -> None:
    office = Office(node_settings(doors={"livekit": True}))
    office.caller.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
    office.enter("gone").call("leave")
    office.run(30.0)
    workers = [office.worker(agent, agent) for agent in (ROOM_AGENT, PARTICIPANT_AGENT, PUBLISHER_AGENT)]
    offers = [office.wait_for_offer(worker) for worker in workers]
    assert [offer.get("participant", "") for offer in offers] == ["", "caller", "caller"]
    for offer in offers:
        agent = office.connect()
        agent.join("room", token=offer["token"])
        agent.call("leave")
    office.run(5.0)
    assert jobs_of(office.room) == {}, "a finished job does not begin again"


@pytest.mark.parametrize("outcome", ["done", "forgotten"])
def test_job_of_an_agent_that_has_left_a_livekit_client_ends_when_its_worker_has_finished(
    office: Office, outcome: str
) -> None:
    job, ann = office.request(), office.worker("ann")
    offer = office.wait_for_offer(ann)
    office.report_progress(ann, offer, "starting")
    agent = office.connect()
    agent.join("room", token=offer["token"])
    office.run(0.1)
    job.left_worker = "ann"
    agent.lose()
    office.run(office.settings.agents.reconnect_seconds + 2)
    assert job.id in jobs_of(office.room) and not ann.take("jobOffered")
    office.report_progress(ann, offer, "done")
    if outcome == "forgotten":
        office.offers.clear()
        ann.call("reportAgent", free=3)
    office.run(1.0)
    assert not jobs_of(office.room) and not ann.take("jobOffered")


def test_job_of_an_agent_with_a_replaced_secret_goes_to_a_worker_with_the_new_one(office: Office) -> None:
    office.request()
    stranger = office.worker("mallory")
    office.run(0.1)
    impostor = office.accept(stranger)
    settings = node_settings(auth={"keys": {KEY_ID: SECRET[::-1]}})
    office.plane.prepare(settings)()
    office.live.replace(settings)
    sign = partial(mint, KEY_ID, SECRET[::-1], now=office.plane.wall())
    office.caller.call("refreshToken", token=sign(identity=office.room.participants[office.caller.peer].identity))
    worker = office.connect()
    worker.join("agents:helper", token=sign(identity="ann", grants={"agent": True, "hidden": True}))
    office.reporting.append(worker)
    office.run(71)
    assert impostor.closed is not None and not any("token" in event for event in impostor.take("youToken"))
    office.connect().join("room", token=office.wait_for_offer(worker)["token"])
