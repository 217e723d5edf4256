"""Requests that wait for the disk: nobody else waits, and nothing takes effect or is acknowledged before its write."""

import threading
from pathlib import Path

import pytest
from msgspec.structs import replace

from harness.simulation.ledger import HeldDisk
from harness.simulation.plane import Client, Refusal, Stage, make_plane
from harness.simulation.simulated_media import run_coroutine
from harness.simulation.virtual_time import VirtualTime
from harness.suite.waiting import wait_until
from palaver.base.storage.disk_access import running_accesses
from palaver.node.disk_watch import DiskWatch
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.protocol.methods.prepared import ChangeRoomSettings, PrepareRoom
from palaver.records import write_queue
from palaver.records.bans import BanRecord
from palaver.records.ledger import SqliteBanStorage
from palaver.records.ledger.writer import LedgerWriter
from palaver.records.write_queue import completed
from palaver.signaling.administration import OPERATOR

BAN = {"scope": "room"}


class SlowStage(Stage):
    def __init__(self, **options) -> None:
        super().__init__(**options)
        self.clock = VirtualTime(0.0)
        self.disk = HeldDisk(self.clock.later)
        self.plane = make_plane(self, disk_writer=self.disk, spawn=run_coroutine)

    def finish_writes(self) -> None:
        self.clock.run(0.0)
        while self.disk.pending:
            self.disk.finish_all()
            self.clock.run(0.0)

    def start(self, deferred) -> list:
        """Return a list that gets the result or the error of an operation."""
        outcome = []

        async def wait() -> None:
            try:
                outcome.append(await completed(deferred))
            except ProtocolError as error:
                outcome.append(error)

        run_coroutine(wait())
        return outcome

    def invite(self, **fields) -> str:
        outcome = self.start(self.plane.administration.invite("room", CreateInvitation(**fields), OPERATOR))
        self.finish_writes()
        return outcome[0].code

    def stored_bans(self) -> list[str]:
        return [record.identity for record in self.ledger.load()]


@pytest.fixture
def stage() -> SlowStage:
    return SlowStage()


def test_ban_takes_effect_and_is_acknowledged_after_its_write_and_delays_no_other_request(
    stage: SlowStage, owner: Client, bob: Client, carol: Client
) -> None:
    request = owner.request("kickUser", peer=bob.peer, ban=BAN)
    assert owner.call("kickUser", peer=carol.peer)["kicked"]
    stage.enter("dave")
    assert (request in owner.replies, bob.is_open) == (False, True)
    stage.finish_writes()
    assert owner.result(request)["kicked"]
    assert (stage.stored_bans(), bob.is_open) == (["bob"], False)


def test_failed_write_refuses_only_its_own_request(stage: SlowStage, owner: Client, bob: Client, carol: Client) -> None:
    first, second = (owner.request("kickUser", peer=client.peer, ban=BAN) for client in (bob, carol))
    stage.disk.fail_one()
    stage.finish_writes()
    with pytest.raises(Refusal, match=r"unavailable: .*No space left"):
        owner.result(first)
    assert owner.result(second)["kicked"]
    assert (stage.stored_bans(), bob.is_open) == (["carol"], True)


def test_kick_that_is_repeated_during_its_write_gets_the_same_result(
    stage: SlowStage, owner: Client, bob: Client
) -> None:
    first, second = (owner.request("kickUser", peer=bob.peer, ban=BAN) for _ in range(2))
    stage.finish_writes()
    assert owner.result(first) == owner.result(second)


def test_ban_holds_if_moderator_and_target_leave_during_its_write(
    stage: SlowStage, owner: Client, alice: Client, bob: Client
) -> None:
    owner.request("kickUser", peer=bob.peer, ban=BAN, deleteMessages=True)
    owner.call("leave")
    bob.call("leave")
    returned = stage.enter("bob")
    alice.take()
    stage.finish_writes()
    stage.advance(0.1)
    stage.plane.sessions.deliver_all()
    assert not returned.is_open
    assert [event["by"] for event in alice.take() if "by" in event] == ["hidden", "hidden"]


