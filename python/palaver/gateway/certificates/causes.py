"""Causes for which a certificate cannot be ordered, in the operator's words: DNS records, ports, and the authority's errors."""

import asyncio
import socket
from collections.abc import Iterator, Sequence
from typing import Final

import ifaddr

from palaver.base.net.outgoing import is_loopback
from palaver.base.tasks import run_in_daemon_thread
from palaver.settings import Settings
from palaver.settings.addresses import LOOPBACK

CHALLENGE_PORT: Final = 443
"""Port to which the authority connects (RFC 8737 § 3)."""
RESOLVE_SECONDS: Final = 10.0
MAX_DETAIL_CHARACTERS: Final = 400
"""Maximum length of the authority's own text in a message."""

NO_RECORD: Final = "{domain} has no A or AAAA record: create one with the public address of this machine"
_OTHER_SERVER: Final = (
    "another server answers at port 443 of {domain}: correct the DNS records, or let a proxy pass TLS through"
)
_CAUSES: Final = {
    "caa": "a CAA record of {domain} or of a parent domain forbids this authority: add the authority to the CAA records",
    "connection": "the authority cannot connect to port 443 of {domain}: open TCP port 443 in all firewalls",
    "dns": "the authority finds no A or AAAA record of {domain}: create one with the public address of this machine",
    "externalAccountRequired": "the authority requires an external account, which is not supported: change acme.directory",
    "incorrectResponse": _OTHER_SERVER,
    "invalidContact": "the authority refuses acme.email",
    "rateLimited": "a rate limit of the authority is reached",
    "rejectedIdentifier": "the authority issues no certificates for {domain}",
    "serverInternal": "the authority has an outage",
    "tls": _OTHER_SERVER,
    "unauthorized": (  # authorities use this type both for a closed port and for a wrong answer
        "the challenge has not reached the gateway: open TCP port 443 of {domain}, and check that no other server answers there"
    ),
    "unsupportedContact": "the authority refuses acme.email",
}
"""Explanation of each type of error (RFC 8555 § 6.7)."""
_ROUTE_ERRORS: Final = frozenset({"connection", "incorrectResponse", "tls", "unauthorized"})
"""Types of error that mean that the challenge has not reached the gateway."""


class AuthorityError(Exception):
    """Failure of a request to the certificate authority."""

    def __init__(self, detail: str, kind: str = "") -> None:
        super().__init__(" ".join(detail.split())[:MAX_DETAIL_CHARACTERS])
        self.kind = kind
        """Type of the authority's error without its prefix, such as "caa". Empty if the authority has named none."""
        self.retry_after = 0.0
        """Time for which the authority wants no further request, in seconds."""


def explain_error(error: AuthorityError, domain: str, route_problems: Sequence[str]) -> str:
    """Return the cause of a failed order. `route_problems` are added if the challenge has not arrived."""
    if not error.kind:
        return f"the request to the authority has failed ({error}): check acme.directory, and allow outgoing HTTPS"
    cause = _CAUSES.get(error.kind, "the authority reports an error").format(domain=domain)
    hints = route_problems if error.kind in _ROUTE_ERRORS else ()
    return "; ".join((f"{cause} ({error.kind}: {error})", *hints))


async def resolve_records(domain: str) -> tuple[str, ...] | None:
    """Return the addresses of a name, which are empty if it has no record. Return None if the resolver does not answer."""
    if is_loopback(domain):
        return (LOOPBACK,)  # RFC 6761 § 6.3
    try:
        async with asyncio.timeout(RESOLVE_SECONDS):
            found = await run_in_daemon_thread(socket.getaddrinfo, domain, None, type=socket.SOCK_STREAM)
    except socket.gaierror as error:
        return () if error.errno in (socket.EAI_NONAME, socket.EAI_NODATA) else None
    except OSError:  # includes TimeoutError
        return None
    return tuple(dict.fromkeys(str(entry[4][0]) for entry in found))


def find_route_problems(settings: Settings, address: tuple[str, int], records: Sequence[str]) -> Iterator[str]:
    """Yield what may keep the authority from a gateway that listens at `address`. A port forwarding can make each one right."""
    domain, (host, port) = settings.acme.domain, address
    own = {ip.ip if isinstance(ip.ip, str) else ip.ip[0] for adapter in ifaddr.get_adapters() for ip in adapter.ips}
    if foreign := [record for record in records if record not in own and record not in settings.media.advertise]:
        yield (
            f"{domain} points to {', '.join(foreign)}, which this machine does not have: correct the record, unless "
            "NAT forwards that address to this machine"
        )
    if port != CHALLENGE_PORT:
        yield f"the gateway listens at port {port}, but the authority connects to port 443: set gateway.port, or forward port 443"
    if is_loopback(host):
        yield f"the gateway listens only at {host}: set gateway.host to ::"
    elif ":" not in host and any(":" in record for record in records):
        yield f"{domain} has an AAAA record, but the gateway listens only for IPv4: set gateway.host to ::"
