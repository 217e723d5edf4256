"""Discovery of other members over NATS, and the handshake of new links (handshake.py)."""

import logging
import secrets
from collections.abc import Callable, Container
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from msgspec import Struct
from msgspec.msgpack import decode, encode

from palaver.cluster.links.nats.handshake import (
    HANDSHAKE_PROOF,
    Greeting,
    HandshakeProof,
    LinkRequest,
    MemberAdmission,
    machine_id,
)
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.links.tickets import TicketGate
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.core import KeyManager, Opened, PairwiseLinks

if TYPE_CHECKING:
    from palaver.cluster.links.nats.links import NatsLinks

log = logging.getLogger(__name__)


REQUEST_RETRY_HEARTBEATS: Final = 4
"""Time until an unanswered link request may be repeated, in heartbeats."""
GREETINGS_PER_HEARTBEAT: Final = 256
"""Maximum number of discovery messages processed per heartbeat. Anybody can send them, and verifying a signature takes 50 µs."""
ANNOUNCE_HEARTBEATS: Final = 20
"""Interval at which this node announces itself to all members, in heartbeat intervals."""
SEARCH_HEARTBEATS: Final = 4
"""Interval at which this node announces itself while a known member has no link, in heartbeat intervals."""
REFUSAL_HEARTBEATS: Final = ANNOUNCE_HEARTBEATS + SEARCH_HEARTBEATS
"""Time for which a refused node counts as running after its last greeting, in heartbeat intervals."""


class NatsSubjects:
    """Names of a cluster's NATS subjects. A NATS administrator can restrict everything below `prefix` to the cluster's nodes."""

    def __init__(self, cluster: str) -> None:
        self.prefix = f"palaver.{quote(cluster, safe='').replace('.', '%2E')}"
        self.all_members = f"{self.prefix}.all"

    def of(self, member: NodeIncarnation, kind: str) -> str:
        """Return a member's subject for "greeting", "call" (a LinkRequest), "packet" or "beacon", or for all kinds ("*")."""
        return f"{self.prefix}.{member.node}.{member.life}.{kind}"


class _PendingRequest(Struct):
    member: NodeIncarnation
    greeting: Greeting
    link: int
    heartbeats: int = 0


