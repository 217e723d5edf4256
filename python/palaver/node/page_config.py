"""Configuration of the meeting page: the gateway's URL, ICE servers, and alternative nodes."""

from collections.abc import Callable, Iterable
from typing import Any

from palaver.settings import Settings, Worker
from palaver.settings.addresses import ANY_ADDRESS, LOOPBACK, url_host
from palaver.settings.workers import worker_urls
from palaver.signaling.ice_servers import open_server


def page_config(
    settings: Settings,
    address: tuple[str, int],
    worker: Worker | None,
    nodes: Callable[[str], Iterable[str]],
    requested_host: str | None,
    stun_urls: Callable[[str], Iterable[str]] = lambda host: (),
) -> dict[str, Any]:
    """Return the configuration for a page that was requested from the host `requested_host`.

    `address` is that of the gateway, and `nodes` returns the gateway URLs of all nodes for clients of a host. `stun_urls`
    returns those of the built-in STUN server.
    """
    host = _public_host(address[0], requested_host)
    return {
        "gateway": gateway_url(settings, address, requested_host),
        "records": bool(settings.recording.folder),
        "iceServers": [
            open_server(server) for server in (*settings.media.ice_servers, *stun_urls(requested_host or host))
        ],
        "alternatives": [
            *settings.gateway.alternatives,
            *([] if worker is None else worker_urls(settings, worker, host)),
            *sorted(nodes(host)),
        ],
    }


def gateway_url(settings: Settings, address: tuple[str, int], requested_host: str | None = None) -> str:
    """Return the URL of a gateway that listens at `address`."""
    return settings.gateway_url_at(f"{_public_host(address[0], requested_host)}:{address[1]}")


def _public_host(bound: str, requested_host: str | None) -> str:
    """Return the host for URLs. The requested host replaces a listening address such as 0.0.0.0."""
    return (requested_host or LOOPBACK) if bound in ANY_ADDRESS else url_host(bound)
