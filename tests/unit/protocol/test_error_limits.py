"""An error whose message states a limit also has that limit in its `data`, whichever node has made the error."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import palaver
from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, MediaCluster
from harness.simulation.plane import SDP, Client, Refusal, Stage
from palaver.protocol.errors import LIMITS, ExceededLimit
from palaver.signaling.ports import BadSdp

SOURCE = Path(palaver.__file__).parent
WITHOUT_DATA = ("doors/livekit/", "doors/relay/", "webhooks/join_authorizer.py")
"""Modules whose errors become close reasons, Twirp errors or log lines, none of which has `data`."""
STATES_LIMIT = re.compile(r"(at most|more than|deeper than|within|up to|holds 1 to|carries) [{\d]")
ERROR_CLASS = re.compile(r"ProtocolError|NodeFullError|SdpError|BadSdp|Obstacle")


def error_calls(function: ast.AST) -> Iterator[tuple[ast.Call, str]]:
    """Yield each call that creates an error, with the source of its arguments and of the last values of their variables."""
    assignments = [node for node in ast.walk(function) if isinstance(node, ast.Assign)]
    assignments.sort(key=lambda node: node.lineno)
    for call in ast.walk(function):
        if isinstance(call, ast.Call) and ERROR_CLASS.fullmatch(ast.unparse(call.func)):
            values = {ast.unparse(node.targets[0]): node.value for node in assignments if node.lineno < call.lineno}
            yield call, " ".join(ast.unparse(values.get(ast.unparse(argument), argument)) for argument in call.args)


def test_every_error_that_states_a_limit_has_a_documented_limit_in_its_data() -> None:
    names, lacking = set(), []
    for path in SOURCE.rglob("*.py"):
        source = path.read_text()
        names |= set(re.findall(r'ExceededLimit\(\s*"(\w+)"', source))
        is_candidate = ERROR_CLASS.search(source) and STATES_LIMIT.search(source)
        if not is_candidate or str(path.relative_to(SOURCE)).startswith(WITHOUT_DATA):
            continue
        functions = [
            node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        ]
        for call, text in (found for function in functions for found in error_calls(function)):
            if STATES_LIMIT.search(text) and "limit" not in {keyword.arg for keyword in call.keywords}:
                lacking.append(f"{path}:{call.lineno}")
    assert lacking == []
    assert names == LIMITS.keys()


def refusal_of(client: Client, method: str, **params: Any) -> Refusal:
    with pytest.raises(Refusal) as refused:
        client.call(method, **params)
    return refused.value


@pytest.mark.parametrize("binary", [False, True])
def test_refusals_name_the_limits_of_the_join_result(binary: bool) -> None:
    limits = {"consumers_per_peer": 1, "media_transports_per_peer": 1, "sdp_bytes": 5000}
    stage = Stage(node_settings(limits=limits))
    alice, bob = stage.enter("alice"), stage.connect(binary=binary)
    announced = bob.call("join", room="room", token=stage.token("bob"))["limits"]
    assert announced.pop("messageBytes") == stage.settings.gateway.max_message_bytes  # clients check it themselves
    for id in "one", "two":
        alice.call("createProducer", id=id, transport="up", kind="audio", source="microphone")
    bob.call("createConsumer", producer="one", transport="down")
    (item,) = bob.call("createConsumer", items=[{"producer": "two"}], transport="down")["items"]
    refusals = {
        "1 consumers": Refusal(item["error"]),
        "1 transports": refusal_of(bob, "createProducer", transport="up", kind="audio", source="microphone"),
        "5000 bytes": refusal_of(
            bob, "sdpOffer", transport="down", direction="recv", generation=1, sdp=SDP + "a" * 5000
        ),
    }
    assert all(f"at most {text}" in str(refusal) for text, refusal in refusals.items())
    assert [refusal.data["limit"] for refusal in refusals.values()] == [
        {"name": name, "max": value} for name, value in announced.items()
    ]


def test_limit_of_the_owner_reaches_a_client_at_another_node() -> None:
    cluster = Cluster("a", "b", settings=node_settings(limits={"room_participants": 1}))
    cluster.enter_at("a", "alice")
    (other,) = cluster.others(cluster.owner())
    with pytest.raises(Refusal) as refused:
        cluster.enter_at(other, "bob")
    assert refused.value.data["limit"] == {"name": "roomParticipants", "max": 1}


def test_limit_of_a_remote_media_node_reaches_the_client(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: object) -> None:
        raise BadSdp("more than 64 media sections", 7, ExceededLimit("sdpSections", 64))

    cluster = MediaCluster("a", "b")
    cluster.enter_at("a", "visitor")
    cluster.advance(0.1)
    (other,) = cluster.others(cluster.owner())
    monkeypatch.setattr(cluster.nodes[other].engine, "accept_offer", refuse)  # the owner's engine would answer
    alice = cluster.enter_at(other, "alice")
    request = alice.request("sdpOffer", transport="up", direction="send", generation=1, sdp=SDP)
    cluster.advance(0.5)
    with pytest.raises(Refusal, match="bad_sdp") as refused:
        alice.result(request)
    assert (refused.value.data["line"], refused.value.data["limit"]) == (7, {"name": "sdpSections", "max": 64})
