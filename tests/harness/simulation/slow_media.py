"""Media nodes without media, one of which answers offers only when a test continues it."""

from typing import Any

from palaver.signaling.ports import SdpWithConsumerMids


class QuietMedia:
    """Media node that accepts every call and does nothing."""

    node = "media"
    data_channels = False
    pipe_addresses = ()

    def __getattr__(self, name: str) -> Any:
        return lambda *_: None


class SlowMedia(QuietMedia):
    """Media node that answers an offer when the test resumes the coroutine."""

    node = "slow"

    def __init__(self) -> None:
        self.closed: list[Any] = []

    async def accept_offer(self, *_: Any) -> SdpWithConsumerMids:
        await PendingOffer()
        return SdpWithConsumerMids("v=0\r\n", {})

    def close_transport(self, handle: Any) -> None:
        self.closed.append(handle)


class PendingOffer:
    def __await__(self) -> Any:
        yield
