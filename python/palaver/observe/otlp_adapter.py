"""Transport of the OTLP exporter. Requires the extra `palaver-rtc[otel]`, which brings the library `requests`."""

from typing import Any

from requests import PreparedRequest, Response, Session
from requests.adapters import HTTPAdapter

from palaver.base.net.outgoing import create_trust, explain_failure, proxy_for, split_credentials, through


class OtlpAdapter(HTTPAdapter):
    """Adapter that makes `requests` follow the rules of `palaver.base.net.outgoing` and trust the system's authorities.

    By itself, `requests` sends loopback traffic through the proxy and ignores SSL_CERT_FILE.
    """

    def __init__(self) -> None:
        self._trust = create_trust()
        self.failure = ""
        """Reason why the last request failed, which the exporter does not report; empty after a success."""
        super().__init__()

    def new_session(self) -> Session:
        session = Session()
        session.auth = _authorize
        for scheme in ("http://", "https://"):
            session.mount(scheme, self)
        return session

    def init_poolmanager(self, *arguments: Any, **options: Any) -> None:
        super().init_poolmanager(*arguments, ssl_context=self._trust, **options)

    def proxy_manager_for(self, proxy: str, **options: Any) -> Any:
        return super().proxy_manager_for(proxy, ssl_context=self._trust, **options)

    def send(self, request: PreparedRequest, *arguments: Any, **options: Any) -> Response:
        proxy = None
        try:
            proxy = proxy_for(request.url or "")
            options["proxies"] = {"all": proxy.url_with_credentials} if proxy else {}
            response = super().send(request, *arguments, **options)
        except OSError as error:  # includes all errors of `requests`
            self.failure = explain_failure(error, proxy)
            raise
        self.failure = "" if response.ok else f"status {response.status_code}{through(proxy)}"
        return response


def _authorize(request: PreparedRequest) -> PreparedRequest:
    """Move the credentials of the URL into the header Authorization. `requests` would only encode those in Latin-1."""
    request.url, authorization = split_credentials(request.url or "")
    if authorization:
        request.headers["Authorization"] = authorization
    return request
