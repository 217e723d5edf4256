"""Translation of a load test scenario into a plan of protocol messages."""

import json
import re
from typing import Any

import pytest

from palaver.auth.token_verifier import CACHED_TOKENS
from palaver.cli.bench.plan import TICKET, WORD, Message, Plan
from palaver.cli.bench.plan_builder import JOIN_TOKENS, MAX_CONNECTIONS_PER_ADDRESS, NodeUnderTest, build_plan
from palaver.cli.bench.sample_sdp import LINES, candidate, offer
from palaver.cli.bench.scenario import load_preset, parse_scenario, with_options
from palaver.cli.bench.target import TargetError, parse_target

TARGET = NodeUnderTest("127.0.0.1", 7880, "localhost:7880", "/v1")


def plan(text: str) -> Plan:
    return build_plan(parse_scenario(text, "test"), TARGET, lambda who, room, role: f"{who} {room} {role}", "run")


def filled(message: Message, number: int) -> Any:
    """The message as it is sent: client n has captured the peer id `p<n>`, and the sender a ticket and event 7."""
    gaps = {WORD: b"WORD", TICKET: b"t_1", None: b"7", ...: b"%d" % number}

    def text(part: Any) -> bytes:
        return part if isinstance(part, bytes) else gaps.get(part) or b"p%d" % part

    return json.loads(b"".join(map(text, message.parts)))


def test_load_test_sdp_offer_has_a_fresh_generation_and_addresses_the_other_peer() -> None:
    made = plan('[[stage]]\nkind = "relay"\npairs = 2\n')
    assert filled(made.flows[1].messages[0], 41) == {
        "jsonrpc": "2.0",
        "method": "sdpOffer",
        "params": {"transport": "t", "direction": "p2p", "to": "p3", "sdp": offer(2048), "generation": 41},
    }
    assert [(flow.sender, flow.receivers, flow.reply) for flow in made.flows] == [
        (0, (1,), None),
        (2, (3,), None),
    ]


def test_load_test_fills_in_the_json_rpc_id_of_each_request() -> None:
    made = plan('[[stage]]\nkind = "relay"\npairs = 1\nreplies = true\n')
    assert filled(made.flows[0].messages[0], 7)["id"] == 7
    assert made.flows[0].reply is not None


def test_load_test_expects_each_heartbeat_reply_at_the_client_that_sent_it() -> None:
    made = plan('[[stage]]\nkind = "heartbeat"\nsessions = 6\nroom-size = 4\n')
    assert [(flow.sender, flow.receivers) for flow in made.flows] == [(each, (each,)) for each in range(6)]
    assert {client.words[0].split()[1] for client in made.clients} == {b"run-1", b"run-2"}
    assert filled(made.flows[5].messages[0], 7) == {
        "jsonrpc": "2.0",
        "id": 7,
        "method": "heartbeat",
        "params": {"t": 7},
    }


def test_load_test_gives_each_pair_of_peers_its_own_room_and_one_moderator() -> None:
    made = plan('[[stage]]\nkind = "relay"\npairs = 2\n')
    said = [filled(client.opening[0].send, 0) for client in made.clients if client.opening[0].send]
    assert [each["params"]["token"] for each in said] == ["WORD"] * 4
    assert [client.words for client in made.clients] == [
        (b"run-0 run-1 moderator",),
        (b"run-1 run-1 participant",),
        (b"run-2 run-2 moderator",),
        (b"run-3 run-2 participant",),
    ]


def test_load_test_of_room_joins_uses_a_distinct_token_for_each_join() -> None:
    made = plan('[[stage]]\nkind = "joins"\nclients = 64\n')
    tokens = [word for client in made.clients for word in client.words]
    assert len(set(tokens)) == len(tokens) >= JOIN_TOKENS >= 2 * CACHED_TOKENS
    assert made.clients[1].words[2] == b"run-1.2 run-2 moderator"


