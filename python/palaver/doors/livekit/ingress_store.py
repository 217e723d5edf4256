"""Stored ingresses, each a stream key with which a WHIP encoder publishes as a configured participant."""

import hmac
import re
import secrets
from collections.abc import Callable, Iterator
from http import HTTPStatus
from typing import Final

from livekit.protocol.ingress import IngressInfo

from palaver.auth.tokens import NO_RENEWAL_LIMIT, signing_key
from palaver.base.token_issuing import issue_token
from palaver.doors.entrance import HttpError
from palaver.doors.livekit.room_view import with_metadata
from palaver.doors.livekit.track import SOURCES
from palaver.doors.stream_keys import StreamPublisher
from palaver.protocol.types import LIVEKIT_INGRESS
from palaver.records.write_queue import Change
from palaver.signaling.plane import SignalingPlane

ENTRY_KIND: Final = "ingress"
_STREAM_KEY: Final = re.compile(r"SK_([0-9a-f]{12})[0-9a-f]{32}")
"""Form of a stream key: the random part of the ingress's id, and a secret of 128 bits."""


def new_ingress() -> IngressInfo:
    """Return an ingress that has only a new id and its stream key."""
    id = secrets.token_hex(6)
    return IngressInfo(ingress_id=f"IN_{id}", stream_key=f"SK_{id}{secrets.token_hex(16)}")


class IngressStore:
    """Ingresses of the cluster, kept beside invitations and prepared rooms. Implements WHIP's StreamKeys.

    The node that an encoder contacts exchanges the stream key for a token. So the key is valid nowhere but at WHIP, and the
    room's owner need not know it.
    """

    def __init__(self, plane: SignalingPlane) -> None:
        self._entries = plane.register
        self._settings = plane.auth.settings

    def get(self, id: str) -> IngressInfo | None:
        self._entries.catch_up()
        entry = self._entries.get(ENTRY_KIND, id)
        return None if entry is None or entry.gone else IngressInfo.FromString(entry.body)

    def after(self, id: str) -> Iterator[IngressInfo]:
        """Return the ingresses with ids greater than `id`, sorted by id. None may change during the iteration."""
        self._entries.catch_up()
        return (IngressInfo.FromString(entry.body) for entry in self._entries.after(ENTRY_KIND, id))

    def put(self, info: IngressInfo) -> Change[None]:
        """Create or replace an ingress. Raise ProtocolError limit or unavailable."""
        yield from self._entries.put(ENTRY_KIND, info.ingress_id, info.SerializeToString())

    def delete(self, id: str) -> Change[None]:
        """Delete an ingress. Raise ProtocolError unavailable."""
        yield from self._entries.drop(ENTRY_KIND, id)

    # --- StreamKeys ---

    def is_key(self, text: str) -> bool:
        return _STREAM_KEY.fullmatch(text) is not None

    def publisher_of(self, key: str) -> StreamPublisher:
        match = _STREAM_KEY.fullmatch(key)
        info = None if match is None else self.get(f"IN_{match[1]}")
        if info is None or not hmac.compare_digest(info.stream_key, key):
            raise HttpError(HTTPStatus.UNAUTHORIZED, "there is no ingress with this stream key")
        if info.HasField("enabled") and not info.enabled:
            raise HttpError(HTTPStatus.FORBIDDEN, "the ingress is disabled")
        if not info.room_name:
            raise HttpError(HTTPStatus.CONFLICT, "the ingress has no room yet: set one with UpdateIngress")
        return publisher_of(info)

    def token_of(self, publisher: StreamPublisher) -> str:
        auth = self._settings.auth
        try:
            key_id, secret = signing_key(auth)
        except LookupError as error:
            raise HttpError(HTTPStatus.SERVICE_UNAVAILABLE, f"an ingress needs a token, but {error}") from None
        claims = {
            "name": publisher.name,
            "attributes": dict(publisher.attributes),
            "kind": "ingress",
            "orig_exp": NO_RENEWAL_LIMIT,
            "aud": auth.audience or None,
            "video": {"canSubscribe": False, "canPublishData": False, "canUpdateOwnMetadata": True},
        }
        return issue_token(key_id, secret, publisher.identity, publisher.room, int(auth.max_ttl_seconds), claims)

    def on_change(self, listener: Callable[[], object]) -> None:
        self._entries.subscribe(ENTRY_KIND, lambda entry: listener())


def publisher_of(info: IngressInfo) -> StreamPublisher:
    sources = {"audio": info.audio.source, "video": info.video.source}
    return StreamPublisher(
        info.room_name,
        info.participant_identity,
        info.participant_name,
        with_metadata({LIVEKIT_INGRESS: info.ingress_id}, info.participant_metadata),
        {"audio": info.audio.name, "video": info.video.name},
        {kind: SOURCES[source] for kind, source in sources.items() if source in SOURCES},
    )
