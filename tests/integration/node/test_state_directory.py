"""Locking, lost votes and file ownership in the state directory of `palaver serve`."""

import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from harness.clients.operator import ADMIN_SETTINGS
from harness.inputs.doctor import DoctorSetup, doctor_process
from harness.processes.process import serving_process
from harness.suite.suites import for_soak
from palaver.client import connect
from palaver.features.leases.reservations import MAX_HOLD_SECONDS

CLUSTER = ("--set", "cluster.enabled=true", "--gossip-port", "0")
WITHOUT_RIGHTS = ("setpriv", "--bounding-set", "-dac_override,-dac_read_search,-fowner")
gives_rights_away = pytest.mark.skipif(
    os.geteuid() != 0 or shutil.which("setpriv") is None, reason="needs root, who gives its rights away"
)


def test_second_node_on_the_same_state_directory_is_refused_and_leaves_the_first_undisturbed(tmp_path: Path) -> None:
    with serving_process(tmp_path, ADMIN_SETTINGS, *CLUSTER) as node:
        state, pid = tmp_path / "state", node.process.pid
        note = (state / "running.json").read_text()
        assert json.loads(note)["pid"] == pid
        for flags in (CLUSTER, ("--workers", "2")):
            with (
                pytest.raises(
                    ChildProcessError, match=rf"palaver: {state}: .* \(process {pid} on .*\) already uses"
                ) as no,
                serving_process(tmp_path, ADMIN_SETTINGS, *flags),
            ):
                pass
            assert "Traceback" not in str(no.value)
            assert (state / "running.json").read_text() == note


@pytest.mark.soak  # test_voter_recovery.py simulates lost disks
@pytest.mark.slow
async def test_node_that_has_lost_its_votes_waits_for_the_leases_of_its_previous_process(tmp_path: Path) -> None:
    with serving_process(tmp_path, ADMIN_SETTINGS, *CLUSTER) as node:
        async with connect(node.url, node.token("ada"), reconnect=False) as holder:
            await holder.join("garden")
            reserved_until = time.monotonic() + MAX_HOLD_SECONDS
            await holder.call("claim", name="wheel")
            node.kill()
    for file in [*(tmp_path / "state/cluster").glob("consensus.sqlite*")]:
        file.unlink()
    with serving_process(tmp_path, ADMIN_SETTINGS, *CLUSTER) as node:
        async with connect(node.url, node.token("ben")) as rival:
            await rival.join("garden")
            await rival.call("claim", name="wheel")
            assert time.monotonic() >= reserved_until


@gives_rights_away
@pytest.mark.parametrize(
    "name", ["rulings.sqlite", *for_soak("cluster/identity", "events.sqlite", "cluster/view/incarnation")]
)
def test_state_file_owned_by_another_os_user_is_reported_with_a_remedy(scene: DoctorSetup, name: str) -> None:
    """As after `sudo palaver serve`."""
    with serving_process(scene.directory, ADMIN_SETTINGS, *CLUSTER):
        pass
    file = scene.state / name
    os.chown(file, 10001, -1)
    whose = f"(it belongs to user 10001, and this process is user 0: chown -R 0 {file.parent})"
    with (
        pytest.raises(ChildProcessError) as no,
        serving_process(scene.directory, ADMIN_SETTINGS, *CLUSTER, before=WITHOUT_RIGHTS),
    ):
        pass
    assert f"{file}" in str(no.value) and whose in str(no.value)
    (wrong,) = doctor_process(scene, *WITHOUT_RIGHTS).errors
    assert f"{file}" in wrong and whose in wrong


@gives_rights_away
def test_cli_reports_that_the_node_runs_as_another_os_user(tmp_path: Path) -> None:
    with serving_process(tmp_path, ADMIN_SETTINGS):
        os.chown(tmp_path / "state" / "running.json", 10001, -1)
        command = [*WITHOUT_RIGHTS, sys.executable, "-m", "palaver.cli", "rooms"]
        for flags, environ in (
            (("--state-dir", str(tmp_path / "state")), {}),
            ((), {"PALAVER_STATE_DIR": str(tmp_path / "state")}),
        ):
            run = subprocess.run([*command, *flags], env={**os.environ, **environ}, capture_output=True, text=True)
            assert run.returncode == 1 and "run the command as the user of the node" in run.stderr
