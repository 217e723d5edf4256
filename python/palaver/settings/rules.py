"""Rules that involve more than one setting, such as ports that two listeners would share."""

import ipaddress
import itertools
import re
import unicodedata
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from msgspec import Struct

from palaver.base.net.host_and_port import split_address
from palaver.settings.addresses import (
    ANY_ADDRESS,
    BLOCKED_PORTS,
    ICE_URL_RULE,
    ORIGIN_RULE,
    InvalidSetting,
    invalid_value,
    is_address,
    is_ice_url,
    is_origin_entry,
    is_turn_address,
    suggest_ice_url,
)
from palaver.settings.cluster_rules import broken_cluster_rules, broken_record_rules, broken_secret_rules
from palaver.settings.describe import all_secrets
from palaver.settings.groups import (
    S3_BUCKET_PATTERN,
    S3_REGION_PATTERN,
    AcmeSettings,
    AuthSettings,
    HttpSettings,
    MediaSettings,
    RecordingSettings,
    Settings,
)
from palaver.settings.keys import MIN_SECRET_BYTES, is_other_key, is_pem, pem_of, public_key, why_no_secret
from palaver.settings.nats import broken_nats_rules
from palaver.settings.tls import load_or_explain
from palaver.settings.workers import broken_worker_rules, gossip_port, worker_port

MAX_ALTERNATIVES_BYTES = 110
"""Maximum length of a URL in gateway.alternatives, in bytes. A draining node sends these URLs in the reason of a CLOSE frame.

The reason holds 123 bytes (RFC 6455 § 5.5), minus "go to " and a margin.
"""


def broken_rules(settings: Settings, *, dev: bool = False, files: bool = True) -> Iterator[InvalidSetting]:
    """Yield all validation errors of the settings. `dev` allows weak secrets; `files=False` skips checks that read files."""
    yield from _broken_order_rules(settings)
    yield from _broken_text_rules(settings)
    yield from _broken_receiver_rules(settings)
    yield from _broken_ice_rules(settings.media)
    yield from _broken_turn_rules(settings)
    yield from _broken_media_engine_rules(settings.media)
    for group in ("gateway", "http"):
        yield from _broken_tls_rules(settings, group, files)
    yield from _broken_acme_rules(settings)
    for path, secret in all_secrets(settings):
        if reason := why_no_secret(secret):
            yield InvalidSetting((path,), f"{path} {reason}")
    yield from _broken_key_rules(settings.auth, dev)
    yield from _broken_admin_rules(settings.http)
    yield from _broken_signing_rules(settings, "webhooks.key", "webhooks.urls")
    yield from _broken_signing_rules(settings, "auth.ask_key", "auth.ask")
    yield from broken_cluster_rules(settings.cluster, files)
    yield from broken_secret_rules(settings)
    yield from broken_record_rules(settings)
    yield from broken_nats_rules(settings, files)
    yield from broken_worker_rules(settings)
    yield from broken_port_rules(settings)
    yield from _broken_upload_rules(settings.recording)
    # A development node adds its own secret after these checks.
    if settings.recording.folder and not dev and all(map(is_pem, settings.auth.keys.values())):
        message = "recording.folder requires a secret in auth.keys, which signs the tokens of the recorders"
        yield InvalidSetting(("recording.folder", "auth.keys"), message)


def _broken_upload_rules(recording: RecordingSettings) -> Iterator[InvalidSetting]:
    for name, pattern in (("bucket", S3_BUCKET_PATTERN), ("region", S3_REGION_PATTERN)):
        if not re.match(pattern, value := getattr(recording, f"s3_{name}")):
            yield invalid_value(f"recording.s3_{name}", f"the name of a {name}", value)
    urls = {
        "s3_endpoint": {recording.s3_endpoint} - {""},
        "s3_allowed_endpoints": {*recording.s3_allowed_endpoints} - {"aws"},
    }
    for name, values in urls.items():
        if any("@" in url or not _HTTP_URL.fullmatch(url) for url in values):
            message = f"recording.{name} takes only http:// or https:// URLs without credentials"
            yield InvalidSetting((f"recording.{name}",), message)
    requirements = [
        *((name, "s3_bucket") for name in ("s3_endpoint", "s3_region", "s3_prefix", "s3_access_key")),
        *(("s3_access_key", "s3_secret"), ("s3_secret", "s3_access_key"), ("s3_bucket", "folder")),
    ]
    for name, required in requirements:
        if getattr(recording, name) and not getattr(recording, required):
            paths = (f"recording.{name}", f"recording.{required}")
            yield InvalidSetting(paths, " requires ".join(paths))
    if recording.retention_seconds >= 0 and not (recording.s3_bucket or recording.s3_allowed_endpoints):
        message = (
            "recording.retention_seconds only removes uploaded recordings, and so requires recording.s3_bucket or "
            "recording.s3_allowed_endpoints"
        )
        yield InvalidSetting(("recording.retention_seconds", "recording.s3_bucket"), message)


