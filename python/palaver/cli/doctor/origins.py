"""Checks of allowed origins and trusted proxies, mainly from the settings."""

from collections.abc import Iterator
from typing import Final
from urllib.parse import urlsplit

from msgspec.structs import replace

from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding, warning
from palaver.settings import AcmeSettings, GatewaySettings, HttpSettings, Settings
from palaver.settings.addresses import LOCAL_HOSTS

PROXY_SECONDS: Final = 60
"""Typical time after which a reverse proxy closes an idle connection (nginx, HAProxy, cloud load balancers), in seconds."""


async def check(target: CheckTarget) -> list[Finding]:
    settings, gateway = target.settings, target.settings.gateway
    if settings.node.domain and not gateway.origins:  # such a server may well have only its own page
        gateway = replace(gateway, origins=("https://" + settings.node.domain,))
    if not gateway.origins:  # all pages of such a server may be anonymous
        gateway = replace(gateway, origins=settings.anonymous.origins)
    findings = list(check_settings(gateway, settings.http, settings.acme))
    if target.running is not None:
        findings += [Finding(refusal) for refusal in target.running.report.refused]
    return findings


def check_settings(
    gateway: GatewaySettings, http: HttpSettings | None = None, acme: AcmeSettings | None = None
) -> Iterator[Finding]:
    """Report problems in the settings. `http` is included because clients can also connect through the side port."""
    url = urlsplit(gateway.url)
    is_public = gateway.host not in LOCAL_HOSTS or url.hostname not in (None, *LOCAL_HOSTS)
    if not gateway.origins and is_public:
        yield warning(
            "gateway.origins is empty: only pages from the gateway's own address may connect; add your sites, such "
            "as https://app.example.org"
        )
    secure = [origin for origin in gateway.origins if origin.startswith("https://")]
    if secure and url.scheme == "ws" and url.hostname not in LOCAL_HOSTS:
        yield Finding(
            f"gateway.url is {gateway.url}, but browsers only let a page of {secure[0]} connect to wss://: set "
            "gateway.tls_certificate or terminate TLS in a proxy, and begin gateway.url with wss://"
        )
    has_tls = Settings(gateway=gateway, acme=acme or AcmeSettings()).has_gateway_tls
    ends_tls = has_tls or (http is not None and http.demo and http.tls_certificate)
    is_behind_proxy = bool(gateway.trusted_proxies) or (url.scheme == "wss" and not ends_tls)
    if is_behind_proxy and not gateway.trusted_proxies:
        yield warning(
            "gateway.url is wss:// but the gateway does not use TLS, so there must be a proxy, and "
            "gateway.trusted_proxies is empty: all clients count as one address and share its limits; add the "
            "address of the proxy to gateway.trusted_proxies"
        )
    if gateway.trusted_proxies and not gateway.url:
        yield warning("gateway.url is empty behind a proxy: set it, because invitation links and ingress URLs need it")
    if is_behind_proxy and gateway.ping_ms >= PROXY_SECONDS * 1000:
        yield warning(
            f"gateway.ping_ms is {gateway.ping_ms}, but many proxies close connections that are silent for "
            f"{PROXY_SECONDS} s: set gateway.ping_ms to 25000, or raise the timeout of the proxy above "
            "gateway.ping_ms (nginx: proxy_read_timeout)"
        )
