"""Soak test of operations: the chart's pods are added, drained, cloned, restored and restarted while clients hold leases.

The machines' disks also fill up, slow down and hang, and their tickets expire.

    make soak-operations                                    # 9 sequences that follow those of test_operations.py
    make soak-operations ARGS="--first 7 --count 1"         # repeat one seed
    make soak-operations ARGS="--count 9 --operation restore --operation kill_leader"

Needs root, `ip`, `nft`, `nats-server`, `cc`, and helm or Go. A seed fixes the cluster and the operator's choices, not the timing.
A sequence with a violation keeps its history, logs and disks, and the program then exits with 1.
"""

import argparse
import asyncio
import shutil
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parent.parent))

from harness.histories.operations import LAYOUTS, OPERATIONS, OperationSequence, run_sequence, sequence_of


def passes(sequence: OperationSequence) -> bool:
    print(f"seed {sequence.seed}, {sequence.layout}: {' '.join(sequence.operations)}", flush=True)
    directory = Path(tempfile.mkdtemp(prefix=f"palaver-operations-{sequence.seed}-"))
    try:
        asyncio.run(run_sequence(directory, sequence))
    except AssertionError as error:
        print(error, flush=True)
        return False
    shutil.rmtree(directory)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--first", type=int, default=2 * len(LAYOUTS))
    parser.add_argument("--count", type=int, default=len(LAYOUTS))
    parser.add_argument("--operation", choices=OPERATIONS, action="append", help="repeat for operations in a row")
    options = parser.parse_args()
    sequences = [sequence_of(seed) for seed in range(options.first, options.first + options.count)]
    if options.operation:
        sequences = [sequence._replace(operations=tuple(options.operation)) for sequence in sequences]
    failed = [sequence.seed for sequence in sequences if not passes(sequence)]
    print(f"{len(failed)} of {len(sequences)} sequences violated a guarantee", *failed)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
