"""The record of connection outcomes and the health issues that follow from it, on a simulated clock."""

import logging
from types import SimpleNamespace

import pytest

from harness.processes.settings import node_settings
from palaver.node.connection_checks import MIN_DETOURS_AFTER_UDP, check_peer_connections, check_sfu_connections
from palaver.observe.connection_outcomes import (
    LOG_SECONDS,
    MAX_AFFECTED,
    MAX_LOGGED,
    RECENT_SECONDS,
    Attempt,
    ConnectionOutcomes,
)

PUBLIC, PRIVATE = "198.51.100.7", "10.0.0.7"


class Node:
    """Outcomes of a media node and of peers. Each attempt takes 15 s."""

    def __init__(self, announced="203.0.113.1", **settings):
        self.outcomes, self.peers = ConnectionOutcomes(), ConnectionOutcomes()
        self.announced_addresses = ((announced, 7883),)
        self.settings = node_settings(**settings)
        self.now = 0.0

    def attempt(self, outcome, *identities, path="none", address=PUBLIC):
        started_at, self.now = self.now + 1, self.now + 16
        for identity in identities:
            self.outcomes.record(outcome, Attempt("room", identity, address, started_at, path), self.now)

    def report(self, outcome, *pairs):
        started_at, self.now = self.now + 1, self.now + 16
        for one, other in pairs:
            attempt = Attempt("room", one, PUBLIC, started_at, "p2p", other)
            self.peers.record_report(outcome, attempt, (one, other), self.now)

    def issues(self):
        media = SimpleNamespace(outcomes=self.outcomes, announced_addresses=self.announced_addresses)
        return [
            *check_sfu_connections(media, self.settings, self.now),
            *check_peer_connections(self.peers, self.settings, self.now),
        ]


@pytest.mark.parametrize(
    ("announced", "path", "address", "cause", "cure"),
    [
        ("203.0.113.1", "none", PUBLIC, "nothing from them has arrived at port 7883", "announced: 203.0.113.1:7883"),
        ("10.0.0.1", "none", PRIVATE, "nothing from them has arrived at port 7883", "firewall"),
        ("10.0.0.1", "none", PUBLIC, "only private addresses are announced", "set media.advertise"),
        ("203.0.113.1", "udp", PUBLIC, "the DTLS handshake fails", "allow outgoing packets"),
    ],
)
def test_failures_of_two_participants_name_cause_and_cure_until_one_connects(announced, path, address, cause, cure):
    node = Node(announced)
    node.attempt("failed", "anna", "ben", path=path, address=address)
    (issue,) = node.issues()
    assert cause in issue.summary
    assert cure in issue.advice
    assert announced not in issue.summary, "/readyz shows the summary to everybody"
    assert not issue.may_wait
    node.attempt("connected", "carl", path="udp", address=address)
    assert not node.issues()


def test_repeated_failures_of_one_participant_and_early_departures_raise_no_issue():
    node = Node()
    node.attempt("failed", *["anna"] * 50)
    node.attempt("abandoned", "ben", "carl")
    assert not node.issues()


def test_failures_raise_no_issue_if_somebody_connected_meanwhile():
    node = Node()
    node.attempt("connected", "carl", path="udp")
    for identity in ("anna", "ben"):
        node.outcomes.record("failed", Attempt("room", identity, PUBLIC, node.now - 1, "none"), node.now + 14)
    assert not node.issues()


def test_recorder_in_the_private_network_does_not_hide_failures_of_public_clients():
    node = Node()
    node.attempt("failed", "anna", "ben")
    node.attempt("connected", "recorder", path="udp", address="127.0.0.1")
    assert node.issues()


@pytest.mark.parametrize(("address", "cause"), [(PUBLIC, "address is private"), (PRIVATE, "seems to be closed")])
def test_relayed_guests_from_the_internet_do_not_blame_the_port_of_a_private_address(address, cause):
    node = Node("10.0.0.1")
    node.attempt("connected", "anna", "ben", path="relay", address=address)
    (issue,) = node.issues()
    assert cause in issue.summary


def test_issue_ends_an_hour_after_the_last_failure():
    node = Node()
    node.attempt("failed", "anna", "ben")
    node.now += RECENT_SECONDS
    assert not node.issues()


@pytest.mark.parametrize(
    ("path", "text", "may_wait"),
    [("tcp", "only reach the media engine over TCP", True), ("relay", "TURN relay", False)],
)
def test_detour_of_everybody_is_an_issue_until_udp_works(path, text, may_wait):
    node = Node()
    node.attempt("connected", "anna", "anna", path=path)
    assert not node.issues()
    node.attempt("connected", "ben", path=path)
    (issue,) = node.issues()
    assert text in issue.summary
    assert issue.may_wait == may_wait
    node.attempt("connected", "carl", path="udp")
    node.attempt("connected", *map(str, range(MIN_DETOURS_AFTER_UDP - 1)), path=path)
    assert not node.issues(), "some guests are in strict networks"
    node.attempt("connected", "dora", path=path)
    assert node.issues()


@pytest.mark.parametrize(
    ("ice_servers", "cause"), [((), "no STUN or TURN server"), (("stun:a.example",), "no TURN server")]
)
def test_failed_pair_of_peers_names_turn_enabled_until_a_pair_connects(ice_servers, cause):
    node = Node(media={"ice_servers": ice_servers})
    node.report("failed", ("anna", "ben"), ("ben", "anna"))
    (issue,) = node.issues()
    assert cause in issue.summary
    assert "turn.enabled" in issue.advice
    node.report("connected", ("anna", "ben"), ("ben", "anna"))
    assert not node.issues()
    assert node.peers.counts == {("failed", "p2p"): 1, ("connected", "p2p"): 1}


def test_lying_peer_raises_no_issue_and_counts_once_for_each_pair():
    node = Node()
    node.report("connected", ("carl", "liar"))
    node.report("failed", *[("liar", other) for other in ("anna", "ben", "carl")] * 10)
    assert not node.issues()
    assert node.peers.counts["failed", "p2p"] == 2


def test_with_a_turn_server_one_unreachable_peer_raises_no_issue():
    node = Node(turn={"enabled": True})
    node.report("failed", ("anna", "ben"), ("ben", "anna"), ("carl", "anna"), ("anna", "carl"))
    assert not node.issues()
    node.report("failed", ("dora", "emil"))
    (issue,) = node.issues()
    assert "turn.port" in issue.advice


def test_log_has_one_line_a_minute_for_a_participant_and_memory_is_bounded(caplog):
    caplog.set_level(logging.INFO)
    node = Node()
    node.attempt("failed", "anna", "anna")
    assert [record.identity for record in caplog.records] == ["anna"]
    node.attempt("failed", *map(str, range(2 * MAX_AFFECTED)))
    assert len(caplog.records) == MAX_LOGGED
    assert len(node.outcomes.failures.recent(node.now)) == MAX_AFFECTED
    node.now += LOG_SECONDS
    node.attempt("failed", "anna")
    assert len(caplog.records) == MAX_LOGGED + 1