# The first setting must be less than the second (<), or not greater (<=).
_ORDERED_SETTINGS: tuple[tuple[str, str, str], ...] = (
    ("gateway.outbox_shed_bytes", "<", "gateway.outbox_close_bytes"),
    ("limits.sdp_bytes", "<", "gateway.max_message_bytes"),
    ("gateway.max_message_bytes_before_auth", "<=", "gateway.max_message_bytes"),
    ("gateway.max_message_bytes", "<=", "limits.received_burst_bytes"),
    ("limits.rulings_per_room", "<=", "limits.rulings"),
    ("rooms.flap_ms", "<=", "rooms.grace_ms"),
)


def _broken_order_rules(settings: Settings) -> Iterator[InvalidSetting]:
    for small, order, large in _ORDERED_SETTINGS:
        low, high = _value(settings, small), _value(settings, large)
        if low > high or (order == "<" and low == high):
            words = "must be below" if order == "<" else "must not exceed"
            yield InvalidSetting((small, large), f"{small} ({low}) {words} {large} ({high})")


def _value(settings: Settings, path: str) -> Any:
    group, name = path.split(".")
    return getattr(getattr(settings, group), name)


_HOST = re.compile(r"[^\s/\[\]:]+|[^\s/\[\]:]*:[^\s/\[\]]*:[^\s/\[\]]*")
"""Host without a port. Names and IPv4 addresses contain no colon, IPv6 addresses at least two."""
_WEBSOCKET_URL = re.compile(r"wss?://[^\s/?#]+[!-~]*")
_HTTP_URL = re.compile(r"https?://[^/\s?#]+[^\s#]*")
"""Pattern of valid URLs in auth.ask, webhooks.urls and tracing.endpoint."""
_TURN_CREDENTIAL = re.compile(r"[ -~]{1,508}")
"""Pattern of a TURN user name or password. WHIP sends both in an HTTP header, and RFC 8489 § 14.3 limits the length."""


def _is_websocket_url(text: str) -> bool:
    try:
        url = urlsplit(text)
        return _WEBSOCKET_URL.fullmatch(text) is not None and bool(url.hostname) and url.port != 0
    except ValueError:  # invalid port or address
        return False


def _is_room_pattern(text: str) -> bool:
    return 0 < len(text) <= 128 and text.isprintable() and unicodedata.is_normalized("NFC", text)


# list setting, validation function, description of valid entries
_LIST_RULES: tuple[tuple[str, Callable[[str], object], str], ...] = (
    ("gateway.origins", is_origin_entry, ORIGIN_RULE),
    ("anonymous.origins", is_origin_entry, ORIGIN_RULE),
    ("anonymous.rooms", _is_room_pattern, "patterns of 1 to 128 printable characters in Unicode NFC"),
    ("gateway.trusted_proxies", lambda text: is_address(text, ipaddress.ip_network), "IP addresses or networks"),
    ("gateway.alternatives", _is_websocket_url, "ws:// or wss:// URLs"),
    (
        "http.frames",
        re.compile(r"\*|https?://[A-Za-z0-9.*-]+(:([0-9]{1,5}|\*))?").fullmatch,
        "http:// or https:// origins without a path, or '*'",
    ),
    (
        "auth.jwks",
        re.compile(r"https?://[^\s/?#]+[!-~]*|(?!\w+://).+").fullmatch,
        "file names, or http:// or https:// URLs",
    ),
    ("media.addresses", is_address, "IP addresses"),
    ("media.advertise", is_address, "IP addresses"),
    (
        "webhooks.egress_allowed_urls",
        re.compile(r"https?://[\w.:\[\]-]+(/[^?#\x00-\x20]*)?", re.ASCII).fullmatch,
        "http:// or https:// URLs without credentials, wildcards and query",
    ),
    ("webhooks.urls", _HTTP_URL.fullmatch, "http:// or https:// URLs"),
)


