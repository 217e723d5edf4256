"""Warnings about settings that are valid but probably unintended, such as a secret that is easy to guess."""

import ipaddress
import os
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final
from urllib.parse import urlsplit

from palaver.base.net.outgoing import is_loopback, proxy_warnings
from palaver.errors import SettingsError
from palaver.settings.addresses import is_blocked_by_firefox, is_private
from palaver.settings.cluster_rules import parse_advertised
from palaver.settings.describe import all_secrets
from palaver.settings.groups import AcmeSettings, ClusterSettings, GatewaySettings, MediaSettings, Settings
from palaver.settings.keys import MIN_SECRET_BYTES, normalize_secret
from palaver.settings.page_url import url_prefix
from palaver.settings.rules import listen_addresses
from palaver.settings.tls import is_certificate_for, read_certificate

TURN_SECRET: Final = "media.turn_secret"
"""Path of the only secret whose surrounding quotes are kept, because coturn may treat quotes as part of the secret."""

NO_STUN_SERVER: Final = (
    "calls are peer to peer, but clients get no STUN server, so calls between two networks fail: set turn.enabled = true and "
    "allow turn.port over UDP, or name a server in media.ice_servers"
)
"""Only remark that is no mistake at every node, because all clients may be in one network."""

MIN_DISTINCT_CHARACTERS: Final = 8
"""Number of distinct characters below which a secret counts as guessable. One random hex secret in 10 million has fewer."""

TWO_MACHINES_REFUSE: Final = (
    "of two machines only one votes, and with rooms.partition = refuse the other ends its calls and refuses clients when the "
    "voter fails: add a third machine, which may have cluster.weight = 0, and set cluster.expected_machines = 3; or set "
    "rooms.partition = serve"
)


def remarks(settings: Settings, environ: Mapping[str, str] = os.environ) -> Iterator[str]:
    """Yield warnings about valid but probably unintended settings, for `palaver check-config` and the log at startup."""
    if not (settings.auth.keys or settings.auth.jwks or settings.anonymous.origins):
        yield "auth.keys is empty, so no client could join"
    if not settings.gateway.worker_replicas and settings.gateway.workers == 1:
        yield "gateway.worker_replicas has no effect while gateway.workers is 1"
    if settings.acme != AcmeSettings() and not settings.acme.domain:
        yield f"acme.{'email' if settings.acme.email else 'directory'} has no effect while acme.domain is empty"
    if settings.node.domain:
        yield from _domain_remarks(settings)
    yield from _prefix_remarks(settings.gateway)
    yield from _cluster_remarks(settings.cluster)
    if settings.cluster.expected_machines == 2 and settings.rooms.partition == "refuse":
        yield TWO_MACHINES_REFUSE
    yield from proxy_warnings(environ)
    yield from _ice_remarks(settings.media)
    yield from _turn_remarks(settings)
    yield from _media_port_remarks(settings.media)
    yield from _unused_port_remarks(settings)
    if settings.media.max_bits_per_second and settings.media.engine == "aiortc":
        yield "media.max_bits_per_second has no effect, because only the native engine counts the bytes that it sends"
    if settings.media.advertise and settings.media.engine == "aiortc":
        yield 'media.advertise has no effect with media.engine = "aiortc", which announces its local addresses'
    if settings.media.stun_server and not settings.media.embedded:
        yield "media.stun_server has no effect without media.embedded; STUN servers for clients belong in media.ice_servers"
    for path, secret in all_secrets(settings):
        if len(secret) >= MIN_SECRET_BYTES and len(set(secret)) < MIN_DISTINCT_CHARACTERS:
            yield (
                f"{path} only has {len(set(secret))} different characters, so the secret can be guessed: create a "
                "new one with `openssl rand -base64 32`"
            )
    if settings.media.turn_secret != normalize_secret(settings.media.turn_secret):
        yield (
            f"{TURN_SECRET} includes a pair of quotes: if the TURN server has the secret without them, it refuses "
            "clients (Docker's --env-file keeps quotes)"
        )


def _domain_remarks(settings: Settings) -> Iterator[str]:
    """Yield the overrides of the preset with which browsers cannot open the page of node.domain."""
    domain, gateway = settings.node.domain, settings.gateway
    if gateway.trusted_proxies:  # a proxy may have a certificate of its own
        return
    if not settings.has_gateway_tls:
        yield f"the gateway has no certificate for {domain}: remove the empty acme.domain, or set gateway.tls_certificate"
    elif settings.acme.domain and settings.acme.ascii_domain != domain:
        yield f"the certificate will be for {settings.acme.domain}, but node.domain is {domain}: remove acme.domain"
    elif gateway.tls_certificate:
        with suppress(SettingsError, ValueError):  # reported by the validation
            if not is_certificate_for(read_certificate(gateway.tls_certificate), domain):
                yield (
                    f"gateway.tls_certificate is not for {domain}, so browsers refuse it: correct node.domain (--domain), or "
                    "remove the certificate settings to get a certificate automatically"
                )


