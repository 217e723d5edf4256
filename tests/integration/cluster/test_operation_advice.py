"""Each cure that a health issue or `palaver doctor` names for missing voters leads to a healthy cluster.

Commands run in the pods of the Helm chart, exactly as printed. Clients hold leases, locks and bans meanwhile.
"""

import re
from pathlib import Path

import pytest

from harness.deployment.chart import needs_go
from harness.deployment.stateful_set import Layout, StatefulSet
from harness.histories.operations import Operations, operate
from harness.networks.host_network import needs_hosts
from harness.services.nats import needs_nats
from harness.suite.waiting import wait_until

pytestmark = [
    needs_hosts(),
    needs_go,
    needs_nats,
    pytest.mark.default_timeouts,
    pytest.mark.soak,
    pytest.mark.timeout(900),
]

VARIANTS = [Layout(3, "refuse"), Layout(3, "serve", workers=2), Layout(3, "serve", over_nats=True)]


async def run_in_pod(cluster: StatefulSet, name: str, command: str, *, may_fail: bool = False) -> str:
    result = await cluster.exec(cluster.pods[name], "sh", "-c", command)
    cluster.log(f"{name}$ {command}\n{result.stdout.rstrip()}")
    assert may_fail or result.returncode == 0, result.stdout
    return result.stdout


async def ask_doctor(cluster: StatefulSet, name: str) -> str:
    return " ".join((await run_in_pod(cluster, name, "palaver doctor", may_fail=True)).split())


async def wait_for_advice(cluster: StatefulSet, name: str, cure: str) -> str:
    """Wait until a pod's issue about the majority names a cure, which the doctor must repeat. Return the message."""
    kind = "parted" if cluster.layout.partition == "refuse" else "majority"
    issues: dict[str, str] = {}

    async def names_cure() -> bool:
        nonlocal issues
        issues = await cluster.issues(name)
        return cure in issues.get(kind, "")

    await wait_until(names_cure, lambda: f"`{kind}` advises to {cure}: {issues}", pause=0.5)
    assert cure in await ask_doctor(cluster, name)
    return (await cluster.issues(name))[kind]


async def run_advised_command(cluster: StatefulSet, name: str) -> None:
    (command,) = re.findall(r"`(palaver [^`]+)`", await wait_for_advice(cluster, name, "force-leave"))
    await run_in_pod(cluster, name, command)


async def expect_cured(operations: Operations) -> None:
    """Check that the cluster works, that no pod reports a lost majority, and that `palaver members` shows the voters."""
    cluster = operations.cluster
    await operations.expect_recovery()
    name, pod = next(iter(cluster.pods.items()))
    table = await run_in_pod(cluster, name, "palaver members")
    view = await cluster.get(pod, "/v1/cluster")
    votes = re.findall(r"^\s*(\w+-\d+).* (leader|voter)\b", table, re.MULTILINE)
    assert sorted(votes) == sorted(
        (voter, "leader" if voter == view["leader"] else "voter") for voter in view["voters"]
    ), table
    assert "missing voters" not in table
    assert not re.search("no majority|not vote", await ask_doctor(cluster, name))


@pytest.mark.parametrize("layout", VARIANTS, ids=str)
async def test_repairing_the_network_or_starting_the_missing_pods_restores_the_majority(
    tmp_path: Path, layout: Layout
) -> None:
    async with operate(tmp_path, layout) as operations:
        cluster, (first, *others) = operations.cluster, operations.names
        await operations.install()
        await cluster.partition([first])
        await wait_for_advice(cluster, first, "repair the network")
        await cluster.repair_network()
        await expect_cured(operations)

        await operations.stop(*others)
        advice = await wait_for_advice(cluster, first, "start the missing")
        await operations.start(*(name for name in others if name in advice))
        await expect_cured(operations)
        assert sorted(cluster.pods) == operations.names


