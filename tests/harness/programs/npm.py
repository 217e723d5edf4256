"""Tools for tests of the TypeScript client, as installed by `make client`."""

import fcntl
import re
import shutil
import subprocess
from functools import cache
from pathlib import Path

import pytest

from harness.networks.namespaces import machine_network

CLIENT = Path(__file__).parents[3] / "clients/js"
needs_npm = pytest.mark.skipif(shutil.which("npm") is None, reason="npm is not installed")


@cache
def node_command() -> tuple[str, ...]:
    """Return the command for Node. Empty if there is none of version 26 or later."""
    if (node := shutil.which("node")) is None:
        return ()
    version = subprocess.run([node, "--version"], capture_output=True, text=True, check=True).stdout
    return (node,) if int(re.findall(r"\d+", version)[0]) >= 26 else ()


needs_websocket = pytest.mark.skipif(not node_command(), reason="there is no Node of version 26 or above")


def run(*command: str | Path, cwd: Path) -> str:
    """Run a command and return its output. A failure shows stdout, too, because compilers report errors there."""
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, timeout=280)
    assert done.returncode == 0, f"{' '.join(map(str, command))}\n{done.stdout}{done.stderr}"
    return done.stdout


@cache
def installed(path: str, project: Path = CLIENT) -> Path:
    """Return a file of an npm package, in the version of the project's lock file. Install the packages if necessary."""
    marker = project / "node_modules/.installed-lock.json"
    with (project / "package-lock.json").open() as lock, machine_network():
        fcntl.flock(lock, fcntl.LOCK_EX)  # tests run in several processes
        locked = lock.read()
        if not marker.exists() or marker.read_text() != locked:
            run("npm", "ci", "--loglevel=error", "--no-audit", "--no-fund", cwd=project)
            marker.write_text(locked)
    return project / "node_modules" / path


def link_client(project: Path) -> None:
    """Let programs in a folder import palaver-rtc."""
    (project / "node_modules").mkdir()
    (project / "node_modules/palaver-rtc").symlink_to(CLIENT)


def compiler() -> Path:
    return installed(".bin/tsc")


def repository(folder: Path) -> Path:
    """Create a git repository with the files that `npm install git+…` uses."""
    made = folder / "repository"
    shutil.copytree(CLIENT, made / "clients/js", ignore=shutil.ignore_patterns("node_modules"))
    shutil.copy(CLIENT.parents[1] / "package.json", made)
    run("git", "init", "--quiet", cwd=made)
    run("git", "add", "--all", cwd=made)
    who = ("-c", "user.name=a", "-c", "user.email=a@example.org")
    run("git", *who, "commit", "--quiet", "--message", "All", cwd=made)
    return made
