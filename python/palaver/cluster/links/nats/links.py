"""Links with all other members over a NATS server.

    links = NatsLinks(settings=…, keeper=…, …)
    links.listen(listener)        # opens links from now on
    await links.stop()

The guarantees of `palaver.cluster.links.port` hold with these differences:

- `flush` returns True once the server has received everything, so it usually returns False first. `drained` follows after one
  round trip. Messages at the server arrive even if this process is killed, unless the server or its connection to the member
  fails, too.
- A killed process is detected after `cluster.link_timeout_seconds`. A link ends with `is_complete` only if the other side has
  closed it.
- If either side loses its connection to the server, all of its links end, without `is_complete`.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Mapping
from typing import Final

from msgspec import DecodeError
from msgspec.msgpack import decode, encode

from palaver.cluster.links.nats.connection import NatsConnection
from palaver.cluster.links.nats.discovery import NatsDiscovery
from palaver.cluster.links.nats.handshake import (
    AUTHORITY_NOTICE,
    HANDSHAKE_PROOF,
    TICKET_RENEWAL,
    Greeting,
    HandshakeProof,
    LinkRequest,
)
from palaver.cluster.links.nats.link import DATA, LINK_ABORTED, LINK_CLOSED, NODE_LEFT, NatsLink, PacketType
from palaver.cluster.links.nats.roster import NatsMemberList
from palaver.cluster.links.nats.stall_beacon import StallBeacons
from palaver.cluster.links.open_links import OpenLinks
from palaver.cluster.links.port import (
    HEARTBEAT_SECONDS,
    MAX_QUEUED_BYTES,
    SIGN_OF_LIFE_SECONDS,
    LinkListener,
    NodeIncarnation,
    check_size,
)
from palaver.cluster.links.tickets import REVIEW_SECONDS
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.core import CoreError
from palaver.settings.groups import ClusterSettings

log = logging.getLogger(__name__)

ADMISSION_HEARTBEATS: Final = round(REVIEW_SECONDS / HEARTBEAT_SECONDS)
"""Interval between checks whether members are still admitted or their tickets have expired, in heartbeats."""


class NatsLinks(OpenLinks[NatsLink]):
    """Links with all other members over a NATS server. All calls must come from the event loop."""

    def __init__(
        self,
        *,
        settings: ClusterSettings,
        keeper: NodeCredentialManager,
        life: int,
        name: str,
        roster: NatsMemberList,
        banned: Mapping[str, bytes],
        on_notice: Callable[[bytes], None],
        max_waiting: int = MAX_QUEUED_BYTES,
    ) -> None:
        """Create the NATS connection of this node, without opening it.

        `roster` is notified of links that begin and end, and `on_notice` receives signed updates of the cluster's authority.
        `banned` contains signed bans by node id. These nodes get no link, and the bans are sent to every new member.
        """
        super().__init__(NodeIncarnation(keeper.keys.node_id, life), max_waiting)
        self._timeout_seconds = settings.link_timeout_seconds
        self._roster = roster
        self._banned = banned
        self._on_notice = on_notice
        self.discovery = NatsDiscovery(keeper, banned, name, self)
        self.tickets = self.discovery.tickets
        subjects = self.discovery.subjects
        own_subjects = subjects.all_members, subjects.of(self.me, "*")
        self.connection = NatsConnection(settings, name, own_subjects, self)
        self._beacons = StallBeacons(settings, name, keeper.keys, life)
        self._unsent: dict[str, NatsLink] = {}
        self._heartbeats = 0

    # --- Links ---

    def listen(self, listener: LinkListener) -> None:
        self._listener = listener
        self.connection.start()
        self._beacons.start()
        self._heartbeat_timer = asyncio.get_running_loop().call_later(HEARTBEAT_SECONDS, self._send_heartbeats)

    def send(self, to: NodeIncarnation, message: bytes) -> bool:
        check_size(message)
        link = self._link(to)
        if link is None:
            return False
        if not link.end_reason:
            if not self._unsent:
                asyncio.get_running_loop().call_soon(self._send_queued)
            self._unsent[to.node] = link
            link.queue(message)
            if link.waiting > self._max_waiting:
                self._end_link(link, f"the member reads too slowly: {link.waiting} bytes are queued", LINK_ABORTED)
        return True

    def pipe(self, to: NodeIncarnation) -> None:
        return None

    def flush(self, to: NodeIncarnation) -> bool:
        link = self._link(to)
        if link is None:
            return True
        if not link.end_reason:
            link.flush()
            if link.is_flushed(self.connection.confirmed):
                return True
        link.must_report_drained = True
        self.connection.request_confirmation()
        return False

    def close(self, to: NodeIncarnation, why: str) -> None:
        link = self._link(to)
        if link is not None:
            self._end_link(link, why, LINK_CLOSED)

    def refuse(self, member: NodeIncarnation, why: str) -> None:
        self.refused.add(member)
        self._roster.refused(member)
        self.close(member, why)

    def is_running(self, member: NodeIncarnation) -> bool:
        """Return whether the member has just reported that it runs, although its event loop stalls."""
        return time.monotonic() - self._beacons.heard_at(member) < SIGN_OF_LIFE_SECONDS

    def _send_queued(self) -> None:
        links, self._unsent = self._unsent, {}
        for link in links.values():
            if not link.end_reason:
                link.send_queued()

    async def stop(self) -> None:
        """End all links and accept no more. Messages that the server has received are still delivered."""
        self._mark_stopped()
        self._beacons.stop()
        for link in list(self._links.values()):
            self._end_link(link, "this node closes its links", NODE_LEFT)
            self._report_end(link)
        await self.connection.close()

    # --- from the connection ---

    def connected(self) -> None:
        self._roster.connected()
        self.discovery.announce()

    def lost(self) -> None:
        self.discovery.reset()
        for link in list(self._links.values()):
            self._end_link(link, "the connection to NATS was lost")

    def messages_confirmed(self) -> None:
        for link in list(self._links.values()):
            if link.must_report_drained and not link.end_reason and link.is_flushed(self.connection.confirmed):
                link.must_report_drained = False
                self._notify(self._listener.drained, link.member)

    def received(self, subject: str, payload: bytes) -> None:
        """Process a message from NATS. Anybody may have sent it, so invalid messages are ignored."""
        if self._is_stopped:
            return
        try:
            match subject.rpartition(".")[2]:
                case "packet":
                    self._handle_packet(payload)
                case "all":
                    self.discovery.handle_announcement(decode(payload, type=Greeting))
                case "greeting":
                    self.discovery.handle_greeting(decode(payload, type=Greeting))
                case "call":
                    self.discovery.handle_request(decode(payload, type=LinkRequest))
                case "beacon":
                    self._beacons.receive(payload)
        except (CoreError, DecodeError, UnicodeDecodeError) as error:
            log.debug("ignored an invalid message over NATS: %s", error)

    # --- for NatsDiscovery ---

    def link_with(self, node: str) -> NatsLink | None:
        return self._links.get(node)

    def refuses_greeting(self, member: NodeIncarnation) -> bool:
        """Return whether the sender of a greeting is refused. If so, record that the sender still runs."""
        if member not in self.refused:
            return False
        self._roster.refused(member)
        return True

    def end_replaced_link(self, link: NatsLink, reason: str) -> None:
        """End a link because the other side has opened a new one. Must not be called from within a call of the listener."""
        self._end_link(link, reason)
        self._report_end(link)

    def open_link(self, member: NodeIncarnation, greeting: Greeting, proof: HandshakeProof) -> None:
        """Open a link after the handshake."""
        pairwise, subject = self.discovery.pairwise, self.discovery.subjects.of(member, "packet")

        def publish(kind: PacketType, payload: bytes) -> int:
            self.connection.publish(subject, pairwise.seal(member.node, payload, type=kind))
            return self.connection.published

        self.tickets.opened(member, greeting)
        self._links[member.node] = NatsLink(
            member=member,
            number=proof.link,
            greeting=greeting,
            publish=publish,
            max_payload=self.connection.max_payload,
            count_links=lambda: len(self._links),
        )
        log.info("opened a link to a member", extra={"member": member.node, "life": member.life})
        for ban in list(self._banned.values()):  # another thread adds bans
            self._send(member, AUTHORITY_NOTICE, ban)
        self._roster.linked(member, proof.name, proof.machine)
        self._notify(self._listener.linked, member)

    # --- notices of an authority ---

    def send_notice(self, notice: bytes) -> None:
        """Send a signed message of the cluster's authority (new keys, a renewed ticket or a ban) to all members."""
        for link in self._links.values():
            self._send(link.member, AUTHORITY_NOTICE, notice)

    def send_renewed_ticket(self) -> None:
        """Send this node's renewed admission ticket to all members, and end links with members that are no longer admitted."""
        for link in self._links.values():
            self._send(link.member, TICKET_RENEWAL, encode(self.discovery.admission.greeting))
        self.check_admission()

    def _send(self, member: NodeIncarnation, kind: int, payload: bytes) -> None:
        sealed = self.discovery.pairwise.seal(member.node, payload, type=kind)
        self.connection.publish(self.discovery.subjects.of(member, "packet"), sealed)

    # --- packets and heartbeats ---

    def _handle_packet(self, packet: bytes) -> None:
        opened = self.discovery.pairwise.open(packet)
        if opened is None:
            return
        if opened.type == HANDSHAKE_PROOF:
            self.discovery.handle_answer(opened)
            return
        link = self._links.get(opened.sender_id)
        if link is None or link.end_reason:
            return
        if opened.type == AUTHORITY_NOTICE:
            self._on_notice(opened.payload)
            return
        if opened.type == TICKET_RENEWAL:
            greeting = decode(opened.payload, type=Greeting)
            if self.discovery.admission.sender_of(greeting) == link.member:
                link.greeting = greeting
                self.tickets.observe(greeting)
            return
        try:
            messages = link.receive(opened.payload)
        except CoreError as error:
            self._end_link(link, str(error))
            return
        if messages:
            self._notify(self._listener.received, link.member, messages)
        if messages is not None and opened.type != DATA and not link.end_reason:
            link.is_complete = opened.type != LINK_ABORTED
            if opened.type == NODE_LEFT:
                self._roster.departed(link.member)
            self._end_link(link, "the other node has closed the link")

    def _send_heartbeats(self) -> None:
        self._heartbeat_timer = asyncio.get_running_loop().call_later(HEARTBEAT_SECONDS, self._send_heartbeats)
        self._heartbeats += 1
        self.connection.check_server()
        for link in list(self._links.values()):
            if not link.end_reason and not link.send_heartbeat(self._timeout_seconds):
                self._end_link(link, "no data from the other node for too long")
        self._roster.tick()
        subject_of = self.discovery.subjects.of
        self._beacons.tick({member: subject_of(member, "beacon") for member in self._roster.processes()})
        if self.connection.is_connected:
            self.discovery.tick(self._roster.has_missing_members)
        if self._heartbeats % ADMISSION_HEARTBEATS == 0:
            self.check_admission()

    def check_admission(self) -> None:
        """End the links with members that are no longer admitted."""
        for link in list(self._links.values()):
            refusal = self.discovery.admission.key_problem(link.greeting) or self.tickets.review(link.member)
            if refusal is not None:
                self._end_link(link, refusal, LINK_CLOSED)

    # --- closing ---

    def _end_link(self, link: NatsLink, reason: str, packet_type: PacketType | None = None) -> None:
        """Close a link.

        The listener is notified in the next loop iteration, because the listener may be the one that closes it.
        """
        if link.end_reason:
            return
        if packet_type is not None:
            link.send_close(packet_type)
        link.end_reason = reason
        asyncio.get_running_loop().call_soon(self._report_end, link)

    def _report_end(self, link: NatsLink) -> None:
        if self._links.get(link.member.node) is not link:
            return
        self._remove(link)
        self._roster.unlinked(link.member)
        self._notify(self._listener.unlinked, link.member, link.is_complete)
        if self.connection.is_connected and not self._is_stopped:
            self.discovery.announce()
