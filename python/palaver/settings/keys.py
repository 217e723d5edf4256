"""Secrets and keys: their text forms, the files that hold them, and the keys that a development node creates."""

import base64
import fcntl
import hmac
import os
import re
import secrets
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from string import Template
from typing import TYPE_CHECKING, Final

from palaver.base.forks import parent_only
from palaver.base.storage.disk_access import accesses_disk
from palaver.base.text.shared_secrets import MIN_SECRET_BYTES as MIN_SECRET_BYTES
from palaver.base.text.shared_secrets import normalize_secret as normalize_secret
from palaver.base.text.shared_secrets import secret_variants
from palaver.base.text.text_files import MAX_FILE_BYTES as MAX_FILE_BYTES
from palaver.base.text.text_files import TextFileError as TextFileError
from palaver.base.text.text_files import decode as decode
from palaver.base.text.text_files import read_text as read_text
from palaver.errors import SettingsError
from palaver.settings.groups import Settings

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes


# --- keys that verify tokens ---

_PEM: Final = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----(.*)-----END \1-----", re.DOTALL)
_LINE_BREAKS: Final = re.compile(r"\\[rn]|\s")
"""Line breaks in PEM text, including escaped ones from environment variables, and spaces."""
_ENV_LINE: Final = re.compile(r"(export +)?([A-Z][A-Z0-9]+_\w+|SECRET|TOKEN|PASSWORD|KEY)=[^=]")
"""Start of a line from a .env file. Base64 has = only at its end."""
_FIRST_FOLDER: Final = re.compile(r"/[^/]+/|(~|\.\.?|[\w.-]{3,})/(?=[\w./-]+$)")
"""First folder of an absolute or relative path. The rule for relative paths is narrower, so that random secrets pass."""
_PLACEHOLDER: Final = re.compile(r"\$\{[^}]*\}|\$\([^)]*\)|\{\{.*\}\}|\$[A-Z_][A-Z0-9_]*|%[A-Z_][A-Z0-9_]*%")
"""Pattern of a variable reference that a shell, Compose, Kubernetes, Helm or Windows has failed to substitute."""
_DER_SEQUENCE: Final = b"\x30"


def pem_of(text: str) -> str | None:
    """Return the PEM text for a value of auth.keys, or None if the value is a shared secret.

    Secret stores often encode PEM text in base64, consoles show the base64 of the DER form, and variables lose line breaks. A
    public key must never be used as a shared secret, because everybody who knows it could sign tokens.
    """
    text = normalize_secret(text)
    if text.startswith("-----BEGIN "):
        return _normalize_pem(text)
    raw = _from_base64(text)
    if raw.startswith(b"-----BEGIN "):
        return _normalize_pem(raw.decode("latin-1").strip())
    return _pem_of_der(raw) if raw.startswith(_DER_SEQUENCE) else None


def is_pem(key: str) -> bool:
    """Return whether a value of auth.keys is a public key and not a shared secret."""
    return pem_of(key) is not None


def public_key(pem: str) -> PublicKeyTypes:
    """Parse a PEM public key or certificate for verifying tokens. Raises ValueError with the violated rule."""
    if "PRIVATE KEY-----" in pem:
        raise ValueError("must be the public key; the private key belongs to the issuer of the tokens")
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import load_pem_public_key
    from cryptography.x509 import load_pem_x509_certificate

    is_certificate = pem.startswith("-----BEGIN CERTIFICATE-----")
    key: PublicKeyTypes
    try:
        key = (
            load_pem_x509_certificate(pem.encode()).public_key()
            if is_certificate
            else load_pem_public_key(pem.encode())
        )
    except ValueError, UnsupportedAlgorithm:
        raise ValueError("is not a PEM public key") from None
    check_kind(key)
    return key


