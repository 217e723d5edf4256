"""Clusters of two, three and five machines outlast restored backups, failing disks and expired tickets.

`operate` judges what the clients have seen at the end of its block. `expect_recovery` compares the voters' logs.
"""

from pathlib import Path

import pytest

from harness.deployment.chart import needs_go
from harness.deployment.stateful_set import Layout
from harness.histories.operations import RESTORE_SECONDS, Operations, operate
from harness.networks.host_network import needs_hosts

pytestmark = [needs_hosts(), needs_go, pytest.mark.default_timeouts, pytest.mark.timeout(900)]

LAYOUTS = [Layout(2, "refuse"), Layout(3, "refuse"), Layout(5, "serve")]
each_size = pytest.mark.parametrize("layout", LAYOUTS, ids=str)


async def leader_first(operations: Operations) -> list[str]:
    leader = await operations.cluster.leader()
    return sorted(operations.names, key=lambda name: name != leader)


@pytest.mark.soak  # test_voter_recovery.py and test_voter_operations.py simulate full disks and restores
async def test_two_machines_outlast_a_full_disk_and_a_restore_of_their_only_voter(tmp_path: Path) -> None:
    async with operate(tmp_path, Layout(2, "refuse")) as operations:
        await operations.install(has_failing_disks=True)
        voter = await operations.cluster.leader()
        await operations.copy_disk(voter, f"backup-{voter}")
        await operations.fill_disk(voter)
        await operations.cluster.kill(voter)
        await operations.put_back(voter)
        await operations.start(voter)
        await operations.clients.expect_leases(RESTORE_SECONDS)
        await operations.expect_recovery()


@pytest.mark.soak
@pytest.mark.parametrize("layout", LAYOUTS[1:], ids=str)
async def test_lease_has_one_holder_after_a_restored_majority_meets_newer_disks(tmp_path: Path, layout: Layout) -> None:
    async with operate(tmp_path, layout) as operations:
        await operations.install()
        clients, names, majority = operations.clients, await leader_first(operations), layout.machines // 2 + 1
        for name in names[:majority]:
            await operations.copy_disk(name, f"backup-{name}")
        await clients.use_leases(400)  # enough for a snapshot, which replaces the start of the log
        for name in reversed(names):  # without an election, so that the restored machines reach a higher term
            await operations.cluster.kill(name, is_power_loss=True)
        await operations.put_back(*names[:majority])
        await operations.start(*names[:majority])
        await operations.let_clients_act()
        await operations.start(*names[majority:])
        await clients.expect_leases(RESTORE_SECONDS)
        await operations.expect_recovery()

        await operations.kill_leader()
        await operations.expect_recovery()


@pytest.mark.soak
@each_size
@pytest.mark.parametrize("has_votes", [True, False], ids=["whole", "without_votes"])
async def test_machines_that_were_backed_up_in_turn_grant_leases_after_all_are_restored(
    tmp_path: Path, layout: Layout, has_votes: bool
) -> None:
    async with operate(tmp_path, layout) as operations:
        await operations.install()
        for name in await leader_first(operations):
            await operations.back_up(name)
        await operations.stop(*operations.names)
        await operations.put_back(*operations.names, has_votes=has_votes)
        await operations.start(*operations.names)
        await operations.clients.expect_leases(RESTORE_SECONDS)
        await operations.expect_recovery()


@pytest.mark.soak
@each_size
async def test_full_disk_of_leader_or_follower_ends_no_call_and_no_lease(tmp_path: Path, layout: Layout) -> None:
    async with operate(tmp_path, layout) as operations:
        await operations.install(has_failing_disks=True)
        for name in (await leader_first(operations))[:2]:
            await operations.fill_disk(name)
            await operations.expect_recovery()


@pytest.mark.soak
@each_size
@pytest.mark.parametrize("operation", ["hang_disk", "make_disk_read_only"])
async def test_unwritable_disk_of_the_leader_is_reported_and_ends_no_call_and_no_lease(
    tmp_path: Path, layout: Layout, operation: str
) -> None:
    async with operate(tmp_path, layout) as operations:
        await operations.install(has_failing_disks=True)
        await getattr(operations, operation)(await operations.cluster.leader())
        await operations.expect_recovery()


@pytest.mark.soak
@each_size
async def test_claim_succeeds_while_each_sync_takes_a_second(tmp_path: Path, layout: Layout) -> None:
    async with operate(tmp_path, layout) as operations:
        await operations.install(has_failing_disks=True)
        await operations.slow_down_disks(*operations.names)
        await operations.expect_recovery()


@pytest.mark.soak
@pytest.mark.parametrize("role", ["follower", "leader"])
async def test_voter_reports_its_disk_before_a_second_failure_which_stops_only_grants(
    tmp_path: Path, role: str
) -> None:
    async with operate(tmp_path, Layout(3, "refuse")) as operations:
        cluster = operations.cluster
        await operations.install(has_failing_disks=True)
        broken = (await leader_first(operations))[0 if role == "leader" else 1]
        async with operations.clients.expect_kept_leases():
            with cluster.failing_disks("read-only", broken):
                await operations.expect_disk_reported(broken)
                await operations.expect_issue(broken, "disk", "make the directory writable")
                leader, killed = (name for name in await leader_first(operations) if name != broken)
                await cluster.kill(killed)
                await operations.expect_issue(leader, "majority", f"disk of {broken}", f"unreachable: {killed}")
                await operations.expect_claims_refused_for_disk()
                await operations.let_clients_act()
            await operations.clients.expect_leases()
        await operations.start(killed)
        await operations.expect_recovery()


@pytest.mark.soak
@each_size
@pytest.mark.parametrize("renewal", ["renew_by_reload", "renew_by_restart"])
async def test_expired_cluster_is_renewed_one_machine_at_a_time(tmp_path: Path, layout: Layout, renewal: str) -> None:
    async with operate(tmp_path, layout) as operations:
        await operations.install()
        await operations.let_tickets_expire(*operations.names)
        await getattr(operations, renewal)(*operations.names)
        await operations.expect_recovery()
