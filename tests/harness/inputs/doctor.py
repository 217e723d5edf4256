"""Settings with mistakes, and the findings of `palaver doctor` about them."""

import json
import socket
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import pytest
import trustme
from typer.testing import CliRunner

from harness.processes.command import clean_environ
from harness.processes.settings import KEY_ID, SECRET
from harness.services.tls import plain_authority
from palaver.cli import app

VALID_SETTINGS = {
    "gateway.port": "0",
    "http.port": "0",
    "media.engine": "auto",
    "media.port": "0",
    "gateway.max_connections": "100",
    f"auth.keys.{KEY_ID}": SECRET,
}
"""Settings without a mistake on any machine."""


class DoctorResult(NamedTuple):
    """Result of the command: the exit code, errors and warnings."""

    code: int
    errors: list[str]
    warnings: list[str]


def parse_result(code: int, output: str) -> DoctorResult:
    said = json.loads(output)
    assert SECRET not in output
    assert said["ok"] == (code == 0), output
    messages = [(each["wrong"], each["message"]) for each in said["findings"]]
    assert messages == sorted(messages, key=lambda each: not each[0]), "the worst stands first"
    return DoctorResult(code, [text for bad, text in messages if bad], [text for bad, text in messages if not bad])


def doctor(*arguments: str) -> DoctorResult:
    """Run `palaver doctor` in this process."""
    done = CliRunner().invoke(app.build_app(), ["doctor", "--json", *arguments])
    assert done.exception is None or isinstance(done.exception, SystemExit), done.exception
    return parse_result(done.exit_code, done.stdout)


class DoctorSetup:
    """Settings and files for `palaver doctor`."""

    def __init__(self, directory: Path, stack: ExitStack, patch: pytest.MonkeyPatch) -> None:
        self.directory = directory
        self.stack = stack
        self.state = directory / "state"
        self._settings = dict(VALID_SETTINGS)
        self._patch = patch

    def set(self, settings: str) -> None:
        """Change settings, given as NAME=VALUE with spaces between. TAKEN is a port with a listener, SILENT one without."""
        for each in settings.split():
            name, _, value = each.partition("=")
            for word, port in (("TAKEN", self.taken_port), ("SILENT", self.silent_port)):
                value = value.replace(word, str(port())) if word in value else value
            self._settings[name] = value

    @property
    def assignments(self) -> list[str]:
        """Settings as command-line flags."""
        return [word for name, value in self._settings.items() for word in ("--set", f"{name}={value}")]

    @property
    def flags(self) -> list[str]:
        return ["--state-dir", str(self.state), *self.assignments]

    def trusted_authority(self) -> trustme.CA:
        """Return a certificate authority that this machine trusts."""
        authority = plain_authority()
        file = self.directory / "authorities.pem"
        authority.cert_pem.write_to_path(file)
        self._patch.setenv("SSL_CERT_FILE", str(file))
        return authority

    def set_certificate(
        self,
        issued: trustme.LeafCert,
        group: str = "gateway",
        part: slice = slice(None),
        key_of: trustme.LeafCert | None = None,
    ) -> None:
        """Set certificate and key of a group. `part` selects certificates of the chain, and `key_of` provides a wrong key."""
        certificate, private = self.directory / "certificate.pem", self.directory / "key.pem"
        certificate.write_bytes(b"".join(each.bytes() for each in issued.cert_chain_pems[part]))
        (key_of or issued).private_key_pem.write_to_path(private)
        self.set(f"{group}.tls_certificate={certificate} {group}.tls_key={private}")

    def taken_port(self) -> int:
        """Return a port at 127.0.0.1 where this process listens."""
        listener = self.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        return int(listener.getsockname()[1])

    def silent_port(self) -> int:
        """Return a reserved port without a listener."""
        keeper = self.stack.enter_context(socket.socket())
        keeper.bind(("127.0.0.1", 0))
        return int(keeper.getsockname()[1])


def doctor_process(scene: DoctorSetup, *before: str) -> DoctorResult:
    """Run `palaver doctor` in another process, in the scene's directory. `before` is a prefix such as `ip netns exec …`."""
    command = [*before, sys.executable, "-m", "palaver.cli", "doctor", "--json", *scene.flags]
    run = subprocess.run(command, env=clean_environ(), cwd=scene.directory, capture_output=True, text=True)
    assert run.stdout, run.stderr
    return parse_result(run.returncode, run.stdout)
