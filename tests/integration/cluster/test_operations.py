"""Leases, locks and bans survive what operators do to the pods of the Helm chart. `make soak-operations` runs more seeds.

`operate` judges what the clients have seen at the end of its block.
"""

from pathlib import Path

import pytest

from harness.deployment.chart import needs_go
from harness.deployment.stateful_set import Layout
from harness.histories.operations import LAYOUTS, OperationSequence, operate, run_sequence, sequence_of
from harness.networks.host_network import needs_hosts
from harness.services.nats import needs_nats

pytestmark = [needs_hosts(), needs_go, pytest.mark.default_timeouts, pytest.mark.timeout(900)]


@pytest.mark.soak  # test_voter_recovery.py simulates these, and test_histories_on_hosts.py has real faults
async def test_a_killed_leader_an_empty_disk_and_closed_links_break_no_promise(tmp_path: Path) -> None:
    await run_sequence(
        tmp_path, OperationSequence(0, Layout(3, "refuse"), ("kill_leader", "replace_disk", "close_links"))
    )


@needs_nats
@pytest.mark.soak
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("seed", range(2 * len(LAYOUTS)))
async def test_random_operations_break_no_promise(tmp_path: Path, seed: int) -> None:
    await run_sequence(tmp_path, sequence_of(seed))


@pytest.mark.soak
async def test_new_pod_whose_lookups_fail_admits_nobody_and_joins_once_dns_works(tmp_path: Path) -> None:
    async with operate(tmp_path, Layout(3)) as operations:
        await operations.install()
        await operations.start(operations.spare, dns_answer=())
        await operations.let_clients_act(3)
        await operations.cluster.repair_network()
        await operations.clients.expect_leases()
        await operations.expect_recovery()


@pytest.mark.soak
async def test_pods_that_restart_with_a_cached_dns_answer_meet_once_it_expires(tmp_path: Path) -> None:
    async with operate(tmp_path, Layout(3)) as operations:
        await operations.install()
        cached = [pod.address for pod in operations.cluster.pods.values()]
        await operations.stop(*operations.names)
        await operations.start(*operations.names, dns_answer=cached)
        await operations.let_clients_act(3)
        await operations.cluster.repair_network()
        await operations.clients.expect_leases()
        await operations.expect_recovery()


@pytest.mark.soak
async def test_only_seed_founds_no_second_cluster_with_an_empty_disk(tmp_path: Path) -> None:
    async with operate(tmp_path, Layout(3, "refuse")) as operations:
        seed = operations.names[0]
        operations.cluster.variables["PALAVER_CLUSTER__SEEDS"] = f"{seed}:7882"
        await operations.install()
        async with operations.clients.expect_kept_leases():
            await operations.cluster.kill(seed)
            operations.erase_disk(seed)
            await operations.start(seed)
            await operations.expect_recovery()


@pytest.mark.soak
async def test_clones_of_a_machine_with_workers_have_a_vote_each(tmp_path: Path) -> None:
    async with operate(tmp_path, Layout(3, "refuse", workers=2)) as operations:
        await operations.start("template")
        await operations.stop("template")
        for name in operations.names:
            await operations.copy_disk("template", name)
            operations.delete_key(name)
        await operations.install()
        await operations.cluster.partition([await operations.cluster.leader()])
        await operations.let_clients_act()
        await operations.cluster.repair_network()
        await operations.expect_recovery()


@pytest.mark.soak
async def test_two_of_three_pods_grant_leases_without_the_one_that_stopped_last(tmp_path: Path) -> None:
    async with operate(tmp_path, Layout(3, "refuse")) as operations:
        await operations.install()
        last = await operations.cluster.leader()
        others = [name for name in operations.names if name != last]
        await operations.stop(*others)
        await operations.stop(last)
        await operations.start(*others)
        await operations.clients.expect_leases()
        await operations.start(last)
        await operations.expect_recovery()


@pytest.mark.soak
async def test_pod_that_returns_from_maintenance_makes_up_for_a_power_loss_of_the_leader(tmp_path: Path) -> None:
    async with operate(tmp_path, Layout(3, "refuse")) as operations:
        await operations.install()
        await operations.stop(maintained := operations.names[0])
        await operations.clients.expect_leases()
        await operations.cluster.kill(leader := await operations.cluster.leader(), is_power_loss=True)
        await operations.start(maintained)
        await operations.clients.expect_leases()
        await operations.start(leader)
        await operations.expect_recovery()


@pytest.mark.soak
async def test_links_that_a_sidecar_closes_give_only_one_half_a_majority(tmp_path: Path) -> None:
    await run_sequence(tmp_path, OperationSequence(0, Layout(2, "refuse"), ("close_links",)))


@pytest.mark.soak
async def test_leases_locks_bans_and_event_ids_hold_while_both_sides_of_closed_links_serve(tmp_path: Path) -> None:
    async with operate(tmp_path, Layout(2, "serve"), has_sidecars=True) as operations:
        await operations.install()
        await operations.close_links()
        await operations.expect_recovery()