def _broken_text_rules(settings: Settings) -> Iterator[InvalidSetting]:  # noqa: PLR0912
    gateway = settings.gateway
    for path in ("gateway.host", "http.host"):
        host = _value(settings, path)
        if not host.strip():  # an empty host would bind all interfaces
            yield InvalidSetting((path,), f"{path} must not be empty; use 0.0.0.0 or :: for all interfaces")
        elif not _HOST.fullmatch(host.strip()) or not _is_resolvable(host):
            message = f"{path} must only be an address or a name, such as :: or localhost, not {host!r}"
            yield InvalidSetting((path,), message)
    if not re.fullmatch(r"/[^\s?#]*", gateway.path) or not gateway.path.isascii():
        message = (
            "gateway.path must begin with / and contain only ASCII characters, without blanks, ? and #, not "
            f"{gateway.path!r}"
        )
        yield InvalidSetting(("gateway.path",), message)
    for path, is_valid, rule in _LIST_RULES:
        for index, entry in enumerate(_value(settings, path)):
            if not is_valid(entry):
                hint = _network_hint(entry) if path == "gateway.trusted_proxies" else ""
                yield invalid_value(path, rule, entry, index=index, hint=hint)
    for path in ("auth.ask", "tracing.endpoint"):
        if (url := _value(settings, path)) and not _HTTP_URL.fullmatch(url):
            yield invalid_value(path, "an http:// or https:// URL", url)
    if settings.node.app and not re.fullmatch(r"\w+(\.\w+)*:\w+", settings.node.app):
        yield invalid_value("node.app", "module:name, such as clinic:app or my_package.calls:app", settings.node.app)
    if gateway.url and not _is_websocket_url(gateway.url):
        yield invalid_value("gateway.url", "a ws:// or wss:// URL", gateway.url)
    for index, url in enumerate(gateway.alternatives):
        if len(url) > MAX_ALTERNATIVES_BYTES:
            message = f"gateway.alternatives must hold URLs of at most {MAX_ALTERNATIVES_BYTES} characters, not {url!r}"
            yield InvalidSetting((f"gateway.alternatives.{index}", "gateway.alternatives"), message)


def _broken_receiver_rules(settings: Settings) -> Iterator[InvalidSetting]:
    """Yield the URLs of the application that no request could reach. They are not printed, because they can contain secrets."""
    receivers = [(f"webhooks.urls.{index}", "webhooks.urls", f": entry {index + 1}", url)
                 for index, url in enumerate(settings.webhooks.urls)]  # fmt: skip
    for item, path, entry, url in (*receivers, ("auth.ask", "auth.ask", "", settings.auth.ask)):
        try:
            urlsplit(url).port  # noqa: B018 - validates the port
        except ValueError:
            if _HTTP_URL.fullmatch(url):  # otherwise reported already
                message = f"{path}{entry} is not a valid URL: check its host and port, and percent-encode its password"
                yield InvalidSetting((item, path), message)


def _is_resolvable(host: str) -> bool:
    """Return whether every label of a host name has a valid length (RFC 1035 § 2.3.4). Python cannot resolve other names."""
    try:
        host.encode("idna")
    except UnicodeError:
        return False
    return True


def _network_hint(text: str) -> str:
    """Return a hint for a CIDR value with host bits, such as 10.1.2.3/8. Guessing its meaning could trust too many addresses."""
    try:
        network = ipaddress.ip_network(text, strict=False)
    except ValueError:
        return ""
    return f"; use {network} for the whole network, or {text.partition('/')[0]} for the single address"


