"""What several files of tests begin with."""

import asyncio
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
import uvloop

from harness.inputs.doctor import DoctorSetup
from harness.services.nats import NATS_LINK_TIMEOUT_SECONDS, nats_server

NEWEST = Path(__file__).parents[2] / "target/newest/bin"


def pytest_asyncio_loop_factories(item: pytest.Item) -> dict[str, Callable[[], asyncio.AbstractEventLoop]]:
    """Tests with the mark `uvloop` run on the loop of a node, and all others on that of a program."""
    is_marked = item.get_closest_marker("uvloop") is not None
    return {"loop": uvloop.new_event_loop if is_marked else asyncio.new_event_loop}


@pytest.fixture(scope="module", params=["installed", pytest.param("newest", marks=pytest.mark.newest)])
def programs(request: pytest.FixtureRequest) -> Iterator[str]:
    """Run a test with the installed servers and proxies, and in `make soak-newest` with their newest releases."""
    with pytest.MonkeyPatch.context() as patch:
        if request.param == "newest":
            if not NEWEST.exists():
                pytest.skip(f"{NEWEST.parent} is not there: make newest")
            patch.setenv("PATH", f"{NEWEST}:{os.environ['PATH']}")
        yield request.param


@pytest.fixture
def transport(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[str, ...]]:
    """Yield the flags with which nodes form a cluster, for the indirect parameter "gossip" or "nats"."""
    if request.param == "gossip":
        yield ()
        return
    with nats_server(tmp_path) as server:
        yield f"--set=cluster.nats={server.url}", f"--set=cluster.link_timeout_seconds={NATS_LINK_TIMEOUT_SECONDS}"


@pytest.fixture
def scene(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[DoctorSetup]:
    for name in [each for each in os.environ if each.startswith("PALAVER_")]:
        monkeypatch.delenv(name)
    with ExitStack() as stack:
        yield DoctorSetup(tmp_path, stack, monkeypatch)
