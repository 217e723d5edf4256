"""Files of ACME in the directory `acme` of the state directory, which all workers share.

| file            | content                                                     |
|-----------------|-------------------------------------------------------------|
| account.pem     | key of the account                                          |
| certificate.pem | URL of the authority's directory, checksum, key and chain   |
| challenge.pem   | key and certificate of a challenge, while it is pending     |
| order.json      | `PendingOrder`, until its certificate is stored             |
| orders.json     | `OrderHistory` by name and authority                        |

Each file is valid by itself and replaced atomically, so a power loss cannot separate a certificate from its key. A damaged
file is set aside when it is replaced, and not when it is read, because all workers and `palaver doctor` read the files.
"""

import hashlib
import logging
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from palaver.base.storage.documents import check_document
from palaver.base.storage.private_file import read_private, write_private
from palaver.errors import SettingsError
from palaver.gateway.certificates.causes import AuthorityError
from palaver.gateway.certificates.schedule import OrderHistory, Period
from palaver.settings import AcmeSettings

log = logging.getLogger(__name__)

MAX_HISTORIES: Final = 16
"""Number of names and authorities whose orders are remembered, for an operator who changes a setting back."""


class StoredCertificate(NamedTuple):
    pem: bytes
    """Certificate without its chain and key."""
    validity: Period
    is_from_directory: bool
    """Whether the authority of acme.directory has issued the certificate."""


class PendingOrder(msgspec.Struct, frozen=True):
    """Order whose finalization has begun, so that the authority may have issued its certificate."""

    url: str
    key: bytes
    """Private key of the certificate, as PEM."""


def create_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def encode_key(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _checksum(key_and_chain: bytes) -> bytes:
    """Return a digest in which white space does not count, because a copy may change line endings."""
    return hashlib.sha256(b"".join(key_and_chain.split())).hexdigest().encode()


def _decode_account_key(content: bytes) -> ec.EllipticCurvePrivateKey:
    with suppress(TypeError, UnsupportedAlgorithm):
        key = serialization.load_pem_private_key(content, None)
        if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, ec.SECP256R1):
            return key
    raise ValueError("the key is encrypted, or not of the curve P-256")


def _decode_certificate(content: bytes) -> tuple[x509.Certificate, list[str]]:
    """Return the certificate in the content of its file, and its names. Raise ValueError if the file is damaged."""
    checksum = re.search(rb"SHA-256: (\w*)(.*)", content, re.DOTALL)  # release 0.5 wrote no checksum
    try:
        key = serialization.load_pem_private_key(content, None)
        leaf = x509.load_pem_x509_certificates(content)[0]
        names = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        is_intact = leaf.public_key() == key.public_key() and content.rstrip().endswith(b"END CERTIFICATE-----")
    except ValueError, TypeError, UnsupportedAlgorithm, x509.ExtensionNotFound, x509.InvalidVersion:
        is_intact = False
    if not is_intact or (checksum and checksum[1] != _checksum(checksum[2])):
        raise ValueError("the certificate or its key is damaged")
    return leaf, names.get_values_for_type(x509.DNSName)


def _decode_orders(content: bytes) -> dict[str, PendingOrder]:
    orders = msgspec.json.decode(content, type=dict[str, PendingOrder])
    try:
        for order in orders.values():
            serialization.load_pem_private_key(order.key, None)
    except (TypeError, UnsupportedAlgorithm) as error:
        raise ValueError(str(error)) from error
    return orders


def _decode_histories(content: bytes) -> dict[str, OrderHistory]:
    return msgspec.json.decode(content, type=dict[str, OrderHistory])


