"""Laws of jobs for agents, over random histories of workers and nodes that die, freeze and return."""

import pytest

from harness.histories.takeover import drain
from harness.simulation.agents import STEP, Office
from harness.suite.suites import seeds
from palaver.features.agents.jobs import jobs_of
from palaver.node.agents import MAX_DELAY_SECONDS
from palaver.settings import AgentSettings


def pause_after(office: Office, job: str, limit: float) -> float:
    """Return after how many seconds a job has an agent again."""
    steps = 0
    while not office.active(job):
        office.step()
        steps += 1
        assert steps * STEP < limit, f"the room is without an agent for {limit} s"
    return steps * STEP


@pytest.fixture
def office() -> Office:
    office = Office("a", "b", "c")
    office.enter_at("a", "caller")
    office.run(1.0)
    return office


def test_agent_job_is_reassigned_within_a_second_of_a_worker_kill_and_within_two_of_a_freeze(office: Office) -> None:
    job = office.request("room")
    pause_after(office, job, 0.5)
    office.run(1.0)
    (worker,) = office.active(job)
    office.fire(worker)
    pause_after(office, job, 1.0)
    office.run(1.0)
    (worker,) = office.active(job)
    worker.is_frozen = True
    pause_after(office, job, 2.0)
    worker.is_frozen = False
    office.run(5.0)
    assert len(office.active(job)) == 1
    assert worker not in office.active(job)


def test_an_agent_participant_survives_the_loss_of_the_node_that_owns_its_room(office: Office) -> None:
    job = office.request("room")
    office.run(2.0)
    office.kill(office.owner())
    pause_after(office, job, 2.0)
    office.run(2.0)
    assert len(office.active(job)) == 1
    assert jobs_of(office.nodes[office.owner()].plane.sessions.rooms["room"])[job].attempts in (1, 2)


@pytest.mark.parametrize("victim", "abc")
def test_an_agent_that_is_slow_to_reconnect_after_the_loss_of_a_node_keeps_its_job(victim: str) -> None:
    office = Office("a", "b", "c")
    office.call("room", "caller")
    office.run(1.0)
    job = office.request("room")
    office.run(2.0)
    (worker,) = office.active(job)
    worker.is_slow = True
    office.kill(victim)
    if (client := worker.agents[job].client) is not None and client.is_open:
        client.lose()  # as after the loss of its media node
    office.run(4.0)
    worker.is_slow = False
    office.run(2.0)
    assert office.active(job) == [worker]
    assert jobs_of(office.nodes[office.owner()].plane.sessions.rooms["room"])[job].attempts == 1


@pytest.mark.parametrize("node", "abc")
def test_agent_keeps_its_job_when_a_drain_disconnects_it_together_with_its_worker(office: Office, node: str) -> None:
    job = office.request("room")
    office.run(2.0)
    (worker,) = office.active(job)
    drain(office, node)
    office.run(2.0)
    worker.kill()
    worker.is_frozen = True
    office.run(1.5)
    worker.is_frozen = False
    office.run(2.0)
    assert office.active(job) == [worker]


def test_agent_job_continues_after_losing_the_room_owner_node_and_its_worker_together(office: Office) -> None:
    job = office.request("room", metadata="{}")
    office.run(2.0)
    (worker,) = office.active(job)
    office.kill(office.owner())
    office.fire(worker)
    pause_after(office, job, 3.0)


def test_agent_chat_history_survives_losing_the_room_owner_node_and_the_agent_worker_together(office: Office) -> None:
    job = office.request("room")
    office.run(2.0)
    (worker,) = office.active(job)
    agent, caller = worker.agents[job].client, office.enter_at("b", "talker")
    assert agent is not None
    caller.call("sendMessage", topic="chat", data="acknowledged")
    office.run(0.1)
    agent.take()
    agent.call("reportAgent", seqSeen=agent.seq)
    caller.call("sendMessage", topic="chat", data="unacknowledged")
    office.run(0.1)
    office.kill(office.owner())
    office.fire(worker)
    pause_after(office, job, 3.0)
    assert [message["data"] for message in office.last_offer["messages"]] == ["acknowledged", "unacknowledged"]


