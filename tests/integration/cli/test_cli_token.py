"""`palaver token` as a user runs it: a process, its output and its exit code."""

import json
import subprocess
import sys
import time
from pathlib import Path

import jwt
import pytest

from harness.processes.command import clean_environ, run
from harness.processes.process import TOLERATES_STALLS, NodeProcess
from palaver.cli.local_node import NodeError
from palaver.cli.participant import development_token
from palaver.cli.token import signing_settings
from palaver.settings import dev_keys

pytestmark = pytest.mark.untimed

SECRET = "0123456789abcdef0123456789abcdef"


def token(*arguments: str, **environ: str) -> subprocess.CompletedProcess[str]:
    return run("token", "--room", "demo", "--identity", "alice", *arguments, **environ)


def test_token_command_prints_json_with_a_token_that_the_development_key_verifies(tmp_path: Path) -> None:
    done = token("--role", "moderator", "--ttl", "1h30m", "--state-dir", str(tmp_path), "--json")
    assert (done.returncode, done.stderr) == (0, "")
    printed = json.loads(done.stdout)
    claims = jwt.decode(printed["token"], dev_keys(tmp_path)[1], algorithms=["HS256"])
    assert (claims["iss"], claims["sub"], claims["role"]) == ("devkey", "alice", "moderator")
    assert claims["video"]["room"] == "demo"
    assert claims["exp"] - claims["iat"] == 5400
    assert {key: printed[key] for key in printed if key != "token"} == {
        "identity": "alice",
        "room": "demo",
        "role": "moderator",
        "expiresAt": claims["exp"],
    }


def test_token_command_by_default_prints_only_a_token_that_is_valid_for_an_hour(tmp_path: Path) -> None:
    done = token(PALAVER_STATE_DIR=str(tmp_path))
    claims = jwt.decode(done.stdout.strip(), dev_keys(tmp_path)[1], algorithms=["HS256"])
    assert claims["exp"] == pytest.approx(time.time() + 3600, abs=60)


def test_token_command_signs_with_the_key_of_the_config_file(tmp_path: Path) -> None:
    config = tmp_path / "palaver.toml"
    config.write_text(f"[auth.keys]\nprod = '{SECRET}'\n")
    done = token("--config", str(config), "--state-dir", str(tmp_path / "unused"))
    assert jwt.decode(done.stdout.strip(), SECRET, algorithms=["HS256"])["iss"] == "prod"
    assert not (tmp_path / "unused").exists()


def test_token_command_sets_the_configured_audience_claim(tmp_path: Path) -> None:
    config = tmp_path / "palaver.toml"
    config.write_text(f"[auth]\naudience = 'calls'\n[auth.keys]\nprod = '{SECRET}'\n")
    done = token("--config", str(config))
    assert (done.returncode, done.stderr) == (0, "")
    assert jwt.decode(done.stdout.strip(), SECRET, algorithms=["HS256"], audience="calls")["aud"] == "calls"


def test_token_command_signs_for_the_running_node_or_names_the_missing_keys(tmp_path: Path) -> None:
    (config := tmp_path / "palaver.toml").write_text("gateway.port = 0\nhttp.port = 0\nmedia.embedded = false\n")
    state, key = tmp_path / "state", {"PALAVER_AUTH__KEYS__prod": SECRET}
    command = [sys.executable, "-m", "palaver", "serve", "--json", "--config", config, "--state-dir", state]
    with NodeProcess([*command, "--set=auth.audience=calls"], environment=clean_environ(**TOLERATES_STALLS, **key)):
        signed = token(PALAVER_STATE_DIR=str(state), PALAVER_AUTH__KEYS__unknown=SECRET[::-1], **key)
        refused = token(PALAVER_STATE_DIR=str(state))
        assert SECRET not in (state / "running.json").read_text()
    assert jwt.decode(signed.stdout.strip(), SECRET, algorithms=["HS256"], audience="calls")["iss"] == "prod"
    assert (refused.returncode, refused.stdout) == (1, "")
    assert "CREDENTIALS_DIRECTORY" in refused.stderr
    assert not (state / "devkey").exists()


