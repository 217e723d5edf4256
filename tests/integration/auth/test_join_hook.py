"""The join hook, with real nodes and an HTTP server that refuses, hangs, fails and recovers."""

import asyncio
import time
from pathlib import Path

import pytest

from harness.apps.application import Application, application
from harness.clients.raw_client import joined_client
from harness.processes.cluster import process_cluster
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, node_settings
from harness.rtc.media import LOOPBACK
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Client, RequestRefused, connect


def node_that_asks(hook: Application, **auth: object) -> object:
    asking = {"ask": hook.url, "ask_key": KEY_ID, "ask_seconds": 0.3, **auth}
    return running_node(auth=asking, media={"embedded": False})


async def join(node: RunningNode, identity: str) -> Client:
    """Whoever is refused is told why."""
    async with connect(node.url, node.token(identity), addresses=LOOPBACK, timeout=1.5) as client:
        await client.join("room")
        return client


async def test_refused_client_gets_the_message_of_the_join_hook() -> None:
    async with application() as hook, node_that_asks(hook) as node:
        hook.reply = {"admit": False, "reason": "Your ticket is for tomorrow. \ud83d"}  # half an emoji
        with pytest.raises(RequestRefused, match="Your ticket is for tomorrow"):
            await join(node, "alice")
        (refusal,) = node.node.plane.refused_joins.recent()
        assert (refusal.identity, refusal.room, refusal.message) == (
            "alice",
            "room",
            "Your ticket is for tomorrow. \ufffd",
        )
        assert [each["address"] for each in hook.questions] == ["127.0.0.1"]


@pytest.mark.parametrize("wrong", [{"admit": "yes"}, {"admit": True, "grant": {}}, {}, [], "x" * 100_000])
async def test_invalid_response_of_the_join_hook_refuses_the_join(wrong: object) -> None:
    async with application() as hook, node_that_asks(hook, ask_away="admit") as node:
        hook.reply = wrong
        with pytest.raises(RequestRefused, match="has sent an invalid answer"):
            await join(node, "alice")


async def test_hanging_join_hook_delays_only_joining_clients() -> None:
    async with application() as hook, node_that_asks(hook) as node, joined_client(node, "olivia") as olivia:
        hook.status = -1
        joining = asyncio.create_task(join(node, "alice"))
        await wait_until(lambda: len(hook.questions) >= 2)
        await olivia.call("roomInfo")
        assert not joining.done()
        with pytest.raises(RequestRefused, match="does not answer"):
            await joining
        assert len({each["id"] for each in hook.questions[1:]}) == 1
        assert len(hook.questions) == 3, "it was asked twice"
        assert "does not authorize joins" in (node.node.health.summary() or "")
        hook.status = 200
        await join(node, "alice")
        assert node.node.health.summary() is None


@pytest.mark.parametrize("away", ["refuse", "admit"])
async def test_setting_admits_or_refuses_joins_while_the_hook_is_unavailable(away: str) -> None:
    async with application() as hook, node_that_asks(hook, ask_away=away) as node:
        hook.status = 503
        if away == "admit":
            await join(node, "alice")
        else:
            with pytest.raises(RequestRefused, match="does not answer"):
                await join(node, "alice")


async def test_join_hook_is_not_called_again_after_another_node_takes_over_the_room(tmp_path: Path) -> None:
    async with application() as hook:
        flags = ("--set", f"auth.ask={hook.url}", "--set", f"auth.ask_key={KEY_ID}")
        with process_cluster(tmp_path, "ab", *flags) as cluster:
            hook.reply = {"admit": True, "grants": {"canPublish": False}, "name": "Dr Alice"}
            first, second = (each.running for each in cluster.alive)
            async with (
                connect(first.url, first.token("alice"), addresses=LOOPBACK) as alice,
                connect(second.url, second.token("bob"), addresses=LOOPBACK) as bob,
            ):
                await alice.join("hall")
                await bob.join("hall")
                assert [each["identity"] for each in hook.questions] == ["alice", "bob"]
                (owner,) = cluster.owners("hall")
                assert {each["node"] for each in hook.questions} == {owner.name}
                other, client = (second, bob) if owner.running is first else (first, alice)
                owner.running.kill()
                until = time.monotonic() + TIMEOUT_SECONDS
                while time.monotonic() < until:
                    if (await client.call("roomInfo"))["room"]["id"] == "hall":
                        break
                you = (await client.call("join", room="hall"))["you"]
                assert (you["name"], you["grants"]["canPublish"]) == ("Dr Alice", False)
                assert len(hook.questions) == 2
                assert other.process.poll() is None


async def test_config_reload_enables_and_disables_the_join_hook() -> None:
    async with application() as hook:
        asking = node_settings(auth={"ask": hook.url, "ask_key": KEY_ID}, media={"embedded": False})
        async with running_node(source=lambda: asking, media={"embedded": False}) as node:
            await join(node, "alice")
            assert hook.questions == []
            assert await node.node.reload()
            await join(node, "alice")
            assert len(hook.questions) == 1
