"""Formats in which voters store and send their log, and files that they cannot read."""

import json
import logging
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import msgspec
import pytest

from compat.write_voter_formats import Workers, record_cluster, record_log
from harness.clients.raw_client import joined_client
from harness.processes.node import running_node
from harness.simulation.nodes import Cluster
from harness.simulation.voting import NOTICE_SECONDS, Claimant, is_agreed, leader, majority_at
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.voters import LOG_VERSION
from palaver.errors import StartError
from palaver.features.leases.feature import Leases

HERE = Path(__file__).parent


@pytest.fixture(params=sorted(HERE.glob("voter-formats/*.json")), ids=lambda path: path.stem)
def released(request):
    return json.loads(request.param.read_text("utf-8"))


def test_rows_and_messages_of_openraft_are_those_of_the_release(released):
    """A difference needs a new LOG_VERSION, and code that reads and writes the previous one."""
    assert record_log() == released["log"]


def test_messages_about_votes_only_gain_fields_at_their_end(released):
    handled = {kind.__name__ for kind in majority_at(Cluster("a"), "a").handlers}
    assert released["messages"].keys() == handled
    for encoded in map(bytes.fromhex, released["messages"].values()):
        fields = msgspec.msgpack.decode(encoded)
        assert msgspec.msgpack.decode(wire.encode(wire.decode(encoded)))[: len(fields)] == fields


def test_status_has_the_fields_that_release_0_8_requires():
    messages, _ = record_cluster(Workers)
    assert msgspec.msgpack.decode(bytes.fromhex(messages["VoterStatus"]))[3:6] == [[], None, False]


def test_leases_in_the_log_of_the_release_stay_reserved(released):
    cluster = Cluster(*"abc")
    for name, disk in released["disks"].items():
        cluster.kill(name)
        cluster.votes[name] = {int(key): bytes.fromhex(value) for key, value in disk.items()}
    for name in "abc":
        cluster.start(name)
    cluster.advance(2.0)
    assert is_agreed(cluster)
    _, reservations = cluster.nodes[leader(cluster)].plane.sessions.features.get(Leases).reservations.export()
    assert {request.name for request in reservations} == {"lease of a", "lease of b", "lease of c"}


def test_messages_of_a_newer_log_are_logged_once_and_do_not_count_as_votes(monkeypatch, caplog):
    cluster = Cluster(*"abc")
    monkeypatch.setattr("palaver.cluster.rooms.voting.raft_log.LOG_VERSION", LOG_VERSION + 1)
    claimant = Claimant(cluster, "a")
    cluster.advance(NOTICE_SECONDS)
    assert not claimant.holds
    assert caplog.text.count("a voter's messages have an unknown version") == 2


@pytest.fixture
async def votes(tmp_path):
    """File of an only voter that has granted a lease, and has stopped."""
    await claim_at_node(tmp_path)
    return tmp_path / "cluster/consensus.sqlite"


async def claim_at_node(state_dir):
    settings = {"node": {"state_dir": str(state_dir)}, "cluster": {"enabled": True, "leave_seconds": 0.1}}
    async with running_node(**settings, media={"embedded": False}) as node, joined_client(node, "ann", "room") as ann:
        assert (await ann.call("claim", name="wheel"))["number"]


def execute(path, statement):
    with closing(sqlite3.connect(path, isolation_level=None)) as database:
        return database.execute(statement).fetchall()


async def test_file_of_a_newer_release_stops_the_start_and_stays_unchanged(votes, tmp_path):
    assert execute(votes, "PRAGMA user_version") == [(LOG_VERSION,)]
    execute(votes, "UPDATE votes SET value = replace(value, 'leader_id', 'leader')")
    execute(votes, "PRAGMA user_version = 99")
    before = votes.read_bytes()
    with pytest.raises(StartError, match=r"consensus\.sqlite was written by a newer release"):
        await claim_at_node(tmp_path)
    assert votes.read_bytes() == before


@pytest.mark.parametrize(
    "damage",
    [
        "UPDATE votes SET value = replace(value, 'leader_id', 'leader') WHERE key > -100",
        "UPDATE votes SET value = 'x' WHERE key = -100",
        "DELETE FROM votes WHERE key = -100",
        "ALTER TABLE votes RENAME TO other",
        None,
    ],
    ids=["log", "record", "no record", "no table", "no database"],
)
async def test_damaged_file_is_kept_and_the_node_votes_again(votes, tmp_path, damage, caplog):
    if damage is None:
        shutil.copy(__file__, votes)
    else:
        execute(votes, damage)
    before = votes.read_bytes()
    with caplog.at_level(logging.WARNING):
        await claim_at_node(tmp_path)
    assert votes.with_name("consensus.sqlite.corrupt-1").read_bytes() == before
    assert "is kept as consensus.sqlite.corrupt-1" in caplog.text


async def test_file_with_the_rollback_journal_of_release_0_7_keeps_its_voter(votes, tmp_path):
    execute(votes, "PRAGMA journal_mode = DELETE")
    execute(votes, "PRAGMA application_id = 0")
    record = "SELECT value FROM votes WHERE key = -100"
    voter = msgspec.msgpack.decode(execute(votes, record)[0][0])["voter"]
    await claim_at_node(tmp_path)
    assert list(votes.parent.glob("consensus*")) == [votes], "an orderly stop leaves one file"
    assert msgspec.msgpack.decode(execute(votes, record)[0][0])["voter"] == voter
