"""SharedMap on loopback. rust/lab/sim/tests/integration/shared_map.rs has the faults of networks and clocks."""

import asyncio
import copy
import subprocess
import sys
import tracemalloc
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack
from functools import partial
from typing import Any

import pytest

from harness.networks.ports import free_port
from harness.programs.manual import code_blocks
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.core import (
    ArgumentError,
    AsyncCluster,
    BlockingCluster,
    CapacityError,
    KeyManager,
    SharedMap,
    StoppedError,
)
from palaver.core._native import MapReplica

Join = Callable[..., Awaitable[tuple[AsyncCluster, SharedMap]]]
LARGEST = bytes(64 << 10)
FORKING_PROGRAM = """
import os, sys
from palaver.core import BlockingCluster, StoppedError

cluster = BlockingCluster(seeds=[BlockingCluster().address])
inherited = cluster.shared_map(None)
inherited.set("parent", b"1")
if os.fork() == 0:
    try:
        inherited.get("parent")
    except StoppedError:
        cluster.shared_map(None).set("child", cluster.shared_map()["parent"])
    sys.exit()
assert os.wait()[1] == 0 and inherited["child"] == b"1"
"""

pytestmark = pytest.mark.timeout(120)


@pytest.fixture
async def join() -> AsyncIterator[Join]:
    """Yield a function that starts a member and opens its map."""
    async with AsyncExitStack() as stack:

        async def start(*seeds: AsyncCluster, **options: Any) -> tuple[AsyncCluster, SharedMap]:
            member = await stack.enter_async_context(AsyncCluster(seeds=[seed.address for seed in seeds], **options))
            return member, await member.shared_map(TIMEOUT_SECONDS)

        yield start


def test_the_first_program_of_the_manual_prints_its_entry(
    capsys: pytest.CaptureFixture[str], caplog: pytest.LogCaptureFixture
) -> None:
    exec(code_blocks("docs/shared-map.md", "python")[0], {})
    assert capsys.readouterr().out == "colour b'green'\n"
    assert "WARNING" not in caplog.text


async def test_a_new_member_reads_the_whole_map_at_once_and_flush_delivers_its_writes(join: Join) -> None:
    ada, first = await join()
    entries = {"": b"", "ä" * 512: LARGEST, "gone": b"soon"}
    for key, value in entries.items():
        first.set(key, memoryview(value))
    ben, second = await join(ada)
    assert second == entries and await ben.shared_map() is second
    second.delete("gone")
    second.delete("never set")
    assert await ben.flush(TIMEOUT_SECONDS) == []
    assert (first.get("gone"), sorted(first), sorted(first.values())) == (None, ["", "ä" * 512], [b"", LARGEST])


@pytest.mark.slow
async def test_a_restarted_writer_finds_and_replaces_its_last_write(join: Join) -> None:
    ada, shared = await join()
    writer = AsyncCluster(seeds=[ada.address], keys=KeyManager())
    for start in (1, 2):
        async with writer:
            own = await writer.shared_map(TIMEOUT_SECONDS)
            own.set("starts", own.get("starts", b"") + b"x")
        assert shared["starts"] == own["starts"] == b"x" * start
        with pytest.raises(StoppedError):
            own.set("starts", b"too late")


async def test_a_member_gets_no_entries_until_it_opens_the_map(join: Join) -> None:
    async with AsyncCluster() as seed:
        ada, first = await join(seed)
        first.set("key", LARGEST)
        _, second = await join(seed)
        assert second == first and await ada.flush(TIMEOUT_SECONDS) == []
        assert seed.driver.counters()["received_bytes"] < len(LARGEST)
        assert await seed.shared_map(TIMEOUT_SECONDS) == first


async def test_a_member_that_has_not_joined_gets_an_error_instead_of_an_empty_map() -> None:
    async with AsyncCluster(seeds=[f"127.0.0.1:{free_port()}"], join_timeout=0) as member:
        with pytest.raises(TimeoutError, match="no seed has answered"):
            await member.shared_map(0.05)
        opening = asyncio.create_task(member.shared_map(None))
    with pytest.raises(StoppedError):
        await opening


