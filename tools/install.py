"""Installation of this source tree into a virtual environment. `make` runs this program with the parts that a target needs.

    python tools/install.py .venv --packages node --core node

The native core compiles while pip downloads packages, and one line shows the progress of both. The media engine takes several
times as long to compile as the core, so the first node runs without the engine. A build of the engine alone reports its progress
to running nodes, in engine.json.
"""

import argparse
import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
import tomllib
import zipfile
from collections.abc import Callable, Sequence
from concurrent.futures import FIRST_EXCEPTION, Future, ThreadPoolExecutor, wait
from pathlib import Path
from typing import IO, NamedTuple

ROOT = Path(__file__).resolve().parent.parent
CORE = ROOT / "python/palaver/core/_native.abi3.so"
ENGINE = ROOT / "python/palaver/media/_engine.abi3.so"

RELEASE_PACKAGES = ("--package", "palaver-bindings", "--package", "palaver-media")
"""Packages that every release build selects, even if it needs only one of their libraries.

Cargo derives the features of dependencies from the selected packages, and compiles a dependency again if its features differ.
"""
ONE_BACKEND = """build.rustflags = ["--cfg", 'curve25519_dalek_backend="serial"']"""
"""Cargo option that selects the plain implementation of Curve25519.

The faster ones need code generators, which take time to build.
"""
IS_MACOS = sys.platform == "darwin"
LIBRARY_SUFFIX = "dylib" if IS_MACOS else "so"
LINKER_OPTIONS = ["--config", 'build.rustflags = ["-Clink-arg=-Wl,-undefined,dynamic_lookup"]'] if IS_MACOS else []
"""Cargo options that leave the symbols of Python undefined until a library is imported, as is the default on Linux."""
OUTPUTS = {CORE: f"lib_native.{LIBRARY_SUFFIX}", ENGINE: f"examples/lib_engine.{LIBRARY_SUFFIX}"}
"""File that cargo writes in the folder of a profile, by the path where Python looks for the library."""


class Build(NamedTuple):
    """Call of `cargo build`, and the libraries that are installed from its result."""

    profile: str
    arguments: tuple[str, ...]
    libraries: tuple[Path, ...] = (CORE, ENGINE)

    def output(self, library: Path) -> Path:
        """Return the file in which cargo leaves a library."""
        return ROOT / "target" / ("debug" if self.profile == "dev" else self.profile) / OUTPUTS[library]


BUILDS = {
    "node": Build(
        "first", ("--package", "palaver-bindings", "--no-default-features", "--config", ONE_BACKEND), (CORE,)
    ),
    "engine": Build("release", (*RELEASE_PACKAGES, "--examples"), (ENGINE,)),
    "whole": Build("release", (*RELEASE_PACKAGES, "--lib", "--examples")),
    "callers": Build("release", (*RELEASE_PACKAGES, "--package", "palaver-callers", "--lib", "--bins", "--examples")),
    "tested": Build("dev", ("--workspace", "--lib", "--bins", "--tests", "--examples")),
}
"""Builds by the name that the option `--core` has for them."""
DEBUG_STAMPS = (".tools",)
"""Files in the environment by which make knows that debug libraries are installed. An optimized build removes them."""
OPTIMIZED_STAMPS = (".node", ".whole", ".release")
"""Files in the environment by which make knows that optimized libraries are installed. A debug build removes them."""
ENGINE_CRATES = ("datagrams", "fork", "media", "platform", "sfu")
"""Folders in rust/ whose code the media engine contains."""

EXTRAS = {"node": "", "tools": "[dev]", "dist": "[dev,dist]"}
"""Extras in pyproject.toml by kind of packages."""
TOOLS_LOCK = ROOT / "tests/locks/tools.txt"
"""Versions of all packages in an environment with extras. A node alone gets the newest versions, like an installed wheel."""

BACKGROUND_NICENESS = 5
"""Nice value of a build in the background, which then gets a third of the processor time of a normal process.

Clients wait for this build, and a call on aiortc can keep two cores busy. With SCHED_IDLE, the build would stand still then.
"""

ActivityParser = Callable[[str], str | None]
"""Function that returns the current activity for a line of a command's output, or None if the line shows none."""


class CommandFailed(Exception):
    """Failure of a command. The message is the complete output of the command."""


