"""`palaver serve --domain` as a process, with certificate files and free ports. test_one_server.py has the service."""

import asyncio
import json
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
import trustme

from harness.processes.cluster import process_cluster
from harness.processes.command import clean_environ, palaver
from harness.processes.process import TOLERATES_STALLS, NodeProcess
from harness.processes.settings import SECRET
from harness.services.pebble import DOMAIN
from harness.services.tls import certificate, trusting
from harness.suite.waiting import wait_until
from palaver.cli import local_node
from palaver.cli.local_node import NodeError, find_base_settings, find_node_directory, store_connection_info
from palaver.cli.token import signing_settings
from palaver.client import RequestRefused, connect
from palaver.server import make_token
from palaver.settings import NodeSettings


async def test_workers_admit_only_guests_of_the_printed_command_and_tokens_of_the_generated_key(tmp_path: Path) -> None:
    authority, state, log = trustme.CA(), tmp_path / "the state", tmp_path / "log"
    values = {f"gateway.{name}": file for name, file in certificate(tmp_path, authority).items()}
    values |= {"media.embedded": "false", "media.addresses": "127.0.0.1", "auth.audience": "calls"}
    command = [sys.executable, "-m", "palaver", "serve", "--json", "--domain", DOMAIN, "--state-dir", state]
    command += ["--workers", "2", "--host", "127.0.0.1", "--port", "0", "--http-port", "0"]
    (config := tmp_path / "palaver.toml").touch()
    command += ["--config", config]
    command += [f"--set={name}={value}" for name, value in values.items()]
    with NodeProcess(command, environment=clean_environ(**TOLERATES_STALLS), log=log, stop_seconds=10) as node:
        (invite,) = await wait_until(lambda: re.findall(r"to invite a guest, .*?: (.+)", log.read_text()))
        link = await asyncio.to_thread(subprocess.check_output, shlex.split(invite), env=clean_environ(), text=True)
        code = link.strip().partition("#")[2]
        token = palaver("token", "--room", "demo", "--identity", "ada", "--state-dir", str(state)).strip()
        assert find_base_settings(config, state).node == NodeSettings(domain=DOMAIN, state_dir=str(state))
        assert find_base_settings(tmp_path / "another.toml", state) is None
        tls = trusting(authority)
        async with connect(node.url, token, tls=tls) as ada, connect(node.url, code, tls=tls) as guest:
            await ada.join("demo")
            await guest.join("demo")
            assert len(guest.room.peers) == 1
        with pytest.raises(RequestRefused):
            async with connect(node.url, make_token("main", SECRET, "eve", room="demo"), tls=tls) as eve:
                await eve.join("demo")
    secrets = [file.read_text().strip() for file in state.glob("**/secrets/*")]
    assert len(secrets) == 2
    assert not any(secret in log.read_text() for secret in (*secrets, code))
    with pytest.raises(NodeError, match="start the node, whose key signs the token"):
        signing_settings(None, None, state)
    assert not (state / "devkey").exists()


@pytest.mark.soak
async def test_tokens_and_invitations_of_one_server_work_at_a_second_machine(tmp_path: Path) -> None:
    state = tmp_path / "a/state"
    command = [sys.executable, "-m", "palaver", "serve", "--json", "--domain", DOMAIN, "--state-dir", state]
    command += ["--host", "127.0.0.1", "--port", "0", "--http-port", "0", "--set=media.embedded=false"]
    command += ["--set=acme.domain=", "--set=turn.enabled=false"]
    with NodeProcess(command, stop_seconds=10):
        code = json.loads(palaver("invite", "demo", "--json", "--state-dir", str(state)))["code"]
        token = palaver("token", "--room", "demo", "--identity", "ada", "--state-dir", str(state)).strip()
    key = f"--set=auth.keys.main=file:{state}/secrets/auth.keys.main"
    with process_cluster(tmp_path, "ab", key, "--set=media.embedded=false") as cluster:
        second = cluster.nodes["b"].running
        listing = ("invite", "demo", "--list", "--json", "--state-dir", str(tmp_path / "b/state"))
        await wait_until(lambda: code in palaver(*listing))
        async with connect(second.url, token) as ada, connect(second.url, code) as guest:
            await ada.join("demo")
            await guest.join("demo")
            assert len(guest.room.peers) == 1


def test_commands_choose_the_service_only_for_a_user_without_a_node_or_a_state_directory(tmp_path, monkeypatch):
    own, service = tmp_path / "palaver", tmp_path / "service"
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.delenv("PALAVER_STATE_DIR", raising=False)
    monkeypatch.setattr(local_node, "SERVICE_STATE_DIR", service)
    assert find_node_directory(None) == own
    service.mkdir()
    assert (find_node_directory(None), find_node_directory(own)) == (service, own)
    with store_connection_info(str(own), "http://127.0.0.1:1", ""):
        assert find_node_directory(None) == own
    monkeypatch.setenv("PALAVER_STATE_DIR", str(own))
    assert find_node_directory(None) == own