def test_load_test_with_a_fixed_join_rate_prepares_enough_tokens_for_the_run() -> None:
    made = plan('seconds = 4\nwarm-up = 1\n[[stage]]\nkind = "joins"\nclients = 10\nrate = 20\n')
    assert [len(client.words) for client in made.clients] == [21] * 10


@pytest.mark.parametrize(("verb", "field"), [("lockRoom", "message"), ("sendMessage", "data")])
def test_load_test_fanout_message_has_the_requested_size(verb: str, field: str) -> None:
    made = plan(f'[[stage]]\nkind = "fanout"\nroom-size = 3\nbytes = 2000\nverb = "{verb}"\n')
    message = filled(made.flows[0].messages[0], 1234567890)["params"][field]
    assert message.startswith("1234567890") and len(message.encode()) == 2000
    assert made.flows[0].receivers == (1, 2)


@pytest.mark.slow
@pytest.mark.untimed
def test_load_test_clients_beyond_the_port_range_use_another_source_address() -> None:
    made = plan(f'[[stage]]\nkind = "idle"\nmessages = 0\nsessions = {MAX_CONNECTIONS_PER_ADDRESS + 2}\n')
    assert [
        made.clients[index].source for index in (0, MAX_CONNECTIONS_PER_ADDRESS - 1, MAX_CONNECTIONS_PER_ADDRESS)
    ] == [
        None,
        None,
        "127.0.0.2",
    ]


def test_load_test_client_resumes_its_session_with_its_ticket_and_last_seq() -> None:
    made = plan('[[stage]]\nkind = "relay"\npairs = 1\n[[stage]]\nkind = "joins"\nclients = 1\n')
    *pair, visitor = (client.back for client in made.clients)
    assert visitor is None, "it comes again as somebody else"
    for step in pair:
        assert step is not None and step.send is not None
        params = filled(step.send, 0)["params"]
        assert params["token"] == "WORD"
        assert params["resume"] == {"ticket": "t_1", "lastSeq": 7}


def test_load_test_idle_sessions_acknowledge_their_last_seq_before_going_silent() -> None:
    made = plan('[[stage]]\nkind = "idle"\nsessions = 2\n')
    assert made.numbered == b'"seq":'
    epilogue = made.flows[0].epilogue
    assert epilogue is not None
    said = {"jsonrpc": "2.0", "method": "heartbeat", "params": {"t": 0, "seqSeen": 7}}
    assert filled(epilogue, 0) == said
    silent = plan('[[stage]]\nkind = "idle"\nsessions = 2\nseen = false\n')
    assert silent.flows[0].epilogue is None


def test_connection_storm_load_test_connects_all_clients_at_once_and_has_no_later_phase() -> None:
    made = build_plan(with_options(load_preset("storm"), "storm", sessions=30), TARGET, lambda *_: "", "run")
    assert (made.connecting, made.timing.measure, len(made.clients)) == (30, 0.0, 30)


@pytest.mark.parametrize("size", [512, 1000, 2048, 2500, 10_000])
def test_load_test_generates_a_valid_sdp_offer_of_the_requested_size(size: int) -> None:
    sdp = offer(size)
    assert all(re.fullmatch(r"[a-z]=[^\r\n]+", line) for line in sdp.split("\r\n")[:-1]), "RFC 8866 § 5"
    assert len(sdp) == size
    assert sdp.count("\r\n") == LINES or size < 2048


def test_load_test_generates_an_ice_candidate_of_the_requested_size() -> None:
    assert [len(candidate(size)) for size in (32, 135, 200)] == [32, 135, 200]


@pytest.mark.parametrize("url", ["http://x", "ws://", "x", "ws://x:99999", "ws://127.0.0.1:nine"])
def test_load_test_invalid_target_url_is_refused(url: str) -> None:
    with pytest.raises(TargetError):
        parse_target(url)


def test_load_test_target_url_gets_a_default_port_and_path() -> None:
    assert parse_target("ws://127.0.0.1") == NodeUnderTest("127.0.0.1", 80, "127.0.0.1", "/")
    assert parse_target("ws://localhost:7880/v1?x=1").path == "/v1?x=1"
