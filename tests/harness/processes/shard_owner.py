"""Program that divides keys with `BlockingCluster.shards`, and prints its keys and its events as lines of JSON."""

import json
import sys

from palaver.core import BlockingCluster, Event, Hidden, Unhidden

KEYS = frozenset(f"job {number}" for number in range(60))
SECRET = "a secret that only the members of these tests have"


def report(**facts: object) -> None:
    sys.stdout.write(json.dumps(facts) + "\n")  # one call, because two threads report
    sys.stdout.flush()


def report_event(event: Event) -> None:
    if isinstance(event, Hidden | Unhidden):
        report(event=type(event).__name__)


def main(bind: str, state_dir: str, *seeds: str) -> None:
    with BlockingCluster(bind, seeds=seeds, secret=SECRET, state_dir=state_dir, on_event=report_event) as cluster:
        owned = frozenset[str]()
        for gained, lost in cluster.shards(KEYS):
            owned = owned - lost | gained
            report(keys=sorted(owned))


if __name__ == "__main__":
    main(*sys.argv[1:])
