"""SharedMap with real sockets and default options: its traffic, crashes, bad networks, and members of the last release."""

import secrets
import signal
import subprocess
import sys
import time
from ast import literal_eval
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import Any

import pytest

from harness.networks.host_network import HostNetwork, needs_hosts
from harness.releases.earlier_release import LAST_RELEASE, earlier_python, missing_history
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until
from palaver.core import BlockingCluster, CapacityError, SharedMap

KEYS_AND_REFUSALS = "sorted(shared), cluster.driver.counters()['refused']"
EARLIER_MEMBER = """
from palaver.core import BlockingCluster

events, requests = [], []
with BlockingCluster(on_event=events.append, on_request=lambda _, payload: requests.append(payload) or b"") as cluster:
    print(cluster.address, flush=True)
    input()
    counters = cluster.driver.counters()
assert counters["refused"] == 0 and counters["received_bytes"] < 500_000, counters
assert requests == [b"request"], requests
assert [event.payload for event in events if hasattr(event, "payload")] == [b"broadcast"], events
assert not {"BroadcastsLost", "Refused"} & {type(event).__name__ for event in events}, events
"""
HOLDER = """
import sys
from palaver.core import BlockingCluster

with BlockingCluster(seeds=sys.argv[1:]) as cluster:
    shared = cluster.shared_map(None)
    for line in sys.stdin:
        print(repr(eval(line)), flush=True)
"""

pytestmark = pytest.mark.timeout(1_800)  # a test may have to build the earlier release


class Holder:
    """Process that holds the map as `shared`, and is killed when `stack` ends."""

    def __init__(self, stack: ExitStack, seed: BlockingCluster, python: str = sys.executable) -> None:
        command = [python, "-I", "-c", HOLDER, seed.address]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        stack.enter_context(self.process)
        stack.callback(self.process.kill)

    def evaluate(self, expression: str) -> Any:
        assert self.process.stdout is not None
        print(expression, file=self.process.stdin, flush=True)
        return literal_eval(self.process.stdout.readline())


def write_a_megabyte(member: BlockingCluster) -> None:
    shared = member.shared_map(TIMEOUT_SECONDS)
    for key in range(10_000):
        shared.set(f"{key:010}", bytes(90))
    assert member.flush(TIMEOUT_SECONDS) == []


def test_a_member_of_the_last_release_is_the_seed_of_holders_and_sees_nothing_of_their_map() -> None:
    if reason := missing_history():
        pytest.skip(reason)
    command = [str(earlier_python(LAST_RELEASE)), "-I", "-c", EARLIER_MEMBER]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as earlier:
        assert earlier.stdout is not None
        seeds = [earlier.stdout.readline().strip()]
        with BlockingCluster(seeds=seeds, join_timeout=None) as ada:
            (seed,) = ada.peers()
            with BlockingCluster(seeds=seeds) as ben:
                shared = ben.shared_map(TIMEOUT_SECONDS)
                write_a_megabyte(ada)
                assert len(shared) == 10_000
            ada.broadcast(b"broadcast")
            ada.request(seed.node_id, b"request", timeout=TIMEOUT_SECONDS)
        earlier.communicate("\n")
    assert earlier.returncode == 0


def test_a_holder_of_the_last_release_sees_entries_that_end_as_deleted_and_can_replace_them() -> None:
    if reason := missing_history():
        pytest.skip(reason)
    with BlockingCluster() as ada, ExitStack() as stack:
        shared = ada.shared_map(TIMEOUT_SECONDS)
        earlier = Holder(stack, ada, str(earlier_python(LAST_RELEASE)))
        earlier.evaluate("[shared.set(key, b'old') for key in ('kept', 'ephemeral', 'brief')], cluster.flush(60)")
        shared.set("timed", b"new", ttl=3_600)
        with BlockingCluster(seeds=[ada.address]) as ben:
            own = ben.shared_map(TIMEOUT_SECONDS)
            assert own.keys() == {"kept", "ephemeral", "brief", "timed"}
            own.set("ephemeral", b"new", ephemeral=True)
            own.set("replaced", b"new", ephemeral=True)
            own.set("brief", b"new", ttl=0.05)
            assert ben.flush(TIMEOUT_SECONDS) == []
            poll_until(lambda: earlier.evaluate("list(shared)") == ["kept"])
            earlier.evaluate("shared.set('replaced', b'later'), cluster.flush(60)")
            assert shared["ephemeral"] == b"new"
        poll_until(lambda: shared == {"kept": b"old", "timed": b"new", "replaced": b"later"})
        poll_until(lambda: earlier.evaluate(KEYS_AND_REFUSALS) == (["kept", "replaced"], 0))


@pytest.mark.soak
@pytest.mark.default_timeouts
def test_entries_that_end_cause_no_repairs_with_a_holder_of_the_last_release() -> None:
    def count_streams_in_ten_seconds() -> int:
        before = member.driver.counters()
        poll_until(lambda: member.driver.counters()["probes"] >= before["probes"] + 10)
        return int(member.driver.counters()["streams"] - before["streams"])

    if reason := missing_history():
        pytest.skip(reason)
    with BlockingCluster() as member, ExitStack() as stack:
        shared = member.shared_map(TIMEOUT_SECONDS)
        earlier = Holder(stack, member, str(earlier_python(LAST_RELEASE)))
        assert earlier.evaluate("len(shared)") == 0
        for key in range(1_000):
            shared.set(f"ephemeral/{key}", b"", ephemeral=True)
        for key in range(150_000):  # more than the tombstones that a map keeps
            poll_until(partial(try_to_set_briefly, shared, f"brief/{key}"))
        poll_until(lambda: count_streams_in_ten_seconds() == 0, seconds=120)
        assert len(shared) == 1_000
        poll_until(lambda: earlier.evaluate(KEYS_AND_REFUSALS) == ([], 0))


