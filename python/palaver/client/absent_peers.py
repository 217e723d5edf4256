"""Peers who have lost their node, but whose peer-to-peer connection still works, by the rules of palaver-absent-peers.ts."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

from palaver.client.errors import ClientError
from palaver.client.events import Event
from palaver.client.room import Room
from palaver.protocol.methods.absent_peer import MAX_ABSENT_PEERS

KEEP_SECONDS: Final = 2.0
"""Interval of `keepPeers`, in seconds. One request keeps a seat for 5 s."""
SEATLESS_SECONDS: Final = 120.0
"""Time for which a peer stays without a seat while this client has one, in seconds. Newcomers and operators do not see such a
peer."""


class Calls(Protocol):
    """Part of `PeerCalls` that `AbsentPeers` uses."""

    def is_connected(self, peer: str) -> bool: ...

    def set_muted(self, sources: Mapping[str, Sequence[str]]) -> None: ...


@dataclass(eq=False, repr=False)
class AbsentPeers:
    """Keeper of absent peers, which asks the node to keep their seats.

    A peer who loses the seat nevertheless, as in a restart of the node, stays in the room's mirror as suspended, until the same
    identity joins again, the connection fails, or the node names a reason against it.
    """

    room: Room
    calls: Calls
    is_joined: Callable[[], bool]
    call: Callable[[str, dict[str, Any], float], Awaitable[dict[str, Any]]]
    handle_event: Callable[[Event], None]
    """Function that applies and emits an event as if the node had sent it."""
    _refused: set[str] = field(default_factory=set, init=False)
    """Peers that the node has refused to keep in its latest reply."""

    def __post_init__(self) -> None:
        self.room.may_stay = lambda peer: peer not in self._refused and self.calls.is_connected(peer)

    async def run(self) -> None:
        """Report the absent peers regularly. Must start again after each join, so that a kick finds them at once."""
        while True:
            if self.is_joined():
                with suppress(ClientError):  # the next round repeats a failed request
                    await self._ask_node()
            await asyncio.sleep(KEEP_SECONDS)
            self._expire()

    def _expire(self) -> None:
        for peer in [*self.room.seatless]:
            self.room.seatless[peer] += KEEP_SECONDS if self.is_joined() else 0.0
            if self.room.seatless[peer] > SEATLESS_SECONDS or not self.room.may_stay(peer):
                self.handle_event(self.room.departure_of(peer))

    async def _ask_node(self) -> None:
        absent = [peer for peer in self.room.peers.values() if peer.suspended and self.calls.is_connected(peer.id)]
        del absent[MAX_ABSENT_PEERS:]
        peers = [{"peer": peer.id, "identity": peer.identity, "joinedAt": peer.joined_at} for peer in absent]
        reply = await self.call("keepPeers", {"peers": peers}, KEEP_SECONDS) if peers else {"kept": {}}
        kept = reply["kept"]
        self.calls.set_muted({peer.id: reply.get("muted", ()) for peer in absent})
        self._refused = {peer.id for peer in absent} - kept.keys()
        for peer in [*self.room.seatless]:
            if peer in self._refused:
                self.handle_event(self.room.departure_of(peer, "kicked"))
            else:
                self._mute(peer, kept.get(peer, ()))

    def _mute(self, peer: str, muted: Sequence[str]) -> None:
        """Apply the mutes of a peer without a seat, for whom the node sends no events."""
        if sources := [source for source in muted if source not in self.room.peers[peer].muted]:
            ids = [id for id in self.room.sent_by(peer) if self.room.producers[id].source in sources]
            for id in ids:
                self.handle_event(Event("producerPaused", {"id": id, "peer": peer, "by": "hidden"}))
            self.handle_event(Event("mediaMuted", {"peer": peer, "producers": ids, "by": "hidden", "sources": sources}))
