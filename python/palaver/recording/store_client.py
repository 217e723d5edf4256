"""Client of botocore that follows the rules of `palaver.base.net.outgoing`. Requires the extra `palaver-rtc[s3]`."""

from typing import Any, Final
from urllib.parse import urlsplit

import urllib3
from botocore.awsrequest import AWSHTTPConnectionPool, AWSHTTPSConnectionPool, AWSResponse
from botocore.config import Config
from botocore.exceptions import HTTPClientError
from botocore.session import Session

from palaver.base.net.outgoing import Proxy, create_trust, explain_failure, proxy_for
from palaver.protocol.object_store import S3Store

CONNECT_SECONDS: Final = 5.0
BLOCK_BYTES: Final = 128 << 10
"""Size of each write to a socket, in bytes, as in botocore."""


class NoResponse(HTTPClientError):  # type: ignore[misc]
    """Error of a request that got no response. The message is the cause, without the URL."""

    fmt = "{reason}"


class _Transport:
    """Sender of botocore's requests.

    By itself, botocore sends loopback traffic through the proxy, knows no networks in NO_PROXY, and brings its own list of
    certificate authorities.
    """

    def __init__(self, extra_authorities: str | None, seconds: float) -> None:
        self._trust = create_trust()
        if extra_authorities:
            self._trust.load_verify_locations(extra_authorities)
        self._timeout = urllib3.Timeout(connect=min(CONNECT_SECONDS, seconds), read=seconds)
        self._managers: dict[Proxy | None, urllib3.PoolManager] = {}

    def send(self, request: Any, **_: object) -> Any:
        proxy, url = None, urlsplit(request.url)
        try:
            proxy = proxy_for(request.url)
            is_forwarded = proxy is not None and url.scheme == "http"
            pool = self._manager(proxy).connection_from_url(request.url)
            raw = pool.urlopen(
                request.method,
                request.url if is_forwarded else url._replace(scheme="", netloc="").geturl(),
                request.body,
                request.headers,
                retries=False,
                redirect=False,
                assert_same_host=False,
                preload_content=False,
                decode_content=False,
            )
            response = AWSResponse(request.url, raw.status, raw.headers, raw)
            response.content  # noqa: B018 (reads the body, which may fail, too)
        except (OSError, urllib3.exceptions.HTTPError) as error:
            raise NoResponse(reason=explain_failure(error, proxy)) from None
        return response

    def _manager(self, proxy: Proxy | None) -> urllib3.PoolManager:
        if proxy not in self._managers:
            options: dict[str, Any] = {"ssl_context": self._trust, "timeout": self._timeout, "blocksize": BLOCK_BYTES}
            manager = self._managers[proxy] = (
                urllib3.PoolManager(**options)
                if proxy is None
                else urllib3.ProxyManager(proxy.url, proxy_headers=proxy.headers, **options)
            )
            # These pools wait for "100 Continue", so that a refusal arrives before the body is sent.
            manager.pool_classes_by_scheme = {"http": AWSHTTPConnectionPool, "https": AWSHTTPSConnectionPool}
        return self._managers[proxy]


def create_client(store: S3Store, seconds: float, attempts: int) -> Any:
    """Return a client that waits `seconds` for each response, and sends each request up to `attempts` times."""
    session = Session()
    # The session also makes the client that fetches the credentials of a role. AWS_CA_BUNDLE sets `ca_bundle`.
    session.register("before-send", _Transport(session.get_config_variable("ca_bundle"), seconds).send)
    config = Config(
        s3={"addressing_style": "path" if store.force_path_style else "virtual"},
        signature_version="s3v4",
        retries={"mode": "standard", "total_max_attempts": attempts},
        request_checksum_calculation="when_required",  # many compatible stores know only Content-MD5
        ignore_configured_endpoint_urls=True,
    )
    return session.create_client(
        "s3",
        region_name=store.region or "us-east-1",
        endpoint_url=store.endpoint or None,
        aws_access_key_id=store.access_key or None,
        aws_secret_access_key=store.secret or None,
        aws_session_token=store.session_token or None,
        verify=True,  # unused, but botocore rejects an empty path from the environment
        config=config,
    )
