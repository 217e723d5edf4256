"""Client API: connection, room, requests, events and media of one participant."""

from __future__ import annotations  # `inspect.signature` would evaluate the names that only mypy imports

import asyncio
import contextlib
import random
from collections.abc import Callable, Generator, Mapping, Sequence
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING, Any, Literal

from palaver.client.absence import Reason, watch_absences
from palaver.client.channel import MAX_MESSAGE_BYTES, Channel
from palaver.client.codec import Encoding, new_id
from palaver.client.credentials import Token
from palaver.client.errors import ClientError, TokenUnavailable
from palaver.client.events import Event, EventStream
from palaver.client.offer_inbox import OfferInbox
from palaver.client.peer_requests import MethodHandler
from palaver.client.pending_requests import TraceParent
from palaver.client.room import Room
from palaver.client.session import Session, State, Tls

if TYPE_CHECKING:
    from aiortc import MediaStreamTrack, RTCPeerConnection

    from palaver.client.media import MediaController
    from palaver.client.peer_call import PeerCall
    from palaver.client.publication import Publication
    from palaver.client.subscription import Subscription


class Client:
    """Participant in one room, created by `connect`. Leaves the room at the end of its `async with` block.

    `token` may be a function, which is called first, and again when its token is refused or about to expire. `addresses` are
    the local addresses for media (see `palaver.rtc.peer_connection`). With `reconnect=False`, a lost socket ends the session.
    `timeout` applies to every request, in seconds, and fourfold to those that set up media. `traceparent` returns the W3C trace
    context of a request.

    With `decode=False`, the tracks of subscriptions return encoded `av.Packet`s whose `opaque` is the codec's name.
    """

    def __init__(
        self,
        url: str,
        token: Token = "",
        *,
        encoding: Encoding = "json",
        reconnect: bool = True,
        timeout: float = 15.0,
        addresses: Sequence[str] = (),
        tls: Tls | None = None,
        headers: dict[str, str] | None = None,
        chance: random.Random | None = None,
        traceparent: TraceParent | None = None,
        decode: bool = True,
    ) -> None:
        self.addresses = tuple(addresses)
        self.decode = decode
        self.uses_ice_servers = True
        """Whether media connections use the room's STUN and TURN servers. Each unreachable one delays them by seconds."""
        self._media: MediaController | None = None
        self._absence: Reason | None = None
        """Reason of the last absence, until `resume_sending`."""
        self._session = Session(
            url,
            token,
            encoding=encoding,
            reconnect=reconnect,
            timeout=timeout,
            tls=tls,
            headers=headers,
            chance=chance or random.Random(),
            traceparent=traceparent,
        )
        self._offer_inbox = OfferInbox(self._session)

    @property
    def url(self) -> str:
        """URL of the current node: the one passed to `connect`, or that of a node to which the client was redirected."""
        return self._session.url

    # --- lifecycle ---

    async def __aenter__(self) -> Client:
        with contextlib.suppress(TokenUnavailable):  # `join` tries again, and may wait
            await self._session.open()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.leave()

    def __await__(self) -> Generator[Any, None, Client]:
        """Connect without `async with`. The caller must then call `leave`. Raise ConnectionLost."""
        return self.__aenter__().__await__()

    @property
    def state(self) -> State:
        session = self._session
        return "waiting" if session.is_waiting and session.state in ("new", "open") else session.state

    @property
    def rtt_seconds(self) -> float | None:
        """Round-trip time of the last heartbeat, in seconds."""
        return self._session.rtt_seconds

    async def authenticate(self) -> dict[str, Any]:
        """Authenticate without joining, for requests that need no room. `join` authenticates by itself."""
        await self._session.open()
        return await self._session.authenticate(await self._session.token() or None)

    async def join(
        self,
        room: str,
        *,
        name: str | None = None,
        attributes: Mapping[str, str] | None = None,
        subscribe: Literal["auto", "none"] | None = None,
        on_duplicate: Literal["replace", "reject"] | None = None,
        call: Literal["node", "p2p"] | None = None,
        wait: bool = False,
        anonymous: bool = False,
    ) -> Room:
        """Join a room and return its state, which is then kept up to date.

        Raise RequestRefused, ConnectionLost or TokenUnavailable. `call` is the kind of call if this client creates the room.
        `Room.call` is the actual kind. With `wait`, repeat the join in the state `waiting` while a moderator has to admit the
        client, the room is not open yet, the node is busy or does not answer, or the token function fails. With `anonymous`, a
        client without a token joins anonymously, which the node's `anonymous.origins` must allow.
        """
        if self.state not in ("new", "open"):
            raise ClientError(f"this client is {self.state}; a client can only join once: create a new client")
        if anonymous:
            self._session.allow_anonymous()
        self._session.join_params = {
            "room": room,
            "name": name,
            "attributes": attributes,
            "subscribe": subscribe,
            "onDuplicate": on_duplicate,
            "call": call,
        }
        try:
            await self._session.enter(wait=wait)
        finally:
            self._session.is_waiting = False
        self._start_media_watches()
        return self.room

    async def wait_for_absence(self) -> Literal["away", "strangers"] | None:
        """Return the reason of the next event `absence`, or None once the client has closed."""
        if self._session.room is None:
            raise ClientError("join a room first")
        self._watch_absences()
        reason: asyncio.Future[Reason] = asyncio.get_running_loop().create_future()
        remove = self.on("absence", lambda event: None if reason.done() else reason.set_result(event["reason"]))
        ended: asyncio.Future[Any] = asyncio.ensure_future(self._session.ended.wait())
        try:
            await asyncio.wait([reason, ended], return_when=asyncio.FIRST_COMPLETED)
        finally:
            remove()
            ended.cancel()
        return reason.result() if reason.done() else None

    def _watch_absences(self) -> None:
        """Start the watch once the client has joined. A client without media does not need its timer."""
        if (room := self._session.room) is not None:
            self._session.start_once("absences", partial(watch_absences, self._session, room, self._on_absence))

    def _on_absence(self, reason: Reason) -> None:
        self._absence = reason
        if self._media is not None:
            self._media.suspend_sending(reason)
        self.emit(Event("absence", {"reason": reason}))

    async def leave(self, *, keeps_seat: bool = False) -> None:
        """Leave the room, end all media and disconnect. Never raise because of the network.

        Channels get up to 11 s for acknowledgements in both directions, and calls that wait for their turn up to 2 s.
        With `keeps_seat`, only disconnect. The participant then stays in the room for the grace period, so that another client
        with the same identity can take over.
        """
        if self._media is not None:
            await self._media.calls.channels.drain()
            await self._media.close()
        await self._session.drain(2.0)
        # Also during a join, because the node may have added the participant already.
        if self._session.join_params and self.state != "closed" and not keeps_seat:
            with contextlib.suppress(ClientError):
                await self._session.call_now("leave", {}, seconds=2.0)
        self._session.end(None)
        await self._session.closed()

    # --- events ---

    @property
    def room(self) -> Room:
        if self._session.room is None:
            raise ClientError("join a room first")
        return self._session.room

    def events(self) -> EventStream:
        """Return an iterator over all events since `join`, in order and without gaps. The iteration ends when the client leaves.

        Raise ConnectionLost or RequestRefused if the session ends otherwise. All iterators share one queue, so each event is
        returned once. Use `on` to receive events in several places.
        """
        return self._session.events

    def on(self, name: str, listener: Callable[[Event], None]) -> Callable[[], None]:
        """Call `listener` immediately for each event with this name. Return a function that removes the listener."""
        key = object()
        listeners = self._session.listeners.setdefault(name, {})
        listeners[key] = listener
        return lambda: listeners.pop(key, None) and None

    def emit(self, event: Event) -> None:
        """Deliver a local event to the listeners and to `events`. For MediaController only."""
        self._session.emit(event)

    # --- requests ---

    async def call(
        self, method: str, params: Mapping[str, Any] | None = None, /, *, seconds: float | None = None, **named: Any
    ) -> dict[str, Any]:
        """Send a request and return its result. Params are given by name or as a dict, which can also have the key `seconds`.

        `seconds` is the timeout. Params that are None are omitted, except for an application's methods (`app.…`). While the
        client reconnects, the request waits; after a resume it is sent again, which is safe for all built-in methods (pass an
        `id` when creating something). Messages, attributes, moderation and `app.` methods take effect in the order of their
        calls. Raise RequestRefused, RequestTimeout, SessionLost or ConnectionLost, and TypeError for a value that is not JSON.
        """
        return await self._session.call(method, named if params is None else {**params, **named}, seconds)

    async def say(
        self,
        data: Any,
        *,
        topic: str = "chat",
        to: Sequence[str] | Literal["moderators"] | None = None,
        keep: bool = False,
        lossy: bool = False,
    ) -> str:
        """Send text or other JSON to everybody or to some peers, and return the message's id.

        The recipients get an event `message`. With `keep`, later participants get the message when they join. A `lossy` message
        uses a data channel to the media node if there is one, and may get lost.

        Raise RequestRefused, for example if nobody in `to` is in the room, and TypeError for data that are not JSON.
        """
        if isinstance(to, str) and to != "moderators":
            raise TypeError('say: `to` takes a list of peer ids, or "moderators"')
        id = new_id()
        if lossy and not keep and self.room.can_send_message(to):
            params = {"topic": topic, "data": data, "lossy": True, "id": id}
            if self._session.unreliable_channel.send(params if to is None else params | {"to": to}):
                return id
        result = await self.call(
            "sendMessage",
            topic=topic,
            data=data,
            to=to,
            keep=keep or None,
            lossy=lossy or None,
            id=None if lossy else id,  # With an id, a repeated request is delivered once.
        )
        return str(result["id"])

    async def ask(self, peer: str, method: str, params: Any = None, *, seconds: float = 10.0) -> Any:
        """Call a method of another participant and return the answer.

        The method is executed at most once, even if connections fail. Raise PeerRefused, RequestTimeout,
        RequestRefused, SessionLost or ConnectionLost.
        """
        return await self._session.peer_requests.ask(self.room, peer, method, params, seconds)

    def answer(self, method: str, answering: MethodHandler) -> Callable[[], None]:
        """Provide a method that other participants can call with `ask`. Return a function that removes the method.

        `answering` receives the params and the calling peer, and returns any JSON. Async functions are possible, and
        PeerRefused refuses the request.
        """
        methods = self._session.peer_requests.handlers
        methods[method] = answering
        return lambda: methods.pop(method, None) and None

    # --- media ---

    @property
    def media(self) -> MediaController:
        """Media connections, including peer-to-peer calls. The first use imports aiortc."""
        if self._media is None:
            from palaver.client.media import MediaController

            self._media = MediaController(self)
            self._media.calls.use_inbox(self._offer_inbox)
            if self._absence is not None:
                self._media.suspend_sending(self._absence)
            self._start_media_watches()
        return self._media

    def _start_media_watches(self) -> None:
        if self._media is not None and self._session.room is not None:
            self._watch_absences()
            self._session.keep_peers(self._session.room, self._media.calls)
            self._session.start_once("calls", partial(self._hang_up_at_end, self._media))

    async def _hang_up_at_end(self, media: MediaController) -> None:
        """End the calls with the session. Peers who cannot hear of its end from a node notice it only by this."""
        try:
            await self._session.ended.wait()
        finally:  # the end of the session cancels this task
            await media.calls.close()

    def open_data_channel(self, pc: RTCPeerConnection) -> None:
        """Create the data channel for lossy messages on a new connection to the media node. For MediaController only."""
        self._session.unreliable_channel.open(pc)

    async def publish(
        self, track: MediaStreamTrack, *, source: str | None = None, label: str | None = None, paused: bool = False
    ) -> Publication:
        """Send a track to the room through the media node.

        `source` is camera, microphone, screen or screenAudio. The default is camera or microphone, depending on the
        track's kind. After an absence, the publication is paused until `resume_sending`.
        """
        return await self.media.publish(track, source=source, label=label, paused=paused)

    def resume_sending(self) -> None:
        """Send again what the client has stopped sending at the event `absence`: publications and peer-to-peer calls.

        Ask the owner of a camera or microphone first. A program that plays a file can call this in its listener of the event.
        """
        self._absence = None
        if self._media is not None:
            self._media.resume_sending()

    async def subscribe(self, producer: str, *, paused: bool = False) -> Subscription:
        """Receive a producer of the room (a key of `room.producers`) through the media node.

        A track that does not fit within the node's limits waits for room; see `Subscription.missing`.
        """
        return await self.media.subscribe(producer, paused=paused)

    def accept_subscriptions(self, handler: Callable[[Subscription], None]) -> None:
        """Receive the tracks that the application's server assigns to this client. `handler` gets each new subscription."""
        self.media.on_assigned = handler

    async def call_peer(self, peer: str, tracks: Sequence[MediaStreamTrack] = ()) -> PeerCall:
        """Start a peer-to-peer call with a participant and send these tracks. Return when the node has the offer.

        The offer is repeated until the peer answers or refuses it. Later failures arrive as the event `problem`.
        """
        return await self.media.calls.call(peer, tracks)

    def answer_calls(self, answering: Callable[[PeerCall], Sequence[MediaStreamTrack]]) -> None:
        """Accept all peer-to-peer calls, also waiting ones. `answering` receives the new call and returns the tracks to send."""
        self.media.calls.answer(answering)

    def channel(self, name: str, *, reliable: bool = True, max_message_bytes: int = MAX_MESSAGE_BYTES) -> Channel:
        """Return a channel to all present and later peers of a peer-to-peer room, whom the client then calls and answers.

        Messages of a channel that is not `reliable` may get lost or overtake each other. A peer's message of more than
        `max_message_bytes` closes the channel to that peer. Raise ChannelError.
        """
        return self.media.calls.channels.create(name, reliable=reliable, max_message_bytes=max_message_bytes)


def connect(url: str, token: Token = "", **options: Any) -> Client:
    """Return a client for `async with` (or `await`). The options are those of `Client`."""
    return Client(url, token, **options)
