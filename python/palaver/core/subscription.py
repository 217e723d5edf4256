"""Iterator over the broadcasts of one topic. Selection and queue are native."""

from palaver.core._native import TopicReader
from palaver.core.events import BroadcastReceived, BroadcastsLost, StreamInterrupted
from palaver.core.followers import Follower, Followers


class Subscription(Follower[BroadcastReceived | BroadcastsLost | StreamInterrupted]):
    """Iterator over the broadcasts of one topic, for `async for` and `for`, from `subscribe` of a cluster.

    `BroadcastsLost` and `StreamInterrupted` mean that broadcasts of this topic may be missing. The iteration ends with `close`,
    or when the member stops, with StoppedError unless the program has called `leave`. A cancelled wait loses no broadcast.
    """

    def __init__(self, followers: Followers | None = None, reader: TopicReader | None = None) -> None:
        if not isinstance(followers, Followers) or not isinstance(reader, TopicReader):
            raise TypeError("get a Subscription from `subscribe()` of an AsyncCluster or a BlockingCluster")
        super().__init__(followers, reader.id, reader.take)
        self._reader = reader

    def close(self) -> None:
        """Discard the unread broadcasts and end the iteration. Any thread may call this, and so does garbage collection."""
        self._is_closed = True
        self._reader.close()
        self._followers.wake([self._key])