@pytest.mark.soak
async def test_the_loss_of_the_last_holder_during_a_copy_raises_until_a_part_is_accepted(join: Join) -> None:
    ada, first = await join()
    for key in range(255):
        first.set(str(key), LARGEST)
    async with AsyncCluster(seeds=[ada.address]) as ben:
        replica = MapReplica(ben.driver)
        while not len(replica):  # any pause could outlast the copy
            pass
        ada.driver.close()
        with pytest.raises(TimeoutError, match="has not been loaded"):
            await ben.shared_map(8, accept_partial=True)
        for _ in range(2):
            with pytest.raises(TimeoutError, match=r"incomplete.*accept_partial"):
                await ben.shared_map(None)
        shared = await ben.shared_map(accept_partial=True)
        assert 0 < len(shared) < 255 and await ben.shared_map() is shared


async def test_reads_of_a_prefix_equal_those_of_a_filtered_dict(join: Join) -> None:
    _, shared = await join()
    keys = ["", "a", "a/", "a/1", "a/ä", "a0", "b", "a\ud7ff", "a\ue000", "a\U0010ffff", "a\U0010ffffz", "\U0010ffff"]
    for key in [*keys, "a/deleted"]:
        shared.set(key, key.encode())
    shared.delete("a/deleted")
    for prefix in [*keys, "missing"]:
        expected = {key: key.encode() for key in keys if key.startswith(prefix)}
        assert shared.items(prefix) == expected.items() and shared.keys(prefix=prefix) == expected.keys()
        assert [key for key in keys if key in shared.keys(prefix)] == list(expected)
        assert sorted(shared.values(prefix)) == sorted(expected.values())
        assert len(shared.values(prefix)) == len(expected) and (b"b" in shared.values(prefix)) == ("b" in expected)
    view, values = shared.keys("b"), shared.values("b")
    shared.set("b2", b"")
    assert (view - {"b"}, list(values)) == ({"b2"}, [b"b"])
    assert (shared.get("", b"default"), shared.get("missing", b"default")) == (b"", b"default")


async def test_reading_keys_copies_no_value(join: Join) -> None:
    _, shared = await join()
    shared.set("key", LARGEST)
    tracemalloc.start()
    try:
        assert "key" in shared and list(shared) == list(shared.keys("k")) == ["key"] and not shared.items("other")
        assert tracemalloc.get_traced_memory()[1] < len(LARGEST)
    finally:
        tracemalloc.stop()


async def test_a_reader_of_a_prefix_sees_entries_end_with_their_writer_and_expire(join: Join) -> None:
    ada, first = await join()
    ben, second = await join(ada)
    second.set("other", b"")
    second.set("service/ben", b"up", ephemeral=True)
    assert await ben.flush(TIMEOUT_SECONDS) == []
    changes = first.changes("service/")
    assert await anext(changes) == ("service/ben", b"up")
    second.set("other", b"changed")
    assert await ben.leave()
    assert await anext(changes) == ("service/ben", None)
    first.set("service/brief", b"1", ttl=TIMEOUT_SECONDS)
    assert await anext(changes) == ("service/brief", b"1")
    first.set("service/brief", b"1", ttl=0.05)
    assert await anext(changes) == ("service/brief", None)
    assert first == {"other": b"changed"}


async def test_an_entry_expires_in_the_copy_of_a_member_that_has_stopped(join: Join) -> None:
    member, shared = await join()
    shared.set("key", b"", ttl=0.05)
    member.driver.close()
    await wait_until(lambda: not shared)


async def test_the_last_holder_loses_nothing_if_all_entries_are_ephemeral(join: Join) -> None:
    ada, first = await join()
    ben, _ = await join(ada)
    first.set("ada", b"", ephemeral=True)
    assert await ben.leave() and await ada.leave()


async def test_a_waiting_reader_gets_own_and_remote_changes_also_after_a_cancelled_wait(join: Join) -> None:
    ada, first = await join()
    ben, second = await join(ada)
    changes = first.changes()
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(anext(changes), 0.01)
    with pytest.raises(TypeError, match="async for"):
        next(changes)
    asyncio.get_running_loop().call_soon(first.set, "key", b"own")
    assert await anext(changes) == ("key", b"own")
    second.delete("key")
    assert await anext(changes) == ("key", None)
    await ben.leave()
    ada.driver.close()
    with pytest.raises(StoppedError, match="closed"):
        await anext(changes)


