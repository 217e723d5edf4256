"""Session with a certificate authority, on the library `acme`. Import this module and call it only in a thread."""

import hashlib
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from io import BytesIO
from typing import Any, Final

import requests
from acme import challenges, client, crypto_util, errors, messages
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from josepy.errors import Error as JoseError
from josepy.interfaces import JSONDeSerializable
from josepy.json_util import decode_b64jose, encode_b64jose, field
from josepy.jwa import ES256
from josepy.jwk import JWK, JWKEC

from palaver.base.net.http_client import HttpResponse
from palaver.base.net.outgoing import RequestFailed
from palaver.base.net.retry_after import parse_retry_after
from palaver.base.version import VERSION
from palaver.gateway.certificates.causes import AuthorityError
from palaver.gateway.certificates.schedule import HOUR, MAX_PAUSE
from palaver.gateway.certificates.store import PendingOrder, create_key, encode_key
from palaver.settings import AcmeSettings

Send = Callable[[str, Mapping[str, str], bytes | None], HttpResponse]
"""Blocking function (URL, headers, body) that sends a POST request, or GET without a body. Raises RequestFailed."""

NONCE_ATTEMPTS: Final = 5
"""Number of times that a request with a refused nonce is given to the library, which itself repeats it only once."""
POLL_SECONDS: Final = (0.1, 5.0)
"""First and longest pause between two requests for a status, in seconds."""
MAX_POLL_SECONDS: Final = 60.0
"""Longest Retry-After that is obeyed between two requests for a status, in seconds."""
ACME_IDENTIFIER: Final = x509.ObjectIdentifier("1.3.6.1.5.5.7.1.31")
"""Certificate extension with the digest of the key authorization (RFC 8737 § 6.1)."""


class TlsAlpnResponse(challenges.KeyAuthorizationChallengeResponse):
    typ = "tls-alpn-01"


class TlsAlpnChallenge(challenges.KeyAuthorizationChallenge):
    """Challenge of RFC 8737, which the library lacks. It is not registered there, because an application may use `acme`, too."""

    typ = "tls-alpn-01"
    response_cls = TlsAlpnResponse

    def validation(self, account_key: JWK, **_: Any) -> bytes:
        return hashlib.sha256(self.key_authorization(account_key).encode()).digest()


class RenewalOrder(messages.NewOrder):
    """Order that names its predecessor (RFC 9773 § 5), which exempts it from Let's Encrypt's rate limits."""

    replaces: str | None = field("replaces", omitempty=True)


class NodeAdapter(requests.adapters.BaseAdapter):
    """Transport that sends the library's requests through the node's HTTP client, with its proxy, authorities and limits."""

    def __init__(self, send: Send) -> None:
        super().__init__()
        self._send = send
        self.last_response = requests.Response()
        """Last response, whose status and headers the library's exceptions lack."""

    def send(self, request: requests.PreparedRequest, *_: Any, **__: Any) -> requests.Response:
        response = self.last_response = requests.Response()
        body = request.body.encode() if isinstance(request.body, str) else None
        headers = {
            name: str(request.headers[name]) for name in ("Content-Type", "User-Agent") if name in request.headers
        }
        answer = self._send(str(request.url), headers, body)  # newNonce also answers GET (RFC 8555 § 7.2)
        response.status_code, response.raw, response.request = answer.status, BytesIO(answer.body), request
        response.headers.update({name: ", ".join(_values(answer.headers, name)) for name in answer.headers})
        return response

    def close(self) -> None:
        """Do nothing, because the caller owns the HTTP client."""


def _values(headers: Mapping[str, str], name: str) -> Iterator[str]:
    return (value for key, value in headers.items() if key.lower() == name.lower())


class PatientNetwork(client.ClientNetwork):
    """Signer of requests that outlasts several refused nonces (RFC 8555 § 6.5)."""

    def post(self, *args: Any, **kwargs: Any) -> requests.Response:
        for _ in range(NONCE_ATTEMPTS - 1):
            try:
                return super().post(*args, **kwargs)
            except messages.Error as error:
                if error.code != "badNonce":
                    raise
        return super().post(*args, **kwargs)


