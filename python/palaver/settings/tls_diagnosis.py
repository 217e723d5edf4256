"""Causes of certificate and key files that OpenSSL rejects: which file is wrong, what it holds, and how to convert it.

Messages never quote a file's content, which may be a private key. The module is imported only after a failure.
"""

import base64
import os
import re
import shlex
import ssl
from collections.abc import Callable
from typing import Final, Literal, NamedTuple

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_der_private_key, load_der_public_key

from palaver.settings.addresses import InvalidSetting

Part = Literal["certificate", "key"]


class Content(NamedTuple):
    """Kind of data in a file."""

    description: str
    parts: tuple[Part, ...] = ()
    """Parts that the file can provide, after `command` if there is one."""
    command: str = ""
    """Shell command that converts {file} into the usable file {result}."""
    advice: str = ""


_BOTH: Final[tuple[Part, ...]] = ("certificate", "key")

CERTIFICATE: Final = Content("a certificate", ("certificate",))
KEY: Final = Content("a private key", ("key",))
ENCRYPTED_KEY: Final = Content("a private key with a passphrase", ("key",), "openssl pkey -in {file} -out {result}")
PUBLIC_KEY: Final = Content("a public key")
REQUEST: Final = Content("a certificate signing request")
P7B: Final = Content(
    "certificates in PKCS #7 format (P7B)", ("certificate",), "openssl pkcs7 -print_certs -in {file} -out {result}"
)
DER_P7B: Final = P7B._replace(command="openssl pkcs7 -print_certs -inform DER -in {file} -out {result}")
DER_CERTIFICATE: Final = Content(
    "a certificate in binary DER format", ("certificate",), "openssl x509 -inform DER -in {file} -out {result}"
)
DER_KEY: Final = Content(
    "a private key in binary DER format", ("key",), "openssl pkey -inform DER -in {file} -out {result}"
)
PFX: Final = Content(
    "a PKCS #12 archive (PFX)",
    _BOTH,
    "openssl pkcs12 -nodes -in {file} -out {result}",
    "add -legacy if openssl reports an unsupported algorithm",
)
JOINED: Final = Content(
    "two PEM blocks without a line end between them",
    _BOTH,
    r"""(umask 077; awk '{{gsub(/----------/, "-----\n-----")}} 1' {file} > {result})""",
)
BASE64: Final = Content("PEM that is encoded in base64 once more", _BOTH, "(umask 077; base64 -d < {file} > {result})")
CR_LINE_ENDS: Final = Content("PEM with CR as line ends", _BOTH, r"(umask 077; tr '\r' '\n' < {file} > {result})")
WIDE_CHARACTERS: Final = Content("PEM in UTF-16 or UTF-32", _BOTH, advice="save the file as UTF-8")
BROKEN_LINES: Final = Content(
    "PEM with damaged lines",
    _BOTH,
    advice="each BEGIN and END marker needs a line of its own, without indentation, quotes or a literal \\n",
)
TRUNCATED: Final = Content("a PEM block that lacks its BEGIN or END line", _BOTH, advice="copy the whole file again")
DAMAGED: Final = Content("a PEM block with damaged content", _BOTH, advice="copy the file again")
EMPTY: Final = Content("nothing (the file is empty)")
UNKNOWN: Final = Content("data in an unknown format, without a line -----BEGIN …-----")

_CONTENT_BY_LABEL: Final = (
    (r"(TRUSTED |X509 )?CERTIFICATE", CERTIFICATE),
    (r"ENCRYPTED PRIVATE KEY", ENCRYPTED_KEY),
    (r"OPENSSH PRIVATE KEY", Content("an SSH key")),
    (r"(\w+ )?PRIVATE KEY", KEY),
    (r"(\w+ )?PUBLIC KEY", PUBLIC_KEY),
    (r"(NEW )?CERTIFICATE REQUEST", REQUEST),
    (r"PKCS7|PKCS #7 SIGNED DATA", P7B),
    (r"(\w+ )?PARAMETERS", Content("parameters of a key")),
    (r"X509 CRL", Content("a revocation list")),
    (r".*", Content("a PEM block of another kind")),
)
"""Content of a PEM block by the pattern of its label (RFC 7468). The first match counts."""

