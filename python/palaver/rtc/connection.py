"""Creation and closing of peer connections, and the application of remote descriptions and candidates.

The caller must close every peer connection, even after errors.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Collection, Coroutine, Generator, Iterable, Iterator, Sequence
from contextvars import ContextVar
from typing import Any, Protocol

from aioice import stun
from aiortc import (
    RTCBundlePolicy,
    RTCConfiguration,
    RTCDtlsTransport,
    RTCIceCandidate,
    RTCIceServer,
    RTCPeerConnection,
    RTCRtpReceiver,
    RTCRtpTransceiver,
    RTCSctpTransport,
    RTCSessionDescription,
)
from aiortc.sdp import candidate_from_sdp
from msgspec import Struct

from palaver.protocol.sdp.codecs import Codec
from palaver.protocol.sdp.description import Description
from palaver.rtc import workarounds as workarounds  # imported to patch aiortc
from palaver.rtc.addresses import gather_on
from palaver.rtc.encoded import keep_encoded, with_encoded_only_codecs
from palaver.rtc.further_offer import correct_offer
from palaver.settings.addresses import can_bind

MAX_CANDIDATE_BYTES = 1024
"""Maximum length of a candidate, in bytes. RFC 8839 § 5.1 has no limit; actual candidates are below 300 bytes."""
CLOSE_SECONDS = 5.0
"""Maximum time to wait for a connection to close, in seconds. aiortc waits for its own tasks, which normally takes less."""

_log = logging.getLogger(__name__)


def _codecs(kind: str) -> Iterator[Codec]:
    capabilities = RTCRtpReceiver.getCapabilities(kind)
    for codec in capabilities.codecs if capabilities is not None else ():
        if codec.name.lower() != "rtx":
            parameters = ";".join(f"{name}={value}" for name, value in codec.parameters.items())
            yield Codec(kind, codec.name, codec.clockRate, codec.channels or 1, parameters)


CODECS = (*_codecs("audio"), *_codecs("video"))
"""Codecs of aiortc in order of preference."""


class IceServer(Struct, frozen=True, omit_defaults=True):
    """STUN or TURN server, as RTCIceServer in webrtc-pc."""

    urls: str | list[str]
    username: str | None = None
    credential: str | None = None


# --- tasks that aiortc starts ---

Task = asyncio.Future[Any]
"""Return type of an asyncio task factory, usually an asyncio.Task."""

TaskSource = Coroutine[Any, Any, Any] | Generator[Any, None, Any]
"""Coroutine or generator that an asyncio task factory wraps in a task."""

_watching: ContextVar[tuple[asyncio.Task[Any] | None, Callable[[Task], None]] | None] = ContextVar(
    "palaver_watched_tasks", default=None
)


@contextlib.contextmanager
def watch_tasks(on_start: Callable[[Task], None]) -> Iterator[None]:
    """Call `on_start` with each task that the current task starts in this context, before that task runs.

    Tasks started by these tasks are not included. An existing task factory remains in use.
    """
    loop = asyncio.get_running_loop()
    factory = loop.get_task_factory()
    if not isinstance(factory, _ReportingTaskFactory):
        loop.set_task_factory(_ReportingTaskFactory(factory))
    token = _watching.set((asyncio.current_task(), on_start))
    try:
        yield
    finally:
        _watching.reset(token)


class _ReportingTaskFactory:
    """Task factory that reports new tasks to `watch_tasks`, and delegates their creation to the previous factory."""

    def __init__(self, inner: Any) -> None:
        self._create_task = inner or (lambda loop, coro, **options: asyncio.Task(coro, loop=loop, **options))

    def __call__(self, loop: asyncio.AbstractEventLoop, coro: TaskSource, **options: Any) -> Task:
        task: Task = self._create_task(loop, coro, **options)
        watching = _watching.get()
        if watching is not None and watching[0] is asyncio.current_task(loop):
            watching[1](task)
        return task


# --- peer connections ---


class PeerConnection(RTCPeerConnection):
    """Peer connection that gathers candidates on chosen addresses and can be closed at any time.

    aiortc establishes connections in background tasks. Without this class, such a task would continue after `close`, and start
    consent checks, RTCP and a decoder thread that nobody stops. Therefore `close` cancels these tasks first.
    """

    def __init__(self, configuration: RTCConfiguration, addresses: tuple[str, ...], decode: bool) -> None:
        super().__init__(configuration)
        self._configuration = configuration
        self._ice_servers = configuration.iceServers
        self._local_addresses = addresses
        self._decode = decode
        self._connecting: set[Task] = set()
        self._gathering = asyncio.Lock()
        self._added_sctp: RTCSctpTransport | None = None

    @property
    def connectionState(self) -> str:  # noqa: N802
        """State of the negotiated transports. aiortc also counts that of a section which is only being offered."""
        state = super().connectionState
        if state == "connecting" and {transport.state for transport in _negotiated_transports(self)} == {"connected"}:
            return "connected"
        return state

    @property
    def unnegotiated_sctp(self) -> RTCSctpTransport | None:
        """Transport of `add_data_section` until a description contains its section. From then on, it is `sctp`."""
        return self._added_sctp if self._added_sctp is not None and self._added_sctp.mid is None else None

    def plan_transports(self, *, is_bundled: bool, uses_ice_servers: bool = True) -> None:
        """Decide whether sections that are added from now on share the first transport, and what their own ones gather."""
        self._configuration.bundlePolicy = RTCBundlePolicy.MAX_BUNDLE if is_bundled else RTCBundlePolicy.MAX_COMPAT
        self._configuration.iceServers = self._ice_servers if uses_ice_servers else []

    def add_data_section(self) -> None:
        """Make the next offer contain a section for data channels, without opening one."""
        if self.sctp is None and self.unnegotiated_sctp is None:
            channel = self.createDataChannel("", negotiated=True, id=0)
            self._added_sctp = channel.transport
            channel.close()

    async def create_further_offer(self, used_mids: Collection[str]) -> str:
        """Return an offer with all candidates for a negotiated connection. New sections get none of `used_mids`.

        aiortc cannot roll an offer back, so the caller sets this one as the local description only when its answer has arrived.
        Until then, the connection can accept an offer of the peer.
        """
        async with self._gathering:
            with gather_on(self._local_addresses):
                new = {t.receiver.transport for t in self.getTransceivers() if t.mid is None and not t.stopped}
                if (sctp := self.unnegotiated_sctp) is not None:
                    new.add(sctp.transport)
                await asyncio.gather(*(dtls.transport.iceGatherer.gather() for dtls in new))
        return correct_offer((await self.createOffer()).sdp, self.localDescription.sdp, used_mids)

    def drop_packets(self) -> None:
        """Send no more media or DTLS, so that the peer gets no alert when this connection closes."""

        async def drop(data: bytes) -> None:
            pass

        for transport in _negotiated_transports(self):
            transport.transport._send = drop

    def addTransceiver(self, *arguments: Any, **options: Any) -> RTCRtpTransceiver:  # noqa: N802
        transceiver = super().addTransceiver(*arguments, **options)
        if not self._decode:
            keep_encoded(transceiver.receiver)
            capabilities = RTCRtpReceiver.getCapabilities(transceiver.kind)
            if transceiver.direction != "recvonly" and capabilities is not None:
                transceiver.setCodecPreferences(capabilities.codecs)  # a sender must not offer what it cannot encode
        return transceiver

    async def createOffer(self) -> RTCSessionDescription:  # noqa: N802
        with with_encoded_only_codecs(not self._decode):
            return await super().createOffer()

    async def setLocalDescription(self, sessionDescription: RTCSessionDescription | None = None) -> None:  # noqa: N802
        """Set the local description. aiortc gathers candidates only here."""
        async with self._gathering:
            with gather_on(self._local_addresses), watch_tasks(self._on_task_start):
                await super().setLocalDescription(sessionDescription)

    async def setRemoteDescription(self, sessionDescription: RTCSessionDescription) -> None:  # noqa: N802
        is_answer = sessionDescription.type == "answer"
        with watch_tasks(self._on_task_start), with_encoded_only_codecs(is_answer and not self._decode):
            await super().setRemoteDescription(sessionDescription)

    async def close(self) -> None:
        async with self._gathering:  # otherwise gathering could open further sockets
            if connecting := self._connecting - {asyncio.current_task()}:
                for task in connecting:
                    task.cancel()
                await asyncio.wait(connecting)
            await super().close()

    def _on_task_start(self, task: Task) -> None:
        self._connecting.add(task)
        task.add_done_callback(self._on_task_done)

    def _on_task_done(self, task: Task) -> None:
        self._connecting.discard(task)
        error = None if task.cancelled() else task.exception()
        if isinstance(error, IndexError):
            # The task found a section of a new description that is not stored yet. Another task starts once it is stored.
            _log.debug("a new description arrived while connecting")
        elif error is not None:
            _log.warning("a peer connection failed while connecting", exc_info=error)


def peer_connection(
    ice_servers: Iterable[IceServer] = (), addresses: Sequence[str] = (), *, decode: bool = True
) -> PeerConnection:
    """Create an aiortc peer connection with the given STUN and TURN servers, and without aiortc's default public one.

    `addresses` are the local IP addresses for candidates; empty: all addresses of the host except loopback. All media use one
    transport (BUNDLE, RFC 9143), which every WebRTC client supports. Without `decode`, the tracks of added transceivers return
    encoded packets.
    """
    servers = [RTCIceServer(s.urls, username=s.username, credential=s.credential) for s in ice_servers]
    # With iceServers=None, aiortc uses a public STUN server.
    configuration = RTCConfiguration(iceServers=servers, bundlePolicy=RTCBundlePolicy.MAX_BUNDLE)
    return PeerConnection(configuration, tuple(addresses), decode)


async def close_connection(pc: RTCPeerConnection) -> None:
    """Close a peer connection within CLOSE_SECONDS.

    This function never raises. The operation continues if the caller is cancelled, because a partly closed connection cannot be
    closed again.
    """
    closing = asyncio.create_task(pc.close(), name="closing a peer connection")
    await asyncio.wait([closing], timeout=CLOSE_SECONDS)
    if not closing.done():
        _log.warning("a peer connection cannot be closed")
    elif not closing.cancelled() and closing.exception() is not None:
        _log.warning("a peer connection did not close cleanly", exc_info=closing.exception())


async def reaches_peer(pc: RTCPeerConnection, seconds: float) -> bool:
    """Return whether the peer answers a STUN connectivity check within `seconds`, or ICE is still connecting.

    This detects a change of the network, for which ICE itself needs half a minute (RFC 7675 § 5.1). Return False if the local
    address of the connection no longer exists.
    """
    if pc.connectionState in ("failed", "closed") or pc.signalingState == "closed":
        return False
    ice = _ice_connection(pc)
    if ice is None:
        return True
    hosts = {candidate.host for candidate in ice.local_candidates if candidate.type == "host"}
    if hosts and not any(map(can_bind, hosts)):
        return False
    pair = ice._nominated.get(1)
    if pc.connectionState != "connected" or pair is None:
        return True
    if pair.local_candidate.type == "host" and not can_bind(pair.local_candidate.host):
        return False
    check = ice._build_request(pair, nominate=False)
    timeout = asyncio.timeout(seconds)

    def end_if_closed() -> None:  # aioice would retransmit the check on the closed socket
        if pc.signalingState == "closed" and not timeout.expired():
            timeout.reschedule(0)

    pc.add_listener("signalingstatechange", end_if_closed)
    try:
        async with timeout:
            await pair.protocol.request(check, pair.remote_addr, integrity_key=ice.remote_password.encode())
    except TimeoutError, stun.TransactionError:
        return False
    finally:
        with contextlib.suppress(KeyError):  # a closed connection has removed all listeners
            pc.remove_listener("signalingstatechange", end_if_closed)
    return True


def received_packets(pc: RTCPeerConnection) -> int:
    """Return the number of packets that have arrived on the selected ICE path, including connectivity checks."""
    ice = _ice_connection(pc)
    stats = [pair for pair in ice.get_statistics() if pair.selected] if ice is not None else []
    return sum(counts.packets_received + counts.requests_received + counts.responses_received for counts in stats)


def _ice_connection(pc: RTCPeerConnection) -> Any:
    """Return the aioice connection of a peer connection, or None if there is none. Without BUNDLE, it is the first one."""
    transports = [
        *_negotiated_transports(pc),
        *(transceiver.receiver.transport for transceiver in pc.getTransceivers()),
    ]
    return next((dtls.transport._connection for dtls in transports if dtls is not None), None)


def _negotiated_transports(pc: RTCPeerConnection) -> list[RTCDtlsTransport]:
    transports = [t.receiver.transport for t in pc.getTransceivers() if t.mid is not None and not t.stopped]
    return transports if pc.sctp is None else [*transports, pc.sctp.transport]


# --- remote descriptions and candidates ---


class IceCandidateLike(Protocol):
    """Object with the fields of RTCIceCandidateInit."""

    @property
    def candidate(self) -> str: ...
    @property
    def sdpMid(self) -> str | None: ...  # noqa: N802 (the wire's name)
    @property
    def sdpMLineIndex(self) -> int | None: ...  # noqa: N802 (the wire's name)


def parse_candidate(text: str) -> RTCIceCandidate | None:
    """Return the parsed candidate, or None if it cannot be used.

    Unusable candidates are the end-of-candidates marker, protocols other than UDP, invalid ones, and mDNS names (`.local`). A
    server should not resolve these by multicast. The browser sends connectivity checks in any case and is then found as a
    peer-reflexive candidate.
    """
    text = text.strip().removeprefix("a=").removeprefix("candidate:")
    if not text or len(text) > MAX_CANDIDATE_BYTES:
        return None
    try:
        candidate = candidate_from_sdp(text)
    except ValueError, AssertionError:
        return None
    if candidate.ip.lower().endswith(".local") or candidate.protocol.lower() != "udp":
        return None
    return candidate


def mline_of(candidate: IceCandidateLike, mids: Sequence[str]) -> int | None:
    """Return the index of the media section that a trickled candidate belongs to, by its mid or, if unknown, by its index."""
    if candidate.sdpMid is not None and candidate.sdpMid in mids:
        return mids.index(candidate.sdpMid)
    return candidate.sdpMLineIndex


async def apply_description(pc: RTCPeerConnection, description: Description, kind: str) -> None:
    """Set the remote description and its candidates. `kind` is "offer" or "answer". The caller must set a timeout.

    Candidates are added separately, because aiortc reads those of the last bundled section, where browsers have none. The end
    of candidates is not signaled: aioice would fail as soon as no pair is left, although a peer with mDNS names becomes known
    only by its connectivity checks.
    """
    await pc.setRemoteDescription(RTCSessionDescription(description.text, kind))
    for line in description.candidates:
        await add_candidate(pc, line, description.tag)
    for mid, transport in description.unbundled.items():
        for line in transport.candidates:
            await add_candidate(pc, line, mid)


async def add_candidates(
    pc: RTCPeerConnection, candidates: Iterable[IceCandidateLike], mids: Sequence[str], sections: Collection[int] = (0,)
) -> int:
    """Add trickled candidates to a connection with a remote description, and return the number of usable ones.

    `mids` are those of the remote description. Candidates of sections other than `sections` are ignored, because they belong to
    transports that BUNDLE has removed.
    """
    used = 0
    for candidate in candidates:
        if mline_of(candidate, mids) in (None, *sections):
            used += await add_candidate(pc, candidate.candidate)
    return used


async def add_candidate(pc: RTCPeerConnection, text: str, mid: str = "") -> bool:
    """Add a candidate to the transport of a section, by default the first one. Return whether the candidate is usable."""
    candidate = parse_candidate(text)
    if candidate is None:
        return False
    candidate.sdpMid, candidate.sdpMLineIndex = (mid, None) if mid else (None, 0)
    await pc.addIceCandidate(candidate)
    return True
