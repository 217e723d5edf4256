"""Notices: signed updates by which a cluster's authority changes keys and admission tickets without a restart.

Notices are sent as application broadcasts. Any member can forward one, because only its signature decides whether it is valid.
"""

from collections.abc import Collection
from typing import Final

import msgspec
from msgspec import Struct

from palaver.core import KeyManager
from palaver.errors import PalaverError

SIGNATURE_CONTEXT: Final = b"palaver notice v1\0"
MAX_AUTHORITIES: Final = 8
"""Maximum number of keys in an AuthorityKeysUpdate."""
NOTICE_PREFIX: Final = b"PN1"
"""First bytes of a gossip broadcast that carries an authority's signed notice, as opposed to application data."""


class NoticeError(PalaverError):
    """Error for a signed update of the cluster's authority that is malformed or cannot be verified. Nothing has been changed."""


class AuthorityKeysUpdate(Struct, frozen=True, array_like=True, tag="authorities"):
    """New set of authority keys. A node ignores it unless `serial` is greater than that of its current set."""

    serial: int
    keys: tuple[bytes, ...]


class TicketRenewal(Struct, frozen=True, array_like=True, tag="ticket"):
    """New admission ticket for the node with this public key."""

    public_key: bytes
    ticket: bytes


class _SignedNotice(Struct, frozen=True, array_like=True):
    body: bytes
    signer: bytes
    signature: bytes


Notice = AuthorityKeysUpdate | TicketRenewal


def sign_notice(notice: Notice, authority: KeyManager, cluster: str) -> bytes:
    """Sign an authority's update (new keys or a renewed admission ticket), and return it as the payload of a broadcast."""
    body = msgspec.msgpack.encode(notice)
    signature = authority.sign(_signed_bytes(cluster, body))
    return NOTICE_PREFIX + msgspec.msgpack.encode(_SignedNotice(body, authority.public_key, signature))


def is_notice(payload: bytes) -> bool:
    return payload.startswith(NOTICE_PREFIX)


def read_notice(payload: bytes, authorities: Collection[bytes], cluster: str) -> Notice:
    """Verify and decode a broadcast update (new keys or a renewed admission ticket) that one of `authorities` has signed.

    Raises NoticeError.
    """
    try:
        signed = msgspec.msgpack.decode(payload.removeprefix(NOTICE_PREFIX), type=_SignedNotice)
        if signed.signer not in authorities:
            raise NoticeError("the notice is not signed by a known authority")
        if not KeyManager(bytes(32)).verify_signature(
            _signed_bytes(cluster, signed.body), signed.signature, signed.signer
        ):
            raise NoticeError("the signature of the notice is invalid")
        notice: Notice = msgspec.msgpack.decode(signed.body, type=Notice)
    except msgspec.MsgspecError:
        raise NoticeError("the notice is damaged") from None
    if isinstance(notice, AuthorityKeysUpdate) and (
        not 1 <= len(notice.keys) <= MAX_AUTHORITIES or {len(key) for key in notice.keys} != {32}
    ):
        raise NoticeError(f"a set of authorities has 1 to {MAX_AUTHORITIES} keys of 32 bytes")
    return notice


def _signed_bytes(cluster: str, body: bytes) -> bytes:
    return SIGNATURE_CONTEXT + cluster.encode() + b"\0" + body
