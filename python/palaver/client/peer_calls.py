"""Peer-to-peer calls of a client. Offers, answers and candidates go through the room, media goes directly between the peers."""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence

from aiortc import MediaStreamTrack

from palaver.client.channels import Channels
from palaver.client.errors import MediaEnded
from palaver.client.events import Event
from palaver.client.media_context import MediaContext
from palaver.client.offer_inbox import TRANSPORT as TRANSPORT
from palaver.client.offer_inbox import OfferInbox
from palaver.client.peer_call import PeerCall
from palaver.client.peer_negotiator import PeerNegotiator, send_rejection

CallHandler = Callable[[PeerCall], Sequence[MediaStreamTrack]]

_log = logging.getLogger(__name__)


class PeerCalls:
    """Open calls, one for each peer. Starts and ends them, and passes each signaling event to its call's negotiator."""

    def __init__(self, media: MediaContext) -> None:
        self.is_suspended = False
        """Whether calls send nothing because of an absence. Includes later calls, which programs make without asking."""
        self._media = media
        self._handler: CallHandler | None = None
        self._negotiators: dict[str, PeerNegotiator] = {}
        """Negotiators of the open calls, by peer id."""
        self._tasks: dict[PeerCall, asyncio.Task[None]] = {}
        """Task of each call's negotiator, until the call has ended completely."""
        self._ended: dict[str, tuple[str, int]] = {}
        """Transport id and last generation of an ended call, by peer id. A new call with the peer continues from them."""
        self._waiting_offers: dict[str, list[Event]] = {}
        self._unanswered: set[PeerCall] = set()
        """Calls that exist only for the channels, and that the next handler therefore gets."""
        self._automatic: set[PeerCall] = set()
        """Calls that were opened while there was a channel. A program cannot foresee these, so `start` takes them over."""
        self._is_closed = False
        self.channels = Channels(media, self._connect)
        client = media.client
        self._remove_listeners = [
            *(client.on(name, self._pass_on) for name in ("transportAnswer", "transportIce", "transportRejected")),
            *(client.on(name, self._wake_all) for name in ("reconnecting", "peerSuspended", "peerResumed")),
            client.on("transportRestart", self._on_restart),
            client.on("peerLeft", lambda event: self._follow_identity(event["peer"], event.get("reason", "left"))),
            client.on("resumed", self._on_resumed),
            client.on("rejoined", self._on_rejoined),
        ]

    @property
    def open(self) -> dict[str, PeerCall]:
        """Open calls by peer id."""
        return {peer: negotiator.call for peer, negotiator in self._negotiators.items()}

    def use_inbox(self, inbox: OfferInbox) -> None:
        """Take the peers' offers from the client's inbox. For Client only."""
        self._waiting_offers, inbox.on_offer = inbox.events, self._take_offer

    def answer(self, answering: CallHandler | None) -> None:
        """Accept incoming calls, including those that wait. `answering` receives each new call and returns the tracks to send."""
        self._handler = answering
        for peer in self._waiting_offers:
            asyncio.get_running_loop().call_soon(self._take_offer, peer)
        for call in self._unanswered:
            asyncio.get_running_loop().call_soon(self._hand_over, call)

    async def call(self, peer: str, tracks: Sequence[MediaStreamTrack] = ()) -> PeerCall:
        """Call a peer in the room. If the peer calls at the same moment, the two calls become one."""
        earlier = self.open.get(peer)
        if (call := self.start(peer, tracks)) is earlier:
            return call
        try:
            await self._negotiators[peer].wait_for_first_offer()
        except BaseException:
            await self._end_call(call)
            raise
        return call

    def start(self, peer: str, tracks: Sequence[MediaStreamTrack] = ()) -> PeerCall:
        """Call a peer without waiting. Unlike with `call`, an offer that the node refuses is a `problem`, and is repeated."""
        if self._is_closed or peer not in self._media.client.room.peers:
            raise MediaEnded(f"there is no peer {peer} in the room")
        if (earlier := self._negotiators.get(peer)) is not None:
            if earlier.call in self._automatic and earlier.call.state != "closed":
                return self._take_over(earlier.call, tracks)
            # A program may call everybody again after a new session, without looking for calls that have continued.
            if earlier.call.state not in ("failed", "closed") and not earlier.call.has_outlasted_session:
                raise MediaEnded(f"there is already a call with {peer}")
            self._end_soon(earlier.call)
        negotiator = self._open_call(peer)
        self._take_over(negotiator.call, tracks)
        negotiator.start_call()
        self._take_offer(peer)  # after the own offer, whose reply shows whether the peer's is still open
        return negotiator.call

    def is_connected(self, peer: str) -> bool:
        return peer in self._negotiators and self._negotiators[peer].call.is_working

    def set_muted(self, sources: Mapping[str, Sequence[str]]) -> None:
        """Stop sending these sources, by peer id, and resume all others. Receivers enforce mutes, but an absent one cannot."""
        for peer, call in self.open.items():
            call.set_muted(sources.get(peer, ()))

    def set_suspended(self, is_suspended: bool) -> None:
        """Stop or resume sending in all calls."""
        self.is_suspended = is_suspended
        for call in self.open.values():
            call.set_suspended(self.is_suspended)

    async def close(self) -> None:
        self._is_closed = True
        self.channels.close()
        for remove in self._remove_listeners:
            remove()
        tasks = set(self._tasks.values())
        await asyncio.gather(*map(self._end_call, list(self._tasks)))
        if tasks:
            await asyncio.wait(tasks)

    # --- start and end of a call ---

    def _open_call(self, peer: str) -> PeerNegotiator:
        call = PeerCall(self._media, peer, self._end_call)
        call.identity = self._media.client.room.peers[peer].identity
        if self.is_suspended:
            _log.warning("a new call sends no media after an absence, until `resume_sending` is called")
        call.set_suspended(self.is_suspended)
        call.transport, call.generation = self._ended.pop(peer, (TRANSPORT, 0))
        self._negotiators[peer] = negotiator = PeerNegotiator(self._media, call)
        self._tasks[call] = asyncio.create_task(negotiator.run(), name=f"negotiation with {peer}")
        self.channels.add_call(call)
        if self.channels.open:
            self._automatic.add(call)
        return negotiator

    def _take_over(self, call: PeerCall, tracks: Sequence[MediaStreamTrack]) -> PeerCall:
        """Make a call one that the program has started."""
        self._automatic.discard(call)
        self._unanswered.discard(call)
        call.expects_media = True
        call.send(*(track for track in tracks if not call.is_sending(track)))
        return call

    def _connect(self, peer: str) -> None:
        """Answer or call a peer for the channels, unless there is a call."""
        if peer in self._waiting_offers:
            self._take_offer(peer)
        elif peer not in self._negotiators and (negotiator := self._accept_call(peer)) is not None:
            negotiator.start_call()

    def _accept_call(self, peer: str) -> PeerNegotiator | None:
        """Open a call with the tracks of the program's handler. Return None if neither a handler nor a channel wants it."""
        if not (self._handler or self.channels.open) or self._is_closed or peer not in self._media.client.room.peers:
            return None
        call = self._open_call(peer).call
        self._unanswered.add(call)
        self._hand_over(call)
        return self._negotiators.get(peer)

    def _hand_over(self, call: PeerCall) -> None:
        """Pass a call to the handler, if there is one. If the handler fails, refuse the call unless a channel needs it."""
        if self._handler is None or call not in self._unanswered:
            return
        self._unanswered.remove(call)
        try:
            call.send(*self._handler(call))
        except Exception as error:
            _log.exception("the handler of calls failed")
            cause = f"the program that answers calls has failed with {type(error).__name__}"
            call.report_problem(cause, is_refusal=not self.channels.open)
            if not self.channels.open:
                self._end_soon(call)
                for offer in self._waiting_offers.pop(call.peer, [])[:1]:
                    self._media.spawn(send_rejection(self._media, offer, cause), f"refusal of the call of {call.peer}")

    def _remove(self, call: PeerCall, reason: str = "closed") -> None:
        self._automatic.discard(call)
        self._unanswered.discard(call)
        if (negotiator := self._negotiators.get(call.peer)) is not None and negotiator.call is call:
            del self._negotiators[call.peer]
            if call.peer in self._media.client.room.peers:
                self._ended[call.peer] = call.transport, call.generation
            self.channels.remove_call(call, reason)

    def _end_soon(self, call: PeerCall) -> None:
        """End a call in the background. A new call with its peer can start at once."""
        self._remove(call)
        self._media.spawn(self._end_call(call), f"end of the call with {call.peer}")

    async def _end_call(self, call: PeerCall) -> None:
        self._remove(call)
        try:
            await call.end()
        finally:  # only now, because a cancellation during the gathering of candidates would leak sockets
            task = self._tasks.pop(call, None)
            if task is not None and task is not asyncio.current_task():
                task.cancel()

    def _follow_identity(self, peer: str, reason: str = "unreachable") -> None:
        """Continue a working call with the current session of its peer's identity, and end any other call."""
        if (negotiator := self._negotiators.get(peer)) is not None:
            call, peers = negotiator.call, self._media.client.room.peers.values()
            current = next((other.id for other in peers if other.identity == call.identity), None)
            if current is not None and call.is_working:
                self._negotiators[current] = self._negotiators.pop(peer)
                negotiator.continue_with(current)
            else:
                self._remove(call, reason)
                self._end_soon(call)
        self._ended.pop(peer, None)

    # --- events ---

    def _take_offer(self, peer: str) -> None:
        if peer in self._waiting_offers and (negotiator := self._negotiators.get(peer) or self._accept_call(peer)):
            for event in self._waiting_offers.pop(peer, ()):
                negotiator.put(event)

    def _pass_on(self, event: Event) -> None:
        if (negotiator := self._negotiators.get(event.get("from", ""))) is not None:
            negotiator.put(event)

    def _on_restart(self, event: Event) -> None:
        """Pass on a request for an offer. Without a call, the open offer of an ended one keeps the peer from calling."""
        ended = self._ended.get(event["from"])
        if ended is not None and ended[0] == event["transport"] and event.get("reason") != "lost":
            self._accept_call(event["from"])
        self._pass_on(event)

    def _wake_all(self, event: Event) -> None:
        for negotiator in self._negotiators.values():
            negotiator.wake()

    def _on_resumed(self, event: Event) -> None:
        for negotiator in self._negotiators.values():
            negotiator.put(event)

    def _on_rejoined(self, event: Event) -> None:
        for peer in [*self._negotiators, *self._ended]:
            self._follow_identity(peer)
        for peer in self._negotiators.keys() - self._media.client.room.seatless.keys():
            self._negotiators[
                peer
            ].start_call()  # tells the node of the connection, and applies the new session's grants
