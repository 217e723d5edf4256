"""Order of one sender's messages across network faults: the sender repeats lost ones, and the receiver marks late ones."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from operator import itemgetter
from typing import Any, Final

from palaver.client.codec import Codec
from palaver.client.events import Event

MAX_REPEATED: Final = 64
"""Maximum number of messages that a client repeats. A node recognizes as many by their ids."""
MAX_SENDERS: Final = 1000
"""Number of recent senders whose late messages a client recognizes."""


class SentMessages:
    """Last acknowledged messages of one session. An owner that was cut off may have acknowledged them alone."""

    def __init__(self, codec: Codec) -> None:
        self._codec = codec
        self._requests: dict[str, tuple[bytes, int] | None] = {"": None}
        """Encoded request and the `at` of its reply by message id, oldest first. The empty id is the session's start."""
        self._unconfirmed_after: str | None = None
        """Id of the last message that the room had at the resume. A closed chat may have refused the later ones."""
        self._is_chat_closed = False

    def add(self, request: bytes, result: Mapping[str, Any]) -> None:
        self._unconfirmed_after = None
        self._requests[result["id"]] = request, result["at"]
        if len(self._requests) > MAX_REPEATED + 1:
            del self._requests[next(iter(self._requests))]

    def withdraw(self) -> None:
        """Exclude the messages so far from repetition, which could undo a moderator's deletion or reach a stranger."""
        self._requests = dict.fromkeys(self._requests)

    def follow_resume(self, last_id: str | None, chat: str | None) -> None:
        """Record the room's last message of this sender, and its chat mode."""
        self._unconfirmed_after, self._is_chat_closed = last_id, chat == "moderators"

    def follow_chat(self, chat: str | None) -> Iterator[dict[str, Any]]:
        """Record the room's chat mode. When the chat opens, yield the repetitions of the last resume once more."""
        was_closed, self._is_chat_closed = self._is_chat_closed, chat == "moderators"
        if was_closed and not self._is_chat_closed:
            last_id, self._unconfirmed_after = self._unconfirmed_after, None
            yield from self.repeat_after(last_id)

    def repeat_after(self, id: str | None) -> Iterator[dict[str, Any]]:
        """Yield the params that repeat the messages after `id`. Yield none for an unknown id, so that none is overtaken."""
        if id in self._requests:
            for request, at in filter(None, [*self._requests.values()][[*self._requests].index(id) + 1 :]):
                params = self._codec.decode(request)[0].params or {}
                if not params.get("lossy"):
                    yield params | {"repeats": {"at": at}}


class LateMessages:
    """Detector of messages that arrive after a newer one of their sender."""

    def __init__(self) -> None:
        self._newest: dict[str, tuple[int, str]] = {}
        """Time in milliseconds and id of the newest message, by identity. The most recent sender is last."""

    def record(self, message: Mapping[str, Any], is_in_snapshot: bool) -> bool:
        """Record a new message, and return whether it is late. Undelayed events never are, whatever the nodes' clocks say."""
        identity, at = message["identity"], _first_time(message)
        newest = self._newest.pop(identity, (0, ""))
        is_late = at < newest[0] and (is_in_snapshot or "firstAt" in message)
        self._newest[identity] = newest if is_late else (at, message["id"])
        if len(self._newest) > MAX_SENDERS:
            del self._newest[next(iter(self._newest))]
        return is_late

    def correct(self, snapshot: Iterable[Mapping[str, Any]]) -> None:
        """Take earlier times of known messages from a snapshot. A stalled node may accept a request after its repetition."""
        for message in snapshot:
            at, id = self._newest.get(message["identity"], (0, ""))
            if id == message["id"]:
                self._newest[message["identity"]] = min(at, _first_time(message)), id


def _first_time(message: Mapping[str, Any]) -> int:
    at: int = message.get("firstAt") or message["at"]
    return at


def in_room_order(events: Iterable[Event], reply: Mapping[str, Any]) -> list[Event]:
    """Return the events of a snapshot with each change at its place among the messages. Changes without a `seq` come first."""
    message_seqs, change_seqs = reply.get("messageSeqs", {}), reply.get("changeSeqs", {})
    numbered, latest = [], 0
    for event in events:
        if event.name == "message":
            seq = latest = max(latest, message_seqs.get(event["id"], 0))
        else:
            seq = change_seqs.get(f"{event.name} {event.get('peer', '')}".rstrip(), 0)
        numbered.append((seq, event))
    return [event for _, event in sorted(numbered, key=itemgetter(0))]


def missed_seqs(ids: Sequence[str], reply: Mapping[str, Any]) -> dict[str, int]:
    """Return the `seq` of each missed message in a snapshot, by message id. `ids` are in the order of the snapshot.

    A node does not know the numbers of messages that it has restored after a restart. The messages then get the last numbers up
    to the snapshot's own. The client has missed the events with those numbers, so the result is ordered and unique for this
    client, though not across clients.
    """
    known = reply.get("messageSeqs", {})
    if all(id in known for id in ids):
        return {id: known[id] for id in ids}
    return {id: seq for seq, id in enumerate(ids, reply["seq"] - len(ids) + 1)}