class InstallationStep:
    """One of two parallel installation steps, with its current activity and its log."""

    def __init__(self, name: str, log: Path) -> None:
        self.name = name
        self.doing = "begins"
        self._log = log
        self._log.write_text("")
        self._process: subprocess.Popen[str] | None = None

    def run(self, command: Sequence[str | Path], told: ActivityParser, **environment: str) -> None:
        with (
            self._log.open("a") as log,
            subprocess.Popen(
                command, cwd=ROOT, env=os.environ | environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                text=True, errors="replace",
            ) as self._process,
        ):  # fmt: skip
            assert self._process.stdout is not None, "it is a pipe"
            for line in self._process.stdout:  # text mode also splits at \r, which ends the lines of a progress bar
                self.doing = told(line) or self.doing
                if line.strip() and not _CARGO_BAR.search(line):
                    log.write(line)
        if self._process.returncode:
            raise CommandFailed(
                f"{self._log.read_text()}palaver: {self.name} failed, see above; the log is {self._log}"
            )

    def stop(self) -> None:
        if self._process is not None:
            self._process.terminate()


_CARGO_BAR = re.compile(r"Building \[.*\] (\d+)/(\d+)(?:: ([\w-]+))?")
_PIP_VERB = re.compile(r"\s*(Collecting|Downloading|Using cached|Installing) ([\w.]+)(?:.*(\(.*[kM]B\)))?")


def cargo_activity(line: str) -> str | None:
    if "waiting for file lock" in line:
        return "waiting for another build"
    bar = _CARGO_BAR.search(line)
    return f"{bar[1]} of {bar[2]} parts{f', {bar[3]}' if bar[3] else ''}" if bar else None


def pip_activity(line: str) -> str | None:
    verb = _PIP_VERB.match(line)
    if verb is None:
        return None
    if verb[1] == "Installing":
        return f"unpacking {line.count(',') + 1}"
    return " ".join(filter(None, ("fetching", verb[2], verb[3])))


class ProgressFile:
    """File from which running nodes learn how far the build of the media engine is. `palaver.cli.native_build` reads the file."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._fields: dict[str, float | str] = {"pid": os.getpid()}
        self._write()

    def record_output(self, line: str) -> str | None:
        """Record the progress in a line of cargo's output, and return the activity as `cargo_activity` does."""
        if (bar := _CARGO_BAR.search(line)) and int(bar[1]) != self._fields.get("done"):
            now = time.time()
            self._fields = {"began": now, "reused": int(bar[1])} | self._fields
            self._write(updated=now, done=int(bar[1]), total=int(bar[2]))
        return cargo_activity(line)

    def record_failure(self, reason: str) -> None:
        self._write(failure=reason)

    def _write(self, **fields: float | str) -> None:
        self._fields |= fields
        fresh = self._path.with_suffix(f".{os.getpid()}")
        fresh.write_text(json.dumps(self._fields))
        fresh.replace(self._path)


def build_core(step: InstallationStep, venv: Path, kind: str, activity: ActivityParser = cargo_activity) -> None:
    """Compile native libraries and install them.

    The kind `node` has no load generator, no simulator, no native TLS and no TURN server. The kind `tested` has debug
    assertions, and also builds all programs that `cargo test` runs.
    """
    build = BUILDS[kind]
    command: list[str | Path] = ["cargo", "build", "--profile", build.profile, "--target-dir", ROOT / "target"]
    command += ["--features", "pyo3/extension-module", *build.arguments, *LINKER_OPTIONS]
    bar = {"CARGO_TERM_PROGRESS_WHEN": "always", "CARGO_TERM_PROGRESS_WIDTH": "100", "CARGO_TERM_COLOR": "never"}
    step.run(command, activity, PYO3_NO_PYTHON="1", **bar)
    for stamp in OPTIMIZED_STAMPS if build.profile == "dev" else DEBUG_STAMPS:
        (venv / stamp).unlink(missing_ok=True)
    for library in build.libraries:
        install_library(build.output(library), library)
    if (
        ENGINE not in build.libraries
    ):  # the installed engine may be a debug build, or may not match the current Python code
        if is_current_engine(engine := BUILDS["engine"].output(ENGINE)):
            install_library(engine, ENGINE)
        else:
            ENGINE.unlink(missing_ok=True)
    step.doing = "ready"


def install_library(built: Path, library: Path) -> None:
    """Replace a library by renaming a copy, so that a running node keeps the previous file."""
    fresh = library.with_suffix(f".{os.getpid()}.so")
    shutil.copy(built, fresh)
    fresh.replace(library)


