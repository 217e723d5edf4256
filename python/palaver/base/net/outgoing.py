"""Rules for all outgoing HTTP requests: the proxy and authorities from the environment, credentials in URLs, and failures.

Each HTTP library has its own reading of HTTP_PROXY, HTTPS_PROXY and NO_PROXY, so all callers ask `proxy_for` instead. The
module needs only the standard library, because `palaver.server` uses it.
"""

import base64
import ipaddress
import os
import socket
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import SplitResult, unquote_to_bytes, urlsplit

if TYPE_CHECKING:
    import ssl

_PROXY_VARIABLES: Final = {"http": "http_proxy", "https": "https_proxy", "wss": "https_proxy"}
"""Environment variable by URL scheme. ws:// has none: it is used inside a network, and proxies only tunnel to port 443."""
_DEFAULT_PORTS: Final = {"http": 80, "https": 443, "wss": 443}
_UNKNOWN_AUTHORITY: Final = frozenset({2, 18, 19, 20, 21})
"""OpenSSL's verification errors (x509_vfy.h) for a chain that ends at no trusted certificate."""


class RequestFailed(OSError):
    """Error of an outgoing request that got no response. The message is the cause, without secrets."""


class Proxy(NamedTuple):
    """HTTP proxy from the environment."""

    host: str
    port: int
    userinfo: str
    """Percent-encoded user name and password, as in the proxy's URL. Empty without credentials."""

    def __repr__(self) -> str:
        return self.url

    @property
    def address(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def url(self) -> str:
        """URL without credentials."""
        return f"http://{self.address}"

    @property
    def url_with_credentials(self) -> str:
        return f"http://{self.userinfo}@{self.address}" if self.userinfo else self.url

    @property
    def headers(self) -> dict[str, str]:
        return {"Proxy-Authorization": _basic_authorization(self.userinfo)} if self.userinfo else {}


def proxy_for(url: str, environ: Mapping[str, str] = os.environ) -> Proxy | None:
    """Return the proxy for a request to `url`, or None for a direct connection. This machine is always reached directly.

    Raise RequestFailed if the variable is invalid, because a direct connection could violate the network's policy.
    """
    parts = urlsplit(url)
    name, host = _PROXY_VARIABLES.get(parts.scheme, ""), (parts.hostname or "").rstrip(".")
    value = _read_variable(name, environ)
    if not value or _is_this_machine(host):
        return None
    exceptions = _read_variable("no_proxy", environ).lower().replace(",", " ").split()
    if any(_matches(entry, host, port_of(parts)) for entry in exceptions):
        return None
    return _parse_proxy(name, value)


def port_of(url: SplitResult) -> int:
    """Return the port of an HTTP or wss:// URL. Raise ValueError if the port is invalid."""
    return url.port or _DEFAULT_PORTS.get(url.scheme, 80)


def public_proxy_variables(environ: Mapping[str, str] = os.environ) -> dict[str, str]:
    """Return the proxy variables that are set, by their lower-case names and without credentials."""
    variables = {name: _read_variable(name, environ) for name in ("http_proxy", "https_proxy", "no_proxy")}
    for name in ("http_proxy", "https_proxy"):
        try:
            variables[name] = variables[name] and _parse_proxy(name, variables[name]).url
        except RequestFailed:
            variables[name] = "invalid://"
    return {name: value for name, value in variables.items() if value}


def proxy_warnings(environ: Mapping[str, str]) -> Iterator[str]:
    """Yield a warning for each proxy variable that makes requests fail or is ignored. The values may be secret."""
    if _read_variable("no_proxy", environ) == "*":
        return
    unset = []
    for scheme in ("http", "https"):
        name = _PROXY_VARIABLES[scheme]
        if not (value := _read_variable(name, environ)):
            unset.append(name.upper())
            continue
        try:
            _parse_proxy(name, value)
        except RequestFailed as error:
            yield f"{error}: requests to {scheme}:// URLs outside NO_PROXY fail, such as webhooks and auth.ask"
    if unset and _read_variable("all_proxy", environ):
        yield f"ALL_PROXY is ignored, so outgoing requests bypass that proxy: set {' and '.join(unset)}"


def _read_variable(name: str, environ: Mapping[str, str]) -> str:
    """Return a variable in lower case or else in upper case, the order of curl."""
    if name == "http_proxy" and "REQUEST_METHOD" in environ:
        return environ.get(name, "").strip()  # under CGI, a client sets HTTP_PROXY with the header Proxy
    return environ.get(name, environ.get(name.upper(), "")).strip()


def _parse_proxy(name: str, value: str) -> Proxy:
    with suppress(ValueError):
        parts = urlsplit(value if "://" in value else f"http://{value}")
        userinfo = parts.netloc.rpartition("@")[0]
        # An @ after the host shows that a password has an unencoded / ? or #, and that the "host" is a part of the credentials.
        if parts.scheme == "http" and parts.hostname and value.count("@") == parts.netloc.count("@"):
            return Proxy(parts.hostname, port_of(parts), userinfo)
    raise RequestFailed(f"{name.upper()} must be http://[user:password@]host[:port], with percent-encoded credentials")


def _matches(entry: str, host: str, port: int) -> bool:
    """Return whether an entry of NO_PROXY covers a server: *, a network, or an address or domain with an optional port."""
    name, _, entry_port = entry.rpartition(":")
    if entry_port.isdecimal() and (name.endswith("]") or ":" not in name) and name:
        return entry_port == str(port) and _matches(name, host, port)
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(entry.strip("[]"), strict=False)
    except ValueError:
        return entry == "*" or f".{host}".endswith(f".{entry.removeprefix('*').strip('.')}")


def is_loopback(host: str) -> bool:
    """Return whether a host is a loopback address, or a name that is reserved for one (RFC 6761 § 6.3)."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return f".{host}".endswith(".localhost")


def _is_this_machine(host: str) -> bool:
    """Return whether a host is loopback, or an IP address or the name of this machine. Sends no packet."""
    if is_loopback(host) or host == socket.gethostname().lower():
        return True
    try:
        address = ipaddress.ip_address(host)
        if address.is_unspecified:
            return True
        with socket.socket(socket.AF_INET6 if address.version == 6 else socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.bind((host, 0))
            probe.connect(probe.getsockname())  # fails for a foreign address that ip_nonlocal_bind has let through
    except ValueError, OSError:
        return False
    return True


def create_trust(*, cafile: str | None = None, cadata: str | bytes | None = None) -> ssl.SSLContext:
    """Return a new TLS context for outgoing connections, with the given authorities or else the system's.

    Like browsers and curl, and unlike Python's default, the context accepts an authority without the extension for key usage,
    as `openssl req -x509` makes it.
    """
    import ssl

    context = ssl.create_default_context(cafile=cafile, cadata=cadata)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def default_trust() -> ssl.SSLContext:
    """Return the process's shared TLS context with the system's authorities, or those of SSL_CERT_FILE and SSL_CERT_DIR.

    Callers must not change the context. Loading one takes about 12 ms and 850 KiB, so it is only replaced when these variables or
    their files change.
    """
    import ssl

    paths = ssl.get_default_verify_paths()
    return _load_trust((_file_version(paths.cafile), _file_version(paths.capath), os.environ.get("SSLKEYLOGFILE")))


@lru_cache(maxsize=1)
def _load_trust(cache_key: object) -> ssl.SSLContext:
    return create_trust()


def _file_version(path: str | None) -> tuple[int, ...]:
    """Return a value that changes when a file or directory is written or replaced."""
    try:
        status = os.stat(path or "")
    except OSError:
        return ()
    return status.st_dev, status.st_ino, status.st_size, status.st_ctime_ns


def split_credentials(url: str) -> tuple[str, str]:
    """Return the URL without user name and password, and both as an Authorization header, which is empty without them."""
    parts = urlsplit(url)
    userinfo, _, address = parts.netloc.rpartition("@")
    return (parts._replace(netloc=address).geturl(), _basic_authorization(userinfo)) if userinfo else (url, "")


def _basic_authorization(userinfo: str) -> str:
    """Return the credentials of Basic authentication (RFC 7617 § 2) for the percent-encoded userinfo of a URL."""
    user, _, password = userinfo.partition(":")
    return "Basic " + base64.b64encode(unquote_to_bytes(f"{user}:{password}")).decode()


def open_tunnel(proxy: Proxy, host: str, port: int, seconds: float) -> socket.socket:
    """Return a connection to a server through the proxy (CONNECT, RFC 9110 § 9.3.6). Blocks, and raises OSError."""
    from http.client import HTTPConnection, HTTPException

    connection = HTTPConnection(proxy.host, proxy.port, seconds)
    connection.set_tunnel(host, port, proxy.headers)
    try:
        connection.connect()
    except HTTPException:
        connection.close()
        raise RequestFailed("the proxy does not speak HTTP") from None
    tunnel: socket.socket = connection.sock
    return tunnel


def through(proxy: Proxy | None) -> str:
    """Return the words that follow the cause of a failure to name the proxy; empty without a proxy."""
    return "" if proxy is None else f", through the proxy {proxy.address}"


def explain_failure(error: BaseException, proxy: Proxy | None) -> str:
    """Return why a request got no response. The messages of HTTP libraries are omitted, because they quote URLs."""
    import ssl

    cause = error
    # aiohttp's error for a certificate is a subclass of OpenSSL's, but lacks its attributes.
    while type(cause) is not ssl.SSLCertVerificationError and not isinstance(cause, RequestFailed | TimeoutError):
        # urllib and urllib3 keep the original error in `reason`.
        inner = cause.__cause__ or getattr(cause, "reason", None) or cause.__context__
        if not isinstance(inner, Exception):
            break
        cause = inner
    match cause:
        case ssl.SSLCertVerificationError(verify_code=code) if code in _UNKNOWN_AUTHORITY:
            reason = (
                f"the certificate is not trusted: {cause.verify_message}; for a private authority, set the variable "
                "SSL_CERT_FILE to a PEM file with its certificate"
            )
        case ssl.SSLCertVerificationError(verify_message=message):
            reason = f"the certificate is invalid: {message}"
        case ssl.SSLError(reason=message):
            reason = f"TLS has failed: {message}"
        case TimeoutError():
            reason = "timeout"
        case socket.gaierror():
            reason = f"the name cannot be resolved: {cause.strerror}"
        case OSError(errno=int(number)) if number > 0:
            reason = os.strerror(number)
        case ConnectionResetError(args=()):  # as asyncio, uvloop and aiofastnet raise it
            reason = "it hung up during the TLS handshake"
        case RequestFailed():
            reason = str(cause)
        case OSError() if str(cause).startswith("Tunnel connection failed"):  # http.client has no class for this error
            reason = str(cause)
        case _:
            reason = type(error).__name__
    return reason + through(proxy)