def _is_stun_url(text: str) -> bool:
    return is_ice_url(text) and text.lower().startswith("stun:")


def _broken_ice_rules(media: MediaSettings) -> Iterator[InvalidSetting]:
    for name, scheme in (("ice_servers", "stun"), ("turn_servers", "turn")):
        for index, url in enumerate(getattr(media, name)):
            if not is_ice_url(url):
                suggestion = suggest_ice_url(url, scheme)
                hint = f"; did you mean {suggestion}?" if suggestion else ""
                yield invalid_value(f"media.{name}", ICE_URL_RULE, url, index=index, hint=hint)
    if (url := media.stun_server) and not _is_stun_url(url):
        suggestion = suggest_ice_url(url, "stun")
        hint = f"; did you mean {suggestion}?" if suggestion and _is_stun_url(suggestion) else ""
        yield invalid_value("media.stun_server", "stun:host[:port]", url, hint=hint)
    if media.turn_username or media.turn_password:
        yield from _broken_turn_user_rules(media)
    elif media.turn_servers and not media.turn_secret:
        message = (
            "media.turn_servers requires media.turn_secret, the secret shared with the TURN servers, or "
            "media.turn_username and media.turn_password"
        )
        yield InvalidSetting(("media.turn_servers",), message, missing="media.turn_secret")


def _broken_turn_user_rules(media: MediaSettings) -> Iterator[InvalidSetting]:
    values = {"media.turn_username": media.turn_username, "media.turn_password": media.turn_password}
    present = next(path for path, value in values.items() if value)
    if media.turn_secret:
        message = f"{present} and media.turn_secret exclude each other: keep the one that the TURN servers use"
        yield InvalidSetting((present, "media.turn_secret"), message)
        return
    for path, value in values.items():
        if not value:
            yield InvalidSetting((present,), f"{present} also requires {path}", missing=path)
        elif not _TURN_CREDENTIAL.fullmatch(value):
            yield InvalidSetting((path,), f"{path} must be at most 508 printable ASCII characters")


def _broken_turn_rules(settings: Settings) -> Iterator[InvalidSetting]:
    turn, media = settings.turn, settings.media
    if not is_turn_address(turn.advertise):
        yield invalid_value("turn.advertise", "host, host:port or :port", turn.advertise)
        return
    if not turn.enabled:
        return
    _, public_port = split_address(turn.advertise)
    path, port = ("turn.advertise", public_port) if public_port else ("turn.port", turn.port)
    # Firefox then creates no connection at all, and Chromium ignores the server.
    if port in BLOCKED_PORTS or (0 < port < 1024 and port not in (53, 80, 443)):
        yield InvalidSetting((path,), f"{path} has port {port}, which browsers refuse for TURN: use 3478 or 443")
    if public_port and not turn.port:
        message = "a port in turn.advertise requires a fixed turn.port, to which the outside port is forwarded"
        yield InvalidSetting(("turn.advertise", "turn.port"), message)
    others = {"media.port": media.port} if media.embedded and media.engine != "aiortc" else {}
    others |= {address.name: address.port for address in listen_addresses(settings) if address.is_gossip}
    for name, other in others.items():
        if turn.port and turn.port == other:
            hint = "; with node.domain, turn.port follows gateway.port unless it is set" if settings.node.domain else ""
            yield InvalidSetting(("turn.port", name.split()[0]), f"turn.port must differ from {name} ({other}){hint}")


def _broken_media_engine_rules(media: MediaSettings) -> Iterator[InvalidSetting]:
    if media.threads and media.engine == "aiortc":
        yield InvalidSetting(("media.threads", "media.engine"), "media.threads requires the native engine")
    if media.stun_server and media.engine == "aiortc":
        yield InvalidSetting(("media.stun_server", "media.engine"), "media.stun_server requires the native engine")
    if media.advertise_port and media.engine == "aiortc":
        message = "media.advertise_port requires the native engine, because aiortc chooses its ports itself"
        yield InvalidSetting(("media.advertise_port", "media.engine"), message)
    elif media.advertise_port and not media.port:
        message = "media.advertise_port requires a fixed media.port, to which the outside port is forwarded"
        yield InvalidSetting(("media.advertise_port", "media.port"), message)


