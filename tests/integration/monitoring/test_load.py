"""Load of real nodes, as metrics and other nodes show it."""

import signal
import threading
from pathlib import Path

from harness.clients.operator import ADMIN_TOKEN, metrics
from harness.clients.raw_client import joined_client
from harness.processes.node import running_node
from harness.processes.process import serving_process
from harness.suite.waiting import poll_until, wait_until
from palaver.cluster.rooms import wire


def test_cpu_starved_node_reports_high_load_although_it_uses_little_cpu_time(tmp_path: Path) -> None:
    with serving_process(tmp_path) as node:

        def starve() -> bool:
            node.process.send_signal(signal.SIGSTOP)
            threading.Event().wait(0.9)
            node.process.send_signal(signal.SIGCONT)
            return metrics(node.http)['palaver_node_resource_ratio{resource="event_loop"}'] > 0.5

        poll_until(starve, pause=0.1)  # the process runs for a tenth of the time


async def test_other_nodes_learn_when_a_node_becomes_full_and_available_again() -> None:
    common = {"media": {"embedded": False}, "http": {"admin_token": ADMIN_TOKEN}}
    async with running_node(cluster={"enabled": True, "zone": "east"}, limits={"sessions": 1}, **common) as limited:
        assert limited.node.cluster is not None
        node_id, seeds = limited.node.cluster.node_id, (limited.node.cluster.address,)
        async with running_node(cluster={"enabled": True, "seeds": seeds, "weight": 0}, **common) as other:

            def status() -> wire.NodeStatus:
                assert other.node.rooms is not None
                return other.node.rooms.router.roster.statuses.get(node_id, wire.NodeStatus(0))

            await wait_until(lambda: status().weight)
            async with joined_client(limited, "alice"):
                await wait_until(lambda: (status().load, status().scarcest_resource) == (100, "sessions"))
                assert status().is_full
                member = (await other.ask(f"/v1/cluster/members/{node_id}")).json
                (about,) = (await limited.ask("/v1/nodes")).json["about"]
                for view in (member, about):
                    assert (view["zone"], view["scarcestResource"], view["full"]) == ("east", "sessions", True)
                assert limited.node.why_not_ready() is None
                limited.node.plane.administration.prepared.close("room", "")
            await wait_until(lambda: status().scarcest_resource != "sessions")
