"""Comparison of the logs that the voters of a calm cluster have on their disks."""

import json
from collections.abc import Mapping
from itertools import combinations

import msgspec

from palaver.cluster.rooms.voters import merge_groups
from palaver.cluster.rooms.voting.voter_store import RECORD_ROW, VoterRecord

PURGED_ROW, SNAPSHOT_ROW = -2, -3


def replay(name: str, rows: Mapping[int, bytes]) -> dict[int, tuple]:
    """Return the log id, the voters and the map after the snapshot and after each later entry, by index."""
    indexes = sorted(key for key in rows if key >= 0)
    first = json.loads(rows[PURGED_ROW])["index"] + 1 if PURGED_ROW in rows else 0
    assert indexes == [*range(first, first + len(indexes))], f"the log of {name} has a hole"
    states, voters, values, applied = {}, None, {}, -1
    if SNAPSHOT_ROW in rows:
        snapshot = json.loads(rows[SNAPSHOT_ROW])
        meta, values = snapshot["meta"], snapshot["values"]
        applied, voters = meta["last_log_id"]["index"], meta["last_membership"]["membership"]
        states[applied] = meta["last_log_id"], voters, values
    for entry in (json.loads(rows[index]) for index in indexes if index > applied):
        log_id = entry["log_id"]
        match entry["payload"]:
            case {"Membership": membership}:
                voters = membership
            case {"Normal": {"term": term, "changes": changes}} if term == log_id["leader_id"]["term"]:
                values = {key: value for key, value in (values | changes).items() if value is not None}
        states[log_id["index"]] = log_id, voters, values
    return states


def assert_logs_agree(disks: Mapping[str, Mapping[int, bytes]]) -> None:
    """Check that all machines have one generation, that no log has a hole, and that the voters have the same history."""
    records = {name: msgspec.msgpack.decode(rows[RECORD_ROW], type=VoterRecord) for name, rows in disks.items()}
    assert len({record.cluster for record in records.values()}) == 1, f"several generations: {records}"
    logs = {name: replay(name, rows) for name, rows in disks.items()}
    voters = [name for name, record in records.items() if record.voter in merge_groups(record.voters.groups)]
    assert voters, "no machine votes"
    for one, other in combinations(voters, 2):
        common = sorted(logs[one].keys() & logs[other].keys())
        assert common, f"the logs of {one} and {other} have nothing in common"
        for index in common:
            assert logs[one][index] == logs[other][index], f"the logs of {one} and {other} differ at {index}"