@pytest.mark.parametrize("layout", [*VARIANTS, Layout(2), Layout(5)], ids=str)
async def test_advised_command_restores_the_majority_after_machines_are_lost_for_good(
    tmp_path: Path, layout: Layout
) -> None:
    async with operate(tmp_path, layout) as operations:
        cluster = operations.cluster
        await operations.install()
        leader = await cluster.leader()
        lost = [leader, *(name for name in operations.names if name != leader)][: (layout.machines + 1) // 2]
        for name in lost:
            await cluster.kill(name, is_power_loss=True)
            operations.erase_disk(name)
        await run_advised_command(cluster, min(cluster.pods))
        await operations.clients.expect_leases()
        await operations.start(*lost)
        await expect_cured(operations)


@pytest.mark.parametrize("layout", VARIANTS, ids=str)
async def test_advised_command_restores_the_majority_after_a_night_at_zero_replicas(
    tmp_path: Path, layout: Layout
) -> None:
    async with operate(tmp_path, layout) as operations:
        first, *others = operations.names
        await operations.install()
        await operations.stop(first)
        await operations.spend_night_at_zero_replicas()
        await operations.start(first)
        members = await operations.cluster.get(operations.cluster.pods[first], "/v1/cluster/members")
        assert not any(member["name"].startswith(tuple(others)) for member in members["members"]), members
        await run_advised_command(operations.cluster, first)
        await expect_cured(operations)

        await operations.start(*others)
        await expect_cured(operations)


async def test_advised_command_restores_a_blue_release_whose_votes_have_passed_to_green(tmp_path: Path) -> None:
    async with operate(tmp_path, Layout(3, "refuse")) as operations:
        blue, green = operations.names, ["green-0", "green-1", "green-2"]
        await operations.install()
        await operations.start(*green)
        await operations.expect_recovery()
        await operations.stop(*blue)
        await operations.clients.expect_leases()
        await operations.wait_until_healthy()
        await operations.stop(*green)
        await operations.start(*blue)
        await run_advised_command(operations.cluster, blue[0])
        await expect_cured(operations)


async def test_only_voter_of_two_machines_runs_alone_after_the_advised_restart(tmp_path: Path) -> None:
    async with operate(tmp_path, Layout(2, "refuse")) as operations:
        cluster, (first, last) = operations.cluster, operations.names
        await operations.install()
        await operations.stop(first)
        await operations.stop(last)
        await operations.start(last)
        await wait_for_advice(cluster, last, "start the other nodes")
        await operations.start(first)
        await expect_cured(operations)

        await operations.stop(first)
        await operations.stop(last)
        await operations.start(last)
        await wait_for_advice(cluster, last, "restart this node with cluster.expected_machines = 1")
        cluster.render(1)
        await operations.stop(last)
        await operations.start(last)
        await expect_cured(operations)


async def test_pod_that_has_left_joins_again_after_the_advised_restart(tmp_path: Path) -> None:
    async with operate(tmp_path, Layout(3, "refuse")) as operations:
        name = operations.names[0]
        await operations.install()
        await run_in_pod(operations.cluster, name, "palaver leave")
        await wait_for_advice(operations.cluster, name, "restart")
        await operations.stop(name)
        await operations.start(name)
        await expect_cured(operations)


async def test_third_machine_that_the_doctor_advises_lets_leases_survive_the_leader(tmp_path: Path) -> None:
    async with operate(tmp_path, Layout(2)) as operations:
        cluster, name = operations.cluster, operations.names[0]
        await operations.install()
        assert "add a machine, which may have cluster.weight = 0" in await ask_doctor(cluster, name)
        cluster.variables["PALAVER_CLUSTER__WEIGHT"] = "0"
        await operations.add()
        del cluster.variables["PALAVER_CLUSTER__WEIGHT"]
        await expect_cured(operations)
        assert "add a machine" not in await ask_doctor(cluster, name)
        await operations.kill_leader()
        await operations.expect_recovery()


@pytest.mark.parametrize("cure", ["start", "replace", "lower"])
async def test_each_cure_for_a_missing_voter_ends_its_health_issue(tmp_path: Path, cure: str) -> None:
    async with operate(tmp_path, Layout(3)) as operations:
        cluster, (*remaining, missing) = operations.cluster, operations.names
        await operations.install()
        await operations.stop(missing)
        await operations.clients.expect_leases()
        advice = f"start the missing ones (unreachable: {missing}); replace a machine that is gone, or lower cluster.expected"
        await operations.expect_issue(remaining[0], "voters", advice)
        assert advice in await ask_doctor(cluster, remaining[0])
        assert f"missing voters: {missing}" in await run_in_pod(cluster, remaining[0], "palaver members")
        if cure == "lower":
            cluster.render(len(remaining))
            for name in remaining:
                await operations.stop(name)
                await operations.start(name)
        else:
            await operations.start(missing if cure == "start" else operations.spare)
        await expect_cured(operations)
