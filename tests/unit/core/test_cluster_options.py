"""Options of the cluster classes have types, and those that would have no effect are refused."""

import inspect
import math
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import get_args

import pytest

from palaver.core import (
    ArgumentError,
    AsyncCluster,
    BlockingCluster,
    ClusterDriver,
    ClusterOptions,
    EngineSetting,
    KeyManager,
)

CONFIG = Path(__file__).parents[3] / "rust/gossip/src/engine/config.rs"
CORRECT = """\
from pathlib import Path

from palaver.core import AsyncCluster, BlockingCluster, ClusterDriver, ClusterOptions, KeyManager

options: ClusterOptions = {"cluster": "shop", "state_dir": Path("state"), "settings": {"quorum": 2}}
AsyncCluster(**options)
for gained, lost in BlockingCluster(on_event=print, leave_after=30, queue=8).shards(["a"]):
    names: frozenset[str] = gained | lost
"""
MISTAKES = [
    f"{call}{mistake})"
    for call in ("AsyncCluster(", "BlockingCluster(", "ClusterDriver(KeyManager(), ")
    for mistake in ('clutser="shop"', "cluster=1", "state_dir=1", 'leave_after="30"', 'settings={"quorom": 2}')
]


class AsyncCallback:
    async def __call__(self, event: object) -> None:
        pass


def test_typed_options_are_those_of_the_driver_and_the_engine() -> None:
    own = {"keys", "name", "tags", "subscribe"}
    assert ClusterOptions.__optional_keys__ == inspect.signature(ClusterDriver).parameters.keys() - own
    assert set(get_args(EngineSetting)) == set(re.findall(r'"(\w+)"(?:,| =>) &mut self', CONFIG.read_text()))


@pytest.mark.slow
@pytest.mark.untimed
def test_mypy_finds_each_misspelt_or_wrongly_typed_option(tmp_path: Path) -> None:
    (tmp_path / "program.py").write_text(CORRECT + "\n".join(MISTAKES))
    command = [sys.executable, "-m", "mypy", "--strict", "program.py"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    reported = {int(line) for line in re.findall(r"^program\.py:(\d+): error", done.stdout, re.MULTILINE)}
    first = CORRECT.count("\n") + 1
    assert reported == set(range(first, first + len(MISTAKES))), done.stdout + done.stderr


@pytest.mark.parametrize(
    ("create", "error", "cause"),
    [
        (lambda: ClusterDriver(KeyManager(), blocked_after=60), ArgumentError, "must be below leave_after"),
        (lambda: AsyncCluster(blocked_after=5, leave_after=5), ArgumentError, "must be below leave_after"),
        (lambda: AsyncCluster(leave_after=0), ArgumentError, "leave_after"),
        (lambda: AsyncCluster(join_timeout=math.nan), ArgumentError, "join_timeout"),
        (lambda: AsyncCluster(subscribe=False), TypeError, "subscribe"),
        (lambda: AsyncCluster(on_event=print), TypeError, "on_event"),
        (lambda: AsyncCluster(on_request=b"reply"), TypeError, "`on_request` must be a coroutine function"),
        (lambda: BlockingCluster(leave_after=5), ArgumentError, "give `on_event` or `on_request`"),
        (lambda: BlockingCluster(blocked_after=5), ArgumentError, "give `on_event` or `on_request`"),
        (lambda: BlockingCluster(on_event=AsyncCallback()), TypeError, "plain function"),
    ],
)
def test_option_without_effect_is_refused(create: Callable[[], object], error: type[Exception], cause: str) -> None:
    with pytest.raises(error, match=cause):
        create()


async def test_member_warns_of_seeds_that_it_does_not_contact(caplog: pytest.LogCaptureFixture) -> None:
    async with AsyncCluster() as seed, AsyncCluster(seeds=[seed.address] * 65):
        assert "only the first 64 of its 65 seeds" in caplog.text


@pytest.mark.parametrize("tags", [{"shard": 1}, "worker"], ids=str)
async def test_selection_by_tags_that_no_member_can_have_is_refused(tags) -> None:
    async with AsyncCluster(tags={"shard": "1"}) as member:
        with pytest.raises(TypeError, match="must map strings to strings"):
            member.peers(tags=tags)
        for call in (member.request_all(b"", tags=tags), anext(member.shards(["key"], tags=tags))):
            with pytest.raises(TypeError, match="must map strings to strings"):
                await call
