"""Soak test of rooms that span nodes: thousands of random histories with killed, frozen, drained and isolated nodes.

Time is simulated. Each seed has five histories. In the first, clients send any request that the protocol allows. In the next two,
clients exchange messages and must not miss one, without and with zones that fail. In the fourth, many rooms open at once in a
cluster with regions and full nodes. In the last, rooms open, move and close during rounds of the census.

    make soak-rooms                          # 1,500 of them
    make soak-rooms SEEDS=100 FIRST=5000
    make soak-rooms SEEDS=1 FIRST=4711       # one that has failed, with its traceback

The program prints each failed seed with the command that repeats it, and exits with 1 if there was one.
"""

import os
import sys
import traceback
from multiprocessing import Pool
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent))

from properties import test_census_histories, test_cluster_machine, test_no_message_loss, test_placement_histories


def broken(seed: int) -> tuple[int, str]:
    """Run all histories of a seed, and return the seed with the traceback of a failure, or with an empty text."""
    try:
        test_cluster_machine.history(seed)
        test_no_message_loss.history(seed)
        test_no_message_loss.regional_history(seed)
        test_placement_histories.history(seed)
        test_census_histories.history(seed)
    except Exception:
        return seed, traceback.format_exc()
    return seed, ""


def main(count: int, first: int) -> int:
    found = 0
    with Pool(min(os.cpu_count() or 1, count)) as pool:
        for done, (seed, why) in enumerate(
            pool.imap_unordered(broken, range(first, first + count), chunksize=4 if count > 100 else 1), 1
        ):
            if why:
                found += 1
                last = why.strip().splitlines()[-1]
                print(why if count == 1 else f"make soak-rooms SEEDS=1 FIRST={seed}  # {last}", flush=True)
            if done % 20 == 0 and sys.stderr.isatty():
                print(f"\r{done} of {count} histories, {found} broke a promise ", end="", file=sys.stderr)
    print(f"{found} of {count} histories broke a promise")
    return 1 if found else 0


if __name__ == "__main__":
    count, first = (int(each) for each in (sys.argv[1:] + ["1500", "0"][len(sys.argv) - 1 :])[:2])
    sys.exit(main(count, first))