class NatsDiscovery:
    """Discovery of other members over NATS, and the handshakes that open links with them.

    The `handle_…` methods raise CoreError or DecodeError for invalid messages.
    """

    def __init__(self, keeper: NodeCredentialManager, banned: Container[str], name: str, links: NatsLinks) -> None:
        self.subjects = NatsSubjects(keeper.cluster)
        self.admission = MemberAdmission(keeper, links.me.life, banned, name)
        self.tickets = TicketGate(self.admission)
        self.pairwise = self.admission.pairwise
        self._me = links.me
        self._name = name
        self._links = links
        self._cluster = keeper.cluster
        self.on_later_twin: Callable[[], None] = lambda: None
        """Function that is called for a greeting of a later process with this node's key, which the members prefer."""
        self._latest: dict[str, tuple[int, Greeting]] = {}
        """Incarnation and greeting of the latest process with which keys were exchanged, by node id."""
        self._pending_requests: dict[str, _PendingRequest] = {}
        self._greeting_count = 0
        """Number of discovery messages processed in the current heartbeat interval, for the rate limit."""
        self._heartbeats_since_announcement = 0
        self.recent_refusal = ""
        """Reason for which a running node is refused, or empty. This node's own credentials may be the wrong ones."""
        self._heartbeats_since_refusal = 0

    def tick(self, has_missing_members: bool) -> None:
        """Expire unanswered link requests, and greet all members if due. Call this every HEARTBEAT_SECONDS while connected."""
        self._greeting_count = 0
        self._heartbeats_since_announcement += 1
        self._heartbeats_since_refusal += 1
        if self._heartbeats_since_refusal > REFUSAL_HEARTBEATS:
            self.recent_refusal = ""
        for pending in list(self._pending_requests.values()):
            pending.heartbeats += 1
            if pending.heartbeats > REQUEST_RETRY_HEARTBEATS:
                del self._pending_requests[pending.member.node]
        if self._heartbeats_since_announcement >= (SEARCH_HEARTBEATS if has_missing_members else ANNOUNCE_HEARTBEATS):
            self.announce()

    def reset(self) -> None:
        """Forget pending link requests after the connection to NATS was lost."""
        self._pending_requests.clear()

    # --- greetings ---

    def announce(self) -> None:
        """Send a greeting to all members. Members without a link to this process reply."""
        self._heartbeats_since_announcement = 0
        self._links.connection.publish(self.subjects.all_members, encode(self.admission.greeting))

    def _greet(self, member: NodeIncarnation) -> None:
        subject = self.subjects.of(member, "greeting")
        self._links.connection.publish(subject, encode(self.admission.greeting))

    def handle_announcement(self, greeting: Greeting) -> None:
        """Reply to the handshake greeting with which a node has announced itself to all members.

        The reply goes to the sender's own subject, and the sender greets back on this process's subject. That greeting arrives
        after all messages from an earlier process of the sender's node, so a new link cannot overtake them.
        """
        member = self._admit(greeting, is_announcement=True)
        if member is None:
            return
        life, latest = self._latest.get(member.node, (0, greeting))
        if life > member.life:  # the sender gets no link any more, and may have missed its twin's announcements
            self._links.connection.publish(self.subjects.of(member, "greeting"), encode(latest))
        elif not self._is_linked(member):
            self._greet(member)

    def handle_greeting(self, greeting: Greeting) -> None:
        """Process a handshake greeting to this node: request a link if this node has the smaller id, or else greet back."""
        member = self._admit(greeting)
        if member is None or self._is_linked(member):
            return
        if self._me.node > member.node:
            self._greet(member)
            return
        pending = self._pending_requests.get(member.node)
        if pending is None or pending.member != member:
            self._establish(member, greeting)
            self._request_link(member, greeting)

    def _admit(self, greeting: Greeting, *, is_announcement: bool = False) -> NodeIncarnation | None:
        """Return the sender of a greeting, or None if it is not admitted or the rate limit is exceeded."""
        self._greeting_count += 1
        if self._greeting_count > GREETINGS_PER_HEARTBEAT:
            return None
        member = self.admission.sender_of(greeting)
        if member.node == self._me.node and member.life > self._me.life:
            PairwiseLinks(KeyManager(), cluster=self._cluster).establish(greeting.hello)  # verifies the signature
            self.on_later_twin()
        if member.node == self._me.node or self._links.refuses_greeting(member):
            return None
        self.tickets.observe(greeting)
        refusal = self._refusal_reason(member, greeting)
        if refusal is not None:
            self._log_refusal(member, refusal)
            self.recent_refusal, self._heartbeats_since_refusal = refusal, 0
            if is_announcement:  # a new node with wrong credentials must learn that a cluster exists
                self._greet(member)
            return None
        return member

    def _refusal_reason(self, member: NodeIncarnation, greeting: Greeting) -> str | None:
        return self.admission.key_problem(greeting) or self.tickets.refusal_reason(member, greeting)

    def _log_refusal(self, member: NodeIncarnation, reason: str) -> None:
        if not self._is_linked(member) and self._links.may_log_refusal():
            log.warning("refused a link to a node that may not be a member: %s", reason, extra={"member": member.node})

    def _is_linked(self, member: NodeIncarnation) -> bool:
        """Return whether there is a link with the member, or with a newer process of the same node."""
        link = self._links.link_with(member.node)
        return link is not None and link.member.life >= member.life

    def _establish(self, member: NodeIncarnation, greeting: Greeting) -> None:
        """Derive the link keys from a member's signed greeting. If the member has restarted, end the link to its old process."""
        self.pairwise.establish(greeting.hello)
        self._latest[member.node] = member.life, greeting
        link = self._links.link_with(member.node)
        if link is not None and link.member != member:
            self._links.end_replaced_link(link, "the other node has restarted")

    # --- link requests ---

    def _request_link(self, member: NodeIncarnation, greeting: Greeting) -> None:
        link = secrets.randbits(63)
        self._pending_requests[member.node] = _PendingRequest(member, greeting, link)
        request = LinkRequest(self.admission.greeting, self._sealed_proof(member, link))
        self._links.connection.publish(self.subjects.of(member, "call"), encode(request))

    def _sealed_proof(self, member: NodeIncarnation, link: int) -> bytes:
        proof = HandshakeProof(link, self._name, machine_id())
        return self.pairwise.seal(member.node, encode(proof), type=HANDSHAKE_PROOF)

    def handle_request(self, request: LinkRequest) -> None:
        member = self._admit(request.greeting)
        if member is None or member.node > self._me.node:
            return
        self._establish(member, request.greeting)
        opened = self.pairwise.open(request.introduction)
        if opened is None or (opened.sender_id, opened.type) != (member.node, HANDSHAKE_PROOF):
            return
        proof = decode(opened.payload, type=HandshakeProof)
        link = self._links.link_with(member.node)
        if link is not None:
            self._links.end_replaced_link(link, "the other node has opened another link")
        answer = self._sealed_proof(member, proof.link)
        self._links.connection.publish(self.subjects.of(member, "packet"), answer)
        self._links.open_link(member, request.greeting, proof)

    def handle_answer(self, opened: Opened) -> None:
        """Open a link after the other member has answered this node's link request with its encrypted HandshakeProof."""
        proof = decode(opened.payload, type=HandshakeProof)
        pending = self._pending_requests.get(opened.sender_id)
        if pending is None or pending.link != proof.link:
            return
        del self._pending_requests[opened.sender_id]
        if (refusal := self._refusal_reason(pending.member, pending.greeting)) is None:
            self._links.open_link(pending.member, pending.greeting, proof)
        else:  # banned or expired since the request
            self._log_refusal(pending.member, refusal)