def _broken_tls_rules(settings: Settings, group: str, files: bool) -> Iterator[InvalidSetting]:
    paths = (f"{group}.tls_certificate", f"{group}.tls_key")
    certificate, key = (_value(settings, path) for path in paths)
    if not certificate and not key:
        return
    if not certificate or not key:
        present, missing = paths if certificate else reversed(paths)
        yield InvalidSetting((present,), f"{present} also requires {missing}", missing=missing)
        return
    if not files:
        return
    import ssl

    yield from load_or_explain(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), group, certificate, key)


_DOMAIN = re.compile(r"(?=.{1,253}\Z)((?!-)[a-z0-9-]{1,63}(?<!-)\.)+(?![0-9]+\Z)(?!-)[a-z0-9-]{1,63}(?<!-)")
"""Host name with at least two labels, of which the last is no number (RFC 1123 § 2.1)."""
_EMAIL = re.compile(r"(?=[!-~]+\Z)[^@,:?]+@[^@,:?]+")


def domain_problem(name: str) -> str:
    """Return why ACME cannot get a certificate for a name, as the rest of a sentence that begins with the setting, or ""."""
    if "*" in name:
        return f"must be one host name, not the wildcard {name!r}: for a wildcard, use gateway.tls_certificate"
    if is_address(name.strip("[]")):
        return f"must be a host name, not the IP address {name!r}: create a DNS record that points to this address"
    with suppress(UnicodeError):
        if _DOMAIN.fullmatch(AcmeSettings(domain=name).ascii_domain):
            return ""
    if re.search(r"[_,\s]", name):
        return f"must be one host name of letters, digits, hyphens and dots, not {name!r}"
    return f"must be a full host name without scheme, port or path, such as call.example.org, not {name!r}"


def _broken_acme_rules(settings: Settings) -> Iterator[InvalidSetting]:
    acme = settings.acme
    if not (acme.directory.startswith("https://") and _is_websocket_url(f"wss{acme.directory[5:]}")):
        yield invalid_value("acme.directory", "an https:// URL", acme.directory)
    if acme.email and not _EMAIL.fullmatch(acme.email):
        yield invalid_value("acme.email", "one email address", acme.email)
    if not acme.domain:
        return
    if problem := domain_problem(acme.domain):
        yield InvalidSetting(("acme.domain",), f"acme.domain {problem}")
    if settings.gateway.tls_certificate:
        message = "acme.domain and gateway.tls_certificate exclude each other: keep one source of the certificate"
        yield InvalidSetting(("acme.domain", "gateway.tls_certificate"), message)
    if settings.cluster.enabled:
        message = (
            "acme.domain does not work in a cluster, because the authority's challenge may reach another node: "
            "set gateway.tls_certificate and gateway.tls_key instead"
        )
        yield InvalidSetting(("acme.domain", "cluster.enabled"), message)


def _broken_key_rules(auth: AuthSettings, dev: bool) -> Iterator[InvalidSetting]:
    if auth.weak_secrets and not dev:
        message = "auth.weak_secrets is only for palaver dev; use keys of at least 32 bytes"
        yield InvalidSetting(("auth.weak_secrets",), message)
    for key_id, key in auth.keys.items():
        path = f"auth.keys.{key_id}"
        if not key_id.isprintable() or not 1 <= len(key_id) <= 128:
            message = f"auth.keys: the key id {key_id!r} must be 1–128 printable characters"
            yield InvalidSetting(("auth.keys",), message)
        elif (pem := pem_of(key)) is not None:
            try:
                public_key(pem)
            except ValueError as problem:
                yield InvalidSetting((path, "auth.keys"), f"{path} {problem}")
        elif len(key.encode()) < MIN_SECRET_BYTES and not dev:
            yield InvalidSetting(
                (path, "auth.keys"),
                f"{path} must be a secret of at least {MIN_SECRET_BYTES} bytes or a PEM public key"
                f" (it has {len(key.encode())} bytes)",
            )
        elif is_other_key(key):
            message = (
                f"{path} must be a secret or a PEM public key, not an ssh key or a JSON Web Key (convert an ssh key "
                "with ssh-keygen -e -m PKCS8, and put a JSON Web Key into a file for auth.jwks)"
            )
            yield InvalidSetting((path, "auth.keys"), message)