def is_current_engine(built: Path) -> bool:
    """Return whether a build of the media engine exists, and is not older than its sources."""
    sources = [ROOT / "Cargo.lock", *(each for name in ENGINE_CRATES for each in (ROOT / "rust" / name).rglob("*"))]
    return built.exists() and built.stat().st_mtime >= max(each.stat().st_mtime for each in sources)


def stop_when_input_closes() -> None:
    """Stop this process and the compilers when standard input closes, which happens however the parent process ends."""
    os.setsid()

    def end() -> None:
        while os.read(sys.stdin.fileno(), 1):  # a thread that waits in `sys.stdin.read` aborts the interpreter's exit
            pass
        os.killpg(0, signal.SIGTERM)

    threading.Thread(target=end, daemon=True).start()


def run_in_background(venv: Path) -> IO[str]:
    """Run with a low priority.

    Wait until no other background build of this tree is running, and return the lock that makes later ones wait.
    """
    os.nice(BACKGROUND_NICENESS)
    lock = (venv / "engine.lock").open("w")
    fcntl.flock(lock, fcntl.LOCK_EX)
    return lock


def install_packages(step: InstallationStep, venv: Path, extra: str) -> None:
    """Install the dependencies in pyproject.toml, and an editable package of the source tree."""
    pip = pip_in(step, venv)
    wheel = editable_wheel(venv)
    there = any(venv.glob("lib/python*/site-packages/palaver_rtc-*"))
    constraints = ["--constraint", str(TOOLS_LOCK)] if extra else []
    step.run([*pip, *constraints, f"{wheel}{extra}"], pip_activity)
    if there:  # pip skips a package whose version is installed, even if its metadata has changed
        step.run([*pip, "--quiet", "--no-deps", "--force-reinstall", wheel], pip_activity)
    wheel.unlink()
    step.doing = "ready"


def install_builder(step: InstallationStep, venv: Path) -> None:
    """Install only the packages that build a wheel of the source tree."""
    needed = tomllib.loads((ROOT / "pyproject.toml").read_text())["build-system"]["requires"]
    step.run([*pip_in(step, venv), *needed], pip_activity)
    step.doing = "ready"


def pip_in(step: InstallationStep, venv: Path) -> list[str | Path]:
    """Return the command that installs packages into the environment. Create the environment if necessary."""
    if not (venv / "bin/pip").exists():
        step.doing = "making a virtual environment"
        step.run([sys.executable, "-m", "venv", venv], lambda line: None)
    how = ("--no-compile", "--prefer-binary", "--progress-bar=off")
    return [venv / "bin/python", "-m", "pip", "install", *how]


