"""Reverse proxies on loopback with the configuration files of deploy/proxies/."""

import os
import re
import shutil
import ssl
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from http import HTTPStatus
from pathlib import Path
from typing import NamedTuple
from urllib.error import HTTPError
from urllib.request import urlopen

import trustme

from harness.networks.ports import free_port
from harness.processes.cluster import ClusterNode, ProcessCluster, process_cluster
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until

FILES = Path(__file__).parents[3] / "deploy/proxies"


HOSTS = {"a": "127.0.0.11", "b": "127.0.0.12", "c": "127.0.0.13"}
SDK_CONNECT_SECONDS = 5
"""Time that LiveKit's SDKs for Python, Node, Rust and Go wait for one connection attempt, in seconds."""


class ProxyAddresses(NamedTuple):
    """Values that replace those in the configuration files. Addresses start with 127 instead of 10."""

    port: int
    """Port of the proxy."""
    gateway: int
    """Port of the nodes' gateways."""
    http: int
    certificate: Path
    """Certificate for localhost, with its key."""
    nodes: int
    """Number of nodes. The files name three, of which the last can be left out."""
    prefix: str = ""
    """Path prefix that the proxy removes."""

    @property
    def url(self) -> str:
        return f"wss://localhost:{self.port}{self.prefix}/v1"


class ProxiedCluster:
    """Nodes with the settings of palaver.toml, for use behind a proxy. `authority` has signed the certificate."""

    def __init__(self, directory: Path, cluster: ProcessCluster, names: str, drain_seconds: int, python: str) -> None:
        """`python` may belong to another release."""
        self.cluster = cluster
        self.authority = trustme.CA()
        certificate = directory / "localhost.pem"
        self.authority.issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(certificate)
        port = free_port()
        ours = {"call.example.org": f"localhost:{port}", "drain_seconds = 10": f"drain_seconds = {drain_seconds}"}
        ours['["127.0.0.11", "127.0.0.12", "127.0.0.13"]'] = '["127.0.0.1"]'  # source address of a proxy on loopback
        # ProcessCluster forms the cluster. browser/test_production_page.py uses the whole file.
        self._settings = adapted_file("palaver.toml", ours).partition("[cluster]")[0]
        self._ports: tuple[str, ...] = ()
        first = self.start(names[0], python)
        gateway, http = (int(each.split("/")[2].rpartition(":")[2]) for each in (first.running.url, first.http))
        self._ports = ("--port", str(gateway), "--http-port", str(http))
        self.place = ProxyAddresses(port, gateway, http, certificate, len(names))
        for name in names[1:]:
            self.start(name, python)

    def start(self, name: str, python: str = sys.executable) -> ClusterNode:
        """Start a node, or its next process."""
        settings = self._settings.replace(HOSTS["a"], HOSTS[name])
        return self.cluster.start(name, *self._ports, more=settings, python=python)


@contextmanager
def proxied_cluster(
    directory: Path,
    names: str,
    *flags: str,
    drain_seconds: int = 2,
    python: str = sys.executable,
    tolerates_stalls: bool = True,
) -> Iterator[ProxiedCluster]:
    with process_cluster(directory, "", *flags, tolerates_stalls=tolerates_stalls) as cluster:
        yield ProxiedCluster(directory, cluster, names, drain_seconds, python)


def adapted_file(name: str, ours: dict[str, str]) -> str:
    """Return a file of deploy/proxies/ with these replacements. Each original text must occur."""
    text = (FILES / name).read_text()
    for theirs, our in {"10.0.0.": "127.0.0.", **ours}.items():
        assert theirs in text, f"{name} does not say {theirs}"
        text = text.replace(theirs, our)
    return text


def proxy_file(name: str, place: ProxyAddresses, ours: dict[str, str]) -> str:
    """Return the file of a proxy with these replacements, and with the number and the ports of the nodes in `place`."""
    text = adapted_file(name, {":7880": f":{place.gateway}", **ours})
    if place.nodes == len(HOSTS):
        return text
    third = re.escape(HOSTS["c"]) + r":\d+"
    return re.sub(rf" +server .*{third}.*\n| {third}", "", text)


def nginx(place: ProxyAddresses, directory: Path) -> list[str]:
    ours = {
        ":7881": f":{place.http}",
        "listen 443": f"listen {place.port}",
        "[::]:443": f"[::]:{place.port}",
        "/etc/ssl/private/call.example.org.pem": str(place.certificate),
        "/etc/ssl/private/call.example.org.key": str(place.certificate),
        "call.example.org": "localhost",
    }
    return nginx_arguments(proxy_file("nginx.conf", place, ours), directory)


def nginx_arguments(text: str, directory: Path) -> list[str]:
    """Write the configuration of a site, and return the arguments with which nginx serves it."""
    (directory / "palaver.conf").write_text(text)
    outside = " ".join(re.findall(r"^#     (.*)$", text, re.MULTILINE)) or "events {}"
    user = "user root;" if os.geteuid() == 0 else ""  # only its owner may read the directory of a test
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    folders = "".join(f"{each}_temp_path {directory / each};" for each in kinds)
    (directory / "nginx.conf").write_text(
        f"{user} daemon off; pid {directory / 'pid'}; error_log stderr; {outside}\n"
        f"http {{ access_log off; {folders} include {directory / 'palaver.conf'}; }}\n"
    )
    return ["-p", str(directory), "-e", "stderr", "-c", "nginx.conf"]


