"""Interface through which WHIP accepts the stream keys of another protocol's server API in place of tokens."""

from collections.abc import Callable, Mapping
from typing import NamedTuple, Protocol

from palaver.protocol.types import Source


class StreamPublisher(NamedTuple):
    """Participant as whom the holder of a stream key publishes."""

    room: str
    identity: str
    name: str
    attributes: Mapping[str, str]
    labels: Mapping[str, str]
    """Label of the first track, by kind of media."""
    sources: Mapping[str, Source]
    """Source of the first track, by kind of media. A missing kind has the default source."""


class StreamKeys(Protocol):
    def is_key(self, text: str) -> bool:
        """Return whether a text has the form of a stream key."""

    def publisher_of(self, key: str) -> StreamPublisher:
        """Return the participant for a stream key. Raise HttpError if the key is unknown or may not publish now."""

    def token_of(self, publisher: StreamPublisher) -> str:
        """Return a token with which the participant joins. Raise HttpError if this node cannot sign one."""

    def on_change(self, listener: Callable[[], object]) -> None:
        """Call `listener` after any node has changed or deleted a stream key."""
