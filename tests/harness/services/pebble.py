"""Pebble, the ACME test server of Let's Encrypt, with a name server that answers every name with one address."""

import json
import shutil
import ssl
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
import trustme

from harness.networks.ports import free_port
from harness.processes.command import clean_environ
from harness.suite.waiting import poll_until

needs_pebble = pytest.mark.skipif(shutil.which("pebble") is None, reason="pebble is not installed (Debian: pebble)")
DOMAIN = "call.localhost"
"""Name that a node takes for loopback without asking a name server. The node must be able to resolve any other name."""
FINALIZATION = "/finalize-order"
"""Start of the path of the request that has a certificate issued."""


class Pebble:
    """Running certificate authority. A node needs `settings()` or `toml()`, and `environment`."""

    restart: Callable[[int], None]
    """Function that restarts the authority with another validity, in seconds. The authority then has a new root certificate."""

    def __init__(self, directory: Path, url: str, challenge_port: int) -> None:
        self.directory_url = f"{url}/dir"
        self.challenge_port = challenge_port
        """Port to which the authority connects for a challenge."""
        self.api_authority_file = directory / "api-authority.pem"
        """Root certificate of the authority's own HTTPS server."""
        self.root_file = directory / "root.pem"
        """Root certificate of the certificates that the authority issues."""
        self.trust_file = directory / "trust.pem"
        """Both root certificates."""
        self.environment = {"SSL_CERT_FILE": str(self.trust_file)}
        self.log_file = directory / "pebble.log"
        self.outage_file = directory / "outage"

    def settings(self, domain: str = DOMAIN) -> dict[str, str]:
        """Return the settings of the group `acme`."""
        return {"domain": domain, "directory": self.directory_url}

    def toml(self, domain: str = DOMAIN) -> str:
        return f"[acme]\ndomain = '{domain}'\ndirectory = '{self.directory_url}'\n"

    def client_context(self) -> ssl.SSLContext:
        """Return the context of a client that trusts only the certificates from this authority."""
        return ssl.create_default_context(cafile=self.root_file)

    def count_orders(self) -> int:
        return self.log_file.read_text().count("Added order")

    def count_certificates(self) -> int:
        return self.log_file.read_text().count("Issued certificate")

    def count_failed_requests(self) -> int:
        return self.log_file.read_text().count("Failed request")

    def fail(self, path: str) -> None:
        """Answer the requests whose path starts like this with status 500. Requires the option `failing`."""
        self.outage_file.with_suffix(".new").write_text(path)
        self.outage_file.with_suffix(".new").replace(self.outage_file)

    def recover(self) -> None:
        self.fail("")


@contextmanager
def pebble(
    directory: Path,
    *,
    challenge_port: int = 0,
    validity_seconds: int = 90 * 86_400,
    resolves_to: str | None = "127.0.0.1",
    host: str = "127.0.0.1",
    before: tuple[str, ...] = (),
    failing: str | None = None,
    **variables: str,
) -> Iterator[Pebble]:
    """Run an authority at the IPv4 address `host` during the block, with its files in a new directory below `directory`.

    The authority looks for every name at the IPv4 address `resolves_to`, or with None asks the system's resolver. Without a
    `challenge_port`, a free one is chosen. A node renews after two thirds of `validity_seconds`. `before` is a prefix of the
    commands, such as `HostNetwork.command(1)`. `variables` are added to the environment.

    With `failing`, such as FINALIZATION, the authority starts in the outage of `Pebble.fail`. With "", it can fail later.
    """
    api_port, management_port, dns_port = free_port(), free_port(), free_port()
    public_port = api_port if failing is None else free_port()
    directory = directory / f"pebble-{api_port}"
    directory.mkdir(parents=True)
    server = Pebble(directory, f"https://{host}:{public_port}", challenge_port or free_port())
    api_authority, api_certificate = trustme.CA(), directory / "api.pem"
    api_authority.cert_pem.write_to_path(server.api_authority_file)
    api_authority.issue_cert(host).private_key_and_cert_chain_pem.write_to_path(api_certificate)
    config = {
        "listenAddress": f"{host}:{api_port}",
        "managementListenAddress": f"{host}:{management_port}",
        "certificate": str(api_certificate),
        "privateKey": str(api_certificate),
        "tlsPort": server.challenge_port,
    }
    # Pebble would wait up to 15 s before a validation, and skip half of the repeated ones.
    environment = clean_environ(**{"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_AUTHZREUSE": "0", **variables})
    with server.log_file.open("wb") as log, ExitStack() as helpers, ExitStack() as authority:

        def start(*command: str | Path, stack: ExitStack = helpers) -> None:
            process = stack.enter_context(
                subprocess.Popen([*before, *command], stdout=log, stderr=log, env=environment)
            )
            stack.callback(process.kill)

        def start_authority(seconds: int) -> None:
            authority.close()
            # Later releases read the validity from the profile.
            validity = {"certificateValidityPeriod": seconds, "profiles": {"default": {"validityPeriod": seconds}}}
            (directory / "config.json").write_text(json.dumps({"pebble": config | validity}))
            start("pebble", "-config", directory / "config.json", *resolver, stack=authority)
            fetch_root = [
                *(*before, "curl", "--silent", "--fail", "--noproxy", "*", "--cacert", server.api_authority_file),
                *("--output", server.root_file, f"https://{host}:{management_port}/roots/0"),
            ]
            poll_until(lambda: subprocess.run(fetch_root).returncode == 0, server.log_file.read_text)
            server.trust_file.write_bytes(server.api_authority_file.read_bytes() + server.root_file.read_bytes())

        resolver: tuple[str, ...] = ()
        if resolves_to is not None:
            resolver = ("-dnsserver", f"127.0.0.1:{dns_port}")
            start(
                *("pebble-challtestsrv", "-dns01", resolver[1], "-defaultIPv4", resolves_to, "-defaultIPv6", ""),
                *("-http01", "", "-https01", "", "-tlsalpn01", "", "-management", "127.0.0.1:0"),
            )
        start_authority(validity_seconds)
        server.restart = start_authority
        if failing is not None:
            server.fail(failing)
            front = (sys.executable, "-I", Path(__file__).with_name("failing_front.py"))
            start(*front, host, str(public_port), str(api_port), api_certificate, server.outage_file)
            poll_until(lambda: "Front is listening" in server.log_file.read_text(), server.log_file.read_text)
        yield server
