"""Public base URL of a node, and the URL of its meeting page for `palaver invite` and `palaver doctor`."""

from typing import Final
from urllib.parse import urlsplit

from palaver.settings.addresses import ANY_ADDRESS, url_host
from palaver.settings.groups import GatewaySettings, Settings

CERTIFICATE_SECONDS: Final = 2.0
"""Timeout for fetching the gateway's certificate, in seconds."""


def url_prefix(gateway: GatewaySettings) -> str:
    """Return the path that precedes gateway.path in gateway.url, or an empty string."""
    public_path, own_path = urlsplit(gateway.url).path.rstrip("/"), gateway.path.rstrip("/")
    return public_path.removesuffix(own_path) if public_path.endswith(own_path) else ""


def public_base_url(gateway: GatewaySettings) -> str:
    """Return the HTTP URL that leads outsiders to the gateway's root, without a final slash. Empty without gateway.url.

    What precedes gateway.path in gateway.url is a prefix that a proxy removes. The URL has that prefix unless
    gateway.url_prefix_for limits the prefix to the WebSocket.
    """
    if not gateway.url:
        return ""
    url = urlsplit(gateway.url)
    prefix = url_prefix(gateway) if gateway.url_prefix_for == "all" else ""
    return f"{'https' if url.scheme == 'wss' else 'http'}://{url.netloc}{prefix}"


def find_page_url(settings: Settings, gateway_url: str, side_port_url: str) -> str:
    """Return the URL of the meeting page. URLs with TLS come first, because browsers offer no camera without it. Blocks.

    The node reports `gateway_url` for its gateway, and the caller reaches the node at `side_port_url`.
    """
    public, own = public_base_url(settings.gateway), urlsplit(gateway_url)
    if public.startswith("https:"):
        return f"{public}/"
    if own.scheme == "wss":
        host = urlsplit(side_port_url).hostname if settings.gateway.host in ANY_ADDRESS else own.hostname
        port = own.port or 443
        name = settings.acme.domain or url_host(_find_certified_host(host or "", port))
        return f"https://{name}/" if port == 443 else f"https://{name}:{port}/"
    if public and not side_port_url.startswith("https:"):
        return f"{public}/"
    return f"{side_port_url}/"


def _find_certified_host(host: str, port: int) -> str:
    """Return `host` if the certificate of the server there names it or is unavailable, and else the first name that it has."""
    import ssl

    from cryptography import x509

    try:
        pem = ssl.get_server_certificate((host, port), timeout=CERTIFICATE_SECONDS)
        extensions = x509.load_pem_x509_certificate(pem.encode()).extensions
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except OSError, ValueError, x509.ExtensionNotFound:
        return host
    hosts = [name for name in names.get_values_for_type(x509.DNSName) if "*" not in name]
    hosts += map(str, names.get_values_for_type(x509.IPAddress))
    return host if host in hosts or not hosts else hosts[0]
