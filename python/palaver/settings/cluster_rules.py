"""Validation rules for the settings of the cluster."""

import ipaddress
import re
from collections.abc import Iterator
from typing import Final
from unicodedata import category

from palaver.base.net.host_and_port import parse_seed as parse_seed
from palaver.base.net.host_and_port import split_address
from palaver.settings.addresses import InvalidSetting, invalid_value, is_address
from palaver.settings.groups import ClusterSettings, Settings
from palaver.settings.keys import MIN_SECRET_BYTES, normalize_secret, public_key_error

_NAME = re.compile(r"[!-~]{1,64}\Z")
RECORD_BYTES: Final = {"node.name": 255, "node.region": 64, "cluster.zone": 64}
"""Maximum length of text in a member's gossip record, in bytes (rust/gossip/src/engine)."""
NAME_RULE: Final = "1 to 64 ASCII characters without blanks"
ADMISSION_ADVICE: Final = (
    "a new node needs cluster.invitation (`palaver cluster invite`) or cluster.keys, unless all share a cluster.secret; "
    'one that was invited before needs cluster.admission = "authorities", or its state directory (PALAVER_STATE_DIR)'
)
"""Advice in the error for a cluster that would admit any node although other machines can reach its gossip address."""


def is_cluster_name(text: str) -> bool:
    return _NAME.match(text) is not None


def is_host_selector(host: str) -> bool:
    """Return whether a value of cluster.host is "auto" or a network, which the loader replaces by an address."""
    return host.lower() == "auto" or ("/" in host and is_address(host, ipaddress.ip_network))


def broken_cluster_rules(cluster: ClusterSettings, files: bool = True) -> Iterator[InvalidSetting]:
    """Yield the validation errors of [cluster]. `files=False` skips admission, which depends on the state directory."""
    if not is_cluster_name(cluster.name):
        yield invalid_value("cluster.name", NAME_RULE, cluster.name)
    for index, seed in enumerate(cluster.seeds):
        if not re.match("file:.", seed) and not is_address(seed, parse_seed):
            yield invalid_value("cluster.seeds", "host:port, [IPv6]:port or file:PATH", seed, index=index)
    for name in ("keys", "authorities"):
        for index, key in enumerate(getattr(cluster, name)):
            if reason := public_key_error(key):
                yield InvalidSetting((f"cluster.{name}.{index}", f"cluster.{name}"), f"cluster.{name}: {reason}")
    if cluster.silence_leave_seconds <= cluster.silence_seconds:
        message = (
            f"cluster.silence_seconds ({cluster.silence_seconds}) must be below "
            f"cluster.silence_leave_seconds ({cluster.silence_leave_seconds})"
        )
        yield InvalidSetting(("cluster.silence_seconds", "cluster.silence_leave_seconds"), message)
    yield from _broken_address_rules(cluster, files)
    if cluster.admission == "keys" and not cluster.keys and not cluster.secret:
        message = "cluster.admission by keys requires cluster.keys: without them, no node could join"
        yield InvalidSetting(("cluster.admission",), message, missing="cluster.keys")
    for name in ("secret", "expected_machines", "start_before_stop", "nats", "invitation", "seeds"):
        # Commands that skip files start no node, and do not see its --join.
        if files and getattr(cluster, name) and not cluster.enabled:
            message = f"cluster.{name} requires cluster.enabled = true: this node would serve clients alone"
            if name in ("nats", "invitation", "seeds"):
                message = (
                    f"cluster.{name} has no effect while cluster.enabled is false: this node would serve clients alone"
                )
            yield InvalidSetting((f"cluster.{name}",), message, missing="cluster.enabled")


def broken_secret_rules(settings: Settings) -> Iterator[InvalidSetting]:
    """Yield the validation errors of cluster.secret. No message contains the secret."""
    cluster, path = settings.cluster, "cluster.secret"
    if not cluster.secret:
        return
    advice = "create one with `openssl rand -base64 32`"
    if (size := len(cluster.secret.encode(errors="replace"))) < MIN_SECRET_BYTES:
        yield InvalidSetting((path,), f"{path} must have at least {MIN_SECRET_BYTES} bytes (it has {size}): {advice}")
    if cluster.secret in map(normalize_secret, (*settings.auth.keys.values(), settings.http.admin_token)):
        message = (
            f"{path} must differ from auth.keys and http.admin_token, whose holders could otherwise add nodes: {advice}"
        )
        yield InvalidSetting((path,), message)
    for name in ("invitation", "keys", "authorities"):
        if getattr(cluster, name):
            message = f"{path} and cluster.{name} exclude each other: keep the one that the other nodes use"
            yield InvalidSetting((f"cluster.{name}", path), message)
    if cluster.admission == "keys":
        message = f"{path} and cluster.admission by keys exclude each other: keep the one that the other nodes use"
        yield InvalidSetting(("cluster.admission", path), message)


def broken_record_rules(settings: Settings) -> Iterator[InvalidSetting]:
    """Yield violations of the size limits for the data that a node announces to other members."""
    cluster, node = settings.cluster, settings.node
    if cluster.nats or not (cluster.enabled or settings.gateway.workers > 1):
        return
    for path, text in (("node.name", node.name), ("node.region", node.region), ("cluster.zone", cluster.zone)):
        max_bytes = RECORD_BYTES[path]
        if len(text.encode(errors="replace")) > max_bytes or any(category(character) == "Cc" for character in text):
            message = f"{path} can have at most {max_bytes} bytes without control characters in a cluster, not {text!r}"
            yield InvalidSetting((path,), message)


def _broken_address_rules(cluster: ClusterSettings, files: bool) -> Iterator[InvalidSetting]:
    if not is_address(cluster.host) and not is_host_selector(cluster.host):
        yield invalid_value("cluster.host", "an IP address, a network such as 10.0.0.0/8, or auto", cluster.host)
        return
    if cluster.advertise and parse_advertised(cluster.advertise) is None:
        yield invalid_value("cluster.advertise", "an IP address, with or without a port", cluster.advertise)
    if not cluster.enabled or cluster.nats or is_host_selector(cluster.host):  # no port is bound
        return
    host = ipaddress.ip_address(cluster.host)
    if host.is_unspecified and not cluster.advertise:
        message = (
            f"cluster.host {cluster.host} is a wildcard address: set cluster.advertise to the address that other "
            'nodes should use, or set cluster.host to "auto"'
        )
        yield InvalidSetting(("cluster.host",), message, missing="cluster.advertise")
    open_to_all = files and cluster.admission == "open" and not (cluster.invitation or cluster.secret)
    if open_to_all and not host.is_loopback:
        message = (
            f"cluster.host {cluster.host} is not loopback, but cluster.admission is open, so any node could join; "
            f"{ADMISSION_ADVICE}"
        )
        yield InvalidSetting(("cluster.host",), message, missing="cluster.invitation")


def parse_advertised(text: str) -> tuple[str, int | None] | None:
    """Return the address and the optional port of `cluster.advertise`, or None if it is invalid."""
    try:
        host, port = split_address(text, default_port=-1)
    except ValueError:
        return None
    return (host, None if port < 0 else port) if is_address(host) and "%" not in host else None
