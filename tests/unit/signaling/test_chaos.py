"""chaosInject: faults on purpose that clients survive (protocol § 5, DiagnosticsHandler)."""

import json
from typing import Any

import pytest

from harness.processes.settings import node_settings
from harness.simulation.plane import Client, Refusal, Stage


@pytest.fixture
def stage() -> Stage:
    return Stage(node_settings(chaos=True))


def seen(client: Client) -> list[tuple[int, int]]:
    """(seq, prev) of the events since, from the wire; the client's own check of gaps is switched off."""
    messages: list[dict[str, Any]] = [json.loads(raw) for raw in client.raw]
    client.raw.clear()
    return [(m["params"]["seq"], m["params"]["prev"]) for m in messages if "method" in m]


def make_events(stage: Stage, actor: Client, count: int = 3) -> None:
    for number in range(count):
        actor.call("createProducer", id=f"{stage.now}-{number}", transport="t", kind="video", source="camera")


def test_chaos_inject_requires_the_chaos_setting_and_the_chaos_grant(stage: Stage) -> None:
    with pytest.raises(Refusal, match="fault injection is disabled"):
        Stage().enter_with("alice", chaos=True).call("chaosInject", fault="drop", scope="self")
    with pytest.raises(Refusal, match="forbidden") as refused:
        stage.enter("bob").call("chaosInject", fault="drop", scope="self")
    assert refused.value.data["need"] == "chaos"
    assert stage.plane.sessions.faults.active == []
    with pytest.raises(Refusal, match="invalid_params"):
        stage.enter_with("carol", chaos=True).call("chaosInject", fault="drop", scope="self", ttlS=301)


def test_events_dropped_by_fault_injection_are_recovered_by_a_resume(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter_with("bob", chaos=True)
    reply = bob.call("chaosInject", fault="drop", scope="self", ttlS=5)
    assert reply["until"] == int((stage.now + 1_700_000_000 + 5) * 1000)
    make_events(stage, alice)
    assert bob.take() == []
    stage.advance(6)
    bob.raw.clear()
    bob.seq = 0  # this client looks itself
    make_events(stage, alice, 1)
    ((seq, prev),) = seen(bob)
    assert prev == seq - 1
    bob.seq = seq - 4
    bob.lose()
    again = stage.connect(bearer=stage.token("bob"))
    assert len(again.resume(bob)["missed"]) == 4


@pytest.mark.parametrize(
    ("fault", "more", "order"),
    [("duplicate", {}, [3, 3, 4, 4, 5, 5]), ("reorder", {}, [4, 3]), ("delay", {"ms": 500}, []), ("partition", {}, [])],
)
def test_injected_message_faults_alter_event_delivery_as_requested(
    stage: Stage, fault: str, more: dict[str, Any], order: list[int]
) -> None:
    alice, bob = stage.enter("alice"), stage.enter_with("bob", chaos=True)
    bob.seq = 0
    bob.call("chaosInject", fault=fault, scope="room", **more)
    bob.raw.clear()
    if fault == "partition":
        request = bob.request("heartbeat", t=1)
        assert request not in bob.replies
        alice_hears = alice.request("heartbeat", t=1)
        assert alice_hears not in alice.replies
        return
    alice.seq = 0
    make_events(stage, alice)
    got = [seq for seq, _ in seen(bob)]
    assert got == order
    stage.advance(0.6)
    late = {"delay": [3, 4, 5], "reorder": [5]}
    assert [seq for seq, _ in seen(bob)] == late.get(fault, [])


def test_injected_fault_expires_after_its_ttl_and_is_counted(stage: Stage) -> None:
    alice, bob = stage.enter("alice"), stage.enter_with("bob", chaos=True)
    bob.call("chaosInject", fault="drop", scope="self", ttlS=1)
    make_events(stage, alice, 2)
    stage.advance(1.1)
    faults = stage.plane.sessions.faults
    assert faults.active == []
    assert (faults.injected["drop"], faults.affected["drop"]) == (1, 2)


@pytest.mark.parametrize(("fault", "code"), [("killSession", 4010), ("slowConsumer", 4002), ("drain", 4001)])
def test_injected_session_faults_close_sockets_with_their_close_code_and_allow_resume(
    stage: Stage, fault: str, code: int
) -> None:
    alice, bob = stage.enter_with("alice", chaos=True), stage.enter("bob")
    assert alice.call("chaosInject", fault=fault, scope="room")["faultId"]
    for name, client in (("alice", alice), ("bob", bob)):
        assert client.closed == (code, f"chaos: {fault}")
        client.lose()
        assert stage.connect(bearer=stage.token(name)).resume(client)["resumed"] is True


def test_injected_drain_fault_refuses_new_joins_until_it_expires(stage: Stage) -> None:
    alice = stage.enter_with("alice", chaos=True)
    alice.call("chaosInject", fault="drain", scope="node", ttlS=30)
    assert stage.drains == [30.0], "load balancers are told"
    assert alice.closed is not None and alice.closed[0] == 4001
    alice.lose()
    with pytest.raises(Refusal, match="node_draining"):
        stage.enter_with("bob", chaos=True)
    again = stage.connect(bearer=stage.token("alice"))
    assert again.resume(alice)["resumed"] is True
    stage.advance(31)
    stage.enter_with("bob", chaos=True)
