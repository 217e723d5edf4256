"""Log entries for admin operations and for refused admin tokens."""

from typing import Any

import pytest

from harness.clients.operator import ADMIN_TOKEN, OPERATOR
from harness.clients.raw_client import joined_client
from harness.processes.counters import assert_metrics
from harness.processes.node import running_node

CLIENT = "192.0.2.7"


def told(caplog: pytest.LogCaptureFixture, event: str) -> list[dict[str, Any]]:
    names = ("operation", "room", "target", "client")
    found = [vars(each) for each in caplog.records if each.getMessage() == event]
    return [{name: each[name] for name in names if name in each} for each in found]


async def test_admin_audit_log_names_the_operation_room_target_and_caller_address(
    caplog: pytest.LogCaptureFixture,
) -> None:
    parts = {"http": {"admin_token": ADMIN_TOKEN}, "gateway": {"trusted_proxies": ("127.0.0.1",)}}
    headers = OPERATOR | {"X-Forwarded-For": f"203.0.113.9, {CLIENT}"}
    async with (
        running_node(**parts) as node,
        joined_client(node, "alice", "demo") as alice,
        joined_client(node, "bob", "demo"),
    ):

        async def do(method: str, path: str, body: Any = None) -> Any:
            answer = await node.ask(f"/v1/{path}", method, body, headers=headers)
            assert answer.status < 300, answer
            return answer.json

        await do("POST", "rooms/demo/lock")
        await do("POST", "rooms/demo/mute", {"target": {"peer": alice.peer}})
        await do("POST", "rooms/demo/kick", {"identity": "bob", "reason": "noise"})
        ban = (await do("POST", "bans", {"identity": "mallory", "room": "attic"}))["ban"]["id"]
        await do("DELETE", f"bans/{ban}")
        await do("POST", "undrain")
        await do("GET", "rooms/demo")
    assert told(caplog, "administered") == [
        {"operation": "lockRoom", "room": "demo", "client": CLIENT},
        {"operation": "mute", "room": "demo", "target": alice.peer, "client": CLIENT},
        {"operation": "kickUser", "room": "demo", "target": "bob", "client": CLIENT},
        {"operation": "ban", "room": "attic", "target": "mallory", "client": CLIENT},
        {"operation": "liftBan", "target": ban, "client": CLIENT},
        {"operation": "undrain", "client": CLIENT},
    ]


async def test_a_wrong_admin_token_is_logged_with_its_address_and_counted(caplog: pytest.LogCaptureFixture) -> None:
    async with running_node(http={"admin_token": ADMIN_TOKEN}) as node:
        for header in ({}, {"Authorization": "Bearer hush"}, {"Authorization": "Bearer hush"}):
            assert (await node.ask("/v1/rooms", headers=header)).status == 401
        refused = 'palaver_http_refused_admins_total{{reason="{}"}}'.format
        await assert_metrics(node.http, {refused("token_invalid"): 2, refused("unauthenticated"): 1})
    assert told(caplog, "a request had a wrong admin token") == [{"client": "127.0.0.1"}] * 2
    assert "hush" not in str([vars(each) for each in caplog.records])
