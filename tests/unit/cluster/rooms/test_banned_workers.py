"""A ban of an agent worker reaches its agents at all nodes."""

import pytest

from harness.simulation.agents import Office
from harness.simulation.plane import Refusal
from palaver.features.agents.jobs import jobs_of
from palaver.protocol.methods.room_admin import KickUser
from palaver.signaling.administration import OPERATOR


@pytest.mark.parametrize("ruling", ["ban", "ban from the registry", "revocation"])
def test_agents_of_a_banned_worker_leave_and_another_worker_continues_their_jobs(ruling: str) -> None:
    office = Office("a", "b", "c", workers=1)
    office.call("room", "alice")
    office.run(1.0)
    job = office.request("room")
    office.run(1.0)
    (banned,), spare = office.active(job), office.hire()
    owner, plane = office.nodes[office.owner()].plane, office.nodes[office.successor()].plane
    room = owner.sessions.rooms["room"]
    renewed = owner.verifier.reissue(room.find_participant(job).session.claims)
    plane.administration.ban(banned.name, "another room", None, "", OPERATOR)
    office.run(1.0)
    assert office.active(job) == [banned]

    if ruling == "revocation":
        owner.administration.kick(room, KickUser(identity=banned.name, revoke_before=int(owner.wall())), OPERATOR)
    else:
        plane.administration.ban(banned.name, "" if ruling == "ban" else "agents:helper", None, "", OPERATOR)
    office.advance(0.2)
    with pytest.raises(Refusal, match=r"banned|revoked"):
        office.connect_at("a").join(token=renewed)
    office.run(1.0)
    assert (office.active(job), jobs_of(room)[job].failures) == ([spare], 0)
