"""Recorder of everything that voters store and send. A release writes its fixture with its own harness:

PYTHONPATH=RELEASE/tests RELEASE/.venv/bin/python RELEASE/tests/compat/write_voter_formats.py \
    > tests/compat/voter-formats/VERSION.json
"""

import json
from unittest.mock import patch

from harness.simulation.nodes import Cluster
from harness.simulation.voting import NOTICE_SECONDS, Claimant
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.router import RoomRouter
from palaver.native import RaftReplica

WRITES_BEFORE_SNAPSHOT = 510


class Workers(Cluster):
    workers = ("a", "b", "c")


class Voters:
    """Replicas with instant links and disks. `transcript` has their messages and rows, in order."""

    def __init__(self):
        self.replicas = {voter: RaftReplica(voter, {}, voter, 0.0) for voter in (1, 2, 3, 4)}
        self.transcript = []
        self.cut_off = set()
        self._now = 0.0

    def link(self, *voters):
        """Link these voters with each other, and cut off the rest."""
        self.cut_off = self.replicas.keys() - {*voters}
        for voter, replica in self.replicas.items():
            for other in sorted(self.replicas.keys() - {voter}):
                replica.set_linked(other, self.cut_off.isdisjoint({voter, other}))
        self.settle(seconds=2.0)

    def settle(self, seconds=0.001):
        self._now += seconds
        while sum(map(self._poll, self.replicas)):
            pass

    def _poll(self, voter):
        messages, rows, *_ = self.replicas[voter].poll(self._now)
        if rows is not None:
            self.transcript += [f"{voter} stores {key}: {value.decode()}" for key, value in rows if value]
            self.replicas[voter].confirm_batch()
        for receiver, payload in messages:
            self.transcript.append(f"{voter} sends {receiver}: {payload.decode()}")
            self.replicas[receiver].receive(voter, payload)
        return bool(messages) or rows is not None


def record_log():
    """Return one example of each shape of row and message from elections, writes, a snapshot and a change of the voters."""
    voters = Voters()
    first, second = voters.replicas[1], voters.replicas[2]
    voters.link(1, 2, 3)
    first.initialize({1: "a", 2: "b", 3: "c"})
    voters.settle()
    for number in range(WRITES_BEFORE_SNAPSHOT):
        first.write(number, 1, {"kept": str(number), "deleted": None})
        voters.settle()
    voters.link(1, 2, 4)
    first.change_voters(0, {1: "a", 2: "b", 4: "d"})
    voters.link(1, 2, 4)
    voters.link(2, 4)
    second.campaign()
    voters.settle()
    voters.link(1, 2, 4)
    second.transfer_leadership(4)
    voters.settle()
    shapes = {}
    for line in voters.transcript:
        shapes.setdefault(line.translate(dict.fromkeys(b"0123456789")), line)
    return [*shapes.values()]


def record_cluster(kind):
    """Return the last message of each type about a lease, in hexadecimal, and the simulated cluster."""
    messages, dispatch = {}, RoomRouter._dispatch

    def record(router, member, message):
        is_empty = getattr(message, "leases", None) == [] or getattr(message, "verdicts", None) == []
        if type(message) in router.majority.handlers and not is_empty:
            messages[type(message).__name__] = wire.encode(message).hex()
        dispatch(router, member, message)

    with patch.object(RoomRouter, "_dispatch", record):
        cluster = kind(*"abc")
        for name in "abc":
            Claimant(cluster, name, f"lease of {name}")
        cluster.advance(NOTICE_SECONDS)
    return messages, cluster


def main():
    unanimous, _ = record_cluster(Workers)
    elected, cluster = record_cluster(Cluster)
    disks = {name: {key: value.hex() for key, value in disk.items()} for name, disk in cluster.votes.items()}
    print(json.dumps({"log": record_log(), "messages": unanimous | elected, "disks": disks}, indent=1))


if __name__ == "__main__":
    main()
