"""Discovery of the node's public IP addresses: the choice of their source, and the queries of media.stun_server and of DNS.

Only the address of a STUN response is used. Its port belongs to an outgoing flow, for which a NAT or Kubernetes may pick any
port, and says nothing about the forwarded port at which clients arrive.
"""

import ipaddress
import socket
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, as_completed
from functools import partial
from typing import Final, NamedTuple

from palaver.base.net.stun import parse_server, request_binding
from palaver.errors import StartError
from palaver.settings import MediaSettings, Settings
from palaver.settings.addresses import ANY_ADDRESS, host_addresses, is_private

TIMEOUT_SECONDS: Final = 5.0
"""Time for which a starting node waits for the STUN server, in seconds."""
MAX_SERVER_ADDRESSES: Final = 4
"""Maximum number of the server's addresses that one local address queries. Each query needs a thread."""


class Discovery(NamedTuple):
    addresses: tuple[str, ...]
    """Public addresses, IPv4 first."""
    warnings: tuple[str, ...]
    """Messages about local addresses whose public address is unknown."""

    def completed_by(self, previous: Sequence[str]) -> tuple[str, ...]:
        """Return the addresses, with the previous ones of each IP version for which the query has failed."""
        versions = {*map(_version, self.addresses)}
        kept = [address for address in previous if self.warnings and _version(address) not in versions]
        return tuple(sorted((*self.addresses, *kept), key=_version))


class AddressSource(NamedTuple):
    """Service that reveals the node's public addresses. The node asks at its start, and again while it runs."""

    name: str
    """Name for messages, such as "media.stun_server stun:a.example"."""
    discover: Callable[[float], Discovery]
    """Function that blocks for at most the given number of seconds. Raises StartError with the cause and the cure."""


def address_source(settings: Settings) -> AddressSource | None:
    """Return the source of the node's public addresses, or None if the settings name none."""
    domain, media = settings.node.domain, settings.media
    if domain and not (media.stun_server or media.advertise or media.engine == "aiortc"):
        return AddressSource(f"the DNS records of {domain}", partial(discover_from_records, domain, media))
    return stun_source(media)


def stun_source(settings: MediaSettings) -> AddressSource | None:
    if not settings.stun_server:
        return None
    return AddressSource(f"media.stun_server {settings.stun_server}", partial(discover_addresses, settings))


def discover_from_records(domain: str, settings: MediaSettings, seconds: float = TIMEOUT_SECONDS) -> Discovery:
    """Return the addresses of a name for each IP version in which this machine has only private addresses, as behind 1:1 NAT.

    A missing record is only a warning, because the operator may create the record after the start.
    """
    is_any = not settings.addresses or any(address in ANY_ADDRESS for address in settings.addresses)
    local = host_addresses() if is_any else settings.addresses
    public = [address for address in local if not is_private(address)]
    private_versions = {*map(_version, local)} - {*map(_version, public)}
    if not private_versions:
        return Discovery((), ())
    try:
        records = [record for record in _resolve(domain, seconds) if _version(record) in private_versions]
        problem = "has no A or AAAA record for the IP version of this machine: create one with the public address"
    except OSError as error:
        records, problem = (
            [],
            f"cannot be resolved ({error.strerror or error}): create a DNS record with the public address",
        )
    if usable := [record for record in records if not ipaddress.ip_address(record).is_loopback]:
        # The engine announces only the listed addresses, so the public ones of the other version belong to the result.
        addresses = tuple(sorted((*usable, *public), key=_version))
        private = (
            f"{domain} is the private address {usable[0]} on this machine, to which guests on the internet cannot send "
            "media: remove the name from /etc/hosts or the local DNS, or set media.advertise"
        )
        return Discovery(addresses, (private,) if all(map(is_private, addresses)) else ())
    if 4 not in private_versions and public:
        return Discovery((), ())
    if records:
        problem = f"is {records[0]} on this machine: remove the name from /etc/hosts"
    return Discovery((), (f"the public media address is unknown, because {domain} {problem}, or set media.advertise",))