def test_agent_job_survives_the_loss_of_its_worker_the_room_owner_node_and_the_agents_gateway_node() -> None:
    office = Office("a", "b", "c", "d", "e")
    for caller in ("ann", "ben"):
        office.call("room", caller)
    office.run(1.0)
    job = office.request("room")
    office.run(2.0)
    (worker,) = office.active(job)
    agent = worker.agents[job].client
    assert agent is not None
    for name in {office.owner(), agent.node.name} - {office.successor()}:
        office.kill(name)
    office.fire(worker)
    pause_after(office, job, 3.0)
    assert office.nodes[office.owner()].plane.sessions.rooms["room"].peer_of[job] == agent.peer


def test_agent_job_is_run_by_exactly_one_agent_after_a_partition_heals() -> None:
    office = Office("a", "b", "c", "d", workers=8)
    for caller in ("ann", "ben", "cem", "dan"):
        office.call("room", caller)
    office.run(1.0)
    job = office.request("room")
    office.run(1.0)
    owner, successor = office.owner(), office.successor()
    others = office.others(owner, successor)
    office.partition((owner, others[0]), (successor, others[1]))
    office.run(8.0)
    owners = [name for name, node in office.nodes.items() if "room" in node.plane.sessions.rooms]
    assert owners == sorted((owner, successor))
    assert office.active(job)
    office.heal_partition()
    office.run(10.0)
    assert len(office.active(job)) == 1
    assert jobs_of(office.nodes[office.owner()].plane.sessions.rooms["room"]).keys() == {job}


@pytest.mark.parametrize("seed", seeds(40, quick=2))
def test_each_agent_job_has_exactly_one_agent_after_random_fault_sequences(seed: int) -> None:  # noqa: PLR0912
    office = Office(
        "a", "b", "c", "d", workers=4, seed=seed, agents=AgentSettings(healthy_seconds=0.1, max_attempts=100)
    )
    rng = office.rng
    rooms = [f"room-{number}" for number in range(4)]
    for room in rooms:
        for name in ("ann", "ben"):
            office.call(room, name)
    office.run(1.0)
    jobs = {room: office.request(room) for room in rooms}
    for _ in range(25):
        match rng.choice(("kill", "kill", "freeze", "freeze", "thaw", "thaw", "node", "stall")):
            case "kill":
                office.fire(rng.choice(office.staff))
                office.hire()
            case "freeze":
                rng.choice(office.staff).is_frozen = True
            case "thaw":
                for worker in office.staff:
                    worker.is_frozen = False
            case "node":
                name = rng.choice("abcd")
                if office.nodes[name].runs and len(office.others()) > 2:
                    office.kill(name)
                    office.run(1.0)  # A room survives the loss of a second node once it has another replica.
                elif not office.nodes[name].runs:
                    office.start(name)
                    office.run(1.0)
            case "stall" if len(office.others()) > 2:
                name = rng.choice(office.others())
                office.stop(name)
                office.run(rng.uniform(0.1, 4.0))
                office.resume(name)
                office.run(1.0)
        for _ in range(rng.randrange(1, 30)):
            office.step()
            for job in jobs.values():
                assert len(office.active(job)) <= 1
    for worker in office.staff:
        worker.is_frozen = False
    office.run(MAX_DELAY_SECONDS + 3.0)
    for room, job in jobs.items():
        (worker,) = office.active(job)
        room_state = office.nodes[office.owner(room)].plane.sessions.rooms[room]
        assert jobs_of(room_state).keys() == {job}
        agent = worker.agents[job].client
        assert agent is not None
        assert agent.peer == room_state.peer_of[job]
