"""No input at any entrance, within or beyond the limits, holds up other rooms or makes the node grow much."""

import asyncio
import gzip
from collections.abc import Iterator

import pytest

from harness.clients.entrances import exchange, http_request
from harness.clients.operator import ADMIN_TOKEN
from harness.inputs.costly_inputs import INPUTS, cost_of, measured_node, warm_up
from harness.processes.process import NodeProcess

MAX_TURN_SECONDS = 0.5
"""Limit for the CPU time of one turn, with a wide margin for a busy machine. `make soak-doors` checks a tighter one."""
REPEATED = (
    "player: offer",
    "LiveKit participant: offer",
    "LiveKit validation: 500",
    "player: 500",
    "API caller with JSON: 500",
)
"""Inputs that reach the same code as others, and are left to `make soak-doors`."""
MAX_GROWTH_BYTES = 32 << 20


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    with measured_node(tmp_path_factory.mktemp("node"), f"http.admin_token={ADMIN_TOKEN}") as node:
        asyncio.run(warm_up(node.url))
        yield node


@pytest.mark.parametrize("name", [name for name in INPUTS if not name.startswith(REPEATED)])
async def test_hostile_input_at_any_endpoint_neither_stalls_the_event_loop_nor_uses_much_memory(
    node: NodeProcess, name: str
) -> None:
    logged = len(node.logs)
    cost = await cost_of(node, INPUTS[name](node.url, name))
    assert cost.longest_turn <= MAX_TURN_SECONDS
    assert cost.growth <= MAX_GROWTH_BYTES
    assert not [entry for entry in node.logs[logged:] if entry["level"] == "error"]


async def test_admin_api_decompresses_request_bodies_only_with_the_admin_token(node: NodeProcess) -> None:
    def request(token: str, body: bytes) -> bytes:
        headers = {"Content-Type": "application/json", "Content-Encoding": "gzip", "Connection": "close"}
        return http_request("POST", "/v1/bans", headers | {"Authorization": f"Bearer {token}"}, body)

    async def send_bombs() -> None:
        bomb = gzip.compress(bytes(50 << 20))
        responses = await asyncio.gather(*(exchange(node.http, request("x", bomb)) for _ in range(100)))
        assert {response.status for response in responses} <= {401, 429}

    assert (await exchange(node.http, request(ADMIN_TOKEN, gzip.compress(b'{"identity": "x"}')))).status in (200, 201)
    assert (await exchange(node.http, request(ADMIN_TOKEN, gzip.compress(bytes(8 << 20))))).status == 413
    cost = await cost_of(node, send_bombs())
    assert cost.longest_turn <= MAX_TURN_SECONDS and cost.growth <= MAX_GROWTH_BYTES
