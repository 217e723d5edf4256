"""SharedMap with real sockets and default options: its traffic, a partition of 100 members, and a member of the last release."""

import secrets
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from harness.networks.host_network import HostNetwork, needs_hosts
from harness.releases.earlier_release import LAST_RELEASE, earlier_python, missing_history
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until
from palaver.core import BlockingCluster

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

pytestmark = pytest.mark.timeout(1_800)  # a test may have to build the earlier release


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
