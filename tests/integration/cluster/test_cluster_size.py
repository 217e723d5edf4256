"""Two machines with `rooms.partition = "refuse"` get a warning, and three that start or restart get none."""

import pytest

from harness.processes.formation import wait_until_formed
from harness.processes.node import running_node
from harness.processes.settings import node_settings
from harness.suite.waiting import wait_until
from integration.cluster.test_joining import parts
from palaver.node import cluster_size
from palaver.node.cluster_size import ClusterSize
from palaver.settings.remarks import TWO_MACHINES_REFUSE, remarks


@pytest.mark.parametrize(
    ("machines", "partition", "warns"),
    [(2, "refuse", True), (2, "serve", False), (3, "refuse", False), (0, "refuse", False)],
)
def test_two_expected_machines_with_refuse_get_a_warning_at_the_start(
    machines: int, partition: str, warns: bool
) -> None:
    settings = node_settings(**parts("a", expected_machines=machines), rooms={"partition": partition})
    assert (TWO_MACHINES_REFUSE in remarks(settings, {})) == warns


@pytest.mark.parametrize(
    ("history", "misses_machine", "warns_at"),
    [
        pytest.param({0: 1, 100: 2, 129: 2, 130: 2}, False, [130], id="two"),
        pytest.param({0: 1, 1_000: 1}, False, [], id="one"),
        pytest.param({0: 2, 29: 2, 30: 3, 1_000: 3}, False, [], id="three start"),
        pytest.param({0: 2, 599: 2, 600: 2}, True, [600], id="a third is known"),
        pytest.param({0: 3, 1: 2, 500: 3, 501: 2, 1_000: 2, 1_001: 3}, False, [], id="three restart"),
        pytest.param({0: 3, 1: 2, 601: 2}, False, [601], id="three shrink"),
    ],
)
def test_cluster_counts_as_two_machines_only_after_a_third_has_had_its_time(
    history: dict[int, int], misses_machine: bool, warns_at: list[int]
) -> None:
    size = ClusterSize()
    times = [now for now, count in history.items() if size.stays_at_two(count, misses_machine=misses_machine, now=now)]
    assert times == warns_at


async def test_both_nodes_warn_once_they_have_formed_a_cluster_of_two(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(cluster_size, "STARTUP_SECONDS", 0)
    monkeypatch.setattr(cluster_size, "CHECK_SECONDS", 0.01)
    rooms = {"partition": "refuse"}
    async with running_node(**parts("a"), rooms=rooms) as a:
        assert TWO_MACHINES_REFUSE not in caplog.messages
        async with running_node(**parts("b", seeds=[a.node.cluster.address]), rooms=rooms) as b:
            await wait_until_formed(a.node, b.node)
            await wait_until(lambda: caplog.messages.count(TWO_MACHINES_REFUSE) == 2)