def editable_wheel(folder: Path) -> Path:
    """Write the wheel that a build backend creates for `pip install --editable` (PEP 660). The core is built separately."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    stem = f"{project['name'].replace('-', '_')}-{project['version']}"
    metadata = ["Metadata-Version: 2.1", f"Name: {project['name']}", f"Version: {project['version']}"]
    metadata += [f"Requires-Python: {project['requires-python']}"]
    metadata += [f"Requires-Dist: {each}" for each in project["dependencies"]]
    for extra, wanted in project["optional-dependencies"].items():
        metadata += [f"Provides-Extra: {extra}", *(f"Requires-Dist: {each}; extra == '{extra}'" for each in wanted)]
    entry_points = []
    for group, entries in {"console_scripts": project["scripts"], **project["entry-points"]}.items():
        entry_points += [f"[{group}]", *(f"{name} = {target}" for name, target in entries.items())]
    files = {
        "palaver.pth": [str(ROOT / "python")],
        f"{stem}.dist-info/METADATA": metadata,
        f"{stem}.dist-info/WHEEL": ["Wheel-Version: 1.0", "Root-Is-Purelib: true", "Tag: py3-none-any"],
        f"{stem}.dist-info/entry_points.txt": entry_points,
    }
    files[f"{stem}.dist-info/RECORD"] = [f"{name},," for name in (*files, f"{stem}.dist-info/RECORD")]
    path = folder / f"{stem}-py3-none-any.whl"
    with zipfile.ZipFile(path, "w") as wheel:
        for name, lines in files.items():
            wheel.writestr(name, "\n".join(lines) + "\n")
    return path


def show(steps: list[InstallationStep], work: list[Future[None]]) -> None:
    """Show the progress until all steps are done.

    A terminal shows one line that changes. Other outputs get a new line every five seconds.
    """
    begun, moves = time.monotonic(), sys.stdout.isatty()
    while not any(each.done() and each.exception() for each in work):
        if not wait(work, timeout=0.2 if moves else 5, return_when=FIRST_EXCEPTION).not_done:
            break
        line = "; ".join(f"{each.name}: {each.doing}" for each in steps)
        seconds = int(time.monotonic() - begun)
        if moves:
            width = shutil.get_terminal_size().columns - 1
            print(f"\r\x1b[K{f'{seconds:4} s  {line}'[:width]}", end="", flush=True)
        else:
            print(f"{seconds:4} s  {line}", flush=True)
    print("\r\x1b[K" if moves else "", end="")


def check_cargo(kind: str) -> None:
    """Raise Failed unless Rust is recent enough. An old cargo would only complain about the lock file."""
    what = "its media engine" if ENGINE in BUILDS[kind].libraries else "its native core"
    wanted = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["rust-version"]
    advice = f"palaver needs Rust {wanted} or newer to build {what} (https://rustup.rs)"
    try:
        said = subprocess.run(["cargo", "--version"], cwd=ROOT, capture_output=True, text=True, check=True).stdout
    except FileNotFoundError:
        raise CommandFailed(f"{advice}: there is no cargo") from None
    except subprocess.CalledProcessError as error:
        raise CommandFailed(f"{advice}: cargo does not run\n{error.stderr}") from None
    if [int(each) for each in re.findall(r"\d+", said)[:2]] < [int(each) for each in wanted.split(".")]:
        raise CommandFailed(f"{advice}: this is {said}")


def main() -> None:  # noqa: PLR0912
    arguments = argparse.ArgumentParser(description="Install this source tree into a virtual environment.")
    arguments.add_argument("venv", type=Path)
    arguments.add_argument(
        "--packages",
        choices=[*EXTRAS, "wheel"],
        help="dependencies to install: of a node, also of the tests, also of releases, or only those that build a wheel",
    )
    arguments.add_argument(
        "--core",
        choices=BUILDS,
        help="libraries to build: the minimal core (node), the engine alone, core and engine (whole), also the media clients "
        "of the benchmarks (callers), or debug builds with the programs of the tests (tested)",
    )
    arguments.add_argument(
        "--behind",
        action="store_true",
        help="build with low priority until standard input closes, unless another process builds the same",
    )
    arguments.add_argument("--attached", action="store_true", help="stop the build when standard input closes")
    asked = arguments.parse_args()
    venv = asked.venv.resolve()
    venv.mkdir(exist_ok=True)
    if asked.attached or asked.behind:
        stop_when_input_closes()
    if asked.behind:
        lock = run_in_background(venv)  # noqa: F841 - the lock lasts until this process ends
        if ENGINE.exists():
            return
    progress = ProgressFile(venv / "engine.json") if asked.core == "engine" else None
    is_new = bool(asked.packages and asked.core) and not BUILDS[asked.core].output(CORE).exists()
    steps, work = [], []
    with ThreadPoolExecutor() as threads:
        try:
            if asked.core:
                check_cargo(asked.core)
                name, log = ("media engine", "engine.log") if asked.core == "engine" else ("native core", "core.log")
                steps.append(InstallationStep(name, venv / log))
                activity = cargo_activity if progress is None else progress.record_output
                work.append(threads.submit(build_core, steps[-1], venv, asked.core, activity))
            if asked.packages:
                steps.append(InstallationStep("Python packages", venv / "packages.log"))
                if asked.packages == "wheel":
                    work.append(threads.submit(install_builder, steps[-1], venv))
                else:
                    work.append(threads.submit(install_packages, steps[-1], venv, EXTRAS[asked.packages]))
            if is_new and asked.core != "callers":  # make announces the build of the benchmarks
                long = "some minutes on two cores, most of them for the media engine"
                short = "a minute or two on two cores, most of it for the native core"
                print(f"installing palaver: {short if asked.core == 'node' else long}", flush=True)
            show(steps, work)
            for each in work:
                if each.done():
                    each.result()
        except CommandFailed as error:
            if progress is not None:  # clients see this text, so it has no absolute paths
                progress.record_failure(f"see {venv.name}/engine.log" if steps else str(error).splitlines()[0])
            sys.exit(str(error).rstrip())
        except KeyboardInterrupt:
            sys.exit(130)
        finally:
            for step in steps:
                step.stop()


if __name__ == "__main__":
    main()