def test_waiting_guests_do_not_exceed_the_uses_of_an_invitation(stage: SlowStage) -> None:
    code = stage.invite(uses=2)
    guests = [stage.connect() for _ in range(4)]
    requests = [guest.request("join", room="room", token=f"{code}~guest-no{guest.id}") for guest in guests]
    assert not any(guest.replies for guest in guests)
    guests[1].lose()  # takes no use
    stage.finish_writes()
    assert all(guests[index].result(requests[index])["you"] for index in (0, 2))
    with pytest.raises(Refusal, match="invitation_over"):
        guests[3].result(requests[3])


def test_guest_of_an_unlimited_invitation_does_not_wait_for_the_disk(stage: SlowStage) -> None:
    code = stage.invite(ttl_s=60)
    stage.connect().join(token=f"{code}~first-guest")
    stage.finish_writes()
    assert len(stage.ledger.entries.load()) == 2


def test_waiting_changes_of_a_prepared_room_build_on_each_other(stage: SlowStage) -> None:
    prepared = stage.plane.prepared
    outcomes = [stage.start(prepared.prepare(PrepareRoom("room"))) for _ in range(2)]
    stage.finish_writes()
    assert outcomes[1][0].reason == "conflict"
    for name in "ab":
        stage.start(prepared.change("room", ChangeRoomSettings(attributes={name: "1"})))
    stage.finish_writes()
    assert prepared.get("room").plan.attributes == {"a": "1", "b": "1"}


def test_full_queue_refuses_further_writes(stage: SlowStage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(write_queue, "MAX_WAITING", 2)
    for name in "abc":
        stage.start(stage.plane.administration.ban(name, "", None, "", OPERATOR))
    with pytest.raises(ProtocolError, match="too many changes wait for the disk"):
        stage.plane.administration.ban("d", "", None, "", OPERATOR)
    stage.finish_writes()
    assert stage.stored_bans() == ["a", "b", "c"]


def test_replicated_ban_applies_at_once_and_its_latest_version_is_flushed(stage: SlowStage, bob: Client) -> None:
    now = stage.plane.wall()
    ban = BanRecord("b1", "ban", "bob", now, "operator", until=now + 60)
    for version in (ban, replace(ban, until=None)):
        stage.plane.administration.apply_replicated([version], now)
    assert (bob.is_open, stage.stored_bans()) == (False, [])
    flushed = stage.start(stage.plane.flush_ledger())
    assert not flushed
    stage.finish_writes()
    assert (flushed, [record.until for record in stage.ledger.load()]) == ([0], [None])


def test_worker_does_not_take_its_own_unfinished_write_for_that_of_another_worker(tmp_path: Path) -> None:
    stage = SlowStage(ledger=SqliteBanStorage(tmp_path / "rulings.sqlite"))
    stage.enter("bob")
    outcome = stage.start(stage.plane.administration.ban("bob", "", None, "", OPERATOR))
    write, done = stage.disk.pending.pop()
    write()
    stage.plane.catch_up()
    done(None)
    stage.finish_writes()
    assert outcome[0][1] == 1, "the reply counts the ended session"
    stage.ledger.close()


def test_closing_a_prepared_room_that_moves_during_the_write_must_be_repeated(stage: SlowStage) -> None:
    stage.start(stage.plane.prepared.prepare(PrepareRoom("room")))
    stage.finish_writes()
    stage.enter("alice")
    outcome = stage.start(stage.plane.prepared.close("room", ""))
    stage.plane.sessions.hand_over("room")
    stage.finish_writes()
    assert outcome[0].reason == "unavailable"


async def test_hanging_write_is_reported_and_is_finished_before_the_ledger_closes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ledger, answer = SqliteBanStorage(tmp_path / "rulings.sqlite"), threading.Event()
    writer, errors = LedgerWriter(ledger), []
    writer.start(
        lambda: answer.wait() and ledger.record([BanRecord("b1", "ban", "bob", 0.0, "operator")]), errors.append
    )
    watch = DiskWatch(tmp_path, str)
    await wait_until(running_accesses)
    before = watch.find_state_hang()
    monkeypatch.setattr("palaver.node.disk_watch.HANG_SECONDS", 0.0)
    during = str(watch.find_state_hang())
    answer.set()
    await writer.close()
    assert (before, "rulings.sqlite: the disk has not answered" in during, errors) == (None, True, [None])
