"""The installation commands of docs/deploying.md, run in a temporary folder and checked by `palaver doctor`."""

import re
import subprocess
import sys
from pathlib import Path

from harness.processes.command import clean_environ
from harness.processes.process import NodeProcess
from harness.programs.manual import code_blocks


def test_documented_installation_steps_pass_the_doctor_checks(tmp_path: Path) -> None:
    (recipe,) = code_blocks("docs/deploying.md", "sh", "As a service")
    lines = [line for line in recipe.splitlines() if "/etc/palaver" in line]
    assert len(lines) == 4, "a folder, two secrets and the settings"
    (tmp_path / "palaver").mkdir()
    script = "\n".join(lines).replace("/etc/palaver", str(tmp_path / "palaver"))
    subprocess.run(["sh", "-ec", script], check=True)
    there = clean_environ(
        CREDENTIALS_DIRECTORY=str(tmp_path / "palaver/secrets"), PALAVER_STATE_DIR=str(tmp_path / "state")
    )
    palaver = (sys.executable, "-m", "palaver")
    serve = (*palaver, "serve", "--config", str(tmp_path / "palaver/palaver.toml"), "--json")
    ports = ("--port", "0", "--http-port", "0")
    with NodeProcess([*serve, *ports], environment=there):
        doctor = subprocess.run([*palaver, "doctor"], env=there, capture_output=True, text=True, check=False)
    assert (doctor.returncode, re.findall("^wrong.*", doctor.stdout, re.MULTILINE)) == (0, []), doctor.stderr
