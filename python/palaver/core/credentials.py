"""Credentials of a cluster member: its key file, and its admission by a shared secret."""

import hmac
from pathlib import Path
from typing import Final

from palaver.base.storage.private_file import read_private, write_private
from palaver.base.text.shared_secrets import MIN_SECRET_BYTES, normalize_secret
from palaver.core._native import KeyManager
from palaver.core.errors import ArgumentError
from palaver.errors import SettingsError

IDENTITY_FILE: Final = "identity"
"""Name of the file with a member's private key."""
AUTHORITY_CONTEXT: Final = b"palaver shared secret v1\0"
"""Prefix that separates the authority's key from other uses of the same secret. Members of all releases must agree on it."""
NO_EXPIRY: Final = 2**64 - 1
"""Expiry of a ticket from a shared secret. An earlier one would protect nothing, because each member can sign a new ticket."""


def load_or_create_keys(path: Path) -> KeyManager:
    """Return the key pair in a file, which is created on first use. Raise SettingsError if the file is invalid."""
    data = read_private(path)
    if data is None:
        keys = KeyManager()
        save_keys(path, keys)
        return keys
    try:
        return KeyManager(bytes.fromhex(data.decode("ascii").strip()))
    except ValueError:
        raise SettingsError(f"{path}: is not a node's key; restore it, or delete it to begin as a new node") from None


def save_keys(path: Path, keys: KeyManager) -> None:
    write_private(path, f"{keys.get_private_key().hex()}\n".encode())


def derive_authority(secret: str | bytes) -> KeyManager:
    """Return the key pair of the authority with which each holder of a secret signs its own ticket.

    Raise ArgumentError for a short secret: tickets travel unencrypted, so anybody who has seen one can test guesses offline.
    """
    if isinstance(secret, str):
        secret = normalize_secret(secret).encode(errors="surrogatepass")
    elif not isinstance(secret, bytes):
        raise TypeError(f"the secret must be a str or bytes, not {type(secret).__name__}")
    if len(secret) < MIN_SECRET_BYTES:
        raise ArgumentError(
            f"the secret is too short and could be guessed: it needs at least {MIN_SECRET_BYTES} bytes, "
            "for example from `openssl rand -hex 32`"
        )
    return KeyManager(hmac.digest(secret, AUTHORITY_CONTEXT, "sha256"))