async def test_a_slow_reader_gets_only_the_latest_change_of_each_key(join: Join) -> None:
    member, shared = await join()
    shared.set("old", b"1")
    shared.set("same", b"1")
    changes, unread = shared.changes(), shared.changes()
    assert {await anext(changes), await anext(changes)} == shared.items()
    for number in range(1_000):
        shared.set("count", b"%d" % number)
        shared.set(f"brief {number}", b"")
        shared.delete(f"brief {number}")
    shared.set("same", b"1")
    shared.delete("old")
    await member.leave()
    assert [change async for change in changes] == [("count", b"999"), ("old", None)]
    assert [change async for change in unread] == [("same", b"1"), ("count", b"999")]


@pytest.mark.parametrize(("count", "value_bytes"), [(256, 65_531), pytest.param(65_536, 0, marks=pytest.mark.slow)])
async def test_a_full_map_refuses_only_growth(join: Join, count: int, value_bytes: int) -> None:
    _, shared = await join()
    for key in range(count):
        shared.set(f"{key:05}", bytes(value_bytes))
    with pytest.raises(CapacityError, match=r"shared map.* is full"):
        shared.set("more", b"")
    shared.set("00000", b"x" * value_bytes)
    shared.delete("00001")
    shared.set("more", b"")
    assert len(shared) == count


@pytest.mark.soak
async def test_a_merge_of_five_full_maps_is_logged(join: Join, caplog: pytest.LogCaptureFixture) -> None:
    members = [await join() for _ in range(5)]
    for member, shared in members:
        for key in range(255):
            shared.set(f"{member.node_id} {key}", LARGEST)
    for member, _ in members[1:]:
        member.driver.join([members[0][0].address])
    await wait_until(lambda: "its copies differ" in caplog.text)


async def test_wrong_uses_of_the_map_name_their_cause_and_change_nothing(join: Join) -> None:
    member, shared = await join()
    calls: list[tuple[Any, tuple[object, ...], type[Exception], str]] = [
        (shared.set, ("k" * 1_025, b""), ArgumentError, "a key must have at most 1024"),
        (shared.set, ("key", LARGEST + b"x"), ArgumentError, "a value must have at most 65536"),
        (shared.set, ("key", None), TypeError, "must be bytes"),
        (partial(shared.set, ttl=0), ("key", b""), ArgumentError, "ttl"),
        (partial(shared.set, ttl=float("nan")), ("key", b""), ArgumentError, "ttl"),
        (partial(shared.set, ttl=1e9), ("key", b""), ArgumentError, "ttl"),
        (partial(shared.set, ttl="1"), ("key", b""), TypeError, "number"),
        (partial(shared.set, ephemeral="no"), ("key", b""), TypeError, "bool"),
        *((read, (b"k",), TypeError, "str") for read in (shared.keys, shared.values, shared.items, shared.changes)),
        (shared.delete, (1,), TypeError, "not int"),
        (SharedMap, (member,), TypeError, "shared_map"),
        (copy.copy, (shared,), TypeError, "items"),
    ]
    for call, arguments, error, text in calls:
        with pytest.raises(error, match=text):
            call(*arguments)
    assert not shared


def test_threads_of_blocking_members_write_and_follow_the_map_until_the_member_leaves() -> None:
    entries = {str(number): b"%d" % number for number in range(500)}
    with ThreadPoolExecutor(4) as threads, BlockingCluster() as ada:
        mirror = threads.submit(dict, ada.shared_map(None).changes())
        with BlockingCluster(seeds=[ada.address]) as ben:
            list(threads.map(lambda key: ben.shared_map(None).set(key, entries[key]), entries))
    assert mirror.result() == entries


@pytest.mark.slow
def test_a_forked_child_opens_its_own_copy_and_delivers_its_writes_at_exit() -> None:
    subprocess.run([sys.executable, "-c", FORKING_PROGRAM], check=True)
