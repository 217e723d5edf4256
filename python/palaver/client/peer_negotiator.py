"""Signaling of one peer-to-peer call: offers with their deadlines, answers, refusals, and the repair of its connection.

One task takes all steps, and derives the next one from the state of the call, so a failed step cannot block later ones:

| state of the call | step |
|---|---|
| an event of the peer is queued | handle the event |
| the peer has closed the connection, and no offer is open | end the call |
| the connection has been silent, or its SCTP association has ended | offer a new connection |
| connected, and a track or the channels have no section | offer further sections |
| the peer has closed the connection, and an offer is open at the deadline | end the call |
| an offer is open at its deadline | repeat the offer with the next generation |
| negotiated, and not connected at the deadline | offer a new connection |

If both sides send an offer, the peer with the smaller id yields (protocol § 5, sdpOffer). A peer that cannot apply an offer,
such as a page that has to yield, closes its connection and answers with a new one. Its DTLS alert takes the direct path, and
can overtake the answer. While an offer is open, the alert therefore does not prove a hang-up.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from palaver.client.errors import ClientError, MediaEnded, RequestRefused, RequestTimeout, SessionLost
from palaver.client.events import Event
from palaver.client.media_context import MediaContext
from palaver.client.offer_inbox import TRANSPORT
from palaver.client.peer_call import PeerCall
from palaver.protocol.sdp import SdpError

ANSWER_SECONDS = 5.0
"""Time after which an unanswered offer is repeated for the first time, in seconds."""
CONNECT_SECONDS = 15.0
"""Time after an offer and its answer after which a connection that does not work is replaced for the first time, in seconds."""
MAX_DEADLINE_SECONDS = 60.0
"""Limit of both times, which double with each attempt, in seconds."""
ANSWERER_DELAY_SECONDS = 5.0
"""Extra time before the answerer replaces a connection, in seconds, so that the offerer can do so first."""
REPLACEMENT_SECONDS = 10.0
"""Time for the answer of a peer that has closed the connection during an offer, in seconds. Without one, the peer has hung up."""
RESUMED_CONNECT_SECONDS = 1.0
"""Time after a resume in which a connection can still succeed before it is replaced, in seconds."""
RESTART_SECONDS = 60.0
"""Timeout of `iceRestart`, which asks a peer to repeat its offer, in seconds. The node allows five such requests a minute, so a
sixth may wait for a minute."""
MAX_REJECTION_CHARACTERS = 500
"""Maximum length of the message of `sdpReject`."""
_OVERTAKEN = ("stale_generation", "wrong_state", "not_found")
"""Reasons with which the node refuses a description after a newer offer, or after the peer has left."""

_log = logging.getLogger(__name__)


class PeerNegotiator:
    """Signaling of one call. The owner runs `run` as a task, and passes the peer's events to `put`."""

    def __init__(self, media: MediaContext, call: PeerCall) -> None:
        self.call = call
        self._media = media
        self._client = media.client
        self._events = deque[Event]()
        self._changed = asyncio.Event()
        self._first_offer: asyncio.Future[None] | None = None
        """Outcome of the offer for which `call_peer` waits."""
        self._is_delivered = False
        """Whether the node has accepted the open local offer."""
        self._is_offerer = False
        self._has_peer_negotiated = False
        """Whether the peer has ever sent a description, and so is known to make calls."""
        self._repeats = 0
        """Number of deadlines that the open offer has passed."""
        self._failures = 0
        """Number of connections in a row that have not connected."""
        self._deadline: float | None = None
        """Time of the event loop at which the current wait for an answer or a connection ends."""
        self._awaits_replacement = False
        """Whether the deadline is that of a peer which has closed the connection during an offer."""
        self._handlers: dict[str, Callable[[Event], Awaitable[None]]] = {
            "call": lambda event: self._offer(),
            "resumed": self._on_resumed,
            "transportOffer": self._on_offer,
            "transportAnswer": self._on_answer,
            "transportIce": lambda event: call.trickle(event.get("candidates", [])),
            "transportRestart": self._on_restart,
            "transportRejected": self._on_rejected,
        }
        call.on_change = self.wake

    def put(self, event: Event) -> None:
        self._events.append(event)
        self.wake()

    def wake(self) -> None:
        """Make the task look at the state again, after a change of the call, the session or the peer."""
        self._changed.set()

    def start_call(self) -> None:
        self.put(Event("call", {}))

    def continue_with(self, peer: str) -> None:
        """Keep the call after either side has got a new session, in which the other participant is `peer`."""
        self.call.peer, self.call.has_outlasted_session = peer, True
        self._is_delivered, self._repeats, self._deadline = False, 0, None
        self.wake()

    async def wait_for_first_offer(self) -> None:
        """Wait until the node has the offer of `start_call`, or one of the peer that wins. Raise ClientError."""
        self._first_offer = asyncio.get_running_loop().create_future()
        await self._first_offer

    async def run(self) -> None:
        try:
            while not self.call.ended.is_set():
                try:
                    await self._take_step()
                except Exception as error:
                    await self._recover(error)
        finally:
            self._settle_first_offer(MediaEnded(f"the call with {self.call.peer} is closed"))

    async def _take_step(self) -> None:
        call = self.call
        if call.state == "connected":
            self._failures = 0
        if self._events:
            event = self._events.popleft()
            if event.name == "transportOffer" or event.get("transport", call.transport) == call.transport:
                await self._handlers[event.name](event)
        elif call.is_hung_up and not call.awaits_replacement:
            await call.close()
        elif call.has_expired or call.has_lost_data:
            await self._offer_new_connection()
        elif call.lacks_section:
            await self._offer()
        elif await self._wait_for_deadline():
            await self._on_deadline()

    async def _recover(self, error: Exception) -> None:
        """Report an unforeseen error of a step, and offer a new connection after a pause unless the present one works."""
        if self.call.ended.is_set():
            return
        if self.call.is_hung_up:  # the error is only a consequence
            return await self.call.close()
        if self.call.is_closing:  # the next step replaces the connection or ends the call
            return await asyncio.sleep(0)
        _log.warning("the negotiation with %s failed", self.call.peer, exc_info=error)
        self.call.report_problem(f"the negotiation failed: {_describe(error)}")
        self._settle_first_offer(error)
        await self.call.abandon_offer()
        await asyncio.sleep(ANSWER_SECONDS)
        if not self.call.is_negotiated:
            self.start_call()

    # --- deadlines ---

    async def _wait_for_deadline(self) -> bool:
        """Wait for a change, or for the deadline of an offer or a connection. Return whether the deadline has passed."""
        seconds, peer = self._allowed_seconds, self._client.room.peers.get(self.call.peer)
        if self._awaits_replacement != self.call.awaits_replacement:
            self._awaits_replacement, self._deadline = self.call.awaits_replacement, None
        if seconds is None or self._client.state != "joined" or peer is None or peer.suspended:
            self._deadline = None
        elif self._deadline is None:
            self._deadline = asyncio.get_running_loop().time() + seconds
        self._changed.clear()
        try:
            async with asyncio.timeout_at(self._deadline):
                await self._changed.wait()
        except TimeoutError:
            return not self._changed.is_set()
        return False

    @property
    def _allowed_seconds(self) -> float | None:
        """Time for the answer or the connection that the call waits for, in seconds. None if it waits for neither."""
        if self.call.awaits_replacement:
            return REPLACEMENT_SECONDS
        if self.call.offering:
            return _doubled(ANSWER_SECONDS, self._repeats)
        if self.call.is_negotiated and self.call.state != "connected":
            return _doubled(CONNECT_SECONDS, self._failures) + (0 if self._is_offerer else ANSWERER_DELAY_SECONDS)
        return None

    async def _on_deadline(self) -> None:
        call = self.call
        if call.awaits_replacement:
            return await call.close()
        if not call.offering:
            self._failures += 1
            call.report_problem("no media connection: a firewall or NAT may be in the way, here or at the peer")
            return await self._offer_new_connection()
        if self._repeats and self._is_delivered and self._makes_calls:
            call.report_problem("the peer does not answer the offer")
        self._repeats += 1
        if call.is_negotiated and call.state != "connected":
            await call.replace_connection()
        await self._offer()

    @property
    def _makes_calls(self) -> bool:
        """Whether the peer is known to make calls, unlike a chat bot."""
        room = self._client.room
        labels = {room.producers[id].label for id in room.sent_by(self.call.peer)}
        return self._has_peer_negotiated or TRANSPORT in labels

    async def _on_resumed(self, event: Event) -> None:
        """Repeat an open offer and replace a connection that does not work, because a snapshot has no descriptions."""
        call = self.call
        if call.is_negotiated and call.state != "connected":
            await asyncio.sleep(RESUMED_CONNECT_SECONDS)
        works = await call.is_alive() and (call.state == "connected" or not call.is_negotiated)
        if self._has_queued_offer:
            return
        if not (works or call.is_hung_up):
            await self._offer_new_connection()
        elif call.offering:
            await self._offer()

    # --- local offers ---

    async def _offer_new_connection(self) -> None:
        await self.call.replace_connection()
        await self._offer()

    async def _offer(self) -> None:
        """Send a new offer, or the open one again. After a failure, the offer stays open until its deadline."""
        self._is_offerer, self._is_delivered, self._deadline = True, False, None
        try:
            await self._deliver_offer()
        except ClientError as error:
            if not self._settle_first_offer(error) and not _is_overtaken(error):
                self.call.report_problem(f"the offer was not delivered: {error}")
        self._settle_first_offer(None)

    async def _deliver_offer(self) -> None:
        while not (self._is_delivered or self.call.ended.is_set()):
            offer = await self.call.offer()
            try:
                await self._request("sdpOffer", direction="p2p", **offer)
                self._is_delivered = True
            except RequestRefused as error:
                if error.reason == "stale_generation":  # the node knows one of an earlier call, or of the peer's offer
                    self.call.generation = error.data["generation"]
                    continue
                if error.reason != "conflict":
                    raise
                if not self._has_queued_offer:
                    self._media.spawn(self._request_offer(), f"request for the offer of {self.call.peer}")
                return

    async def _request_offer(self) -> None:
        """Ask the peer to repeat its offer, which has precedence and which this side has missed."""
        with suppress(ClientError):  # the next deadline asks again
            await self._request("iceRestart", seconds=RESTART_SECONDS)

    def _settle_first_offer(self, error: Exception | None) -> bool:
        """Pass an outcome to `wait_for_first_offer`, and return whether anybody was waiting."""
        outcome, self._first_offer = self._first_offer, None
        if outcome is None or outcome.done():
            return False
        if error is None:
            outcome.set_result(None)
        else:
            outcome.set_exception(error)
        return True

    async def _on_restart(self, event: Event) -> None:
        """Offer again for a peer that has missed an offer or an answer. On a negotiated connection, the peer offers itself."""
        if (self.call.offering or not self.call.is_negotiated) and not self._has_queued_offer:
            await self._offer()

    async def _on_answer(self, event: Event) -> None:
        call = self.call
        self._has_peer_negotiated = True
        if not call.offering or event["generation"] != call.generation:
            return
        self._repeats, self._deadline = 0, None
        was_negotiated = call.is_negotiated
        try:
            await call.accept(event["sdp"], event["generation"])
        except Exception as error:  # aiortc raises any type
            await self._reject(event, f"the answer cannot be used: {_describe(error)}")
            await call.abandon_offer()
        if was_negotiated and not call.is_negotiated:
            await self._offer()

    async def _on_rejected(self, event: Event) -> None:
        call = self.call
        self._has_peer_negotiated = True
        if event["generation"] == call.generation:
            self._repeats, self._deadline = 0, None
            call.report_problem(f"the peer has refused the negotiation: {event['message']}", is_refusal=True)
            await call.abandon_offer()

    # --- offers of the peer ---

    @property
    def _has_queued_offer(self) -> bool:
        return any(e.name == "transportOffer" and e["transport"] == self.call.transport for e in self._events)

    @property
    def _has_precedence(self) -> bool:
        return self._client.room.you.id > self.call.peer

    async def _on_offer(self, event: Event) -> None:
        call, generation = self.call, event["generation"]
        self._has_peer_negotiated = True
        if event["transport"] != call.transport:
            if call.is_negotiated and call.state in ("connecting", "connected"):
                cause = f"there is already a connection with the transport id {call.transport}"
                return await self._reject(event, cause)
            call.transport, call.generation = event["transport"], generation
            await call.replace_connection()
        elif call.offering and self._is_delivered and generation <= call.generation and self._has_precedence:
            return
        await self._answer(event)

    async def _answer(self, event: Event) -> None:
        call = self.call
        was_negotiated = call.is_negotiated
        try:
            answer = await call.answer(event["sdp"], event["generation"])
        except Exception as error:  # aiortc raises any type
            await self._reject(event, f"the offer cannot be used: {_describe(error)}")
            if await call.repair_connection() and was_negotiated:
                await self._offer()
            return
        self._is_offerer, self._repeats, self._deadline = False, 0, None
        try:
            await self._request("sdpAnswer", **answer)
        except RequestTimeout as error:  # a rejection would close an offer that the peer is going to repeat
            call.report_problem(f"the answer was not delivered: {error}")
        except ClientError as error:
            if not _is_overtaken(error):
                await self._reject(event, f"the answer was not delivered: {error}")

    async def _reject(self, event: Event, cause: str) -> None:
        if not self.call.ended.is_set():
            self.call.report_problem(cause, is_refusal=event["transport"] == self.call.transport)
            await send_rejection(self._media, event, cause)

    async def _request(self, method: str, **params: Any) -> None:
        await self._client.call(method, transport=self.call.transport, to=self.call.peer, **params)


async def send_rejection(media: MediaContext, event: Event, cause: str) -> None:
    """Tell the sender of an offer or answer why it is refused."""
    with suppress(ClientError):  # the peer has left or offered again, or the node is of release 0.8
        await media.client.call(
            "sdpReject",
            transport=event["transport"],
            to=event["from"],
            generation=event["generation"],
            message=cause[:MAX_REJECTION_CHARACTERS],
        )


def _is_overtaken(error: ClientError) -> bool:
    """Return whether a request has failed only because a newer offer, a leave or a new session has made it pointless."""
    return isinstance(error, SessionLost) or (isinstance(error, RequestRefused) and error.reason in _OVERTAKEN)


def _doubled(seconds: float, times: int) -> float:
    return min(seconds * (1 << min(times, 16)), MAX_DEADLINE_SECONDS)


def _describe(error: Exception) -> str:
    if isinstance(error, SdpError):
        return str(error) if error.line is None else f"line {error.line}: {error}"
    return repr(error)
