"""The keys of a member, and its departure when its program hangs."""

import asyncio
import socket
import threading
from pathlib import Path

import pytest

from harness.suite.waiting import TIMEOUT_SECONDS, poll_until, wait_until
from palaver.core import (
    AsyncCluster,
    Blocked,
    BlockingCluster,
    Hidden,
    MessageReceived,
    Stopped,
    StoppedError,
    Unblocked,
)
from palaver.core.blocking_cluster import REQUEST_THREADS

from .conftest import CLUSTER

KEYS = frozenset(f"job {number}" for number in range(64))
NOTHING = frozenset[str]()
SETTINGS = {"probe_timeout_min": 10.0, "probe_timeout_max": 10.0}
"""Probe timeouts in seconds, with which only joins, tags and departures move keys.

By default, a member whose native thread stalls for 0.3 s can be suspected, and the other member then takes its keys.
"""
OPTIONS = {"cluster": CLUSTER, "join_timeout": None, "settings": SETTINGS}

pytestmark = pytest.mark.timeout(120)


async def test_member_with_a_hung_loop_leaves_its_keys_to_another_and_learns_why(
    caplog: pytest.LogCaptureFixture,
) -> None:
    with BlockingCluster(**OPTIONS) as other:
        other_shards = other.shards(KEYS)
        assert next(other_shards) == (KEYS, NOTHING)
        member = AsyncCluster(seeds=[other.address], leave_after=3.0, blocked_after=0.5, **OPTIONS)
        async with member:
            shards = member.shards(KEYS)
            owned, _ = await anext(shards)
            assert next(other_shards) == (NOTHING, owned)
            assert next(other_shards) == (owned, NOTHING)  # blocks the loop until the member has left
            assert other.driver.status(member.node_id) == "left"
            assert await anext(shards) == (NOTHING, owned)
            with pytest.raises(StoppedError, match="blocked"):
                await anext(shards)
            events = [event async for event in member]
            assert any(isinstance(event, Blocked) for event in events)
            assert events[-1] == Stopped(1, "blocked")
            with pytest.raises(StoppedError, match="blocked"):
                await member.broadcast(b"")
        assert "its program hung beyond `leave_after`" in caplog.text
        async with member:
            assert await anext(member.shards(KEYS))
    assert list(other_shards)[-1][0] == NOTHING


async def test_member_with_only_blocked_after_drains_during_a_hang_and_then_recovers() -> None:
    async with (
        AsyncCluster(**OPTIONS) as other,
        AsyncCluster(seeds=[other.address], blocked_after=0.2, **OPTIONS) as member,
    ):
        await wait_until(other.peers)
        poll_until(lambda: other.peers()[0].draining)
        while not isinstance(await anext(member), Unblocked):
            pass
        await wait_until(lambda: not other.peers()[0].draining)


@pytest.mark.parametrize("callback", ["on_event", "on_request"])
def test_blocking_cluster_leaves_when_all_threads_of_a_callback_hang(callback: str) -> None:
    may_return = threading.Event()

    def hang_on_message(*arguments: object) -> bytes:
        if isinstance(arguments[-1], MessageReceived | bytes):
            may_return.wait()
        return b""

    with (
        BlockingCluster(**OPTIONS) as other,
        BlockingCluster(seeds=[other.address], leave_after=2.0, **{callback: hang_on_message}, **OPTIONS) as member,
    ):
        try:
            shards = member.shards(KEYS)
            owned, _ = next(shards)
            poll_until(other.peers)
            other.send(member.node_id, b"")
            for _ in range(REQUEST_THREADS):
                other.driver.request(member.node_id, b"", timeout=TIMEOUT_SECONDS)
            assert next(shards) == (NOTHING, owned)
            with pytest.raises(StoppedError, match="blocked"):
                next(shards)
            poll_until(lambda: other.driver.status(member.node_id) == "left")
        finally:
            may_return.set()


def test_blocking_cluster_loses_all_keys_when_it_leaves() -> None:
    with BlockingCluster(**OPTIONS) as member:
        shards = member.shards(KEYS)
        assert next(shards) == (KEYS, NOTHING)
        with pytest.raises(TypeError, match="put a single key into a list"):
            next(member.shards("leader"))
    assert list(shards) == [(NOTHING, KEYS)]


async def test_shards_continue_after_a_timeout_and_end_when_closed() -> None:
    async with AsyncCluster(**OPTIONS) as member:
        shards, closed = member.shards(KEYS), member.shards(KEYS)
        assert await anext(shards) == (KEYS, NOTHING)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(anext(shards), 0.01)
        await closed.aclose()
        assert await anext(closed, None) is None
    assert [change async for change in shards] == [(NOTHING, KEYS)]


async def test_only_members_with_the_tags_own_keys() -> None:
    worker = {"role": "worker"}
    async with AsyncCluster(**OPTIONS) as web, AsyncCluster(seeds=[web.address], **OPTIONS) as member:
        shards = member.shards(KEYS, tags=worker)
        change = asyncio.ensure_future(anext(shards))
        await member.flush()
        assert not change.done()
        member.set_tags(worker)
        assert await change == (KEYS, NOTHING)
        change = asyncio.ensure_future(anext(shards))
        await member.flush()
        member.set_tags({})
        assert await change == (NOTHING, KEYS)


async def test_member_that_has_not_joined_owns_no_keys() -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as seed:
        seed.bind(("127.0.0.1", 0))
        async with AsyncCluster(seeds=[f"127.0.0.1:{seed.getsockname()[1]}"], join_timeout=0) as member:
            change = asyncio.ensure_future(anext(member.shards(KEYS), None))
            await member.flush()
        assert await change is None


@pytest.mark.default_timeouts
@pytest.mark.parametrize("tags", [None, {"role": "worker"}])
async def test_member_that_restarts_after_a_crash_is_hidden_and_owns_only_keys_that_nobody_else_would(
    tmp_path: Path, tags: dict[str, str] | None
) -> None:
    hold = {"return_hold": 600.0}
    options = OPTIONS | {"settings": SETTINGS | hold}
    async with AsyncCluster(
        cluster=CLUSTER, settings={"probe_interval": 0.2, "probe_timeout_min": 0.5} | hold
    ) as other:
        member = AsyncCluster(seeds=[other.address], state_dir=tmp_path, tags=tags, on_request=echo, **options)
        async with member:
            member.driver.close()
        await wait_until(lambda: other.driver.status(member.node_id) != "alive")
        async with member:
            while await anext(member) != Hidden():
                pass
            for cluster in (member, other):
                listed = cluster.driver.member(member.node_id)
                assert listed and (listed.status, listed.hidden) == ("unreachable", True)
            assert await other.request(member.node_id, b"ping", timeout=TIMEOUT_SECONDS) == b"ping"
            owner, idle = (member, other) if tags else (other, member)
            change = asyncio.ensure_future(anext(idle.shards(KEYS, tags=tags), None))
            assert await anext(owner.shards(KEYS, tags=tags)) == (KEYS, NOTHING)
            await idle.flush()
            assert not change.done()
            change.cancel()


async def echo(origin: str, payload: bytes) -> bytes:
    return payload
