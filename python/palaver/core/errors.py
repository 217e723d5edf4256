"""Exceptions of the native core, which imports them by name."""

from palaver.errors import PalaverError


class CoreError(PalaverError, ValueError):
    """Base class of the native core's exceptions. No state has been changed."""


class ArgumentError(CoreError):
    """An argument violates a rule, which the message names."""


class CapacityError(CoreError):
    """A data structure has reached its maximum size. If a cluster member raises it for a message, `Writable` follows."""


class DecodeError(CoreError):
    """Received bytes are malformed. The message names the violated rule."""


class FrameError(CoreError):
    """A WebSocket client has violated RFC 6455.

    Its connection must be closed with `close_code`, and nothing more read from it.
    """

    def __init__(self, rule: str, close_code: int) -> None:
        super().__init__(rule)
        self.close_code = close_code


class MessageSizeError(FrameError):
    """A message exceeds its maximum size."""


class RequestError(PalaverError):
    """A request to another member has no reply. `why` is "unreachable", "restarted" or "refused"."""

    def __init__(self, why: str, text: str = "") -> None:
        super().__init__(why, text)
        self.why = why
        self.text = text
        """Reason that the other member has given for a refusal."""

    def __str__(self) -> str:
        return f"the request has failed: {self.why}" + (f" ({self.text})" if self.text else "")


class SignatureError(CoreError):
    """A signature is not that of the claimed signer."""


class StoppedError(PalaverError, RuntimeError):
    """The node has not been started, or has stopped. Nothing has been changed."""
