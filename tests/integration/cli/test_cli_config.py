"""The commands about settings, as a user runs them."""

import json
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import trustme

from harness.processes.command import run
from harness.services.tls import certificate

pytestmark = pytest.mark.untimed


def checked(folder: Path, text: str, *flags: str, **variables: str) -> subprocess.CompletedProcess[str]:
    """What `palaver check-config` says of a palaver.toml with this text."""
    config = folder / "palaver.toml"
    config.write_text(text)
    return run("check-config", *flags, str(config), **variables)


def test_invalid_config_is_reported_with_its_line_and_exit_code_2(tmp_path: Path) -> None:
    text, message = "# one\n[gateway]\nport = 1\nprot = 2\n", "unknown key gateway.prot; did you mean port?"
    where = f"{tmp_path}/palaver.toml"
    done = checked(tmp_path, text)
    assert (done.returncode, done.stdout, done.stderr) == (2, "", f"{where}:4: {message}\n")
    done = checked(tmp_path, text, "--json")
    assert done.returncode == 2
    assert json.loads(done.stdout)["problems"] == [{"where": where, "line": 4, "message": message}]


@pytest.mark.parametrize(
    ("more", "what"),
    [
        (
            "[auth]\njwks = ['keys.json', 'https://issuer.invalid/keys']\n",
            "auth.jwks: keys.json cannot be used: No such file",
        ),
        (
            "[cluster]\nenabled = true\ninvitation = 'file:a.token'\n",
            "cluster.invitation: a.token: the invitation cannot be",
        ),
    ],
)
def test_config_check_reports_a_missing_referenced_file(tmp_path: Path, more: str, what: str) -> None:
    done = checked(tmp_path, more)
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr.startswith(f"{tmp_path}/palaver.toml: {what}") and done.stderr.count("\n") == 1


@pytest.mark.parametrize("command", [("check-config",), ("serve", "--config")])
def test_missing_file_of_a_secret_fails_the_config_check_and_the_start(tmp_path: Path, command: tuple[str]) -> None:
    (config := tmp_path / "palaver.toml").write_text(f"[auth.keys]\nprod = 'file:{tmp_path}/key'\n")
    done = run(*command, str(config))
    assert (done.returncode, done.stdout) == (2, "")
    assert f"{config}:2: auth.keys.prod: the file '{tmp_path}/key' cannot be read: No such file" in done.stderr


def test_config_check_warns_about_an_expired_tls_certificate(tmp_path: Path) -> None:
    now = datetime.now(UTC)
    times = {"not_before": now - timedelta(days=9), "not_after": now - timedelta(days=2)}
    lines = [f"{name} = '{file}'" for name, file in certificate(tmp_path, trustme.CA(), **times).items()]
    done = checked(tmp_path, "\n".join(["[gateway]", *lines, ""]))
    assert done.returncode == 0
    assert f"gateway.tls_certificate expired on {times['not_after']:%Y-%m-%d}: renew it" in done.stderr


def test_config_check_warns_about_a_jwks_without_a_usable_key(tmp_path: Path) -> None:
    config, keys = tmp_path / "palaver.toml", tmp_path / "keys.json"
    keys.write_text('{"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}')
    done = checked(tmp_path, f"[auth]\njwks = ['{keys}']\n")
    assert (done.returncode, done.stdout) == (0, f"{config}: ok\n")
    assert done.stderr == (
        f"{config}: warning: a key set contains no usable key: {keys} "
        "(key 1 is a shared secret, which belongs in auth.keys and is not published)\n"
    )


def test_config_check_warns_about_a_seed_list_that_is_not_utf_8(tmp_path: Path) -> None:
    seeds = tmp_path / "seeds"
    seeds.write_text("127.0.0.1:7882\n", "utf-16")
    done = checked(tmp_path, f"[cluster]\nenabled = true\nseeds = ['file:{seeds}']\n")
    assert f"warning: cluster.seeds: {seeds}: is not UTF-8: save it in that encoding\n" in done.stderr


def test_printed_default_config_passes_the_config_check(tmp_path: Path) -> None:
    done = checked(tmp_path, run("default-config").stdout)
    assert (done.returncode, done.stdout) == (0, f"{tmp_path}/palaver.toml: ok\n")
    assert "auth.keys is empty" in done.stderr


def test_config_check_reads_the_environment_unless_disabled(tmp_path: Path) -> None:
    for flags, code in (((), 2), (("--env",), 2), (("--no-env",), 0)):
        assert checked(tmp_path, "", *flags, PALAVER_HTTP__PORT="x").returncode == code


def test_documented_installation_passes_the_config_check(tmp_path: Path) -> None:
    """As docs/deploying.md has it: each secret is a file of its own, with the line end that openssl writes."""
    text = "[media]\nturn_servers = ['turn:turn.example']\n[webhooks]\nurls = ['https://app.example']\nkey = 'prod'\n"
    secrets = tmp_path / "secrets"
    secrets.mkdir()
    for name in ("auth.keys.prod", "http.admin_token", "media.turn_secret"):
        made = subprocess.run(["openssl", "rand", "-base64", "32"], capture_output=True, check=True)
        (secrets / name).write_bytes(made.stdout)
    done = checked(tmp_path, text, CREDENTIALS_DIRECTORY=str(secrets))
    assert (done.returncode, done.stdout, done.stderr) == (0, f"{tmp_path}/palaver.toml: ok\n", "")


def test_config_check_error_for_a_missing_secret_lists_its_possible_sources(tmp_path: Path) -> None:
    text = "[webhooks]\nurls = ['https://app.example']\nkey = 'Prod'\n"
    told = checked(tmp_path, text).stderr
    assert "may also come from PALAVER_AUTH__KEYS__Prod, or from the file auth.keys.Prod in the directory of" in told
    there = checked(tmp_path, text, CREDENTIALS_DIRECTORY=str(tmp_path)).stderr
    assert there.endswith(f"or from the file auth.keys.Prod in {tmp_path}\n")


@pytest.mark.parametrize("command", ["config-doc", "env-doc", "default-config", "version"])
def test_cli_commands_that_print_reference_documents_support_text_and_json(command: str) -> None:
    assert run(command).stdout.strip()
    assert json.loads(run(command, "--json").stdout)


def test_cli_prints_no_error_when_its_stdout_pipe_is_closed() -> None:
    process = subprocess.run(
        f"'{sys.executable}' -m palaver.cli config-doc | head -1", shell=True, capture_output=True, check=False
    )
    assert process.stderr == b""


@pytest.mark.parametrize(
    "arguments", [["serve", "--nonsense"], ["nonsense"], ["token"], ["serve", "--port", "x"], ["check-config"]]
)
def test_cli_exits_with_code_2_on_invalid_arguments(arguments: list[str]) -> None:
    done = run(*arguments)
    assert done.returncode == 2
    assert done.stdout == ""


def test_cli_help_imports_no_heavy_modules() -> None:
    code = (
        "import sys; from palaver.cli.app import build_app; build_app();"
        "print([name for name in ('rich', 'msgspec', 'uvloop', 'aiortc', 'aiohttp', 'jwt', 'structlog')"
        " if name in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "[]"
