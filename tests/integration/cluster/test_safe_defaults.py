"""With default settings, no node founds a second cluster, joins that of another user, or loses its vote or ticket."""

import socket
import time
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

from harness.clients.entrances import PARTICIPANT, is_admitted
from harness.clients.operator import ADMIN_TOKEN, ask
from harness.networks.ports import free_port
from harness.processes.cluster import alive_members, process_cluster
from harness.processes.command import palaver_in_process
from harness.processes.formation import wait_until_formed
from harness.processes.node import RunningNode, running_node
from harness.suite.waiting import poll_until, wait_until
from palaver.cluster.membership.bootstrap import BootstrapConfig
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.node import gossip_membership
from palaver.settings import ClusterSettings

SECRET = "the secret of this cluster, which is long enough"
YEAR = 365 * 86_400


def machine(name: str, *seeds: str, port: int = 0) -> AbstractAsyncContextManager[RunningNode]:
    """Return a node that listens for other machines, at a new address."""
    cluster = {"enabled": True, "host": "0.0.0.0", "advertise": "127.0.0.1", "secret": SECRET, "leave_seconds": 0.1}
    return running_node(
        node={"name": name},
        media={"embedded": False},
        http={"admin_token": ADMIN_TOKEN},
        cluster=cluster | {"port": port or free_port(), "seeds": seeds},
    )


async def test_seedless_node_that_is_rebuilt_at_another_address_founds_no_second_cluster() -> None:
    async with AsyncExitStack() as stack:
        async with machine("a") as a:
            b = await stack.enter_async_context(machine("b", a.node.cluster.advertised))
            await wait_until_formed(a.node, b.node)
            await b.ask("/v1/bans", "POST", {"identity": "mallory"})
        async with machine("a") as rebuilt:
            assert not await is_admitted(rebuilt.url, PARTICIPANT, PARTICIPANT.token("mallory"))
            status, text = await rebuilt.ask("/readyz")
            assert status == 503 and "cluster.seeds is empty" in text
        async with machine("a", b.node.cluster.advertised) as rebuilt:
            await wait_until_formed(rebuilt.node, b.node)
            assert not await is_admitted(rebuilt.url, PARTICIPANT, PARTICIPANT.token("mallory"))
            assert await is_admitted(rebuilt.url, PARTICIPANT, PARTICIPANT.token("alice"))


@pytest.mark.soak
async def test_single_machine_founds_a_cluster_with_its_own_address_as_the_seed() -> None:
    port = free_port()
    async with machine("a", f"127.0.0.1:{port}", port=port) as a:
        assert await is_admitted(a.url, PARTICIPANT, PARTICIPANT.token("alice"))


async def test_founder_reports_a_seed_name_that_stays_without_an_address(monkeypatch: pytest.MonkeyPatch) -> None:
    def deny(host: str, port: int) -> Any:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(gossip_membership, "UNKNOWN_NAME_SECONDS", 0.0)
    monkeypatch.setitem(BootstrapConfig.__init__.__kwdefaults__, "resolver", deny)
    async with machine("a", "mistyped.test") as a:
        await wait_until(lambda: a.node.why_not_ready() is None)
        (issue,) = (issue for issue, _ in a.node.health.current_issues())
        assert issue.kind == "alone" and "mistyped.test" in issue.summary


def test_cluster_on_loopback_admits_only_nodes_that_can_read_the_secret_of_its_user(tmp_path: Path) -> None:
    (ours := tmp_path / "ours").mkdir()
    (theirs := tmp_path / "theirs").mkdir()
    with process_cluster(tmp_path) as cluster:
        a = cluster.start("a", TMPDIR=str(ours))
        stranger = cluster.start("b", forms=False, TMPDIR=str(theirs))
        poll_until(lambda: "refuses this node" in ask(stranger.http, "/readyz").text or len(alive_members(a)) > 1)
        assert alive_members(a) == {"a"}
        assert "same user" in ask(stranger.http, "/readyz").text
    assert [path for path in ours.rglob("*") if path.stat().st_mode & 0o077] == []


@pytest.mark.soak
def test_crashed_machine_keeps_its_vote_until_the_advised_command(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "abc") as cluster:
        a = cluster.nodes["a"]
        cluster.nodes["c"].running.kill()
        poll_until(lambda: "`palaver force-leave c`" in str(a.get("/v1/node").get("attention")))
        assert a.view()["voters"] == ["a", "b", "c"]
        output = palaver_in_process("force-leave", "c", "--state-dir", str(tmp_path / "a" / "state"))
        assert output.endswith("c no longer counts for the majority\n")
        for node in cluster.alive:
            poll_until(lambda node=node: len(node.view()["voters"]) == 1 and not node.get("/v1/node").get("attention"))


def test_invited_node_starts_after_twenty_years(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    authority = ("--authority", str(tmp_path / "authority"))
    palaver_in_process("cluster", "init", *authority)
    settings = ClusterSettings(invitation=palaver_in_process("cluster", "invite", *authority))
    first = NodeCredentialManager(settings, tmp_path / "cluster")
    later = time.time() + 20 * YEAR
    monkeypatch.setattr(time, "time", lambda: later)
    assert NodeCredentialManager(settings, tmp_path / "cluster").credentials == first.credentials
