"""deploy/compose.yaml without containers: its commands and variables make three processes a cluster."""

from __future__ import annotations

import os
import re
import stat
import subprocess
import sys
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import yaml

from harness.command import clean_environ
from harness.ports import free_port
from harness.settings import KEY_ID, SECRET
from harness.waiting import TIMEOUT_SECONDS, poll_until
from palaver.gossip.invitation import read_invitation

DEPLOY = Path(__file__).parents[3] / "deploy"
COMPOSE: dict[str, Any] = yaml.safe_load((DEPLOY / "compose.yaml").read_text())
A_LIFE = 20 * 365 * 86_400
"""Of a machine, in seconds, and more."""
NODES = {name: service for name, service in COMPOSE["services"].items() if name.startswith("node-")}


def put_program(folder: Path, name: str, line: str) -> None:
    path = folder / name
    path.write_text(f"#!/bin/sh\n{line}\n")
    path.chmod(path.stat().st_mode | stat.S_IXUSR)


def asked(url: str) -> str:
    try:
        with urllib.request.urlopen(url, timeout=TIMEOUT_SECONDS) as answer:
            return answer.read().decode()
    except OSError:
        return ""


def test_docker_compose_services_form_a_cluster_of_three(tmp_path: Path) -> None:
    """The places of a container are folders of ours, and its address is on loopback."""
    programs = tmp_path / "bin"
    programs.mkdir()
    put_program(programs, "palaver", f'exec {sys.executable} -m palaver.cli "$@"')
    put_program(programs, "hostname", "echo 127.0.0.1")
    put_program(programs, "chown", ":")
    (tmp_path / "secrets").mkdir()
    (tmp_path / "secrets" / f"auth.keys.{KEY_ID}").write_text(SECRET)
    gossip = {name: free_port() for name in NODES}
    http = {name: free_port() for name in NODES}
    for name in NODES:
        (tmp_path / "nodes" / name).mkdir(parents=True)

    def here(text: str, state: Path) -> str:
        ours = {"/var/lib/palaver": state, "/nodes": tmp_path / "nodes", "/etc/palaver": DEPLOY / "container"}
        ours |= {f"{name}:7882": f"127.0.0.1:{port}" for name, port in gossip.items()}
        ours |= {"${SITE:-localhost}": "localhost", "${ADDRESS:-}": "127.0.0.1", "$$": "$"}
        return re.sub("|".join(map(re.escape, ours)), lambda found: str(ours[found[0]]), text)

    path, secrets = f"{programs}:{os.environ['PATH']}", str(tmp_path / "secrets")
    base = clean_environ(PATH=path, CREDENTIALS_DIRECTORY=secrets)
    admission = COMPOSE["services"]["invitations"]
    (script,) = (here(each, tmp_path / "authority") for each in admission["command"])
    there = base | {"PALAVER_STATE_DIR": str(tmp_path / "authority")}
    subprocess.run([*admission["entrypoint"], script], env=there, check=True)
    invited = [read_invitation(f"file:{tmp_path}/nodes/{name}/invitation") for name in NODES]
    assert min(each.not_after for each in invited) > time.time() + A_LIFE, "nobody invites them again"
    with ExitStack() as stack:
        for name, service in NODES.items():
            state = tmp_path / "nodes" / name
            own = {each: here(value, state) for each, value in service["environment"].items()}
            own |= {"PALAVER_STATE_DIR": str(state), "PALAVER_GATEWAY__PORT": "0", "PALAVER_NODE__NAME": name}
            own |= {"PALAVER_HTTP__PORT": str(http[name]), "PALAVER_CLUSTER__PORT": str(gossip[name])}
            media, turn = own["PALAVER_MEDIA__PORT"], own["PALAVER_TURN__PORT"]
            assert service["ports"] == [f"{media}:{media}", f"{media}:{media}/udp", f"{turn}:{turn}/udp"]
            own |= {"PALAVER_MEDIA__PORT": str(free_port()), "PALAVER_TURN__PORT": "0"}
            command = [here(each, state) for each in service["entrypoint"]]
            process = subprocess.Popen(command, env=base | own, stderr=subprocess.DEVNULL)
            stack.callback(process.wait)
            stack.callback(process.kill)
        poll_until(lambda: all(asked(f"http://127.0.0.1:{port}/readyz") == "ok\n" for port in http.values()))
        assert all("palaver_media_transports" in asked(f"http://127.0.0.1:{port}/metrics") for port in http.values())
        assert all("palaver_turn_allocations" in asked(f"http://127.0.0.1:{port}/metrics") for port in http.values())
