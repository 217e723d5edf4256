"""ClusterMember under failures of its callbacks, its disk and its driver."""

import asyncio
import threading
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from harness.networks.unreachable_addresses import UNUSED_ADDRESS
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.cluster import ClusterMember, IdentityStore, Vitals
from palaver.cluster.membership import member as module
from palaver.cluster.membership.authority import Authority
from palaver.cluster.membership.bootstrap import BootstrapConfig
from palaver.core import ClusterDriver
from palaver.core import events as told
from palaver.errors import StartError
from palaver.settings import ClusterSettings


async def test_cluster_authority_notice_that_cannot_be_stored_is_not_applied_and_is_logged(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    authority = Authority.create(tmp_path / "authority", "garden")
    invitation = authority.invite(name="a", ttl_seconds=3600).token()
    settings = ClusterSettings(enabled=True, port=0, invitation=invitation)
    member = ClusterMember(settings, name="a", directory=tmp_path / "a")
    kept = tmp_path / "a" / "credentials"
    kept.unlink()
    (kept / "in the way").mkdir(parents=True)
    before = member.keeper.authorities
    for notice in authority.rotate():
        member._handle(told.BroadcastReceived(origin="b" * 32, urgent=True, payload=notice))
    await wait_until(lambda: caplog.records and not member.keeper.is_storing)
    assert member.keeper.authorities == before
    assert {each.message.partition(":")[0] for each in caplog.records} == {"a notice of an authority cannot be stored"}


@asynccontextmanager
async def running(name: str, **given: Any) -> AsyncIterator[ClusterMember]:
    seeds = given.pop("seeds", ())
    member = ClusterMember(ClusterSettings(enabled=True, port=0, seeds=seeds), name=name, **given)
    await member.start()
    try:
        yield member
    finally:
        await member.close()


async def test_cluster_heartbeats_continue_after_the_load_reporting_callback_raises(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "HEARTBEAT_SECONDS", 0.01)
    asked, again = count(), asyncio.Event()

    def vitals() -> Vitals:
        number = next(asked)
        if number == 1:
            raise LookupError("a mistake of the application")
        if number == 2:
            again.set()
        return Vitals()

    async with running("a", vitals=vitals), asyncio.timeout(TIMEOUT_SECONDS):
        await again.wait()


async def test_failing_listener_does_not_keep_a_cluster_broadcast_from_other_listeners() -> None:
    joined, heard = asyncio.Event(), asyncio.Queue[bytes]()

    def fail(origin: str, payload: bytes) -> None:
        raise LookupError("a mistake of the application")

    async with running("a") as a, running("b", seeds=(a.address,)) as b, asyncio.timeout(TIMEOUT_SECONDS):
        a.on_broadcast(fail)
        a.on_broadcast(lambda origin, payload: heard.put_nowait(payload))
        b.on_event(lambda event: joined.set() if isinstance(event, told.Joined) else None)
        await joined.wait()
        b.manager.broadcast_change(b"news")
        assert await heard.get() == b"news"


async def test_cluster_member_whose_gossip_driver_has_stopped_behaves_as_if_it_had_left() -> None:
    async with running("a") as member:
        member.driver.close()  # its last event waits
        assert member.members() == []
        assert member.member(member.node_id) is None
        assert member.why_alone() is None
        assert await member.leave() == 0


async def test_restarted_node_reports_isolation_until_a_previously_known_member_answers() -> None:
    joined = asyncio.Event()
    async with running("a") as a, running("b", seeds=(a.address,)) as b, asyncio.timeout(TIMEOUT_SECONDS):
        b.on_event(lambda event: joined.set() if isinstance(event, told.Joined) else None)
        await joined.wait()
        b.bootstrap = BootstrapConfig()  # as after a restart without seeds
        b._handle(told.Alone())
        assert b.why_alone() == "alone, trying earlier members"
        b._handle(told.Joined())
        assert b.why_alone() is None


async def test_reachability_report_lists_lost_nodes_while_their_membership_status_stays_alive(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    fast = {"probe_interval": 0.1, "probe_timeout_min": 0.05, "probe_timeout_max": 0.05}
    monkeypatch.setattr(
        module, "ClusterDriver", lambda keys, **options: ClusterDriver(keys, **options | {"settings": fast})
    )
    async with running("a") as a, running("b", seeds=(a.address,)) as b, running("c", seeds=(a.address,)) as c:
        await wait_until(lambda: len(a.members()) == 3, "a knows b and c")
        b.driver.close()
        c.driver.close()
        lost = tuple(sorted((b.node_id, c.node_id)))
        await wait_until(lambda: a.driver.reachability().unreachable == lost, "the driver gives up b and c")
        assert not a.manager.leave(b.node_id)
        a.driver.force_leave(c.node_id)
        assert [member.status for member in a.members()] == ["alive"] * 3

        a.has_link = lambda node: False
        reachability = a.reachability()
        assert reachability is not None
        assert (reachability.members, reachability.unreachable, reachability.dead) == (3, lost, ())


async def test_node_that_never_knew_other_members_does_not_report_isolation() -> None:
    async with running("a") as member:
        member._handle(told.Alone())
        assert member.why_alone() is None


async def test_node_banned_from_its_cluster_still_restarts_and_reports_the_ban(tmp_path: Path) -> None:
    authority = Authority.create(tmp_path / "authority", "garden")
    invitation = authority.invite(name="a", ttl_seconds=3600, seeds=[UNUSED_ADDRESS]).token()
    settings = ClusterSettings(enabled=True, port=0, invitation=invitation)
    for life in range(2):
        member, over = ClusterMember(settings, name="a", directory=tmp_path / "a"), asyncio.Event()
        member.on_event(lambda event, over=over: over.set() if isinstance(event, told.Stopped) else None)  # type: ignore[misc]  # one for each life
        await member.start()
        if life == 0:
            member.driver.ban(authority.ban(member.node_id))
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await over.wait()
        assert member.why_alone() == "banned from its cluster"
        await member.close()


async def test_authority_notice_is_stored_outside_of_the_event_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = Authority.create(tmp_path / "authority", "garden")
    settings = ClusterSettings(enabled=True, port=0, invitation=authority.invite(name="a", ttl_seconds=3600).token())
    member, notices = ClusterMember(settings, name="a", directory=tmp_path / "a"), authority.rotate()
    threads: set[threading.Thread] = set()
    monkeypatch.setattr("os.fsync", lambda descriptor: threads.add(threading.current_thread()))
    for notice in notices:
        member._handle(told.BroadcastReceived(origin="b" * 32, urgent=True, payload=notice))
    await member.close()
    assert IdentityStore(tmp_path / "a").credentials().authorities == authority.trusted
    assert threads and threading.main_thread() not in threads


async def test_authority_key_revocation_right_after_a_rotation_reaches_the_other_members(tmp_path: Path) -> None:
    """Members that lack the new key drop all packets of a node with the new ticket, and so the notices in these packets."""
    authority = Authority.create(tmp_path / "authority", "garden")
    (old,) = authority.ledger.keys

    async def start(name: str, *seeds: str) -> ClusterMember:
        invitation = authority.invite(name=name, ttl_seconds=3600, seeds=seeds).token()
        member = ClusterMember(ClusterSettings(enabled=True, port=0, invitation=invitation), name=name)
        stack.push_async_callback(member.close)
        await member.start()
        return member

    async with AsyncExitStack() as stack:
        a = await start("a")
        b = await start("b", a.address)
        await wait_until(lambda: len(a.members()) == len(b.members()) == 2, "a and b know each other")
        notices = [*authority.rotate(), *authority.revoke_key(old.id)]
        for notice in notices:  # applied before any is sent, as when the next gossip round comes late
            a._handle(told.BroadcastReceived(origin="c" * 32, urgent=True, payload=notice))
        await a.keeper.flush()
        await asyncio.to_thread(a.members)  # lets the timers run that are due
        for notice in notices:
            a.manager.broadcast_change(notice, urgent=True)
        await wait_until(lambda: b.keeper.authorities == authority.trusted, "b trusts only the new key")


async def test_starting_a_cluster_member_twice_raises_and_leaves_it_running() -> None:
    async with running("a") as member:
        with pytest.raises(StartError, match="started"):
            await member.start()
        assert len(member.members()) == 1


async def test_failed_start_of_a_cluster_member_names_its_cause(tmp_path: Path) -> None:
    settings = ClusterSettings(enabled=True, port=0)
    (tmp_path / "damaged" / "view").mkdir(parents=True)
    (tmp_path / "damaged" / "view" / "incarnation").write_bytes(b"what a broken disk gives")
    async with running("a", directory=tmp_path / "a") as first:
        taken = int(first.address.rpartition(":")[2])
        for member, reason in (
            (ClusterMember(settings, name="b", directory=tmp_path / "a"), r"a/view/lock: the file is already open"),
            (
                ClusterMember(settings, name="b", directory=tmp_path / "damaged"),
                r"damaged/view/incarnation: .* is damaged",
            ),
            (
                ClusterMember(ClusterSettings(enabled=True, port=taken), name="b"),
                rf"cannot listen on 127.0.0.1:{taken}: the port is taken; .* another cluster.port",
            ),
            (ClusterMember(settings, name="b" * 256), r"in its cluster: a name must be at most 255 bytes"),
        ):
            with pytest.raises(StartError, match=reason):
                await member.start()


def test_cluster_member_state_directory_is_unaffected_by_chdir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    authority = Authority.create(tmp_path / "authority", "garden")
    settings = ClusterSettings(enabled=True, invitation=authority.invite(name="a", ttl_seconds=3600).token())
    monkeypatch.chdir(tmp_path)
    member = ClusterMember(settings, name="a", directory=Path("state"))
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir("elsewhere")
    for notice in authority.rotate():
        member.keeper.take(notice)
    assert list(Path().iterdir()) == []
    assert IdentityStore(tmp_path / "state").credentials() == member.keeper.credentials
