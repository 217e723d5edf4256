"""Choice of the media engine and its port."""

import errno
import logging
import math
from importlib.util import find_spec
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from palaver.base.net.cpu_usage import available_cores
from palaver.base.net.listening import LOW_PORT_ADVICE
from palaver.base.net.platform import IS_LINUX
from palaver.errors import StartError
from palaver.media.address_discovery import TIMEOUT_SECONDS, AddressSource, stun_source
from palaver.media.embedded import EmbeddedMediaNode, MediaHealthIssue
from palaver.settings import MediaSettings, Settings
from palaver.settings.groups import MAX_MEDIA_THREADS
from palaver.settings.rules import listen_addresses
from palaver.signaling.ports import MediaEventListener

if TYPE_CHECKING:
    from palaver.media.native import NativeMediaNode

log = logging.getLogger(__name__)

DEFAULT_PORT: Final = MediaSettings().port


def is_at_first_worker(settings: MediaSettings) -> bool:
    """Return whether the native engine is used. Only the first worker process runs it, because its port cannot be shared."""
    return settings.engine != "aiortc" and find_spec("palaver.media._engine") is not None


def with_free_port(settings: Settings) -> MediaSettings:
    """Return the media settings, with port 0 (any) if another listener of this node is configured for the default media port."""
    media = settings.media
    is_taken = media.port == DEFAULT_PORT and any(address.port == media.port for address in listen_addresses(settings))
    return replace(media, port=0) if is_taken else media


def media_node(
    settings: MediaSettings,
    node: str,
    events: MediaEventListener,
    *,
    ipv6_prefix: int = 64,
    source: AddressSource | None = None,
    is_port_explicit: bool = False,
) -> EmbeddedMediaNode:
    """Return the media node for these settings and gateway.ipv6_prefix. Raise StartError if it cannot run.

    Blocks while waiting for the `source` of the public addresses, which is media.stun_server by default. With
    `is_port_explicit`, the default port is not replaced by a free one if it is taken.
    """
    if settings.engine == "aiortc":
        return _aiortc_node(settings, node, events)
    try:
        return _native_node(
            settings, node, events, ipv6_prefix, source or stun_source(settings), is_port_explicit=is_port_explicit
        )
    except StartError as error:
        needs_native = settings.engine == "native" or settings.advertise_port or settings.stun_server
        is_port_missing = is_port_explicit and settings.port and isinstance(error.__cause__, OSError)
        if needs_native or is_port_missing or settings.port not in (0, DEFAULT_PORT):
            raise
        if find_spec("aiortc") is None:  # as in the container image, where an ImportError would hide the cause
            raise
        sfu = _aiortc_node(settings, node, events)
        _add_limitation(sfu, "media use aiortc, which only supports a handful of participants", str(error))
        return sfu


def _aiortc_node(settings: MediaSettings, node: str, events: MediaEventListener) -> EmbeddedMediaNode:
    """Create a media node with aiortc, imported here because the import takes 0.3 s and 40 MB."""
    from palaver.media.node import AiortcMediaNode

    return AiortcMediaNode(node, events, settings.addresses)


def _native_node(
    settings: MediaSettings,
    node: str,
    events: MediaEventListener,
    ipv6_prefix: int,
    source: AddressSource | None,
    *,
    is_port_explicit: bool,
) -> EmbeddedMediaNode:
    """Create a native media node, on a free port if another node uses the default port. Raise StartError."""
    try:
        from palaver.media.native import NativeMediaNode
    except ImportError as error:
        remedy = "`make engine` builds it, unless `make run` is already doing so"
        raise StartError(f"the native media engine is missing ({error}); {remedy}") from error

    # Only Linux gives each datagram to the socket of its thread.
    threads = settings.threads or min(math.ceil(available_cores()), MAX_MEDIA_THREADS if IS_LINUX else 1)
    discovered: tuple[str, ...] = ()
    if source is not None:
        discovered, warnings = source.discover(TIMEOUT_SECONDS)
        if discovered:
            log.info(
                "found the public media addresses", extra={"addresses": ", ".join(discovered), "source": source.name}
            )
        for warning in warnings:
            log.warning("%s", warning)

    def listen_on(port: int) -> NativeMediaNode:
        return NativeMediaNode(
            node,
            events,
            settings.addresses,
            port=port,
            advertised=(*discovered, *settings.advertise),  # some encoders try only the first candidate
            advertised_port=settings.advertise_port,
            ipv6_prefix=ipv6_prefix,
            threads=threads,
        )

    try:
        sfu = listen_on(settings.port)
    except OSError as error:
        # With media.advertise_port, a NAT forwards to exactly this port.
        if (
            error.errno != errno.EADDRINUSE
            or settings.port != DEFAULT_PORT
            or settings.advertise_port
            or is_port_explicit
        ):
            raise StartError(_explain_listen_error(settings, error)) from error
        sfu = listen_on(0)
        what = f"media.port {DEFAULT_PORT} is taken, so media use port {sfu.port}"
        _add_limitation(sfu, what, "allow that port in the firewall, or set another media.port")
    sfu.discovered_addresses = discovered
    if not settings.pipes:
        sfu.pipe_addresses = ()
    log.info("media use the native engine", extra={"port": sfu.port, "threads": threads})
    return sfu


def _add_limitation(sfu: EmbeddedMediaNode, what: str, cure: str) -> None:
    sfu.limitations.append(MediaHealthIssue(what, cure))
    log.warning("%s: %s", what, cure)


def _explain_listen_error(settings: MediaSettings, error: OSError) -> str:
    """Return why the engine cannot listen, and what to do."""
    if error.errno == errno.EADDRNOTAVAIL:
        return (
            f"media cannot use {', '.join(settings.addresses)}: media.addresses must be addresses of this machine, "
            "and media.advertise the ones that clients connect to"
        )
    if error.errno == errno.EACCES:
        return f"media.port {settings.port} is not permitted: set a port above 1023, or {LOW_PORT_ADVICE}"
    reason = "it is taken" if error.errno == errno.EADDRINUSE else error.strerror or error
    return (
        f"media.port {settings.port} cannot be opened over UDP and TCP: {reason}; set another port, or 0 for any free "
        "one"
    )
