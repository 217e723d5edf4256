"""deploy/Containerfile without a slow image build: its installed packages and its start command."""

import json
import re
import shlex
import signal
import subprocess
import sys
import tomllib
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import trustme

from harness.processes.command import clean_environ
from harness.processes.settings import KEY_ID, SECRET
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until

ROOT = Path(__file__).parents[3]
TEXT = re.sub(r"\\\n\s*", " ", (ROOT / "deploy/Containerfile").read_text())
LEFT_OUT = "aiortc av"
Health = Callable[[], int]


def told(instruction: str) -> str:
    """What the last instruction of this name says."""
    return re.findall(rf"^{instruction} (.*)$", TEXT, re.MULTILINE)[-1]


def test_container_image_installs_all_node_dependencies_except_aiortc() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert f'ARG WITHOUT="{LEFT_OUT}"' in TEXT
    assert 'ARG EXTRAS="nats otel"' in TEXT
    command = [sys.executable, ROOT / "deploy/container/needs.py", "nats otel", LEFT_OUT]
    found = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    extras = project["optional-dependencies"]
    wanted = {*project["dependencies"], *extras["nats"], *extras["otel"]}
    assert set(found) == {each for each in wanted if not each.startswith(tuple(f"{one}>" for one in LEFT_OUT.split()))}


def test_container_image_has_the_packages_for_stun() -> None:
    program = f"""
import socket, sys
sys.modules.update(dict.fromkeys({LEFT_OUT.split()!r}))
from palaver.media.address_discovery import discover_addresses
from palaver.settings import MediaSettings
silent = socket.socket(type=socket.SOCK_DGRAM)
silent.bind(("127.0.0.1", 0))
discover_addresses(MediaSettings(stun_server="stun:%s:%d" % silent.getsockname()), 0.01)
"""
    assert (
        "(nothing comes back)" in subprocess.run([sys.executable, "-c", program], capture_output=True, text=True).stderr
    )


def test_container_build_stages_install_the_proxy_ca_certificate_before_any_download() -> None:
    stages = [each.splitlines()[:2] for each in re.split(r"^FROM ", TEXT, flags=re.MULTILINE)[1:]]
    images = [first for image, first in stages if image.startswith("$")]
    assert len(images) == 2
    for first in images:
        assert first.startswith("RUN --mount=type=secret,id=ca ")


@pytest.fixture(params=["TLS", *for_soak("media")])
def node(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[tuple[subprocess.Popen[bytes], Health]]:
    """What the image starts, without the packages that it has not, and the command that looks after its health."""
    blocked = f"import sys\nsys.modules.update(dict.fromkeys({LEFT_OUT.split()!r}))\n"
    (tmp_path / "sitecustomize.py").write_text(blocked)
    (tmp_path / "secrets").mkdir()
    (tmp_path / "secrets" / f"auth.keys.{KEY_ID}").write_text(SECRET)
    places = {"/run/secrets": tmp_path / "secrets", "/var/lib/palaver": tmp_path / "state"}
    named = dict(each.split("=") for each in shlex.split(told("ENV")) if "PATH=" not in each)
    named = {name: str(places.get(value, value)) for name, value in named.items()}
    ports = {"PALAVER_GATEWAY__PORT": "0", "PALAVER_HTTP__PORT": "0", "PYTHONPATH": str(tmp_path)}
    if request.param == "TLS":
        pem = str(tmp_path / "tls.pem")
        trustme.CA().issue_cert("node.example").private_key_and_cert_chain_pem.write_to_path(pem)
        ports |= {"PALAVER_HTTP__TLS_CERTIFICATE": pem, "PALAVER_HTTP__TLS_KEY": pem}
    if request.param == "media":
        ports |= {
            "PALAVER_MEDIA__EMBEDDED": "true",
            "PALAVER_MEDIA__ENGINE": "native",
            "PALAVER_MEDIA__ADVERTISE": "127.0.0.1",
            "PALAVER_MEDIA__PORT": "0",
        }
    assert json.loads(told("ENTRYPOINT")) == ["palaver"]
    arguments = [each.replace("/etc/palaver", str(ROOT / "deploy/container")) for each in json.loads(told("CMD"))]
    palaver, variables = [sys.executable, "-m", "palaver.cli"], clean_environ(**ports) | named
    process = subprocess.Popen([*palaver, *arguments], env=variables, stderr=subprocess.DEVNULL)
    program, *check = json.loads(told("HEALTHCHECK").partition(" CMD ")[2])
    assert program == "palaver"
    yield process, lambda: subprocess.run([*palaver, *check], env=variables, capture_output=True).returncode
    process.kill()
    process.wait()


def test_container_command_starts_without_aiortc_is_healthy_and_drains(
    node: tuple[subprocess.Popen[bytes], Health],
) -> None:
    """Wherever its side port is, with TLS or without, and with media, too."""
    process, health = node
    poll_until(lambda: health() == 0)
    process.send_signal(signal.SIGTERM)
    assert process.wait(timeout=TIMEOUT_SECONDS) == 0
    assert health() == 1
