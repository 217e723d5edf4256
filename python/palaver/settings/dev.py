"""Settings of `palaver dev`, for this machine alone or for the local network."""

import errno
import logging
import re
import secrets
import socket
from collections.abc import Iterable, Mapping
from pathlib import Path
from urllib.parse import urlsplit

from msgspec.structs import replace

from palaver.base.net.listening import open_listener
from palaver.errors import SettingsError, StartError
from palaver.settings.addresses import ANY_ADDRESS, LOCAL_HOSTS, LOOPBACK, host_addresses, lan_address, url_host
from palaver.settings.groups import (
    AuthSettings,
    ClusterSettings,
    DoorSettings,
    GatewaySettings,
    HttpSettings,
    NodeSettings,
    Settings,
)
from palaver.settings.keys import dev_keys, state_dir
from palaver.settings.load import load
from palaver.settings.sources import Override
from palaver.settings.tls import self_signed_certificate

log = logging.getLogger(__name__)

LOCAL_PAGES = (f"http://{LOOPBACK}:*", "http://localhost:*")
"""Allowed origins for pages on any local port, since clients of another development node fail over to this one."""


def dev_settings(
    *,
    state: str | Path | None = None,
    environ: Mapping[str, str] | None = None,
    overrides: Iterable[Override] = (),
    lan: bool = False,
) -> Settings:
    """Return settings for a development node. The environment and overrides apply as for any other node.

    Adds the development key from the state directory, the origins of local pages, and loopback as a media address, so that
    browsers also find the node without a network. Generates an admin token if none is set. Replaces an http.port of 0 by a free
    port, because the origins contain it. If default ports are in use, the gossip port changes, and with seeds also the others.
    Admits anonymous clients from local pages if other machines cannot reach the gateway. With `lan`, the page is served with TLS
    at this machine's network address. Raises SettingsError, StartError.
    """
    environ, overrides = environ or {}, tuple(overrides)
    if environ.get("PALAVER_NODE__DOMAIN") or any(override.path == "node.domain" for override in overrides):
        raise SettingsError("node.domain is for a public server, not for `palaver dev`: use `palaver serve --domain`")
    has_host = _is_given("http.host", environ, overrides)
    base = Settings(
        node=NodeSettings(name="dev"),
        http=HttpSettings(demo=True, host=lan_address() if lan and not has_host else LOOPBACK),
        auth=AuthSettings(weak_secrets=True),
        cluster=ClusterSettings(enabled=True),
        doors=DoorSettings(livekit=True, whip=True),
    )
    settings = load(environ=environ, overrides=overrides, base=base, dev=True)
    directory = state_dir(state, environ=environ, settings=settings)
    key_id, secret = dev_keys(directory)
    if lan:
        settings = replace(settings, http=lan_http_settings(settings.http, directory))
    wanted, settings = settings, _avoid_used_ports(settings)
    for group in ("gateway", "http", "cluster"):
        port = getattr(wanted, group).port
        if port != getattr(settings, group).port and _is_given(f"{group}.port", environ, overrides):
            log.warning("%s.port %d is taken, so this node uses a free port", group, port)
    if settings.gateway.port != wanted.gateway.port and not _is_media_port_fixed(settings, environ, overrides):
        # The node at the default gateway port also has the default media port, or binds it once its engine is built.
        settings = replace(settings, media=replace(settings.media, port=0))
    http = settings.http
    if http.port == 0:
        http = replace(http, port=free_port(http.host))
    if not http.admin_token:
        http = replace(http, admin_token=secrets.token_urlsafe(32))
    gateway, origins = settings.gateway, (*page_origins(http.host, http.port), *LOCAL_PAGES)
    if lan:
        origins += (f"https://{url_host(lan_host(http))}:*",)
        gateway = replace(gateway, url=gateway.url or gateway_url(http, gateway.path))
    anonymous = settings.anonymous
    if _is_local_only(gateway, http) and not _is_given("anonymous.origins", environ, overrides):
        anonymous = replace(anonymous, origins=anonymous.origins or LOCAL_PAGES)
    addresses = settings.media.addresses or (LOOPBACK, *host_addresses())
    return replace(
        settings,
        node=replace(settings.node, state_dir=str(directory)),
        gateway=replace(gateway, origins=gateway.origins or origins),
        auth=replace(settings.auth, keys={**settings.auth.keys, key_id: settings.auth.keys.get(key_id, secret)}),
        media=replace(settings.media, addresses=addresses),
        http=http,
        anonymous=anonymous,
    )


