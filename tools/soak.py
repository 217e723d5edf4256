"""Runner of the slices of `make soak`. Each slice is a target of make, and takes at most 45 minutes on two idle cores.

    make soak                             # all slices, which take many hours
    make soak SLICE="browsers failures"   # these slices
    make soak-failures ARGS="-k disk"     # one slice, with options of pytest; the list shows other options

A failed slice does not end the run. `make soak-list` runs before anything is installed, so it needs only the standard library.
"""

import argparse
import runpy
import sys
from functools import partial
from typing import Final

from tools.steps import ROOT, make, run_steps

PROGRAMS: Final = {
    "properties": "the quick properties with 100 examples each",
    "newest-python": "the quick Python tests on the newest supported Python",
    "cluster": "the gossip core's guarantees in random simulated histories (SEEDS=5000 FIRST=0)",
    "rooms": "simulated rooms whose nodes are killed, frozen and cut off (SEEDS=1500 FIRST=0)",
    "histories": "the decisions, leases and locks that clients see in simulated histories (ARGS=--help)",
    "operations": "random operations on the chart's pods, with any seeds or operations (ARGS=--help)",
    "sessions": "thousands of sessions for ten minutes, without leaks or lost events",
    "media": "a meeting of fifteen for ten minutes, without leaks or lost packets",
    "agents": "20 agent workers, of which one is killed or frozen every second",
    "doors": "expensive and random inputs at every entrance, and 50,000 abandoned sessions at each",
    "mix": "lip sync and memory in a mix of two hours whose clocks drift",
    "recordings": "recordings into SeaweedFS under systemd, through restarts, a full disk and outages (CALLS=200)",
}
"""Descriptions of the slices that have a rule of their own in the Makefile."""
TEST_SLICES: Final = runpy.run_path(str(ROOT / "tests/harness/suite/slices.py"))["SLICES"]
DESCRIPTIONS: Final = {name: test_slice.description for name, test_slice in TEST_SLICES.items()} | PROGRAMS


def main() -> int:
    parser = argparse.ArgumentParser(
        "make soak", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("slices", nargs="*", metavar="SLICE", help="name from `make soak-list`")
    parser.add_argument("--list", action="store_true", help="describe the slices, and run none")
    options = parser.parse_args()
    chosen = options.slices or sorted(DESCRIPTIONS)
    if unknown := [name for name in chosen if name not in DESCRIPTIONS]:
        sys.exit(f"palaver: there is no slice {', '.join(unknown)}; `make soak-list` names all slices")
    if options.list:
        print(*(f"  {name:<21}{DESCRIPTIONS[name]}" for name in chosen), sep="\n")
        return 0
    return run_steps({name: partial(make, f"soak-{name}") for name in chosen})


if __name__ == "__main__":
    sys.exit(main())