_EXPECTED: Final[dict[Part, str]] = {
    "certificate": "the certificate that your authority has issued, such as fullchain.pem",
    "key": "the private key that was created with the certificate or its signing request, such as privkey.pem",
}
_WEAKNESSES: Final = {
    "EE_KEY_TOO_SMALL": "a certificate whose key is too short: get one for RSA with 2048 bits or more, or for ECDSA",
    "CA_KEY_TOO_SMALL": "an authority's certificate whose key is too short: get a certificate from another authority",
    "CA_MD_TOO_WEAK": "a certificate that is signed with SHA-1 or MD5: get one that is signed with SHA-256",
}
"""Description of the certificate file, by OpenSSL's reason for rejecting it."""

_MARKER: Final = re.compile(rb"-----(BEGIN|END) [A-Z0-9 #]+-----")
_BLOCK: Final = re.compile(rb"-----BEGIN ([A-Z0-9 #]+)-----(.*?)-----END \1-----", re.DOTALL)
_MARKER_LINE: Final = re.compile(rb"^(?:\xef\xbb\xbf)?-----(?:BEGIN|END) [A-Z0-9 #]+-----[ \t\r]*$", re.MULTILINE)
_SEQUENCE: Final = rb"\x30(?:[\x00-\x80]|\x81.|\x82..|\x83...)"
_PFX_START: Final = re.compile(_SEQUENCE + rb"\x02\x01\x03", re.DOTALL)
"""Start of a PKCS #12 archive: a sequence with version 3 (RFC 7292 § 4)."""
_P7B_START: Final = re.compile(_SEQUENCE + rb"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02", re.DOTALL)
"""Start of PKCS #7 data: a sequence with the identifier of signedData (RFC 2315 § 14)."""


class TlsFile(NamedTuple):
    """File that a setting names."""

    setting: str
    name: str
    data: bytes

    def __str__(self) -> str:
        return f"{self.setting} ({self.name!r})"


def explain_unreadable(setting: str, name: str, error: Exception) -> InvalidSetting:
    """Return the error for a file that cannot be opened."""
    reason = getattr(error, "strerror", None) or str(error)
    if isinstance(error, IsADirectoryError):
        reason += "; name the PEM file in this directory"
    elif isinstance(error, PermissionError):
        reason += f"; let the node's user (uid {os.geteuid()}) read the file and enter its directories, or use a copy"
    return InvalidSetting((setting,), f"{setting} ({name!r}) cannot be read: {reason}")


def explain_rejection(certificate: TlsFile, key: TlsFile, error: Exception, mismatch_hint: str) -> list[InvalidSetting]:
    """Return why OpenSSL has rejected two files with `error`. `mismatch_hint` is advice for a key that does not match."""
    both = (certificate.setting, key.setting)
    in_certificate, in_key = identify_contents(certificate.data), identify_contents(key.data)
    if _provides_only(in_certificate, "key") and _provides_only(in_key, "certificate"):
        message = f"{certificate} holds a private key, and {key} a certificate: swap the two settings"
        return [InvalidSetting(both, message)]
    problems = [_check_file(certificate, "certificate", in_certificate), _check_file(key, "key", in_key)]
    if any(problems):
        return [problem for problem in problems if problem is not None]
    reason = error.reason if isinstance(error, ssl.SSLError) else None
    if reason in _WEAKNESSES:
        return [InvalidSetting((certificate.setting,), f"{certificate} holds {_WEAKNESSES[reason]}")]
    if reason in ("KEY_VALUES_MISMATCH", "KEY_TYPE_MISMATCH", "NO_CERTIFICATE_ASSIGNED"):
        return [InvalidSetting(both, f"{key} does not match the first certificate in {certificate}{mismatch_hint}")]
    return [InvalidSetting(both, f"{certificate} and {key} cannot be used together: OpenSSL reports {reason or error}")]


