"""A node runs from the wheel alone, without a checkout.

PALAVER_PYTHON may name a Python with palaver installed: `make dist` and `make release-check` name those with the wheel that
they built. Otherwise the tests build a wheel.
"""

import json
import os
import subprocess
import sys
import sysconfig
import urllib.request
import venv
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import palaver
from harness.clients.barrier import catch_up
from harness.deployment.service import ONE_SERVER_UNIT
from harness.processes.command import clean_environ
from harness.processes.process import NodeProcess, serving_process
from harness.releases import wheel_user
from harness.releases.wheels import node_wheel
from harness.rtc.media import LOOPBACK, Sink
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.client import Client, connect
from palaver.rtc.patterns import TestPicture

ROOT = Path(__file__).parent.parent
needs_real_wheel = pytest.mark.skipif(
    "PALAVER_PYTHON" not in os.environ, reason="needs a wheel with the media engine: make release-check"
)


@pytest.fixture(scope="module")
def python(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """One that has palaver from its wheel, and the packages that it needs."""
    if given := os.environ.get("PALAVER_PYTHON"):
        return Path(given)
    directory = tmp_path_factory.mktemp("wheel")
    wheel = node_wheel(directory)
    venv.create(directory / "venv", with_pip=False, symlinks=True)
    python = directory / "venv/bin/python"
    pip = (sys.executable, "-m", "pip", "--python", python)
    install = ["install", "--quiet", "--no-compile", "--no-deps", "--no-index"]
    subprocess.run([*pip, *install, wheel], check=True)
    (packages,) = (directory / "venv").glob("lib/python*/site-packages")
    (packages / "needed.pth").write_text(sysconfig.get_path("purelib"))  # whose own .pth files do not count there
    return python


async def test_a_node_runs_from_the_wheel_alone(python: Path, tmp_path: Path) -> None:
    code = "import palaver, palaver.core._native as core; print(palaver.__file__, core.__file__, palaver.__version__)"
    said = subprocess.run([python, "-c", code], cwd=tmp_path, capture_output=True, text=True, check=True).stdout
    package, core, version = said.split()
    assert ROOT not in Path(package).parents
    assert ROOT not in Path(core).parents
    assert version == palaver.__version__
    elsewhere = ("env", "-C", str(tmp_path))
    with serving_process(tmp_path, "[http]\ndemo = true", python=python, before=elsewhere) as node:
        for path in ("readyz", "metrics", "", "config.json"):
            with urllib.request.urlopen(f"{node.http}/{path}") as answer:
                assert answer.status == 200
        async with Client(node.url, node.token("alice")) as alice:
            assert (await alice.join("room")).you.identity == "alice"


def test_the_wheel_installs_the_systemd_unit_for_one_server(python: Path) -> None:
    assert (python.parents[1] / "share/palaver/palaver@.service").read_text() == ONE_SERVER_UNIT.read_text()


@pytest.mark.parametrize("name", ["LICENSE", "THIRD-PARTY-NOTICES.txt"])
def test_the_wheel_installs_its_licence_files(python: Path, name: str) -> None:
    (installed,) = python.parents[1].glob(f"lib/python*/site-packages/palaver_rtc-*.dist-info/licenses/{name}")
    assert installed.read_bytes() == (ROOT / name).read_bytes()


def run_installed(python: Path, *arguments: str, **variables: str) -> str:
    """Run the Python that has the wheel, outside the source tree, and return its output."""
    done = subprocess.run(
        [python, "-P", *arguments],
        cwd=python.parent,
        env=clean_environ(**variables),
        capture_output=True,
        text=True,
        timeout=2 * TIMEOUT_SECONDS,  # an installed package has no bytecode at first
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def run_user_program(python: Path, *arguments: str) -> Any:
    return json.loads(run_installed(python, wheel_user.__file__, *arguments))


def test_a_broadcast_of_the_installed_core_reaches_a_second_member(python: Path) -> None:
    assert run_user_program(python, "broadcast", "hello") == "hello"


@pytest.fixture(scope="module")
def node(python: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """Yield a node of the wheel with the native media engine and the LiveKit door, which needs protobuf."""
    folder = tmp_path_factory.mktemp("node")
    media = {"embedded": "true", "engine": "native", "port": "0", "addresses": "127.0.0.1"}
    flags = [word for name, value in media.items() for word in ("--set", f"media.{name}={value}")]
    flags += ["--set", "doors.livekit=true"]
    with serving_process(folder, "", *flags, python=python, before=("env", "-C", str(folder))) as node:
        yield node


@pytest.mark.release
@needs_real_wheel
async def test_the_media_engine_of_the_wheel_forwards_video_without_aiortc(python: Path, node: NodeProcess) -> None:
    code = "import sys, palaver.media.native as native; print(native.Engine.__module__, 'aiortc' in sys.modules)"
    assert run_installed(python, "-c", code).split() == ["palaver.media._engine", "False"]
    async with (
        connect(node.url, node.token("alice"), addresses=LOOPBACK) as alice,
        connect(node.url, node.token("bob"), addresses=LOOPBACK) as bob,
    ):
        await alice.join("room")
        await bob.join("room")
        camera = await alice.publish(TestPicture())
        await catch_up(bob)
        await Sink((await bob.subscribe(camera.id)).track).wait_for_frames()


@pytest.mark.release
@needs_real_wheel
def test_the_installed_client_decodes_pictures_and_hears_a_tone(python: Path, node: NodeProcess) -> None:
    perceived = run_user_program(python, "call", node.url, node.token("carol"), node.token("dave"))
    assert perceived["pictures"] == sorted(set(perceived["pictures"])), "each frame shows a later picture"
    assert perceived["hertz"] == pytest.approx(wheel_user.TONE_HERTZ, abs=25)


@pytest.mark.release
@needs_real_wheel
def test_the_installed_command_takes_its_token_from_the_environment(python: Path, node: NodeProcess) -> None:
    bot = ("bot", "--url", node.url, "--room", "bots", "--address", "127.0.0.1", "--duration", "1", "--json")
    assert "erin" in run_installed(python, "-m", "palaver", *bot, PALAVER_TOKEN=node.token("erin"))


@pytest.mark.release
@needs_real_wheel
def test_every_module_can_be_imported_with_the_installed_dependencies(python: Path) -> None:
    files = [path.relative_to(ROOT / "python") for path in (ROOT / "python/palaver").rglob("[a-z]*.py")]
    modules = {".".join(path.with_suffix("").parts) for path in files}
    assert modules - set(run_user_program(python, "import")) == {"palaver.pytest_plugin"}
