"""Verification of a certificate by a TLS handshake, with explanations of the errors."""

import ssl
from contextlib import suppress
from typing import Final

from palaver.base.net.outgoing import create_trust
from palaver.settings.tls import load_chain

CERTIFICATE_EXPIRED: Final = 10
"""OpenSSL's verification error code X509_V_ERR_CERT_HAS_EXPIRED."""
_TRUST_AUTHORITY: Final = "install its root certificate on clients, and on this machine or in SSL_CERT_FILE"
_UNKNOWN_ISSUER: Final = (
    "this machine does not know its issuer: either the authority is private, as Caddy's is for localhost and .local, or "
    "intermediate certificates are missing",
    f"for a private authority, {_TRUST_AUTHORITY}; for a public one, store the whole chain in {{file}} (certbot: "
    "fullchain.pem)",
)
"""Explanation of a chain that ends before a known root. Servers omit the root, so a whole chain gives the same error codes."""
# Explanation and advice for each X509_V_ERR_… code in OpenSSL's x509_vfy.h.
_EXPLANATIONS: Final[dict[int, tuple[str, str]]] = {
    2: _UNKNOWN_ISSUER,
    18: ("it is self-signed, so no browser trusts it", "get one from an authority, such as Let's Encrypt"),
    19: ("its chain is whole, but this machine does not trust the authority", _TRUST_AUTHORITY),
    20: _UNKNOWN_ISSUER,
    21: _UNKNOWN_ISSUER,
    9: ("it is not valid yet", "check the clock of this machine, or wait"),
    CERTIFICATE_EXPIRED: (
        "it has expired",
        "get a new one and replace the file: a running node reloads it automatically",
    ),
    62: ("it is not for {host}, the name in gateway.url", "get one for that name, or correct gateway.url"),
    64: ("it is not for {host}, the address in gateway.url", "get one for that address, or correct gateway.url"),
}


def explain_error(code: int, description: str, *, what: str, file: str, host: str) -> str:
    """Return cause and advice for an OpenSSL verification error. Unknown codes use OpenSSL's own `description`."""
    cause, advice = _EXPLANATIONS.get(code, ("clients refuse it: {description}", "get another one"))
    return f"{what}: " + f"{cause}; {advice}".format(file=file, host=host, description=description)


def verification_error(certificate: str, key: str, host: str) -> ssl.SSLCertVerificationError | None:
    """Return the error with which a client for `host` would reject the certificate, or None. Raises OSError, SSLError.

    The handshake runs in memory. An empty `host` skips the check of the name.
    """
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_chain(server, certificate, key)
    client = create_trust()
    client.check_hostname = bool(host)
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client_side = client.wrap_bio(down, up, server_hostname=host or None)
    server_side = server.wrap_bio(up, down, server_side=True)
    while True:
        try:
            client_side.do_handshake()
            return None
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLCertVerificationError as error:
            return error
        with suppress(ssl.SSLWantReadError):
            server_side.do_handshake()