def identify_contents(data: bytes) -> list[Content]:
    """Return the different kinds of data in a file."""
    if not data.removeprefix(b"\xef\xbb\xbf").strip():
        return [EMPTY]
    markers, blocks = _MARKER.findall(data), _BLOCK.findall(data)
    if not markers and _MARKER.search(data.replace(b"\0", b"")):
        return [WIDE_CHARACTERS]
    if not markers:
        return [BASE64 if data.startswith(b"LS0tLS1CRUdJTi") else _identify_der(data)]  # "-----BEGIN" in base64
    if b"----------BEGIN" in data:
        return [JOINED]
    if b"\r" in data and b"\n" not in data:
        return [CR_LINE_ENDS]
    if len(markers) != 2 * len(blocks):
        return [TRUNCATED]
    if len(markers) != len(_MARKER_LINE.findall(data)):
        return [BROKEN_LINES]
    return list(dict.fromkeys(_identify_block(label.decode(), body) for label, body in blocks))


def _identify_block(label: str, body: bytes) -> Content:
    content = next(content for pattern, content in _CONTENT_BY_LABEL if re.fullmatch(pattern, label))
    if content is KEY and b"Proc-Type: 4,ENCRYPTED" in body:  # the format of OpenSSL 1 (RFC 1421 § 4.6.1.1)
        return ENCRYPTED_KEY
    if content is not KEY and label != "CERTIFICATE":
        return content
    if re.search(rb"\n[ \t\r]*\n", body):
        return BROKEN_LINES._replace(advice="remove the empty lines between BEGIN and END")
    try:
        inner = _identify_der(base64.b64decode(b"".join(body.split()), validate=True))
    except ValueError:
        return DAMAGED
    if inner is DER_P7B:  # Windows labels PKCS #7 as CERTIFICATE
        return P7B
    return content if inner.parts == content.parts else DAMAGED


def _identify_der(data: bytes) -> Content:
    if _PFX_START.match(data):
        return PFX
    if _P7B_START.match(data):
        return DER_P7B
    loaders: tuple[tuple[Callable[[bytes], object], Content], ...] = (
        (x509.load_der_x509_certificate, DER_CERTIFICATE),
        (x509.load_der_x509_csr, REQUEST),
        (lambda der: load_der_private_key(der, None, unsafe_skip_rsa_key_validation=True), DER_KEY),
        (load_der_public_key, PUBLIC_KEY),
    )
    for load, content in loaders:
        try:
            load(data)
        except ValueError, x509.InvalidVersion:
            continue
        except TypeError, UnsupportedAlgorithm:  # a key with a passphrase, or with a rare algorithm
            return content
        return content
    return UNKNOWN


def _provides_only(contents: list[Content], part: Part) -> bool:
    return {provided for content in contents for provided in content.parts} == {part}


def _check_file(file: TlsFile, part: Part, contents: list[Content]) -> InvalidSetting | None:
    """Return the error for a file that does not provide `part` in a usable form, or None."""
    relevant = [content for content in contents if part in content.parts]
    unusable = next((content for content in relevant if content not in (CERTIFICATE, KEY)), None)
    if not relevant:
        found = " and ".join(content.description for content in contents)
        return InvalidSetting((file.setting,), f"{file} holds {found}, but must name {_EXPECTED[part]}")
    if unusable is None:
        return None
    steps = [unusable.advice] if unusable.advice else []
    if unusable.command:
        command = unusable.command.format(file=shlex.quote(file.name), result=shlex.quote(f"{file.name}.converted.pem"))
        steps.insert(0, f"run `{command}`, and set {file.setting} to the new file")
    return InvalidSetting((file.setting,), f"{file} holds {unusable.description}: {'; '.join(steps)}")