def _broken_admin_rules(http: HttpSettings) -> Iterator[InvalidSetting]:
    size = len(http.admin_token.encode())
    if 0 < size < MIN_SECRET_BYTES:
        message = f"http.admin_token must have at least {MIN_SECRET_BYTES} bytes (it has {size}), or be empty"
        yield InvalidSetting(("http.admin_token",), message)
    elif not all("!" <= character <= "~" for character in http.admin_token):
        yield InvalidSetting(("http.admin_token",), "http.admin_token must be printable ASCII without blanks")


def _broken_signing_rules(settings: Settings, path: str, receiver: str) -> Iterator[InvalidSetting]:
    """Check the key in setting `path`, which signs requests to the URLs in setting `receiver`."""
    if not _value(settings, receiver):
        return
    name = _value(settings, path)
    key = settings.auth.keys.get(name)
    if key is None or is_pem(key):
        message = f"{path} must be the id of a secret in auth.keys, to sign requests to {receiver}"
        missing = f"auth.keys.{name}" if name else path
        yield InvalidSetting((path, receiver), message, missing=missing if key is None else "")


class ListenAddress(Struct, frozen=True):
    """Address at which a node listens."""

    group: str
    """Settings group whose `host` and `port` configure this address: gateway, http, cluster or media."""
    host: str
    port: int
    set_port: int
    """Port as written in the settings. `port` is higher for the additional ports of workers."""

    @property
    def name(self) -> str:
        return f"{self.group}.port" + (f" + {self.port - self.set_port}" if self.port > self.set_port else "")

    @property
    def is_gossip(self) -> bool:
        """Whether the port is used for gossip, over both UDP and TCP."""
        return self.group == "cluster"


def listen_addresses(settings: Settings) -> Iterator[ListenAddress]:
    """Yield the ports of the gateway, side port and gossip that must be free, for all workers. Ports set to 0 are omitted."""
    gateway, http, cluster = settings.gateway, settings.http, settings.cluster
    workers = range(1, gateway.workers + 1)
    found = [ListenAddress("gateway", gateway.host, gateway.port, gateway.port)]
    if gateway.workers > 1 and gateway.worker_url:
        found += [
            ListenAddress("gateway", gateway.host, worker_port(settings, number), gateway.port) for number in workers
        ]
    found.append(ListenAddress("http", http.host, http.port, http.port))
    if cluster.enabled and not cluster.nats:
        found += [
            ListenAddress("cluster", cluster.host, gossip_port(cluster, number), cluster.port) for number in workers
        ]
    yield from (address for address in found if address.port)


def _media_addresses(settings: Settings) -> Iterator[ListenAddress]:
    """Yield the addresses of the native media engine. The default port is omitted: if it is taken, the engine picks another."""
    media = settings.media
    is_fixed = media.port != MediaSettings().port or media.advertise_port
    if media.embedded and media.engine != "aiortc" and media.port and is_fixed:
        for host in media.addresses or ("::",):
            yield ListenAddress("media", host, media.port, media.port)


def broken_port_rules(settings: Settings) -> Iterator[InvalidSetting]:
    """Yield an error for each pair of settings groups that would listen on the same address and port."""
    reported = set()
    for first, second in itertools.combinations((*listen_addresses(settings), *_media_addresses(settings)), 2):
        groups = (first.group, second.group)
        if first.port == second.port and groups not in reported and _hosts_overlap(first.host, second.host):
            reported.add(groups)
            paths = tuple(f"{address.group}.{name}" for name in ("port", "host") for address in (second, first))
            yield InvalidSetting(paths, f"{second.name} must differ from {first.name} ({first.port}) on the same host")


def _hosts_overlap(first: str, second: str) -> bool:
    """Return whether two hosts share at least one address."""
    hosts = {first.strip(), second.strip()}
    any_ipv4, any_address = ANY_ADDRESS
    return len(hosts) == 1 or any_address in hosts or (any_ipv4 in hosts and not any(":" in host for host in hosts))