def nginx_site(place: ProxyAddresses, directory: Path, lines: str, locations: str = "") -> list[str]:
    """Return the arguments of nginx for one node, with what WebSockets need, the further `lines`, and more `locations`."""
    site = f"""server {{
        listen 127.0.0.1:{place.port} ssl;
        ssl_certificate {place.certificate};
        ssl_certificate_key {place.certificate};
        location {place.prefix}/ {{
            proxy_pass http://127.0.0.1:{place.gateway}{place.prefix and "/"};
            proxy_http_version 1.1;
            proxy_set_header Upgrade $http_upgrade;
            proxy_set_header Connection "upgrade";
            {lines}
        }}
        {locations}
    }}"""
    return nginx_arguments(site, directory)


def apache_site(place: ProxyAddresses, directory: Path, lines: str) -> list[str]:
    """Return the arguments of Apache for one node, with what WebSockets need and the further `lines`."""
    modules = ("mpm_event", "authz_core", "ssl", "proxy", "proxy_http")
    loads = "\n".join(f"LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so" for name in modules)
    (directory / "apache.conf").write_text(f"""{loads}
        ServerName localhost
        PidFile pid
        ErrorLog log
        User nobody
        Group nogroup
        StartServers 1
        Listen 127.0.0.1:{place.port}
        <VirtualHost *:{place.port}>
            SSLEngine on
            SSLCertificateFile {place.certificate}
            ProxyPass / http://127.0.0.1:{place.gateway}/ upgrade=websocket
            {lines}
        </VirtualHost>
    """)
    return ["-d", str(directory), "-f", "apache.conf", "-DFOREGROUND"]


def haproxy(place: ProxyAddresses, directory: Path) -> list[str]:
    ours = {
        "port 7881": f"port {place.http}",
        ":::443": f":::{place.port}",
        "/etc/ssl/private/call.example.org.pem": str(place.certificate),
    }
    text = "global\n    log stderr local0\n" + proxy_file("haproxy.cfg", place, ours)
    (directory / "haproxy.cfg").write_text(text)
    return ["-db", "-f", str(directory / "haproxy.cfg")]


def caddy(place: ProxyAddresses, directory: Path) -> list[str]:
    ours = {
        "health_port 7881": f"health_port {place.http}",
        "{$SITE:call.example.org} {": f"localhost:{place.port} {{\n\ttls {place.certificate} {place.certificate}",
    }
    options = "{\n\tadmin off\n\tauto_https disable_redirects\n}\n"
    (directory / "Caddyfile").write_text(options + proxy_file("Caddyfile", place, ours))
    return ["run", "--adapter", "caddyfile", "--config", str(directory / "Caddyfile")]


def traefik(place: ProxyAddresses, directory: Path) -> list[str]:
    ours = {
        "port = 7881": f"port = {place.http}",
        "/etc/ssl/private/call.example.org.pem": str(place.certificate),
        "/etc/ssl/private/call.example.org.key": str(place.certificate),
        "call.example.org": "localhost",
    }
    (directory / "traefik.toml").write_text(proxy_file("traefik.toml", place, ours))
    return [
        f"--entryPoints.websecure.address=:{place.port}",
        f"--providers.file.filename={directory / 'traefik.toml'}",
        "--global.checkNewVersion=false",
    ]


PROXIES = {"nginx": nginx, "haproxy": haproxy, "caddy": caddy, "traefik": traefik}


@contextmanager
def proxy(name: str, place: ProxyAddresses, directory: Path, arguments: Sequence[str] = ()) -> Iterator[None]:
    """Run a proxy during the block, with its log in `directory`/log. `arguments` replace those for the shipped file."""
    program = shutil.which(name)
    assert program is not None
    command = [program, *(arguments or PROXIES[name](place, directory))]
    with (directory / "log").open("wb") as log:
        environ = {**os.environ, "HOME": str(directory), "XDG_DATA_HOME": str(directory)}
        process = subprocess.Popen(
            command, stdout=log, stderr=log, env=environ, process_group=0
        )  # Apache signals its group
    tls = ssl.create_default_context(cafile=place.certificate)
    tls.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    try:

        def passes_on() -> bool:
            """Return whether a node answers through the proxy. Traefik listens before it has read its configuration."""
            assert process.poll() is None, (directory / "log").read_text()
            try:
                urlopen(place.url.replace("wss", "https"), timeout=1, context=tls).close()
            except HTTPError as answer:
                return answer.code == HTTPStatus.UPGRADE_REQUIRED
            except OSError:
                pass
            return False

        poll_until(passes_on)
        yield
    finally:
        process.terminate()
        process.wait(timeout=TIMEOUT_SECONDS)