class AuthoritySession:
    """Requests for one order: `register`, `create_order`, `validate` if there is a challenge, and `finalize`.

    All methods block and raise AuthorityError. The caller limits the time by making `send` fail.
    """

    def __init__(self, settings: AcmeSettings, send: Send) -> None:
        self._settings = settings
        self._adapter = NodeAdapter(send)
        self._network = PatientNetwork(alg=ES256, user_agent=f"palaver/{VERSION}")
        self._network.session.trust_env, self._network.session.max_redirects = False, 3
        self._network.session.adapters.clear()
        self._network.session.mount("https://", self._adapter)
        self._key = create_key()
        with self._translate_errors():
            self._client = client.ClientV2(
                client.ClientV2.get_directory(settings.directory, self._network), self._network
            )

    def suggest_renewal(self, certificate: bytes) -> tuple[float | None, float]:
        """Return the Unix time at which the authority advises a renewal, or None, and the seconds until it may be asked again."""
        with self._translate_errors():
            suggested, ask_again = self._client.renewal_time(certificate)
        return None if suggested is None else suggested.timestamp(), ask_again.timestamp() - time.time()

    def register(self, key: ec.EllipticCurvePrivateKey) -> None:
        """Create the account of a key, or find it and update its contact address."""
        self._network.key = self._account_key = JWKEC(key=key)
        contact = (f"mailto:{self._settings.email}",) if self._settings.email else ()
        with self._translate_errors():
            try:
                email = self._settings.email or None
                self._client.new_account(messages.NewRegistration.from_data(email=email, terms_of_service_agreed=True))
            except errors.ConflictError as existing:
                account = messages.Registration.from_json(self._adapter.last_response.json())
                self._network.account = messages.RegistrationResource(uri=existing.location, body=account)
                if tuple(account.contact) != contact:
                    self._post(existing.location, messages.UpdateRegistration(contact=contact))

    def create_order(self, predecessor: bytes | None) -> bytes | None:
        """Create an order. Return the PEM key and certificate of its challenge, or None if the name is validated already."""
        with self._translate_errors():
            response = self._post_order(predecessor)
            self._order_url, self._order = response.headers["Location"], messages.Order.from_json(response.json())
            authorization = self._post(self._order.authorizations[0]).json()
            if authorization["status"] == "valid":
                return None
            offered = [entry for entry in authorization["challenges"] if entry["type"] == TlsAlpnChallenge.typ]
            if not offered:
                raise AuthorityError("the authority does not offer the challenge TLS-ALPN-01")
            self._challenge_url = offered[0]["url"]
            self._challenge = TlsAlpnChallenge(token=decode_b64jose(offered[0]["token"]))
            digest = self._challenge.validation(self._account_key)
            return _create_challenge_certificate(self._settings.ascii_domain, digest)

    def validate(self) -> None:
        """Let the authority connect to the gateway, and wait for the result."""
        with self._translate_errors():
            self._post(self._challenge_url, self._challenge.response(self._account_key))
            authorization = self._poll(self._order.authorizations[0], "pending")
            if authorization["status"] != "valid":
                problems = (entry["error"] for entry in authorization["challenges"] if entry.get("error"))
                raise _refusal(next(problems, {"detail": f"the authorization is {authorization['status']}"}))
            self._poll(self._order_url, "pending")

    @property
    def pending_order(self) -> PendingOrder:
        """Argument for `recover` in a later session, in case `finalize` is interrupted."""
        return PendingOrder(self._order_url, encode_key(self._key))

    def finalize(self) -> bytes:
        """Have the certificate issued. Return its private key and chain as PEM."""
        key = encode_key(self._key)
        request = x509.load_pem_x509_csr(crypto_util.make_csr(key, [self._settings.ascii_domain]))
        with self._translate_errors():
            self._post(self._order.finalize, messages.CertificateRequest(csr=request))
            order = self._poll(self._order_url, "processing")
            if order["status"] != "valid":
                raise _refusal(order.get("error") or {"detail": f"the order is {order['status']}"})
            return key + self._post(order["certificate"]).content

    def recover(self, order: PendingOrder) -> bytes | None:
        """Return what `finalize` of an earlier session has missed, or None if its order has no certificate (RFC 8555 § 7.4)."""
        try:
            with self._translate_errors():
                url = self._poll(order.url, "processing").get("certificate")
                return order.key + self._post(url).content if url else None
        except AuthorityError:
            if self._adapter.last_response.status_code in (400, 401, 403, 404):  # the order or its account is gone
                return None
            raise

    def _post_order(self, predecessor: bytes | None) -> requests.Response:
        url = self._client.directory["newOrder"]
        names = [messages.Identifier(typ=messages.IDENTIFIER_FQDN, value=self._settings.ascii_domain)]
        if predecessor is not None and "renewalInfo" in self._client.directory.to_partial_json():
            try:
                return self._post(url, RenewalOrder(identifiers=names, replaces=_certificate_id(predecessor)))
            except errors.ConflictError, messages.Error:
                # The predecessor may belong to a lost account, or be replaced by an interrupted order.
                if self._adapter.last_response.status_code not in (400, 403, 404, 409):
                    raise
        return self._post(url, messages.NewOrder(identifiers=names))

    def _post(self, url: str, body: JSONDeSerializable | None = None) -> requests.Response:
        return self._network.post(url, body, new_nonce_url=self._client.directory["newNonce"])

    def _poll(self, url: str, transient_status: str) -> dict[str, Any]:
        """Return a resource as soon as it has another status. The library's own polling would follow the wall clock."""
        pause, longest = POLL_SECONDS
        while True:
            response = self._post(url)
            resource: dict[str, Any] = response.json()
            if resource["status"] != transient_status:
                return resource
            time.sleep(max(pause, min(_retry_after(response), MAX_POLL_SECONDS)))
            pause = min(2 * pause, longest)

    @contextmanager
    def _translate_errors(self) -> Iterator[None]:
        try:
            yield
        except RequestFailed as error:
            raise AuthorityError(str(error)) from error
        except (errors.Error, JoseError, OSError, ValueError, LookupError, TypeError, AttributeError) as error:
            response = self._adapter.last_response
            status = response.status_code or 0
            if isinstance(error, messages.Error):
                failure = _refusal(error.to_partial_json())
            else:
                failure = AuthorityError(f"the response with status {status} is not ACME ({type(error).__name__})")
            if status >= 400:
                failure.retry_after = min(_retry_after(response), MAX_PAUSE if failure.kind == "rateLimited" else HOUR)
            raise failure from error