def _is_local_only(gateway: GatewaySettings, http: HttpSettings) -> bool:
    """Return whether only this machine reaches the gateway. The HTTP port forwards WebSockets, and a URL may name a tunnel."""
    return all(host in LOCAL_HOSTS for host in (gateway.host, http.host, urlsplit(gateway.url).hostname or LOOPBACK))


def _is_given(path: str, environ: Mapping[str, str], overrides: Iterable[Override]) -> bool:
    variable = "PALAVER_" + path.upper().replace(".", "__")
    return variable in environ or any(override.path == path for override in overrides)


def _is_media_port_fixed(settings: Settings, environ: Mapping[str, str], overrides: Iterable[Override]) -> bool:
    """Return whether the user has chosen the media port, or a NAT forwards to exactly that port."""
    return _is_given("media.port", environ, overrides) or bool(settings.media.advertise_port)


def _avoid_used_ports(settings: Settings) -> Settings:
    """Replace ports that are in use by free ones: the gossip port and, if seeds are set, the default gateway and HTTP ports."""
    gateway, http, cluster = settings.gateway, settings.http, settings.cluster
    if cluster.enabled and cluster.port and is_port_in_use(cluster.host, cluster.port):
        cluster = replace(cluster, port=0)
    if cluster.seeds:
        if gateway.port == GatewaySettings().port and is_port_in_use(gateway.host, gateway.port):
            gateway = replace(gateway, port=0)
        if http.port == HttpSettings().port and is_port_in_use(http.host, http.port):
            http = replace(http, port=0)
    return replace(settings, gateway=gateway, http=http, cluster=cluster)


def is_port_in_use(host: str, port: int) -> bool:
    """Return whether another process listens at this TCP port. Other problems are reported when the port is bound."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        open_listener(family, (host, port)).close()
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False


def page_origins(host: str, port: int) -> tuple[str, ...]:
    """Return the origins that a browser may send for a page served at this address."""
    names = [LOOPBACK, "localhost"]
    if host in ANY_ADDRESS:
        names += host_addresses()
    elif host not in names:
        names.append(host)
    return tuple(f"http://{url_host(name)}:{port}" for name in names)


def free_port(host: str) -> int:
    """Return a port that is currently free. Another process may take it first, which is acceptable for development."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        with open_listener(family, (host, 0)) as server:
            return int(server.getsockname()[1])
    except OSError as error:
        raise StartError(f"cannot listen on {host}: {error.strerror or error}") from error


def lan_http_settings(http: HttpSettings, directory: Path) -> HttpSettings:
    """Return HTTP settings with a self-signed certificate, which is stored in `directory`, unless a certificate is configured.

    Raises SettingsError, also if http.host is unreachable from the network.
    """
    if http.host in LOCAL_HOSTS:
        raise SettingsError(
            f"--lan is for other devices on the network, but {http.host} only accepts connections from this "
            "machine: leave out --host (http.host) or --lan"
        )
    if not http.tls_certificate:
        hosts = host_addresses() if http.host in ANY_ADDRESS else (http.host,)
        file = str(self_signed_certificate(directory, (*hosts, *local_names(socket.gethostname()))))
        http = replace(http, tls_certificate=file, tls_key=file)
    return http


def gateway_url(http: HttpSettings, path: str) -> str:
    """Return the gateway's URL for clients on the local network. The URL has the HTTP port, which forwards WebSockets."""
    return f"wss://{url_host(lan_host(http))}:{http.port}{path}"


def lan_host(http: HttpSettings) -> str:
    """Return the host under which other machines on the local network reach the node's HTTP port."""
    return lan_address() if http.host in ANY_ADDRESS else http.host


def local_names(hostname: str) -> tuple[str, ...]:
    """Return the multicast DNS name of a machine (RFC 6762 § 3), or nothing if its host name is unsuitable."""
    label = hostname.partition(".")[0].lower()
    return (f"{label}.local",) if re.fullmatch(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?", label) else ()
