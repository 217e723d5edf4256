"""Container images for the release tests, built by deploy/container/build.sh from a wheel, without a registry.

The base image and the layers stay in target/containers, so a repetition only builds what follows from a changed wheel.
"""

import os
import shutil
import ssl
import subprocess
import tempfile
import time
from pathlib import Path

from harness.networks.namespaces import machine_network
from harness.programs.manual import ROOT

CACHE = ROOT / "target/containers"
IMAGE_STORE = CACHE / "images"
MAX_CACHE_SECONDS = 7 * 86_400
"""Age at which the cache is dropped, in seconds, because a user's build gets the newest packages."""
IMAGE, RECORDING_IMAGE = "localhost/palaver", "localhost/palaver-recording"
DEBIAN_PACKAGES = ("aardvark-dns", "buildah", "catatonit", "crun", "iptables", "mmdebstrap", "netavark", "podman")
PROXY_CONTAINERFILE = """
FROM localhost/debian:bookworm
RUN apt-get update && apt-get install -y --no-install-recommends caddy
ENV XDG_CONFIG_HOME=/config XDG_DATA_HOME=/data
CMD ["caddy", "run", "--adapter", "caddyfile", "--config", "/etc/caddy/Caddyfile"]
"""
"""Debian's Caddy with the paths and the command of the image caddy:2."""
PRIVATE_FOLDERS = 'for folder in /run /var/lib/containers; do mount --mkdir -t tmpfs tmpfs $folder; done; exec "$@"'
"""Script that hides the machine's own containers from a command in a new mount namespace."""


def prepare_cache() -> None:
    """Drop an outdated cache. Raise AssertionError with the command that installs the missing programs."""
    missing = [name for name in DEBIAN_PACKAGES if subprocess.run(["dpkg", "-s", name], capture_output=True).returncode]
    assert not missing, f"the tests of containers need: apt-get install --no-install-recommends {' '.join(missing)}"
    settings = CACHE / "storage.conf"
    if settings.exists() and time.time() - settings.stat().st_mtime > MAX_CACHE_SECONDS:
        shutil.rmtree(CACHE)
    if not settings.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        settings.write_text(
            f'[storage]\ndriver = "overlay"\ngraphroot = "{IMAGE_STORE}"\nrunroot = "/run/containers"\n'
        )


def compose_program() -> Path:
    """Return Docker's Compose, and install it from conda-forge at first use. Debian 12 only has its predecessor."""
    program = CACHE / "compose/bin/docker-compose"
    if not program.exists():
        assert shutil.which("micromamba"), "the tests of containers need micromamba, to install Docker's Compose"
        options = ("--quiet", "--yes", "--prefix", CACHE / "compose", "--channel", "conda-forge")
        with machine_network():
            subprocess.run(["micromamba", "create", *options, "docker-compose"], check=True)
    return program


def build_images(wheel: Path) -> None:
    """Build both variants of deploy/Containerfile, and the image that stands for caddy:2."""
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(wheel, folder)
        authorities = f"id=ca,src={ssl.get_default_verify_paths().cafile}"
        build = ("sh", ROOT / "deploy/container/build.sh", folder, "--layers", "--secret", authorities)
        _run_builder(*build, "--build-arg", "WITHOUT=", "--tag", RECORDING_IMAGE)
        _run_builder(*build)  # comes last, because each build takes the tag `palaver`
        Path(folder, "Containerfile").write_text(PROXY_CONTAINERFILE)
        options = ("--isolation", "chroot", "--network", "host", "--format", "docker", "--pull-never", "--layers")
        _run_builder("buildah", "build", *options, "--tag", "caddy:2", folder)


def _run_builder(*command: str | Path) -> None:
    variables = os.environ | {"CONTAINERS_STORAGE_CONF": str(CACHE / "storage.conf"), "REUSE_BASE": "1"}
    with machine_network():
        subprocess.run(["unshare", "--mount", "sh", "-ec", PRIVATE_FOLDERS, "-", *command], env=variables, check=True)
