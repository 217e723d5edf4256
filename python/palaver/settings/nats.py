"""NATS settings of `cluster` and `events`: servers, credentials, and validation rules."""

import ipaddress
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final, Protocol
from urllib.parse import unquote, urlsplit

from msgspec import Struct

from palaver.base.text.text_files import TextFileError, decode
from palaver.settings.addresses import InvalidSetting, invalid_value, url_host
from palaver.settings.cluster_rules import ADMISSION_ADVICE
from palaver.settings.groups import ClusterSettings, Settings
from palaver.settings.tls import read_pem

DEFAULT_PORT: Final = 4222
URL_RULE: Final = (
    "nats://host:port or tls://host:port, with user:password@ or token@ before the host where the server asks for one; "
    "several are separated by commas"
)


class NatsConnectionSettings(Protocol):
    """NATS settings that the groups `cluster` and `events` have in common."""

    @property
    def nats(self) -> str: ...
    @property
    def nats_credentials(self) -> str: ...
    @property
    def nats_ca(self) -> str: ...


class NatsServer(Struct, frozen=True):
    """Address of a NATS server, and the credentials from its URL."""

    url: str
    """URL without credentials."""
    host: str
    user: str | None = None
    password: str | None = None
    token: str | None = None

    @property
    def is_on_loopback(self) -> bool:
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return self.host == "localhost"


def parse_servers(text: str) -> list[NatsServer]:
    """Parse the value of a NATS setting. Raises ValueError without the value, which can contain a password."""
    return [_parse_server(url.strip()) for url in text.split(",")]


def redacted_servers(text: str) -> str:
    """Return the server URLs of a NATS setting without credentials."""
    return ",".join(server.url for server in parse_servers(text)) if text else ""


def _parse_server(text: str) -> NatsServer:
    try:
        url = urlsplit(text)
        port = url.port or DEFAULT_PORT
    except ValueError:
        raise ValueError(URL_RULE) from None
    host = url.hostname or ""
    has_more = url.path.strip("/") or url.query or url.fragment
    if url.scheme not in ("nats", "tls") or not host or has_more or any(character.isspace() for character in text):
        raise ValueError(URL_RULE)
    plain = f"{url.scheme}://{url_host(host)}:{port}"
    if url.password is not None:
        return NatsServer(plain, host, user=unquote(url.username or ""), password=unquote(url.password))
    return NatsServer(plain, host, token=unquote(url.username) if url.username else None)


def is_credentials(text: str) -> bool:
    """Return whether the text is a credentials file from `nsc`, with a token and the seed of a key."""
    return "BEGIN NATS USER JWT" in text and "BEGIN USER NKEY SEED" in text


def broken_nats_rules(settings: Settings, files: bool) -> Iterator[InvalidSetting]:
    """Yield the validation errors of the NATS settings. With `files`, also check the credentials and CA files."""
    cluster, events = settings.cluster, settings.events
    yield from _broken_access_rules("cluster", cluster, files)
    yield from _broken_cluster_rules(cluster, files)
    yield from _broken_access_rules("events", events, files)
    if not _is_subject(events.nats_subject):
        rule = "words of ASCII characters with dots between them, without blanks, * and >"
        yield invalid_value("events.nats_subject", rule, events.nats_subject)


def _is_subject(text: str) -> bool:
    return text.isascii() and text.isprintable() and not set(text) & set(" *>") and all(text.split("."))


def _broken_access_rules(group: str, access: NatsConnectionSettings, files: bool) -> Iterator[InvalidSetting]:
    configured_files = {name: file for name in _FILE_RULES if (file := getattr(access, name))}
    if not access.nats:
        for name in configured_files:
            message = f"{group}.{name} requires {group}.nats, the servers that the setting is for"
            yield InvalidSetting((f"{group}.{name}",), message, missing=f"{group}.nats")
        return
    try:
        parse_servers(access.nats)
    except ValueError as rule:
        yield InvalidSetting((f"{group}.nats",), f"{group}.nats must be {rule}")
        return
    if files:
        for name, file in configured_files.items():
            yield from _broken_file_rule(f"{group}.{name}", file, *_FILE_RULES[name])


_FILE_RULES: Final[dict[str, tuple[Callable[[str], bool], str]]] = {
    "nats_credentials": (is_credentials, "a credentials file of NATS, with a JWT and a seed"),
    "nats_ca": (lambda text: "BEGIN CERTIFICATE" in text, "a file of certificates in PEM"),
}
"""For each NATS setting that names a file: a function that validates the content, and a description of valid content."""


def _broken_file_rule(path: str, file: str, is_valid: Callable[[str], bool], rule: str) -> Iterator[InvalidSetting]:
    try:
        text = decode(read_pem(file))
    except TextFileError as error:
        yield InvalidSetting((path,), f"{path} ({file!r}) {error}")
    except (OSError, ValueError) as error:  # ValueError: a null character in the name
        reason = getattr(error, "strerror", None) or error
        yield InvalidSetting((path,), f"{path} ({file!r}) cannot be read: {reason}")
    else:
        if not is_valid(text):
            yield InvalidSetting((path,), f"{path} ({file!r}) must be {rule}")


def _broken_cluster_rules(cluster: ClusterSettings, files: bool) -> Iterator[InvalidSetting]:
    """Yield the validation errors of a cluster that uses cluster.nats in place of gossip."""
    if not cluster.nats:
        return
    if cluster.seeds:
        message = "cluster.seeds are for gossip, which cluster.nats replaces: leave one of them empty"
        yield InvalidSetting(("cluster.seeds", "cluster.nats"), message)
    if not cluster.enabled or cluster.admission != "open" or cluster.invitation or cluster.secret or not files:
        return  # without files, the node's stored credentials are unknown
    with suppress(ValueError):  # reported by `_broken_access_rules`
        remote = next((server for server in parse_servers(cluster.nats) if not server.is_on_loopback), None)
        if remote is not None:
            message = (
                f"cluster.nats ({remote.url}) is not on loopback, but cluster.admission is open, so any node that "
                f"reaches the server could join; {ADMISSION_ADVICE}"
            )
            yield InvalidSetting(("cluster.nats",), message, missing="cluster.invitation")