def check_kind(key: object) -> None:
    """Raise ValueError with the violated rule unless the key is Ed25519, P-256, or RSA with at least 2048 bits."""
    from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

    if isinstance(key, ec.EllipticCurvePublicKey):
        if key.curve.name != "secp256r1":
            raise ValueError("must be on the curve P-256 (ES256)")
    elif isinstance(key, rsa.RSAPublicKey):
        if key.key_size < 2048:  # minimum of RFC 7518 § 3.3
            raise ValueError("must be an RSA key of at least 2048 bits")
    elif not isinstance(key, ed25519.Ed25519PublicKey):
        raise ValueError("must be an Ed25519 (EdDSA), P-256 (ES256) or RSA (RS256) key")


def strip_secret(text: str) -> str:
    """Return a shared secret without surrounding line ends, spaces and quotes, which is the form used for signatures."""
    return secret_variants(text)[0]


def key_digest(text: str) -> str:
    """Return a digest by which two processes can compare their shared secrets. It reveals no more than a signed token does."""
    return hmac.digest(strip_secret(text).encode(errors="replace"), b"digest of a key", "sha256")[:8].hex()


def why_no_secret(text: str) -> str:
    """Return why a value is not the secret that the operator meant, or an empty string.

    Services cannot look into folders such as /etc/palaver/secrets, so a path also counts if only its first folder exists. A name
    without / and . does not count, because a short password may equal the name of a file by chance.
    """
    folder = _FIRST_FOLDER.match(text := normalize_secret(text))
    if (folder and os.path.isdir(os.path.expanduser(folder[0]))) or (re.search("[/.]", text) and os.path.isfile(text)):
        return "is a path, which anybody could guess: to read the secret from that file, write file:PATH"
    if _PLACEHOLDER.fullmatch(text):
        return (
            "contains the name of a variable instead of its value, so the secret can be guessed "
            "(settings files do not replace variables; set the secret in the environment)"
        )
    if _ENV_LINE.match(text) or ("\n" in text and re.search(r"(?m)^#", text) and not is_pem(text)):
        return "must be only the secret, so remove the comment or the NAME= from it"
    return ""


def is_other_key(secret: str) -> bool:
    """Return whether a value that was given as a shared secret is really an SSH key or a JSON Web Key."""
    from jwt import InvalidKeyError
    from jwt.algorithms import HMACAlgorithm

    try:
        HMACAlgorithm(HMACAlgorithm.SHA256).prepare_key(secret)
    except InvalidKeyError:
        return bool(secret)
    return False


def _normalize_pem(pem: str) -> str:
    found = _PEM.match(pem)
    if found is None:
        return pem
    label, body = found[1], _LINE_BREAKS.sub("", found[2])
    return f"-----BEGIN {label}-----\n{body}\n-----END {label}-----\n"


def _from_base64(text: str) -> bytes:
    """Decode base64 in its standard or URL-safe alphabet. Return empty bytes for other text."""
    compact = _LINE_BREAKS.sub("", text).translate(str.maketrans("-_", "+/")).rstrip("=")
    try:
        return base64.b64decode(compact + "=" * (-len(compact) % 4), validate=True)
    except ValueError:
        return b""


def _pem_of_der(der: bytes) -> str | None:
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat, load_der_public_key

    try:
        key = load_der_public_key(der)
    except ValueError, UnsupportedAlgorithm:
        return None
    return key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


# --- keys of nodes and authorities ---

_HEX_KEY: Final = re.compile(r"[0-9a-fA-F]{64}")
_P: Final = 2**255 - 19
_D: Final = -121665 * pow(121666, -1, _P) % _P
"""Prime p and constant d of the curve edwards25519 (RFC 8032 § 5.1)."""


def public_key_error(text: str) -> str:
    """Return why the text is not a node's or authority's Ed25519 public key in hex, or an empty string if it is."""
    if not _HEX_KEY.fullmatch(text):
        return f"a public key has 64 hex digits, unlike {text!r}"
    return "" if _can_sign(bytes.fromhex(text)) else f"{text!r} is not a valid public key: copy the key again"