def _resolve(name: str, seconds: float) -> list[str]:
    """Return the addresses of a name. Raises OSError, also after the timeout, which getaddrinfo itself lacks."""
    result: Future[list[str]] = Future()

    def resolve() -> None:
        try:
            result.set_result(sorted({str(entry[4][0]) for entry in socket.getaddrinfo(name, None)}))
        except OSError as error:
            result.set_exception(error)

    threading.Thread(target=resolve, name="DNS query", daemon=True).start()
    try:
        return result.result(seconds)
    except TimeoutError:
        raise OSError("the name server does not answer") from None


def discover_addresses(settings: MediaSettings, seconds: float = TIMEOUT_SECONDS) -> Discovery:
    """Block until the public address of each local media address is known, or `seconds` have passed.

    Raises StartError if none is found. IPv6 alone is not enough if IPv4 was tried, because many clients have only IPv4.
    """
    server = parse_server(settings.stun_server)
    try:
        hosts = [str(entry[4][0]) for entry in socket.getaddrinfo(server.host, server.port, type=socket.SOCK_DGRAM)]
    except (OSError, UnicodeError) as error:
        raise _start_error(server.url, f"its name cannot be resolved ({error})") from error
    routes = {
        source: routable[:MAX_SERVER_ADDRESSES]
        for source in _sources(settings.addresses)
        if (routable := [(host, server.port) for host in hosts if _has_route(source, (host, server.port))])
    }
    if not routes:
        raise _start_error(server.url, f"no route leads from media.addresses to {', '.join(hosts)}")

    with ThreadPoolExecutor(len(routes)) as pool:
        queries = {source: pool.submit(_query_any, source, servers, seconds) for source, servers in routes.items()}
    found, failures = [], []
    for source, query in queries.items():
        try:
            found.append(query.result())
        except OSError as error:
            path = f"over IPv{_version(source)}" if source in ANY_ADDRESS else f"from {source}"
            failures.append(f"the request {path} failed ({error.strerror or error})")
    if min(map(_version, routes)) not in map(_version, found):
        raise _start_error(server.url, ", and ".join(failures))
    addresses = tuple(dict.fromkeys(found))
    prefix = f"media.stun_server {server.url} reveals only {', '.join(addresses)}"
    return Discovery(addresses, tuple(f"{prefix}: {failure}" for failure in failures))


def _sources(chosen: Sequence[str]) -> list[str]:
    """Return the local addresses to send from, IPv4 first, given media.addresses. There, :: includes IPv4."""
    addresses = [str(ipaddress.ip_address(text)) for text in chosen]
    return sorted(ANY_ADDRESS if not addresses or "::" in addresses else addresses, key=_version)


def _version(address: str) -> int:
    return ipaddress.ip_address(address).version


def _has_route(source: str, server: tuple[str, int]) -> bool:
    """Return whether the kernel would send from a local address to the server. Sends nothing."""
    if _version(source) != _version(server[0]):
        return False
    try:
        with socket.socket(socket.AF_INET6 if ":" in source else socket.AF_INET, socket.SOCK_DGRAM) as udp:
            udp.bind((source, 0))
            udp.connect(server)
    except OSError:
        return False
    return True


def _query_any(source: str, servers: Sequence[tuple[str, int]], seconds: float) -> str:
    """Query all servers at once, and return the first public address. Raises OSError if all queries fail."""
    pool = ThreadPoolExecutor(len(servers))
    queries = [pool.submit(_query, source, server, seconds) for server in servers]
    pool.shutdown(wait=False)
    return next((query for query in as_completed(queries) if query.exception() is None), queries[0]).result()


def _query(source: str, server: tuple[str, int], seconds: float) -> str:
    """Return the address from which a server receives the datagrams of `source`. Raises OSError."""
    response = request_binding(server, seconds, source)
    if response.error_code is not None:
        raise OSError(f"the server refuses it with error {response.error_code}")
    if (mapped := response.attributes.get("XOR-MAPPED-ADDRESS")) is None:
        raise OSError("the response has no XOR-MAPPED-ADDRESS")
    address = ipaddress.ip_address(mapped[0])
    # Behind NAT64, the server sees an IPv4 address at which no client can arrive.
    if address.version != _version(source) or address.is_unspecified or address.is_multicast or address.is_link_local:
        raise OSError(f"the response has the unusable address {address}")
    return str(address)


def _start_error(url: str, reason: str) -> StartError:
    return StartError(
        f"media.stun_server {url} does not reveal the public address: {reason}; "
        "check the server and allow outgoing UDP to it, or set media.advertise instead"
    )