class CertificateStore:
    """Reader and writer of the files. A damaged file goes to `warn` and counts as missing. Raises SettingsError."""

    def __init__(self, state_dir: Path, settings: AcmeSettings, warn: Callable[[str], None] = log.warning) -> None:
        self._warn = warn
        directory = state_dir / "acme"
        self.account_file = directory / "account.pem"
        self.certificate_file = directory / "certificate.pem"
        self.challenge_file = directory / "challenge.pem"
        self.order_file = directory / "order.json"
        self.history_file = directory / "orders.json"
        self._domain = settings.ascii_domain
        self._header = f"Directory: {settings.directory}".encode()
        self._history_key = f"{self._domain} {settings.directory}"

    def check_formats(self) -> None:
        """Raise StartError if a file has a newer format. Format 1 has no version field."""
        for file in (self.order_file, self.history_file):
            with suppress(SettingsError):  # the reader of the file reports the error
                check_document(file, read_private(file) or b"")

    def load_or_create_account_key(self) -> ec.EllipticCurvePrivateKey:
        if (content := read_private(self.account_file)) is not None:
            with suppress(ValueError):
                return _decode_account_key(content)
            self._warn(f"{self.account_file} is damaged, so the node creates a new account")
        key = create_key()
        write_private(self.account_file, encode_key(key), decode=_decode_account_key)
        return key

    def read_certificate(self) -> StoredCertificate | None:
        content = read_private(self.certificate_file)
        try:
            return None if content is None else self.parse_certificate(content)
        except ValueError as error:
            self._warn(f"{self.certificate_file} is not used: {error}")
            return None

    def write_certificate(self, content: bytes) -> None:
        write_private(self.certificate_file, content, decode=_decode_certificate)

    def encode_certificate(self, key_and_chain: bytes) -> bytes:
        """Return the content of the certificate's file. Raise AuthorityError if the gateway cannot use the certificate."""
        # PEM allows text before the first block (RFC 7468 § 2).
        content = b"%b\nSHA-256: %b\n%b" % (self._header, _checksum(key_and_chain), key_and_chain)
        try:
            self.parse_certificate(content)
        except ValueError as error:
            raise AuthorityError(str(error)) from error
        return content

    def parse_certificate(self, content: bytes) -> StoredCertificate:
        """Return the certificate in the content of its file. Raise ValueError with the reason if the gateway cannot use it."""
        leaf, names = _decode_certificate(content)
        if self._domain not in names:
            raise ValueError(f"the certificate is not for {self._domain}")
        start, end = leaf.not_valid_before_utc.timestamp(), leaf.not_valid_after_utc.timestamp()
        pem = leaf.public_bytes(serialization.Encoding.PEM)
        return StoredCertificate(pem, Period(start, end - start), content.splitlines()[0] == self._header)

    def read_order(self) -> PendingOrder | None:
        """Return the pending order, unless it is for another name or authority."""
        if (content := read_private(self.order_file)) is None:
            return None
        try:
            return _decode_orders(content).get(self._history_key)
        except ValueError:
            self._warn(f"{self.order_file} is damaged, so the node creates a new order")
            return None

    def write_order(self, order: PendingOrder) -> None:
        write_private(self.order_file, msgspec.json.encode({self._history_key: order}), decode=_decode_orders)

    def remove_order(self) -> None:
        with suppress(OSError):  # the next order replaces the file, or reports the error
            self.order_file.unlink()

    def read_history(self) -> OrderHistory:
        return self._read_histories().get(self._history_key, OrderHistory())

    def write_history(self, history: OrderHistory) -> None:
        others = [entry for entry in self._read_histories().items() if entry[0] != self._history_key]
        histories = dict([*others, (self._history_key, history)][-MAX_HISTORIES:])
        write_private(self.history_file, msgspec.json.encode(histories), decode=_decode_histories)

    def _read_histories(self) -> dict[str, OrderHistory]:
        content = read_private(self.history_file)
        try:
            return {} if content is None else _decode_histories(content)
        except ValueError:  # includes DecodeError
            self._warn(f"{self.history_file} is damaged, so the next order may exceed a limit of the authority")
            return {}
