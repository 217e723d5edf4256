"""The time limit of every `make bench` target, the rivals that a benchmark leaves out, and the failure for missing work.

python -m benches.program bench-core OPTION…   # announces how long the target takes, and ends it if it takes too long
"""

import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from benches.targets import BENCHMARKS, ROOT, require_known
from harness.networks.namespaces import machine_network
from palaver.errors import PalaverError

INTERRUPTED: Final = 128 + signal.SIGINT
"""Exit status after Ctrl-C or SIGTERM."""
STOP_SECONDS: Final = 30.0
"""Time that a program has to stop its servers and to write what it has measured."""
TOOLS: Final = {"go": "Go 1.27 or newer", "node": "Node.js", "cc": "a C compiler"}
"""Names under which people find the tools that rivals need, by command."""
INSTALL_SECONDS: Final = 600.0
"""Time that building or fetching one rival may take: a registry that does not answer must not hold up the others."""
MIN_ARRIVED: Final = 0.95
"""Lowest share of a stream's packets that must arrive. A frame in flight at the end of a one-second burst is already 3 %."""


class WorkMissing(OSError):
    """Failure of a benchmark: a server refused a request, or something did not reach the clients."""


def require_arrival(what: str, arrived: float, expected: float, *, is_strict: bool = True) -> None:
    """Raise WorkMissing if nothing has arrived, or less than `MIN_ARRIVED` of the expected packets.

    Runs with `--quick` are not strict: they accept any share, because a debug build on a busy machine drops packets.
    """
    if not arrived or (is_strict and arrived < MIN_ARRIVED * expected):
        raise WorkMissing(f"only {arrived:,.0f} of {expected:,.0f} {what} arrived")


def run_target(target: str, options: Sequence[str]) -> int:
    """Run the benchmark of a target with further options, and return its exit code."""
    require_known(target)
    benchmark = BENCHMARKS[target]
    command = [sys.executable, *benchmark.command.split(), *options]
    return run_with_limit(target, command, benchmark.minutes, benchmark.limit_minutes)


def run_with_limit(target: str, command: Sequence[str], usual_minutes: float, limit_minutes: float) -> int:
    """Run a benchmark and return its exit code, or 1 if the time limit ended it.

    The limit, Ctrl-C and SIGTERM interrupt all processes of the benchmark, as Ctrl-C does in a terminal. The processes that are
    left after `STOP_SECONDS` are killed.
    """
    print(
        f"make {target} takes about {usual_minutes:g} minutes, and ends after {limit_minutes:g} at the latest",
        file=sys.stderr,
        flush=True,
    )
    for number in (
        signal.SIGINT,
        signal.SIGTERM,
    ):  # a shell may have had them ignored, and the benchmark would inherit that
        signal.signal(number, signal.default_int_handler)
    began = time.monotonic()
    with subprocess.Popen(command, cwd=ROOT, process_group=0) as process:
        try:
            code = process.wait(limit_minutes * 60)
        except (subprocess.TimeoutExpired, KeyboardInterrupt) as reason:
            _stop(process)
            code = INTERRUPTED if isinstance(reason, KeyboardInterrupt) else 1
            if code == 1:
                print(f"make {target} was ended after {limit_minutes:g} minutes", file=sys.stderr)
    print(f"make {target} took {(time.monotonic() - began) / 60:.1f} minutes", file=sys.stderr)
    return code


def _stop(process: subprocess.Popen[bytes]) -> None:
    os.killpg(process.pid, signal.SIGINT)
    with suppress(subprocess.TimeoutExpired, KeyboardInterrupt):
        process.wait(STOP_SECONDS)
    with suppress(ProcessLookupError):  # all of them have ended
        os.killpg(process.pid, signal.SIGKILL)


class Skipped(dict[str, str]):
    """Rivals and parts that a benchmark leaves out, each with the reason."""

    @contextmanager
    def unless_possible(self, name: str) -> Iterator[None]:
        """Leave out `name` if the block fails for a reason that lies in this machine. WorkMissing is no such reason."""
        try:
            yield
        except WorkMissing:
            raise
        except (OSError, PalaverError, subprocess.SubprocessError) as error:
            self[name] = reason_of(error)

    def __str__(self) -> str:
        return "\n".join(f"Skipped: {name} ({reason})." for name, reason in self.items())


def reason_of(error: Exception) -> str:
    """Return the last line of an error's text, which says what is wrong where a compiler printed many, or else its type."""
    return (str(error).strip() or type(error).__name__).splitlines()[-1].removesuffix(".")


def install(
    *command: str | Path, folder: Path, environment: Mapping[str, str] | None = None, seconds: float = INSTALL_SECONDS
) -> str:
    """Build or fetch what a rival needs, and return what the command printed.

    Raises OSError if the command is missing, fails, or takes longer than `seconds`.
    """
    print(*command, file=sys.stderr, flush=True)  # some take minutes
    try:
        with machine_network():  # a test may have started the benchmark
            done = subprocess.run(
                command,
                cwd=folder,
                env={**os.environ, **(environment or {})},
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=seconds,
            )
    except FileNotFoundError:
        tool = TOOLS.get(str(command[0]), command[0])
        raise OSError(f"{tool} is not installed, or not on the PATH") from None
    except subprocess.TimeoutExpired:
        raise OSError(f"{command[0]} took longer than {seconds:g} s") from None
    if done.returncode:
        raise OSError(done.stderr.strip() or f"{command[0]} failed with {done.returncode}")
    return done.stdout


def compile_c(source: Path, program: Path) -> None:
    """Compile a program of one file, unless it is newer than its source. Raises OSError if there is no C compiler."""
    if program.exists() and program.stat().st_mtime > source.stat().st_mtime:
        return
    program.parent.mkdir(parents=True, exist_ok=True)
    fresh = program.with_suffix(f".{os.getpid()}")  # another benchmark may start the program meanwhile
    install("cc", "-O2", "-o", fresh, source, folder=source.parent)
    fresh.replace(program)


def fetch_package(name: str, folder: Path) -> Path:
    """Return the directory that a Debian package is installed below: `/`, or a directory in `folder`.

    A package that is not installed is downloaded with its missing dependencies and unpacked there, which needs no root. Its
    program has the name of the package. Raises OSError if the package cannot be had.
    """
    if shutil.which(name):
        return Path("/")
    root = folder / name
    if (root / "usr/bin" / name).is_file():
        return root
    packed = folder / f"{name}.debs"
    packed.mkdir(parents=True, exist_ok=True)
    asked = ("apt-get", "install", "--simulate", "--no-install-recommends", name)
    plan = install(*asked, folder=packed, environment={"LC_ALL": "C"})
    install("apt-get", "download", *re.findall(r"^Inst (\S+)", plan, re.MULTILINE), folder=packed)
    unpacked = folder / f"{name}.part"
    for archive in sorted(packed.glob("*.deb")):
        install("dpkg-deb", "--extract", archive, unpacked, folder=packed)
    unpacked.rename(root)
    shutil.rmtree(packed)
    return root


if __name__ == "__main__":
    sys.exit(run_target(sys.argv[1], sys.argv[2:]))
