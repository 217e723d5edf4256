"""Metrics and admin API for anonymous participants, data connections, and the clients of PeerJS and y-webrtc."""

import asyncio
import time
from contextlib import AsyncExitStack

import pytest

from harness.clients.operator import ADMIN_TOKEN, parse_metrics
from harness.processes.formation import wait_until_formed
from harness.processes.node import RunningNode, running_node
from harness.suite.waiting import wait_until
from integration.admin.test_js_server import ask as ask_javascript
from integration.client.test_client_channels import meeting, open_channels
from integration.doors.test_relay_doors import OPEN, doors, offer, receive
from palaver.client import TestTone
from palaver.server import AsyncAdmin

PARTS = {"http": {"admin_token": ADMIN_TOKEN}, "media": {"embedded": False}}


async def nonzero_metrics(node: RunningNode, prefix: str) -> dict[str, float]:
    samples = parse_metrics((await node.ask("/metrics")).text)
    return {name.removeprefix(prefix): value for name, value in samples.items() if value and name.startswith(prefix)}


async def test_metrics_count_the_clients_names_messages_and_refusals_of_both_doors(monkeypatch) -> None:
    monkeypatch.setattr("palaver.cluster.rooms.names.directory.WAIT_SECONDS", 0)
    limits = {"names_per_address": 4, "message_bytes_per_second": 100}
    async with running_node(anonymous=OPEN | limits, **PARTS) as node, doors(node.url) as door:
        alice = await door.peer("alice")
        await alice.send_json(offer("nobody"))
        assert (await receive(alice))["type"] == "EXPIRE"
        _editors = [await door.subscriber("one", "two"), await door.subscriber("one")]
        await door.claim("bob")
        await door.claim("carol", origin="https://other.example")
        assert await nonzero_metrics(node, "palaver_relay_") == {
            'clients{door="peerjs"}': 1,
            'clients{door="y-webrtc"}': 2,
            'names{door="peerjs"}': 1,
            'names{door="y-webrtc"}': 2,
            'messages_total{door="peerjs"}': 1,
            'messages_total{door="y-webrtc"}': 2,
            "expired_messages_total": 1,
            'refusals_total{door="peerjs",reason="limit"}': 1,
            'refusals_total{door="peerjs",reason="forbidden"}': 1,
        }
        await alice.send_json({"type": "HEARTBEAT", "payload": "x" * 30_000})  # overdraws the budget for minutes
        await alice.send_json({"type": "HEARTBEAT"})
        assert (await receive(alice))["type"] == "ERROR"
        assert await nonzero_metrics(node, "palaver_anonymous_refusals_total") == {
            '{setting="names_per_address"}': 1,
            '{setting="origins"}': 1,
            '{setting="message_bytes_per_second"}': 1,
        }


async def test_admin_clients_list_and_filter_the_relay_clients_of_all_nodes() -> None:
    async with AsyncExitStack() as stack:
        nodes, seeds = [], ()
        for name in "ab":
            cluster = {"enabled": True, "seeds": seeds, "leave_seconds": 0.1}
            running = running_node(node={"name": name}, cluster=cluster, anonymous=OPEN, **PARTS)
            nodes.append(await stack.enter_async_context(running))
            seeds = (nodes[0].node.cluster.address,)
        await wait_until_formed(*(node.node for node in nodes))
        first, second = await stack.enter_async_context(doors(*(node.url for node in nodes)))
        _sockets = [
            await first.peer("<b>Alice", key="chess"),
            await second.peer("bob", nodes[1].token("bob", "garden"), origin=None),
            await second.subscriber("notes", "alice's list", path="/y-webrtc/editor"),
        ]
        admin = AsyncAdmin(nodes[0].http, ADMIN_TOKEN)
        clients = await admin.relay_clients(limit=1)
        assert {
            (client["node"]["name"], client["door"], client["application"], client.get("identity"), *client["names"])
            for client in clients
        } == {
            ("a", "peerjs", "chess", None, "<b>Alice"),
            ("b", "peerjs", "garden", "bob", "bob"),
            ("b", "y-webrtc", "editor", None, "alice's list", "notes"),
        }
        assert [client["address"] for client in clients] == ["127.0.0.1"] * 3
        assert clients[0]["connectedAt"] == pytest.approx(time.time(), abs=60)
        assert {client["application"] for client in await admin.relay_clients(search="ALICE")} == {"chess", "editor"}
        call = ["Admin.relayClients", [nodes[1].http, ADMIN_TOKEN], {"door": "peerjs", "search": "alice"}]
        (answer,) = await asyncio.to_thread(ask_javascript, call)
        assert [client["names"] for client in answer["result"]] == [["<b>Alice"]]
        views = (await admin.call("GET", "nodes", cluster=True))["about"]
        assert {view["name"]: view["relayClients"] for view in views} == {"a": 1, "b": 2}
        assert (await nodes[0].ask("/v1/relay-clients?door=other")).status == 400


async def test_python_clients_report_their_data_connections_and_no_quality_without_media(monkeypatch) -> None:
    monkeypatch.setattr("palaver.client.quality_reports.MEASURE_SECONDS", 0.01)
    async with meeting() as call:
        ada, ben = await call.pair()
        room = call.node.node.plane.sessions.rooms["r"]
        connections = room.negotiation.connections
        await open_channels(ada, ben)
        await wait_until(lambda: connections.data_count == 1)

        cleo, dora = await call.join("cleo"), await call.join("dora")
        dora.client.answer_calls(lambda call: [])
        await (await cleo.client.call_peer(dora.id, [TestTone()])).connected()
        await wait_until(lambda: room.participants[cleo.id].quality.score is not None)
        assert [room.participants[member.id].history for member in (ada, ben)] == [None, None]
        with_media = connections.find("p2p", cleo.id, dora.id)
        assert not with_media.has_data
        await open_channels(cleo, dora, name="later")
        await wait_until(lambda: with_media.has_data)