def _can_sign(key: bytes) -> bool:
    """Return whether an Ed25519 public key is a curve point and not of small order, as in rust/gossip/src/signature.rs."""
    y = int.from_bytes(key, "little") % 2**255  # without the sign bit of x
    if y >= _P:
        return False
    for _ in range(3):  # eight times a point of small order is the neutral element, whose y is 1
        x_squared = (y * y - 1) * pow(_D * y * y + 1, -1, _P) % _P
        if pow(x_squared, _P // 2, _P) == _P - 1:  # not a square, so there is no such x (Euler's criterion)
            return False
        y = (y * y + x_squared) * pow(1 - _D * x_squared * y * y, -1, _P) % _P
    return y != 1


# --- the state directory ---

DEV_KEY_ID = "devkey"
CREDENTIALS: Final = Path("cluster/credentials")
"""File with the credentials from an invitation, relative to the state directory (palaver.cluster.membership.identity)."""


def state_dir(flag: str | Path | None = None, *, environ: Mapping[str, str], settings: Settings | None = None) -> Path:
    """Return the state directory: flag > PALAVER_STATE_DIR > node.state_dir > $XDG_STATE_HOME/palaver > ~/.local/state/palaver.

    Raises SettingsError if there is no home directory.
    """
    chosen = (
        flag or normalize_secret(environ.get("PALAVER_STATE_DIR", "")) or (settings.node.state_dir if settings else "")
    )
    if chosen:
        return _expand_home(_expand_variables(Path(chosen), environ))
    # The XDG Base Directory Specification requires relative paths to be ignored.
    xdg = environ.get("XDG_STATE_HOME", "")
    if xdg and Path(xdg).is_absolute():
        return Path(xdg) / "palaver"
    return _expand_home(Path("~/.local/state/palaver"))


@accesses_disk
def was_invited(directory: Path) -> bool:
    """Return whether the state directory holds the credentials from a cluster invitation."""
    with suppress(OSError):  # other users may not read the directory of a service
        return (directory / CREDENTIALS).is_file()
    return False


def _expand_variables(path: Path, environ: Mapping[str, str]) -> Path:
    """Expand $VARIABLES in the path, because systemd and Docker do not expand them in environment files."""
    if "$" not in str(path) or path.exists():
        return path
    return Path(Template(str(path)).safe_substitute(environ))


def _expand_home(path: Path) -> Path:
    try:
        return path.expanduser()
    except RuntimeError:
        raise SettingsError("there is no home directory for the state directory; choose one with --state-dir") from None


@accesses_disk
def dev_keys(state_dir: Path) -> tuple[str, str]:
    """Return the id and the secret of the development key, which is created on first use.

    Concurrent processes get the same secret, because the file is locked. The directory has mode 0700, the file 0600. Raises
    SettingsError if the directory or the file is unusable.
    """
    path = state_dir / DEV_KEY_ID
    try:
        state_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        try:
            descriptor, mode = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600), "rb+"
        except OSError:
            if not path.exists():
                raise
            descriptor, mode = os.open(path, os.O_RDONLY | os.O_CLOEXEC), "rb"  # existing key in a read-only directory
        with os.fdopen(descriptor, mode, buffering=0) as file:
            fcntl.flock(parent_only(descriptor), fcntl.LOCK_EX)
            secret = file.read(4096).decode("ascii").strip()
            if not secret:
                secret = secrets.token_urlsafe(MIN_SECRET_BYTES)
                os.fchmod(descriptor, 0o600)
                file.seek(0)
                file.write(f"{secret}\n".encode())
                os.fsync(descriptor)
    except UnicodeDecodeError:
        secret = ""
    except (OSError, ValueError) as error:  # ValueError: a null character in the name
        reason = getattr(error, "strerror", None) or error
        raise SettingsError(
            f"{path}: the development key cannot be stored here: {reason}; choose another directory with --state-dir"
        ) from error
    if len(secret) < MIN_SECRET_BYTES:
        raise SettingsError(f"{path}: the file is not a development key; delete the file, and a new key is created")
    return DEV_KEY_ID, secret
