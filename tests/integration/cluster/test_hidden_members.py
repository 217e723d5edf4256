"""Members and nodes in real processes that fail repeatedly, or that the others cannot reach. All timeouts are the defaults."""

import json
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from harness.clients.operator import ADMIN_TOKEN, metrics
from harness.networks.host_network import HostNetwork, needs_hosts
from harness.processes import shard_owner
from harness.processes.cluster import process_cluster
from harness.processes.command import palaver, run
from harness.suite.waiting import poll_until

PORT = 7946
"""Port of each member. Every host is a network namespace of its own."""
RECOVERY_SECONDS = 15.0
"""Time within which a member that is not flapping owns keys again. Its hold time is 3 s, and the longest one is a minute."""

pytestmark = [needs_hosts(), pytest.mark.soak, pytest.mark.default_timeouts, pytest.mark.timeout(400)]


class Owner:
    """Process with harness/processes/shard_owner.py, and all that the process has reported."""

    def __init__(self, command: list[str]) -> None:
        self.keys: list[str] = []
        self.events: list[str] = []
        self.moves = 0
        self._process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self._reader = threading.Thread(target=self._read)
        self._reader.start()

    def _read(self) -> None:
        for report in map(json.loads, self._process.stdout or ()):
            if "event" in report:
                self.events.append(report["event"])
            else:
                self.keys = report["keys"]
                self.moves += 1

    def kill(self) -> None:
        with self._process:
            self._process.kill()
            self._reader.join()


class Service:
    """Members on the hosts from 1 on, each with a state directory."""

    def __init__(self, stack: ExitStack, directory: Path) -> None:
        self._stack, self._directory = stack, directory
        self.network = stack.enter_context(closing(HostNetwork()))
        self.owners: dict[int, Owner] = {}

    def form(self, size: int) -> None:
        for host in range(1, size + 1):
            self.network.add(host)
        for host in range(1, size + 1):
            self.start(host)
        self.await_owners(*self.owners)

    def start(self, host: int) -> None:
        bind, seed = (f"{self.network.address(at)}:{PORT}" for at in (host, 2))
        program = sys.executable, "-P", shard_owner.__file__, bind, str(self._directory / str(host)), seed
        self.owners[host] = Owner([*self.network.command(host), *program])
        self._stack.callback(self.owners[host].kill)

    def keys_of(self, *hosts: int) -> list[str]:
        return sorted(key for host in hosts for key in self.owners[host].keys)

    def await_owners(self, *hosts: int, seconds: float = 60.0) -> None:
        """Wait until each key has exactly one owner, and exactly these hosts own keys."""

        def is_divided() -> bool:
            owning = {host for host, owner in self.owners.items() if owner.keys}
            return owning == {*hosts} and self.keys_of(*hosts) == sorted(shard_owner.KEYS)

        poll_until(is_divided, lambda: str({host: len(self.keys_of(host)) for host in self.owners}), seconds=seconds)

    def fail_first(self, *, crashes: bool) -> None:
        """Kill or cut off the first member until the others have its keys, and bring the member back."""
        others = [*self.owners][1:]
        if crashes:
            self.owners[1].kill()
        else:
            self.network.isolate(1, *others)
        # The others already have the keys of a hidden member, so only time shows that they have noticed.
        noticed_at = time.monotonic() + 5.0
        poll_until(lambda: time.monotonic() > noticed_at and self.keys_of(*others) == sorted(shard_owner.KEYS))
        if crashes:
            self.start(1)
        else:
            self.network.remove_faults()


@pytest.fixture
def service(tmp_path: Path) -> Iterator[Service]:
    with ExitStack() as stack:
        yield Service(stack, tmp_path)


@pytest.mark.parametrize("crashes", [False, True])
def test_keys_have_one_owner_seconds_after_each_failure_and_stay_away_from_a_flapping_member(
    service: Service, crashes: bool
) -> None:
    service.form(4)
    for _ in range(2):
        service.fail_first(crashes=crashes)
        poll_until(lambda: service.owners[1].events[-1:] == ["Hidden"], seconds=RECOVERY_SECONDS)
        service.await_owners(1, 2, 3, 4, seconds=RECOVERY_SECONDS)
        poll_until(lambda: service.owners[1].events[-1] == "Unhidden")
    moves = []
    for _ in range(4):
        service.fail_first(crashes=crashes)
        returned_at = time.monotonic() + 5.0
        poll_until(lambda at=returned_at: time.monotonic() > at and service.owners[1].events[-1:] == ["Hidden"])
        moves.append([service.owners[host].moves for host in (2, 3, 4)])
    service.await_owners(2, 3, 4, seconds=1.0)
    assert moves[1] == moves[-1]
    service.await_owners(1, 2, 3, 4, seconds=60 + RECOVERY_SECONDS)


FAULTS: dict[str, Callable[[HostNetwork], None]] = {
    "one of six": lambda network: network.isolate(1, 3, 4, 5, 6, 7),
    "one way": lambda network: network.drop_between({(1, other): 1.0 for other in range(2, 8)}),
    "loss": lambda network: network.drop_between({way: 0.4 for at in range(2, 8) for way in ((1, at), (at, 1))}),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_member_that_the_others_cannot_reach_gives_up_its_keys(service: Service, fault: str) -> None:
    service.form(7)
    FAULTS[fault](service.network)
    service.await_owners(2, 3, 4, 5, 6, 7, seconds=240)
    assert "Hidden" in service.owners[1].events
    service.network.remove_faults()
    service.await_owners(*service.owners, seconds=90)


def test_reports_tell_a_hidden_node_from_one_that_is_gone(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "abc") as cluster:
        node, other = cluster.nodes["c"], cluster.nodes["a"]
        for failure in range(5):
            node.process.kill()
            node.process.wait()
            poll_until(lambda: other.view()["unreachable"] and "hidden" not in other.view())
            node = cluster.start("c", forms=False)
            if failure < 2:
                poll_until(lambda: other.statuses()["c"] == "alive", seconds=RECOVERY_SECONDS)
            else:
                poll_until(lambda: "hidden" in other.view())
        assert other.view()["hidden"] == node.view()["hidden"] == other.view()["unreachable"] == [node.node_id]
        assert node.view()["unreachable"] == []
        assert node.running.logged("the other members show this node as unreachable")
        for asked, gauge, finding in ((node, "is_hidden", "list this node"), (other, "hidden", "hidden until stable")):
            options = "--url", asked.http, "--admin-token", ADMIN_TOKEN
            listed = {member["name"]: (member["status"], member.get("hidden")) for member in asked.members()}
            assert listed == {"a": ("alive", None), "b": ("alive", None), "c": ("unreachable", True)}
            poll_until(lambda url=asked.http, name=f"palaver_cluster_{gauge}": metrics(url)[name] == 1)
            assert "hidden" in palaver("members", *options)
            assert finding in palaver("reachability", *options, code=1)
            assert finding in run("doctor", "--state-dir", str(tmp_path / asked.name / "state")).stdout
        poll_until(lambda: {*node.statuses().values(), *other.statuses().values()} == {"alive"}, seconds=90)
        assert [event["kind"] for event in node.events() if "hidden" in event["kind"]] == ["hidden", "unhidden"]