def try_to_set_briefly(shared: SharedMap, key: str) -> bool:
    with suppress(CapacityError):
        shared.set(key, b"", ttl=1)
        return True
    return False


@pytest.mark.soak
@pytest.mark.default_timeouts
def test_a_registry_lists_only_the_living_after_ten_crashes_and_a_paused_writer_returns() -> None:
    with BlockingCluster() as member, ExitStack() as stack:
        shared = member.shared_map(TIMEOUT_SECONDS)
        paused, *crashed = workers = [Holder(stack, member) for _ in range(11)]
        for index, worker in enumerate(workers):
            worker.evaluate(f"shared.set('service/{index}', b'', ephemeral=True), shared.set('brief', b'', ttl=5)")
        poll_until(lambda: len(shared.keys("service/")) == 11)
        for worker in crashed:
            worker.process.kill()
        killed_at = time.monotonic()
        poll_until(lambda: shared.keys("service/") == {"service/0"})
        print(f"only the living after {time.monotonic() - killed_at:.1f} s")
        paused.process.send_signal(signal.SIGSTOP)
        poll_until(lambda: not shared)
        assert Holder(stack, member).evaluate("list(shared)") == []
        paused.process.send_signal(signal.SIGCONT)
        poll_until(lambda: list(shared) == paused.evaluate("list(shared)") == ["service/0"])


@needs_hosts()
@pytest.mark.soak
@pytest.mark.default_timeouts
@pytest.mark.shaped_link
@pytest.mark.parametrize("queue_ms", [100, 3_000])
def test_each_copy_over_a_narrow_line_is_whole(queue_ms: int) -> None:
    secret = secrets.token_hex(32)
    with closing(HostNetwork()) as network, ExitStack() as stack:
        network.add(1)
        network.add_shaped(2).shape(kbit=500, queue_ms=queue_ms)
        with network.inside(1):
            holder = stack.enter_context(BlockingCluster(f"{network.address(1)}:0", secret=secret))
        for key in range(250):
            holder.shared_map().set(str(key), secrets.token_bytes(1_000))
        for _ in range(6):
            began = time.monotonic()
            with (
                network.inside(2),
                BlockingCluster(f"{network.address(2)}:0", seeds=[holder.address], secret=secret) as member,
            ):
                assert member.shared_map(timeout=30) == holder.shared_map()
                print(f"loaded after {time.monotonic() - began:.1f} s")


@pytest.mark.soak
@pytest.mark.default_timeouts
def test_a_join_moves_one_copy_of_a_megabyte_and_a_departure_only_hashes() -> None:
    def sent_bytes() -> float:
        """Return the bytes of all members so far, after two further comparisons of each."""
        probes = first.driver.counters()["probes"]
        poll_until(lambda: first.driver.counters()["probes"] > probes + 4)
        return sum(driver.counters()[name] for driver in drivers for name in ("sent_bytes", "stream_bytes"))

    def join() -> BlockingCluster:
        member = stack.enter_context(BlockingCluster(seeds=[first.address]))
        drivers.append(member.driver)
        assert member.shared_map() == first.shared_map()
        return member

    with BlockingCluster() as first, ExitStack() as stack:
        drivers = [first.driver]
        writer, *_ = [join() for _ in range(7)]
        write_a_megabyte(writer)
        before = sent_bytes()
        join()
        joined = sent_bytes()
        assert writer.leave()
        left = sent_bytes()
    print(f"join: {joined - before:,} bytes, departure: {left - joined:,} bytes")
    assert joined - before < 2e6 and left - joined < 1e5


@needs_hosts()
@pytest.mark.soak
@pytest.mark.default_timeouts
def test_maps_of_a_hundred_members_are_equal_after_a_partition() -> None:
    secret, members = secrets.token_hex(32), list[BlockingCluster]()
    with closing(HostNetwork()) as network, ThreadPoolExecutor(100) as threads, ExitStack() as stack:
        stack.callback(lambda: list(threads.map(BlockingCluster.leave, members)))
        for host in (1, 2):
            network.add(host)
            with network.inside(host):  # a member's threads inherit the namespace
                for _ in range(50):
                    seeds = [member.address for member in members[:1]]
                    members.append(BlockingCluster(f"{network.address(host)}:0", seeds=seeds, secret=secret))
                    members[-1].shared_map(TIMEOUT_SECONDS).set(f"old {len(members) - 1}", b"")
        maps = [member.shared_map() for member in members]
        poll_until(lambda: all(len(shared) == 100 for shared in maps))
        network.partition([1], [2])
        for index, shared in enumerate(maps):
            shared.delete(f"old {index}")
            shared.set(f"new {index}", b"")
        poll_until(lambda: all(len(member.peers()) == 49 for member in members), seconds=120)
        assert maps[0] != maps[-1]
        network.remove_faults()
        began, cpu, expected = time.monotonic(), time.process_time(), {f"new {index}": b"" for index in range(100)}
        poll_until(lambda: all(shared == expected for shared in maps), pause=0.1)
        print(f"equal after {time.monotonic() - began:.1f} s, and {time.process_time() - cpu:.1f} s of CPU time")
