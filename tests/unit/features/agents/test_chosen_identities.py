"""Joins of agents whose identity is not the id of their job."""

import pytest

from harness.simulation.plane import Refusal, Stage
from palaver.features.agents.feature import Agents
from palaver.features.agents.jobs import jobs_of, release_job


def test_worker_that_knows_no_chosen_identities_replaces_the_agent_under_the_id_of_its_job() -> None:
    stage = Stage()
    stage.enter("ada")
    room = stage.plane.sessions.rooms["room"]
    job = stage.plane.sessions.features.get(Agents).request(room, "helper")
    first = stage.enter_with("scribe", agent=True, job=1, job_id=job.id)
    release_job(room, job, 1)
    stage.enter_with(job.id, agent=True, job=2)
    assert (first.is_open, {*room.peer_of}, [*jobs_of(room)]) == (False, {"ada", job.id}, [job.id])
    with pytest.raises(Refusal, match="conflict"):
        stage.enter_with("scribe", agent=True, job=1, job_id=job.id)


@pytest.mark.parametrize("identity", ["ada", "bob"], ids=["present", "promoted"])
def test_agent_cannot_join_with_the_identity_of_a_person(identity: str) -> None:
    stage = Stage()
    ada, bob = stage.enter("ada", role="owner"), stage.enter("bob")
    ada.call("setRole", peer=bob.peer, role="moderator")
    bob.call("leave")
    job = stage.plane.sessions.features.get(Agents).request(stage.plane.sessions.rooms["room"], "helper")
    with pytest.raises(Refusal, match="conflict"):
        stage.enter_with(identity, agent=True, job=1, job_id=job.id)
