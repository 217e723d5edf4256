"""Builds of the Go programs that tests use."""

import fcntl
import os
import shutil
import subprocess
from functools import cache
from pathlib import Path

from harness.networks.namespaces import machine_network

GO = shutil.which("go")
PROGRAMS = Path(__file__).parents[3] / "target/go"
TLS_TUNNEL = Path(__file__).parent / "tls_tunnel"
QUICK_BUILD = ("-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w")
"""Flags that leave out optimizations and debug information. Compiling takes far longer than the tests that use the programs."""


@cache
def upgraded_module(module: Path, dependency: str) -> Path:
    """Return the folder of a copy of a Go module that uses the latest release of a dependency."""
    assert GO is not None
    copy = shutil.copytree(module, PROGRAMS / "newest" / module.name, dirs_exist_ok=True)
    with machine_network():
        subprocess.run([GO, "get", f"{dependency}@latest", "."], cwd=copy, check=True)
    return copy


@cache
def go_program(module: Path) -> Path:
    """Return the program of the Go module in this folder. Build the program if its sources have changed."""
    assert GO is not None
    program = PROGRAMS / f"{module.parent.name}-{module.name}"
    command = [GO, "build", "-mod=readonly", "-buildvcs=false", *QUICK_BUILD, "-o", program, "."]
    # Not go.mod, which the go command locks itself.
    with (module / "main.go").open() as lock, machine_network():
        fcntl.flock(lock, fcntl.LOCK_EX)  # tests run in several processes
        subprocess.run(command, cwd=module, env={"GOGC": "400", **os.environ}, check=True)
    return program
