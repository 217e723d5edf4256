"""ComposeProject: the unchanged deploy/compose.yaml under Docker's own Compose, at a ContainerEngine."""

import json
import os
import secrets
import shutil
import ssl
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from harness.deployment.container_engine import SITE, ContainerEngine, run_command
from harness.deployment.container_images import compose_program
from harness.programs.manual import ROOT
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until
from palaver.cli.doctor.gateway_url import request_url

NODES = ("node-1", "node-2", "node-3")
PROXY_AUTHORITY = "/data/caddy/pki/authorities/local/root.crt"
"""Root certificate of Caddy's own authority, in the proxy's container."""


def container_of(service: str) -> str:
    return f"palaver-{service}-1"


class ComposeProject:
    """Copy of deploy/, with the secret that the manual creates. Clients on the engine's outside host connect to `url`."""

    url = f"wss://{SITE}/v1"

    def __init__(self, engine: ContainerEngine, directory: Path) -> None:
        self.engine, self._folder = engine, directory / "deploy"
        self._program = compose_program()
        self._variables: dict[str, str] = {}
        shutil.copytree(ROOT / "deploy", self._folder, ignore=shutil.ignore_patterns("secrets", ".env", "*.override.*"))
        (self._folder / "secrets").mkdir()
        (self._folder / "secrets/auth.keys.prod").write_text(secrets.token_hex(32))

    def compose(self, *arguments: str, code: int = 0) -> str:
        """Run `docker compose` with these arguments, and return the output."""
        variables = {"PATH": os.environ["PATH"], "HOME": str(self.engine.directory), "DOCKER_HOST": self.engine.url}
        return run_command([self._program, *arguments], code, cwd=self._folder, env=variables | self._variables)

    def up(self, *, has_media: bool = True, override: Mapping[str, Any] = {}) -> None:
        """Start all services, and wait for the cluster and the proxy. `override` is added to all services but the proxy."""
        self._variables = {"SITE": SITE} | ({"ADDRESS": self.engine.address} if has_media else {})
        services = dict.fromkeys((*NODES, "invitations"), override)
        (self._folder / "compose.override.yaml").write_text(json.dumps({"services": services}))
        self.compose("up", "--detach", "--no-build", "--pull", "never")
        self.poll_until_cluster()

    def poll_until_cluster(self) -> None:
        """Wait until the nodes form one cluster, and the proxy forwards requests."""
        self.engine.poll_until_cluster([*map(container_of, NODES)])
        poll_until(self._proxy_reaches_a_node, lambda: self.engine.log(container_of("proxy")))

    def _proxy_reaches_a_node(self) -> bool:
        with self.engine.outside(), suppress(OSError):
            return request_url(self.url, {}, TIMEOUT_SECONDS)[0] < 500
        return False

    def token(self, identity: str, room: str) -> str:
        return self.compose("exec", "node-1", "palaver", "token", "--room", room, "--identity", identity).strip()

    def ask(self, node: str, path: str, method: str = "GET", body: object = None) -> Any:
        """Call the admin API of a node with the token that the manual names, and return the JSON of the answer."""
        token = self.compose("exec", node, "cat", "/var/lib/palaver/admin-token").strip()
        return self.engine.ask(self.engine.address_of(container_of(node)), path, method, body, token).json

    def tls(self) -> ssl.SSLContext:
        """Return a context that trusts only the proxy's own authority."""
        return ssl.create_default_context(cadata=self.compose("exec", "proxy", "cat", PROXY_AUTHORITY))
