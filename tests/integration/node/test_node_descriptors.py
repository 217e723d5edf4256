"""A node that runs out of file descriptors delays new clients, keeps its calls and reports the cause."""

import asyncio
import os
import resource
from pathlib import Path

from harness.clients.operator import operator_of
from harness.processes.counters import Above, assert_counters
from harness.processes.process import NodeProcess, serving_process
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.base.net.acceptor import RESERVED_DESCRIPTORS
from palaver.client import connect
from unit.gateway.raw_websocket import request

SEATS = 10
"""How many clients more than those who are there the process may have."""


def limit_descriptors(node: NodeProcess, free: int) -> None:
    """Leaves the node so many descriptors for further clients."""
    pid = node.process.pid
    taken = len(os.listdir(f"/proc/{pid}/fd"))
    _, most = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (taken + free + RESERVED_DESCRIPTORS, most))


async def test_file_descriptor_exhaustion_delays_new_clients_and_keeps_calls(tmp_path: Path) -> None:
    with serving_process(tmp_path) as node:
        host, port = node.url.split("/")[2].rsplit(":", 1)
        async with operator_of(node) as operator, connect(node.url, node.token("alice")) as alice:
            await alice.join("room")
            assert await operator.readiness() == (200, "ok\n")
            limit_descriptors(node, SEATS)
            crowd = [await asyncio.open_connection(host, port) for _ in range(SEATS + 30)]
            for _, writer in crowd:
                writer.write(request())
            answers = [asyncio.create_task(reader.readuntil(b"\r\n\r\n")) for reader, _ in crowd]
            await wait_until(lambda: "out of file desc" in str(node.logs), "it says so")
            assert (await alice.call("roomInfo"))["counts"]["peers"] == 1, "calls go on"
            assert await operator.readiness() == (503, "the node is out of file descriptors\n")
            expected = {
                "palaver_gateway_accept_pauses_total": Above(0),
                'palaver_node_attention{kind="descriptors"}': 1,
            }
            await assert_counters(operator.metrics, expected)
            await wait_until(lambda: sum(task.done() for task in answers) >= SEATS - 5, "some were served")
            assert sum(task.done() for task in answers) <= SEATS + 1, "the others wait"
            assert [task for task in answers if task.done() and task.exception()] == []
            pid = node.process.pid
            _, most = resource.prlimit(pid, resource.RLIMIT_NOFILE)
            resource.prlimit(pid, resource.RLIMIT_NOFILE, (most, most))
            async with asyncio.timeout(TIMEOUT_SECONDS):
                heads = await asyncio.gather(*answers)
            assert all(head.startswith(b"HTTP/1.1 101 ") for head in heads), "nobody who waited was dropped"
            assert await operator.readiness() == (200, "ok\n")
            for _, writer in crowd:
                writer.close()
        warnings = [each for each in node.logs if each["level"] != "info"]
        assert len(warnings) == 1, warnings
