"""Peer-to-peer calls. Offers, answers and candidates go through the room, media goes directly between the peers.

If both sides send an offer, the peer with the smaller id yields (protocol § 5, sdpOffer). aiortc cannot roll back an offer, so
the yielding side starts with a new peer connection.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

from aiortc import MediaStreamTrack

from palaver.client.errors import MediaEnded, RequestRefused, RequestTimeout, SessionLost
from palaver.client.events import Event
from palaver.client.media_context import MediaContext
from palaver.client.peer_call import PeerCall

TRANSPORT = "p2p"
"""Transport id that both sides use for peer-to-peer calls. Two peers and a transport id identify a connection."""

RESTART_SECONDS = 60.0
"""Timeout of `iceRestart`, which asks a peer to repeat its offer, in seconds. The node allows five such requests a minute, so a
sixth may wait for a minute."""

CallHandler = Callable[[PeerCall], Sequence[MediaStreamTrack]]

_log = logging.getLogger(__name__)


class PeerCalls:
    def __init__(self, media: MediaContext) -> None:
        self.open: dict[str, PeerCall] = {}
        """Open calls by peer id."""
        self.is_suspended = False
        """Whether calls send nothing because of an absence. Includes later calls, which programs make without asking."""
        self._media = media
        self._handler: CallHandler | None = None
        self._generations: dict[str, int] = {}
        """Sequence number of the last SDP offer in an ended call, by peer id. A new call with the peer continues from it."""
        self._event_tasks: dict[str, asyncio.Task[None]] = {}
        client = media.client
        self._remove_listeners = [
            client.on("transportOffer", self._on_offer),
            client.on("transportAnswer", lambda e: self._process_in_order(e, self._apply_answer)),
            client.on("transportIce", lambda e: self._process_in_order(e, self._apply_candidates)),
            client.on("transportRestart", lambda e: self._process_in_order(e, self._repeat_offer)),
            client.on("peerLeft", self._on_peer_left),
            client.on("resumed", self._on_resumed),
            client.on("rejoined", lambda e: self._end_all_calls()),
        ]

    def answer(self, answering: CallHandler | None) -> None:
        """Accept incoming calls from now on. `answering` receives each new call and returns the tracks to send."""
        self._handler = answering

    async def call(self, peer: str, tracks: Sequence[MediaStreamTrack] = ()) -> PeerCall:
        """Call a peer in the room. If the peer calls at the same moment, the two calls become one."""
        if peer not in self._media.client.room.peers:
            raise MediaEnded(f"there is no peer {peer} in the room")
        call = self._new_call(peer)
        call.send(*tracks)
        try:
            await self._send_offer(call)
        except BaseException:
            await self._end_call(call)
            raise
        return call

    def set_suspended(self, is_suspended: bool) -> None:
        """Stop or resume sending in all calls."""
        self.is_suspended = is_suspended
        for call in self.open.values():
            call.set_suspended(self.is_suspended)

    async def close(self) -> None:
        for remove in self._remove_listeners:
            remove()
        tasks = list(self._event_tasks.values())
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)
        await asyncio.gather(*(self._end_call(call) for call in list(self.open.values())))

    # --- internals ---

    def _new_call(self, peer: str) -> PeerCall:
        if peer in self.open:
            raise MediaEnded(f"there is already a call with {peer}")
        self.open[peer] = call = PeerCall(self._media, peer, self._end_call)
        call.on_replaced = self._offer_until_sent
        if self.is_suspended:
            _log.warning("a new call sends no media after an absence, until `resume_sending` is called")
        call.set_suspended(self.is_suspended)
        call.generation = self._generations.pop(peer, 0)
        return call

    async def _end_call(self, call: PeerCall) -> None:
        if self.open.get(call.peer) is call:
            del self.open[call.peer]
            if call.peer in self._media.client.room.peers:
                self._generations[call.peer] = call.generation
        await call.end()

    async def _send_offer(self, call: PeerCall) -> None:
        async with call.lock:
            while not call.ended.is_set():
                sdp = await call.offer()
                try:
                    await self._media.client.call("sdpOffer", transport=TRANSPORT, direction="p2p", to=call.peer, **sdp)
                    return
                except RequestRefused as error:
                    if error.reason == "stale_generation":
                        # The node knows a higher generation, from an earlier call or from the peer's offer.
                        call.generation = error.data["generation"]
                        continue
                    if error.reason != "conflict":
                        raise
                    call.has_yielded = True  # the peer's offer has precedence
                    if not call.has_peer_offered:
                        # The peer's offer preceded this call, which has therefore missed it.
                        self._media.spawn(self._request_offer(call.peer), f"call of {call.peer}")
                    return

    async def _offer_until_sent(self, call: PeerCall) -> None:
        """Offer the connection that replaces a silent one, however long the client has no socket."""
        with suppress(SessionLost):  # the call ends with the session
            while call.pc.remoteDescription is None:
                with suppress(RequestTimeout):
                    return await self._send_offer(call)

    async def _request_offer(self, peer: str) -> None:
        """Ask a peer, with `iceRestart`, to repeat an SDP offer that arrived before this side's call existed."""
        await self._media.client.call("iceRestart", seconds=RESTART_SECONDS, transport=TRANSPORT, to=peer)

    def _on_offer(self, event: Event) -> None:
        call = self.open.get(event["from"])
        if call is not None and event["transport"] == TRANSPORT:
            call.has_peer_offered = True
        self._process_in_order(event, self._apply_offer)

    def _process_in_order(self, event: Event, handle: Callable[[Event], Awaitable[None]]) -> None:
        """Run `handle` for a peer's signaling event, after the handlers of that peer's earlier events have finished."""
        if event["transport"] != TRANSPORT:
            return
        peer = event["from"]
        previous = self._event_tasks.get(peer)

        async def process() -> None:
            if previous is not None:
                await asyncio.wait([previous])
            try:
                await handle(event)
            except Exception as error:
                _log.warning("%s of %s failed: %r", event.name, peer, error)
            finally:
                if self._event_tasks.get(peer) is task:
                    del self._event_tasks[peer]

        task = asyncio.create_task(process(), name=f"{event.name} of {peer}")
        self._event_tasks[peer] = task

    async def _apply_offer(self, event: Event) -> None:
        call = self.open.get(event["from"])
        if call is None:
            if self._handler is None:
                _log.info("no handler is registered for the call of %s", event["from"])
                return
            call = self._new_call(event["from"])
            call.send(*self._handler(call))
        async with call.lock:
            if call.ended.is_set():  # The call ended meanwhile, so the offer starts a new one.
                return await self._apply_offer(event)
            if call.offering and not call.has_yielded and self._media.client.room.you.id > call.peer:
                return  # both sides sent an offer, and the local one has precedence
            answer = await call.answer(event["sdp"], event["generation"])
            await self._media.client.call("sdpAnswer", transport=TRANSPORT, to=call.peer, **answer)

    async def _apply_answer(self, event: Event) -> None:
        call = self.open.get(event["from"])
        if call is not None:
            async with call.lock:
                await call.accept(event["sdp"], event["generation"])

    async def _apply_candidates(self, event: Event) -> None:
        call = self.open.get(event["from"])
        if call is not None:
            await call.trickle(event.get("candidates", []))

    async def _repeat_offer(self, event: Event) -> None:
        """Repeat the local offer for a peer that called at the same time and has missed it."""
        call = self.open.get(event["from"])
        if call is not None and call.offering:
            await self._send_offer(call)

    def _on_resumed(self, event: Event) -> None:
        for call in self.open.values():
            self._media.spawn(self._reconnect_if_dead(call), f"check of the call with {call.peer}")

    async def _reconnect_if_dead(self, call: PeerCall) -> None:
        """Replace a call's connection and offer again, if the connection fails its check after the session has resumed."""
        if not await call.is_alive():
            async with call.lock:
                await call.replace_connection()
            await self._offer_until_sent(call)

    def _on_peer_left(self, event: Event) -> None:
        self._generations.pop(event["peer"], None)
        call = self.open.get(event["peer"])
        if call is not None:
            self._media.spawn(self._end_call(call), f"end of the call with {call.peer}")

    def _end_all_calls(self) -> None:
        self._generations.clear()
        for call in list(self.open.values()):
            self._media.spawn(self._end_call(call), f"end of the call with {call.peer}")