def test_commands_sign_only_with_secrets_that_the_running_node_has(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ports = "gateway.port = 0\nhttp.port = 0\nmedia.embedded = false\n"
    keys = {"old": "file:old", "new": "file:new"}
    (config := tmp_path / "palaver.toml").write_text(
        ports + "".join(f'auth.keys.{id} = "{text}"\n' for id, text in keys.items())
    )
    for key_id in keys:
        (tmp_path / key_id).write_text(key_id + SECRET)
    state = tmp_path / "state"
    command = [sys.executable, "-m", "palaver", "serve", "--json", "--config", config, "--state-dir", state]
    monkeypatch.chdir(tmp_path)
    with NodeProcess(command, environment=clean_environ(**TOLERATES_STALLS)):
        monkeypatch.chdir(state)  # the node's relative paths lead nowhere from here
        assert jwt.decode(development_token("demo", "bot", state), "old" + SECRET, ["HS256"])["iss"] == "old"
        (tmp_path / "old").write_text(SECRET)
        assert signing_settings(None, None, state)[1:] == ("new", "new" + SECRET)
        (tmp_path / "new").write_text(SECRET)
        with pytest.raises(NodeError, match="has other secrets for them"):
            signing_settings(None, None, state)
        config.unlink()
        with pytest.raises(NodeError, match=r"the settings of the node .* cannot be loaded"):
            signing_settings(None, None, state)


def test_token_command_creates_no_development_key_if_the_environment_has_a_key(tmp_path: Path) -> None:
    done = token(PALAVER_STATE_DIR=str(tmp_path), PALAVER_AUTH__KEYS__prod=SECRET)
    assert jwt.decode(done.stdout.strip(), SECRET, algorithms=["HS256"])["iss"] == "prod"
    assert not (tmp_path / "devkey").exists()


def test_token_command_normalizes_display_names_to_unicode_nfc(tmp_path: Path) -> None:
    done = token("--name", "Zoe\u0308", "--state-dir", str(tmp_path))
    assert jwt.decode(done.stdout.strip(), options={"verify_signature": False})["name"] == "Zo\u00eb"


def test_token_command_writes_its_grant_flags_into_the_token_claims(tmp_path: Path) -> None:
    grants = ("canPublish=false", "canPublishSources=camera, screen", "diag=true")
    flags = [part for each in grants for part in ("--grant", each)]
    done = token(*flags, "--name", "Alice A.", "--state-dir", str(tmp_path))
    claims = jwt.decode(done.stdout.strip(), options={"verify_signature": False})
    assert claims["video"]["canPublish"] is False
    assert claims["video"]["canPublishSources"] == ["camera", "screen"]
    assert (claims["diag"], claims["name"]) == (True, "Alice A.")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--ttl", "2d"], "at most auth.max_ttl_seconds"),
        (["--grant", "canPublishSources="], "canPublishSources is empty"),
        pytest.param(["--role=owner", "--grant=roomAdmin=false"], "includes roomAdmin", marks=pytest.mark.soak),
        (["--grant", "canPublsh=true"], "did you mean canPublish?"),
        (["--grant", "canPublishSources=cam"], "canPublishSources must be one of camera,"),
        pytest.param(["--ttl", "soon"], "is not a duration", marks=pytest.mark.soak),
        pytest.param(["--role", "king"], "--role", marks=pytest.mark.soak),
        pytest.param(["--grant", "diag=1"], "must be true or false", marks=pytest.mark.soak),
        pytest.param(["--key", "other"], "there is no key other", marks=pytest.mark.soak),
        pytest.param(["--config", "/nowhere/palaver.toml"], "cannot be read: No such file", marks=pytest.mark.soak),
        pytest.param(["--name", "a\nb"], "without control characters", marks=pytest.mark.soak),
    ],
)
def test_token_command_exits_with_code_2_and_a_message_on_invalid_arguments(
    tmp_path: Path, arguments: list[str], message: str
) -> None:
    done = token(*arguments, PALAVER_STATE_DIR=str(tmp_path))
    assert done.returncode == 2
    assert done.stdout == ""
    assert message in " ".join(done.stderr.split())
    assert "Traceback" not in done.stderr
