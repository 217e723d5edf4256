"""Benchmarks, in one package for each subject. They run as modules, from the root of the source tree.

    .venv/bin/python -m benches.rooms.compare_rooms --help

`targets.py` names the program of each target of make, and `peers/` has the sources of the rivals.
"""

import sys
from pathlib import Path

# The benchmarks start nodes and browsers with the harness of the tests, which is not an installed package.
sys.path.append(str(Path(__file__).parents[1] / "tests"))
