"""A node runs from the wheel alone, without a checkout.

PALAVER_PYTHON may name a Python with palaver installed: `make dist` names the one with the wheel that it built.
Otherwise the tests build a wheel.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import sysconfig
import urllib.request
import venv
from pathlib import Path

import pytest

import palaver
from harness.media import LOOPBACK, Sink
from harness.media_room import wait_for_producer
from harness.process import serving_process
from palaver.client import Client, connect
from palaver.rtc.patterns import TestPicture

ROOT = Path(__file__).parent.parent
CARGO = """#!{python}
import json, os, subprocess, sys
cargo = {cargo!r}
if "rustc" not in sys.argv:
    os.execv(cargo, [cargo, *sys.argv[1:]])
assert "media" in str(sys.argv), "packages have the media engine"
about = json.loads(subprocess.check_output([cargo, "metadata", "--format-version=1", "--no-deps"]))
(crate,) = (each for each in about["packages"] if each["name"] == "palaver-bindings")
(target,) = (each for each in crate["targets"] if "cdylib" in each["kind"])
profile = dict(opt_level="0", debuginfo=0, debug_assertions=False, overflow_checks=False, test=False)
print(json.dumps(dict(
    reason="compiler-artifact", package_id=crate["id"], manifest_path=crate["manifest_path"], target=target, profile=profile,
    features=[], filenames=[{core!r}], executable=None, fresh=True,
)))
print(json.dumps(dict(reason="build-finished", success=True)))
"""


def made_wheel(directory: Path) -> Path:
    """As maturin makes it, from the core that is there: a script stands for the part of cargo that takes minutes."""
    core = Path(palaver.__file__).parent / "core/_native.abi3.so"
    built = shutil.copy(core, directory / "lib_native.so")
    cargo = directory / "bin/cargo"
    cargo.parent.mkdir()
    cargo.write_text(CARGO.format(python=sys.executable, cargo=shutil.which("cargo"), core=str(built)))
    cargo.chmod(0o755)
    path = os.pathsep.join([str(cargo.parent), os.environ["PATH"]])
    maturin = Path(sys.executable).with_name("maturin")
    build = ["build", "--quiet", "--compatibility", "linux", "--compression-method", "stored"]
    subprocess.run(
        [maturin, *build, "--out", directory, "--target-dir", directory / "target"],
        cwd=ROOT,
        env=os.environ | {"PATH": path, "CARGO": str(cargo)},
        check=True,
    )
    (wheel,) = directory.glob("*.whl")
    return wheel


@pytest.fixture(scope="module")
def python(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """One that has palaver from its wheel, and the packages that it needs."""
    if given := os.environ.get("PALAVER_PYTHON"):
        return Path(given)
    directory = tmp_path_factory.mktemp("wheel")
    wheel = made_wheel(directory)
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


@pytest.mark.skipif("PALAVER_PYTHON" not in os.environ, reason="the core of a source tree is without the engine")
async def test_the_media_engine_of_the_wheel_forwards_video_without_aiortc(python: Path, tmp_path: Path) -> None:
    code = "import sys, palaver.media.native as native; print(native.Engine.__module__, 'aiortc' in sys.modules)"
    said = subprocess.run([python, "-c", code], cwd=tmp_path, capture_output=True, text=True, check=True)
    assert said.stdout.split() == ["palaver.media._engine", "False"]
    elsewhere = ("env", "-C", str(tmp_path))
    media = {"embedded": "true", "engine": "native", "port": "0", "addresses": "127.0.0.1"}
    flags = [word for name, value in media.items() for word in ("--set", f"media.{name}={value}")]
    with serving_process(tmp_path, "", *flags, python=python, before=elsewhere) as node:
        async with (
            connect(node.url, node.token("alice"), addresses=LOOPBACK) as alice,
            connect(node.url, node.token("bob"), addresses=LOOPBACK) as bob,
        ):
            await alice.join("room")
            await bob.join("room")
            camera = await alice.publish(TestPicture())
            await wait_for_producer(bob, camera.id)
            await Sink((await bob.subscribe(camera.id)).track).wait_for_frames()