def _prefix_remarks(gateway: GatewaySettings) -> Iterator[str]:
    if gateway.url_prefix_for == "websocket" and not url_prefix(gateway):
        yield f"gateway.url_prefix_for has no effect while gateway.url has no path prefix before {gateway.path}"


def _cluster_remarks(cluster: ClusterSettings) -> Iterator[str]:
    if cluster.start_before_stop and not cluster.invitation:
        yield (
            "cluster.start_before_stop has no effect without cluster.invitation, because a process with an empty state "
            "directory then gets a key of its own"
        )
    if not cluster.enabled:
        return
    if not cluster.nats and is_loopback(cluster.host):
        for seed in filter(_is_remote, cluster.seeds):
            yield (
                f"cluster.host is {cluster.host}, from which {seed} is unreachable: set cluster.host to an address "
                "of this machine that other nodes can reach, and choose which nodes may join (cluster.admission)"
            )
    elif not cluster.nats and is_loopback_advertised(cluster):
        for seed in filter(_is_remote, cluster.seeds):
            yield explain_loopback_advertised(cluster, seed)


def is_loopback_advertised(cluster: ClusterSettings) -> bool:
    address = parse_advertised(cluster.advertise)
    return address is not None and is_loopback(address[0])


def explain_loopback_advertised(cluster: ClusterSettings, seed: str) -> str:
    """Return the warning for a node that announces a loopback address to a seed on another machine."""
    return (
        f"cluster.advertise is {cluster.advertise}, a loopback address at which {seed} cannot reach this node: set "
        "cluster.advertise to the address of this machine in the network of the other nodes"
    )


def _ice_remarks(media: MediaSettings) -> Iterator[str]:
    if media.turn_username and not media.turn_servers:
        yield "media.turn_username has no effect while media.turn_servers is empty: it does not apply to media.ice_servers"
    for name, urls in (("ice_servers", media.ice_servers), ("turn_servers", media.turn_servers)):
        if blocked := [url for url in urls if is_blocked_by_firefox(url)]:
            yield (
                f"media.{name} has a port that Firefox blocks ({', '.join(blocked)}), so Firefox users cannot send "
                "or receive media. Use another port for the server, such as 443 or 3478"
            )


def _turn_remarks(settings: Settings) -> Iterator[str]:
    media, turn, gateway = settings.media, settings.turn, settings.gateway
    if turn.advertise and not turn.enabled:
        yield "turn.advertise has no effect while turn.enabled is false"
    if turn.enabled and media.embedded and media.engine == "aiortc":
        yield 'the TURN server relays only peer-to-peer calls, because media.engine = "aiortc" has no fixed port'
    is_peer_to_peer = settings.rooms.call == "p2p" or not (media.embedded or settings.cluster.enabled)
    has_remote_clients = gateway.trusted_proxies or not is_loopback(urlsplit(gateway.url).hostname or gateway.host)
    if is_peer_to_peer and has_remote_clients and not (turn.enabled or media.ice_servers or media.turn_servers):
        yield NO_STUN_SERVER


def _unused_port_remarks(settings: Settings) -> Iterator[str]:
    """Yield a warning for each port in the settings at which the node will not listen."""
    media, cluster = settings.media, settings.cluster
    if cluster.enabled and cluster.nats and cluster.port not in (0, ClusterSettings().port):
        yield "cluster.port has no effect with cluster.nats, because the nodes then only connect to NATS"
    for group, switch in (("cluster", "enabled"), ("turn", "enabled"), ("media", "embedded")):
        given = getattr(settings, group)
        is_derived = group == "turn" and settings.node.domain
        if not (getattr(given, switch) or is_derived) and given.port not in (0, type(given)().port):
            yield f"{group}.port has no effect while {group}.{switch} is false"
    if not media.embedded:
        return
    if media.engine == "aiortc":
        if media.port not in (0, MediaSettings().port) or media.advertise_port:
            name = "advertise_port" if media.advertise_port else "port"
            yield f'media.{name} has no effect with media.engine = "aiortc", which opens a free port for each connection'
    elif media.port == MediaSettings().port:
        for address in listen_addresses(settings):
            if address.port == media.port:
                yield f"media use a free port, because media.port ({media.port}) is also {address.name}: change one of them"


def _media_port_remarks(media: MediaSettings) -> Iterator[str]:
    """Yield a warning if libwebrtc discards the node's ICE candidates because of their port (its function VerifyCandidate)."""
    port, addresses = media.advertise_port or media.port, media.advertise or media.addresses
    may_be_public = media.stun_server or not addresses or not all(map(is_private, addresses))
    is_usable_below_1024 = port in (80, 443) and may_be_public
    if media.embedded and media.engine != "aiortc" and 0 < port < 1024 and not is_usable_below_1024:
        yield (
            f"{'media.advertise_port' if media.advertise_port else 'media.port'} is {port}, to which Chrome sends no media: "
            "below 1024, it only accepts the ports 80 and 443 of a public address (media.advertise)"
        )


def _is_remote(seed: str) -> bool:
    """Return whether a seed is an IP address of another machine."""
    address = parse_advertised(seed)
    return address is not None and not ipaddress.ip_address(address[0]).is_loopback
