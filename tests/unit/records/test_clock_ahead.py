"""A single node whose clock is ahead for a while loses no ban, invitation or prepared room."""

import pytest

from harness.processes.settings import KEY_ID, SECRET
from harness.simulation.plane import Refusal, Stage, make_plane
from palaver.auth.tokens import mint
from palaver.records.ledger import MemoryBanStorage, SqliteBanStorage
from palaver.records.record_kinds import DAY, HOUR

YEAR = 365 * DAY


class SingleNode(Stage):
    error = 0.0
    """Time by which the wall clock is ahead, in seconds."""

    def restart(self) -> None:
        self.plane = make_plane(self, wall=lambda: self.now + 1_700_000_000 + self.error)

    def token(self, identity: str, role: str = "participant") -> str:
        return mint(KEY_ID, SECRET, identity=identity, role=role, ttl_seconds=DAY, now=self.plane.wall())

    def write_records(self) -> None:
        """Make changes, at which a single node removes what has ended."""
        owner = self.enter("olga", room="other", role="owner")
        owner.call("kickUser", identity=f"at {self.now}", ban={})
        owner.call("createInvitation")
        owner.call("leave")


@pytest.mark.parametrize("restarts", ["never", "while wrong", "while wrong and afterwards"])
def test_bans_and_invitations_hold_again_once_the_clock_is_right(
    ledger: MemoryBanStorage | SqliteBanStorage, restarts: str
) -> None:
    node = SingleNode(ledger=ledger)
    node.restart()
    owner = node.enter("olga", role="owner")
    owner.call("kickUser", identity="eve", ban={"ttlS": 7 * 86_400})
    owner.call("kickUser", identity="bob", ban={"ttlS": 60})
    valid, revoked = (owner.call("createInvitation", ttlS=7 * 86_400) for _ in range(2))
    owner.call("revokeInvitation", id=revoked["id"])
    owner.call("leave")

    node.error = YEAR
    if restarts != "never":
        node.restart()
    for _ in range(3):
        node.advance(HOUR)
        node.write_records()
    node.error = 0.0
    if restarts == "while wrong and afterwards":
        node.restart()

    with pytest.raises(Refusal, match="banned"):
        node.enter("eve")
    node.enter("bob")
    node.connect().join(token=f"{valid['code']}~annaanna")
    with pytest.raises(Refusal, match="invitation_over"):
        node.connect().join(token=f"{revoked['code']}~annaanna")


def test_banned_person_who_entered_while_the_clock_was_ahead_is_removed() -> None:
    node = SingleNode()
    node.restart()
    node.enter("olga", role="owner").call("kickUser", identity="eve", ban={"ttlS": 600})
    node.error = DAY
    node.write_records()
    eve = node.enter("eve")
    node.error = 0.0
    node.plane.catch_up()  # as the node's timers do
    node.plane.sessions.deliver_all()
    assert eve.take("youKicked")
