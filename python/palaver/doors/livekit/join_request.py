"""Join requests of LiveKit clients, which are part of the URL."""

from __future__ import annotations

import base64
import zlib
from collections.abc import Mapping
from typing import Final

from google.protobuf.message import DecodeError
from livekit.protocol.models import ClientInfo
from livekit.protocol.rtc import ConnectionSettings, JoinRequest, WrappedJoinRequest

MAX_JOIN_REQUEST_BYTES: Final = 256 * 1024
"""Maximum size of a decompressed join request, in bytes. A request with an initial SDP offer takes 10 KiB."""
_GZIP: Final = 16 + zlib.MAX_WBITS


class BadJoinRequest(ValueError):
    pass


def read_join_request(query: Mapping[str, str]) -> JoinRequest:
    """Parse the query parameter `join_request`, or else the separate query parameters that clients of /rtc send.

    Raise BadJoinRequest if `join_request` is malformed or too large.
    """
    wrapped = query.get("join_request")
    if wrapped is None:
        settings = ConnectionSettings(
            auto_subscribe=query.get("auto_subscribe") != "0", adaptive_stream=query.get("adaptive_stream") == "1"
        )
        return JoinRequest(
            client_info=ClientInfo(browser=query.get("browser", "")),
            connection_settings=settings,
            reconnect=query.get("reconnect") == "1",
            participant_sid=query.get("sid", ""),
        )
    try:
        envelope = WrappedJoinRequest.FromString(
            base64.b64decode(wrapped + "=" * (-len(wrapped) % 4), b"-_", validate=True)
        )
        packed = envelope.join_request
        if envelope.compression == WrappedJoinRequest.GZIP:
            packed = _unpack(packed)
        return JoinRequest.FromString(packed)
    except (ValueError, DecodeError, zlib.error) as error:
        raise BadJoinRequest(f"the parameter join_request is invalid: {error}") from None


def _unpack(packed: bytes) -> bytes:
    unpacker = zlib.decompressobj(_GZIP)
    unpacked = unpacker.decompress(packed, MAX_JOIN_REQUEST_BYTES)
    if not unpacker.eof:
        raise ValueError(f"incomplete, or larger than {MAX_JOIN_REQUEST_BYTES} bytes")
    return unpacked
