"""Certificates of a node: PEM files, their checks, and the self-signed certificate of a development node."""

import re
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Final

from palaver.base.storage.disk_access import DiskAccess, accesses_disk
from palaver.base.storage.private_file import write_private
from palaver.errors import SettingsError
from palaver.settings.addresses import InvalidSetting

if TYPE_CHECKING:
    import ssl

    from cryptography.x509 import GeneralName


@accesses_disk
def read_pem(file: str) -> bytes:
    """Return the content of a file. Raises OSError, and ValueError for an invalid file name."""
    return Path(file).read_bytes()


def load_chain(context: ssl.SSLContext, certificate: str, key: str = "") -> None:
    """Load a certificate chain like load_cert_chain. The file may contain the key as well. Raises OSError, SSLError, ValueError.

    The empty password prevents OpenSSL from asking for one on the terminal.
    """
    read_pem(key or certificate)  # names the key's disk if that one hangs
    with DiskAccess(certificate):
        context.load_cert_chain(certificate, key or None, password="")


_CERTIFICATE: Final = re.compile(rb"-----BEGIN ([A-Z0-9 ]*CERTIFICATE)-----.+?-----END \1-----", re.DOTALL)


def server_tls(group: str, certificate: str, key: str) -> ssl.SSLContext | None:
    """Return a TLS context for the files `tls_certificate` and `tls_key` of a group of settings, or None without a certificate.

    Raises SettingsError.
    """
    import ssl

    if not certificate:
        return None
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    # Debian's Python sets no minimum, so the error of an old client would not name the version.
    context.minimum_version = max(context.minimum_version, ssl.TLSVersion.TLSv1_2)
    if problems := load_or_explain(context, group, certificate, key):
        raise SettingsError("; ".join(problem.message for problem in problems))
    return context


def load_or_explain(context: ssl.SSLContext, group: str, certificate: str, key: str) -> list[InvalidSetting]:
    """Load the files `tls_certificate` and `tls_key` of a group of settings. Return their errors, or nothing on success."""
    try:
        load_chain(context, certificate, key)
    except (OSError, ValueError) as error:  # ValueError: a null character in a name
        from palaver.settings.tls_diagnosis import TlsFile, explain_rejection, explain_unreadable

        key = key or certificate
        files, unreadable = [], []
        for setting, name in ((f"{group}.tls_certificate", certificate), (f"{group}.tls_key", key)):
            try:
                files.append(TlsFile(setting, name, read_pem(name)))
            except (OSError, ValueError) as read_error:
                unreadable.append(explain_unreadable(setting, name, read_error))
        return unreadable or explain_rejection(files[0], files[1], error, mismatch_hint(certificate, key))
    return []


def read_chain(file: str) -> list[bytes]:
    """Return the PEM blocks of all certificates in a file. Raises OSError."""
    return [found[0] for found in _CERTIFICATE.finditer(read_pem(file))]


def read_certificate(file: str) -> str:
    """Return the first certificate in a file as PEM, without a private key that the file may contain. Empty without a file.

    Raises SettingsError.
    """
    if not file:
        return ""
    try:
        chain = read_chain(file)
    except OSError as error:
        raise SettingsError(f"{file} cannot be read: {error.strerror or error}") from error
    return chain[0].decode("ascii", "replace") if chain else ""


@lru_cache(maxsize=8)
def certificate_expiry(certificate: str) -> float | None:
    """Return the expiry of the first certificate in a PEM text as Unix time in seconds, or None if it is unreadable."""
    from cryptography.x509 import load_pem_x509_certificate

    try:
        return load_pem_x509_certificate(certificate.encode()).not_valid_after_utc.timestamp()
    except ValueError:
        return None


def format_time(timestamp: float) -> str:
    """Format a Unix time for messages about the expiry or renewal of a certificate or ticket."""
    return f"{datetime.fromtimestamp(timestamp, UTC):%Y-%m-%d %H:%M:%S} UTC"


def is_certificate_for(certificate: str, host: str) -> bool:
    """Return whether the first certificate in a PEM text names a host, directly or by a wildcard. Raises ValueError."""
    from cryptography import x509

    extensions = x509.load_pem_x509_certificate(certificate.encode()).extensions
    try:
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value.get_values_for_type(x509.DNSName)
    except x509.ExtensionNotFound:
        return False
    return any(name.lower() in (host, f"*.{host.partition('.')[2]}") for name in names)


def mismatch_hint(certificate: str, key: str) -> str:
    """Return advice to append to the error for a private key that does not match the first certificate of the chain."""
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import load_pem_private_key
    from cryptography.x509 import InvalidVersion, load_pem_x509_certificates

    try:
        public = load_pem_private_key(read_pem(key), None).public_key()
        chain_keys = [entry.public_key() for entry in load_pem_x509_certificates(read_pem(certificate))]
    except OSError, ValueError, TypeError, InvalidVersion, UnsupportedAlgorithm:
        return ""
    if public in chain_keys:
        position = 1 + [candidate == public for candidate in chain_keys].index(True)
        return (
            f"; the certificate for the key is number {position} in its file: move it to the front, before the "
            "certificates of its authorities"
        )
    return "; the key belongs to another certificate: use two files that were created together"


CERTIFICATE_FILE: Final = "lan.pem"
LIFETIME: Final = timedelta(days=397)
"""Validity period of the self-signed development certificate. iPhones reject more than 825 days."""
MIN_REMAINING: Final = timedelta(days=30)
"""Remaining validity below which the self-signed certificate is replaced at startup, so that it does not expire in use."""


def self_signed_certificate(directory: Path, hosts: Sequence[str], now: datetime | None = None) -> Path:
    """Return the file with a private key and a certificate for these IP addresses and names. Raises SettingsError.

    An existing certificate is reused while it is valid and covers all hosts, because users have to accept each new one.
    """
    now = now or datetime.now(UTC)
    wanted = list(map(_general_name, hosts))
    path = directory / CERTIFICATE_FILE
    if not _is_reusable(path, wanted, now):
        from cryptography import x509

        write_private(path, _create_certificate(wanted, now), decode=x509.load_pem_x509_certificate)
    return path


def _general_name(host: str) -> GeneralName:
    from cryptography import x509

    try:
        return x509.IPAddress(ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def _is_reusable(path: Path, wanted: Sequence[GeneralName], now: datetime) -> bool:
    from cryptography import x509

    try:
        certificate = x509.load_pem_x509_certificate(path.read_bytes())
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except OSError, ValueError, x509.ExtensionNotFound:
        return False
    return now < certificate.not_valid_after_utc - MIN_REMAINING and set(wanted) <= set(names)


def _create_certificate(names: Sequence[GeneralName], now: datetime) -> bytes:
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
    from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "Palaver on the local network")])
    begin = now - timedelta(days=1)  # a phone's clock may be slow
    certificate = (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(begin)
        .not_valid_after(begin + LIFETIME)
        .add_extension(x509.SubjectAlternativeName(names), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .sign(key, hashes.SHA256())
    )
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()) + certificate.public_bytes(Encoding.PEM)
