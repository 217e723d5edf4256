"""Execution of the JavaScript modules of the meeting page and the console in Node, without a browser."""

import json
import shutil
import subprocess
from importlib.resources import files
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest

CLIENTS = Path(__file__).parents[3] / "clients"
MEETING, CONSOLE, COMMON = CLIENTS / "meeting", CLIENTS / "console", CLIENTS / "common"
STATIC = Path(str(files("palaver.http") / "static"))
needs_node = pytest.mark.skipif(shutil.which("node") is None, reason="Node is not installed")


def run_in_node(script: str, *given: Any) -> Any:
    """Return the result of a JavaScript function. It can import the pages' sources and the client's modules as `./….js`."""
    call = f"console.log(JSON.stringify(await ({script})(...JSON.parse(process.argv[1]))));"
    with TemporaryDirectory() as place:  # where a package.json marks the files as ES modules
        for folder in (MEETING, CONSOLE, COMMON):
            shutil.copytree(folder, place, dirs_exist_ok=True)
        for module in STATIC.glob("palaver*.js"):
            shutil.copy(module, place)
        (Path(place) / "package.json").write_text('{"type": "module"}')
        command = ["node", "--input-type=module", "-e", call, json.dumps(given)]
        done = subprocess.run(command, cwd=place, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)