def _refusal(problem: Mapping[str, Any]) -> AuthorityError:
    """Return the error for a problem document (RFC 8555 § 6.7)."""
    kind = str(problem.get("type", "")).rpartition(":")[2][:40]
    return AuthorityError(str(problem.get("detail", "")), kind)


def _retry_after(response: requests.Response) -> float:
    return parse_retry_after(response.headers.get("Retry-After", ""), time.time())


def _certificate_id(pem: bytes) -> str | None:
    """Return the identifier of a certificate for ARI (RFC 9773 § 4.1), or None if the certificate names no issuer's key."""
    certificate = x509.load_pem_x509_certificate(pem)
    try:
        issuer = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
    except x509.ExtensionNotFound:
        return None
    serial = certificate.serial_number.to_bytes(certificate.serial_number.bit_length() // 8 + 1)
    return ".".join(encode_b64jose(part) for part in (issuer or b"", serial))


def _create_challenge_certificate(domain: str, digest: bytes) -> bytes:
    """Return the key and the self-signed certificate that prove control of a name (RFC 8737 § 3), as PEM."""
    key, now = create_key(), datetime.now(UTC)
    name = x509.Name.from_rfc4514_string("CN=ACME challenge")
    octet_string = bytes([0x04, len(digest)]) + digest
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(domain)]), critical=False)
        .add_extension(x509.UnrecognizedExtension(ACME_IDENTIFIER, octet_string), critical=True)
        .sign(key, hashes.SHA256())
    )
    return encode_key(key) + certificate.public_bytes(serialization.Encoding.PEM)
