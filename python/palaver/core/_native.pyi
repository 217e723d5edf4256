"""Manual of the native core.

Terms:

node id
    First 16 bytes of the BLAKE3 hash of a public key. In Python, a ``str`` of 1 to 128 characters without control
    characters, or the 16 ``bytes`` as an argument. 32 lower-case hex digits stand for the bytes. A name of 1 to 15
    characters from ``A-Z a-z 0-9 . _ : -`` stands for its own bytes, padded with zeros; hex digits of such bytes are shown
    as the name. Any other text, such as a UUID, stands for a BLAKE3 hash that no key can have. The process remembers such
    a text once an object contains it, so that results show the original text: up to 1,048,576 texts during the life of the
    process, then CapacityError. Queries do not store texts. Another process that has received only the bytes shows hex
    digits until it is given the text, too; both forms name the same node. Names are for tables without signatures,
    because the id of a node that signs is that of its key.

now
    Seconds of a monotonic clock, finite and not negative; by default ``time.monotonic()``. Tests can pass other times to
    simulate an hour in a millisecond. All times given to one object must be of the same clock.

errors
    Exceptions of ``palaver.core.errors``: CoreError, which is a PalaverError and a ValueError, and StoppedError, which is a
    PalaverError and a RuntimeError. Files and sockets raise OSError, wrong types TypeError. No exception leaves a partial
    change. Integers range from 0 to the maximum of their size in bits; others raise ArgumentError. Functions that only the
    message path calls document where they raise Python's built-in exceptions.

threads
    Most classes may be used from several threads at once, with or without the interpreter lock. The exceptions belong to
    one event loop: the classes that ``palaver.native`` exports, other than LoadRun and RateLimit. Using these from two threads at
    once raises RuntimeError. Long operations release the interpreter lock: batches, signatures, packets, files, simulations.

payloads
    GossipEnvelope, BroadcastBuffer and WriteAheadLog take ``bytes`` or a ``dict``, and return the type that they were given.
    A dict is stored as JSON with 10 more bytes, so its tuples come back as lists and its keys as ``str``. A value that JSON
    lacks, such as ``bytes``, raises TypeError.

copies
    Values can be pickled and copied: NodeMetadata, Node, NodeRecord, Beat, GossipEnvelope, GossipMessage, MembershipTable,
    Merged, Opened, State, and all events and exceptions. The other classes raise TypeError with the reason.
"""

from asyncio import AbstractEventLoop, BaseProtocol, BufferedProtocol
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from ipaddress import IPv4Address, IPv6Address
from mmap import mmap
from os import PathLike
from typing import Any, Final, Literal, Self, TypedDict, final, overload, type_check_only

from typing_extensions import disjoint_base

from palaver.core.events import BroadcastReceived, BroadcastsLost, Event, Member, Reachability, StreamInterrupted
from palaver.core.node_views import NodeMembership, NodeMetrics
from palaver.core.types import EngineSetting, MediaKind, Members, Priority, Row, Status

__all__ = [
    "IS_DEBUG_BUILD",
    "Beat",
    "BroadcastBuffer",
    "BroadcastRun",
    "ClusterDriver",
    "FailureDetector",
    "FanoutStrategy",
    "GossipBackoff",
    "GossipEnvelope",
    "GossipMessage",
    "GossipStrategy",
    "KeyManager",
    "MapReplica",
    "MembershipTable",
    "Merged",
    "MessageCache",
    "Node",
    "NodeMetadata",
    "NodeRecord",
    "NodeTable",
    "Opened",
    "PairwiseLinks",
    "ProductionNode",
    "ReplayGuard",
    "State",
    "StateStore",
    "WriteAheadLog",
    "node_id_of",
    "rendezvous",
    "sign_ban",
    "sign_ticket",
]

type _Changes = State | bytes | tuple[int, int, Any] | list[Any] | None
type _Address = tuple[str, int]

IS_DEBUG_BUILD: Final[bool]
"""Whether this library was built for the tests: with assertions, and with few optimizations."""

@final
class NodeMetadata:
    """Location of a node: a frozen value, compared and hashed by its names.

    Each name has at most 64 bytes of UTF-8 without control characters; empty means "unknown". Raise ArgumentError for
    other names.
    """

    def __new__(cls, region: str = "", zone: str = "") -> NodeMetadata: ...
    region: Final[str]
    """Region, for example ``eu-west``."""
    zone: Final[str]
    """Failure zone within the region, such as one building. Nodes of one zone tend to fail together."""
    def __eq__(self, other: object, /) -> bool: ...
    def __hash__(self) -> int: ...

@disjoint_base
class Node:
    """Id, incarnation, status, location and last heartbeat of one cluster member.

    Only the last heartbeat can change. Raise ArgumentError for an invalid id, an incarnation outside 0 to 2**61 - 1, an
    unknown status or an invalid time. A subclass with its own ``__init__`` passes these arguments to ``super().__init__``.
    """

    def __init__(
        self,
        node_id: str | bytes,
        incarnation: int = 0,
        status: Status = "alive",
        last_heartbeat: float = 0.0,
        metadata: NodeMetadata | None = None,
    ) -> None: ...
    node_id: Final[str]
    @property
    def incarnation(self) -> int:
        """Incarnation number (SWIM 2002, §4.2). Only the node itself increases the number, for example to refute a suspicion."""
    @property
    def status(self) -> Status: ...
    @property
    def last_heartbeat(self) -> float:
        """Time of the last heartbeat; 0.0 for never."""
    metadata: Final[NodeMetadata]
    def heartbeat(self, now: float | None = None) -> float:
        """Record a heartbeat and return the time of the last one. Earlier times are ignored."""

@final
class MembershipTable:
    """One node's view of the cluster, as a join-semilattice: gossip may arrive in any order, repeatedly, or in pieces.

    Of two statements about a node, the one with the greater ``incarnation << 3 | rank`` wins. The ranks are alive 0,
    suspect 1, unreachable 2, dead 3, left 4, banned 5. A dead node is stored even if it was unknown, so that nobody can
    revive it at the same incarnation. At the last incarnation, 2**61 - 1, a node can only be alive or banned, because
    it could not refute anything else.

    If the own node is reported as suspect, unreachable, dead or left at incarnation ``i``, the table makes it alive at ``i +
    1``. The caller must forward the row that ``merge`` returns immediately. After a successful ``update(own_id,
    status="left")``, the table reports left instead.

    A member takes about 100 bytes, and 230 to 300 more with its signed record. ``max_members`` (1 to 2**32 - 1) limits the memory
    that strangers can fill. Set it to a few times the maximum size of the cluster.

    ``copy`` returns an independent table with the same state. So does ``pickle``, except that the age of each tombstone starts
    again at the latest ``now`` that the table has merged or updated with. A copy has no ``store`` or ``log``.

    The table is restored from ``store`` and ``log``, and writes each changed member before the call returns: to the log, or
    without one as a snapshot to the store. With both, a snapshot replaces the log after 4,096 entries, and when members
    expire. Heartbeats are not restored. Without a store, expired members return, and count against ``max_members``. If a write
    raises OSError, the table has changed nevertheless, and its next ``update`` or merge repeats the write.
    """

    def __new__(
        cls,
        self_node_id: str | bytes,
        *,
        max_members: int = 1048576,
        store: StateStore | None = None,
        log: WriteAheadLog | None = None,
    ) -> MembershipTable: ...
    self_node_id: Final[str]
    @property
    def members(self) -> Members:
        """All members, the own node first: a dict of the caller's own, ``{id: (incarnation, status, last_heartbeat)}``.

        The table keeps the latest dict, and updates only the changed rows if the program has neither changed nor kept that dict.
        """
    def snapshot(self) -> Members:
        """Return all members as ``{id: (incarnation, status, last_heartbeat)}``, for ``merge`` on another node."""
    def get(self, node_id: str | bytes) -> Row | None:
        """Return ``(incarnation, status, last_heartbeat)`` of one member, or None if it is unknown."""
    @overload
    def merge(self, incoming: Members | MembershipTable | _Changes, *, now: float | None = None) -> Members:
        """Merge another table or its snapshot, and return the members whose status or incarnation has advanced.

        Only the returned members need to be forwarded, because they have the same effect elsewhere as ``incoming``.
        ``last_heartbeat`` becomes max(own, min(theirs, now)), which alone does not count as a change. A member may also be a list
        of three values, as in JSON. The results of ``load_state``, ``replay`` and ``next_batch``, and their items, are merged as
        by ``merge_bytes``; None changes nothing.

        Raise ArgumentError or TypeError for a malformed row, and CapacityError for more than
        ``max_members``; then no row is merged.
        """
    @overload
    def merge(self, *, incoming_table: Members | MembershipTable | _Changes, now: float | None = None) -> Members: ...
    def update(
        self,
        node_id: str | bytes,
        incarnation: int | None = None,
        status: Status = "alive",
        last_heartbeat: float | None = None,
        *,
        now: float | None = None,
    ) -> bool:
        """Set a member's status from local knowledge, by the rules of ``merge``. Return whether the status was new.

        ``incarnation`` defaults to the node's known one, or 0. ``last_heartbeat`` defaults to ``now`` for a node that is alive,
        and otherwise stays unchanged. So ``update(node_id)`` records a heartbeat. Raise the same exceptions as ``merge``.
        """
    def expire(self, age: float = 86400.0, *, now: float | None = None) -> list[str]:
        """Remove members that have been dead, left or banned for ``age`` seconds, and return their ids.

        Such tombstones must be kept for longer than any node may be disconnected. Otherwise, a returning node with old statements
        would restore the members. Call this method regularly, because the tombstones of many short-lived nodes fill the table.
        """
    def merge_bytes(self, data: bytes, *, now: float | None = None) -> Merged:
        """Merge status records, as ``snapshot_bytes`` and ``difference`` return them, and signed node records.

        A status record is trusted because of its sender, so the caller must authenticate the packet first. Node records and load
        reports (Beat) are signed by the node itself. The latest wins: by (incarnation, issued_at, digest) for node records, and
        by (incarnation, seq) for load reports. A newer load report also marks the node as alive now. Records that would change
        nothing are dropped before their signatures are checked. The others are verified in one batch, during which other threads
        can use the table. Unknown kinds of records are skipped.

        Raise DecodeError for malformed bytes, SignatureError for an invalid signature and CapacityError if the table is full;
        then nothing is merged. Honest nodes forward only verified records, so the sender is at fault.
        """
    def snapshot_bytes(self) -> bytes:
        """Return the whole view as records sorted by id, without last heartbeats. Equal views give equal bytes."""
    @property
    def buckets(self) -> bytes:
        """Hashes of 256 groups of members, 16 bytes each, which a peer passes to ``difference`` for anti-entropy."""
    def difference(self, buckets: bytes) -> bytes:
        """Return the encoded members of all hash buckets that differ from a peer's ``buckets``, for that peer to merge.

        Two tables are equal after each has merged the other's difference. Raise ArgumentError unless there are 4,096
        bytes.
        """
    def beat(self, node_id: str | bytes) -> Beat | None:
        """Return the node's latest load report, or None. Load reports are not part of ``root`` or ``snapshot_bytes``."""
    def record(self, node_id: str | bytes) -> NodeRecord | None:
        """Return the node's signed record, or None if none has arrived."""
    @property
    def root(self) -> bytes:
        """Digest of 16 bytes that is equal on two tables exactly if all ids, statuses and node records are.

        The digest is the sum modulo 2**128 of a keyed BLAKE3 hash per member, updated with each change. Heartbeats are
        not included.
        """
    def __copy__(self) -> MembershipTable: ...
    def __deepcopy__(self, _memo: object, /) -> MembershipTable: ...
    def __len__(self) -> int: ...
    def __contains__(self, node_id: str | bytes, /) -> bool: ...

@final
class Merged:
    """Result of ``MembershipTable.merge_bytes``: the changed members, and the records to forward."""

    news: Final[bytes]
    """Encoded records that were new to the table. Forwarding only these has the same effect as forwarding all."""
    @property
    def changed(self) -> Members:
        """Current ``(incarnation, status, last_heartbeat)`` of the members that the merge has changed, by node id."""
    @property
    def equivocations(self) -> list[tuple[NodeRecord, NodeRecord]]:
        """Pairs of different records that a node has signed for the same time, which prove that it is faulty or malicious."""

@final
class NodeRecord:
    """Signed statement of a node about its address, name and location.

    ``issued_at`` (0 to 2**64 - 1) is the node's Unix time in milliseconds, which orders its records of one incarnation.
    ``status`` is alive or left, because a node can state only these about itself. ``name`` and ``address`` (of the
    gossip port) have at most 255 bytes of UTF-8 without control characters. Raise ArgumentError for anything else. Two
    records are equal if their bytes are.
    """

    def __new__(
        cls,
        keys: KeyManager,
        incarnation: int,
        issued_at: int,
        *,
        status: Status = "alive",
        name: str = "",
        address: str = "",
        metadata: NodeMetadata | None = None,
    ) -> NodeRecord: ...
    node_id: Final[str]
    """Id derived from ``public_key``."""
    public_key: Final[bytes]
    incarnation: Final[int]
    status: Final[Status]
    issued_at: Final[int]
    name: Final[str]
    address: Final[str]
    metadata: Final[NodeMetadata]
    def encode(self) -> bytes:
        """Serialize the record for ``MembershipTable.merge_bytes``. A node announces itself by merging its own record."""
    def __eq__(self, other: object, /) -> bool: ...

@final
class Beat:
    """Signed load report of a node.

    ``seq`` (0 to 2**64 - 1) increases within an incarnation. ``load`` (0 to 65,535) is in thousandths of the node's
    capacity, ``sessions`` ranges from 0 to 2**32 - 1, and a ``draining`` node accepts nothing new. Raise
    ArgumentError for numbers out of range.
    """

    def __new__(
        cls, keys: KeyManager, incarnation: int, seq: int, *, load: int = 0, sessions: int = 0, draining: bool = False
    ) -> Beat: ...
    node_id: Final[str]
    incarnation: Final[int]
    seq: Final[int]
    load: Final[int]
    sessions: Final[int]
    draining: Final[bool]
    def encode(self) -> bytes:
        """Serialize the load report for ``MembershipTable.merge_bytes``. A node also merges its own report."""
    def __eq__(self, other: object, /) -> bool: ...

@final
class MessageCache:
    """Cache of message ids for duplicate detection. Remembers at least the last ``capacity`` ids, and at most twice as many.

    An id is any value that identifies a message, as ``bytes`` or ``str`` (in UTF-8) of any length. The cache stores a hash of
    128 bits: a multilinear hash with a secret random key for ids below 128 bytes, and BLAKE3 for longer ones. Senders
    therefore cannot choose ids that collide.

    ``capacity`` ranges from 1 to 2**26. Choose the messages per second times the seconds in which duplicates may
    arrive. All memory is allocated at the start: 44 to 55 bytes per id of ``capacity``. Raise ArgumentError for other values, and
    CapacityError if the system lacks the memory.

    Track a message only after authenticating its sender. Otherwise strangers could claim ids before their owners use them.
    """

    def __new__(cls, capacity: int = 65536) -> MessageCache: ...
    capacity: Final[int]
    def is_duplicate(self, msg_id: bytes | str) -> bool:
        """Return whether the id has been tracked, without tracking it."""
    def track(self, msg_id: bytes | str) -> bool:
        """Remember an id. Return True if it was new, so one call both checks and remembers."""
    def track_many(self, msg_ids: Sequence[bytes]) -> list[bool]:
        """Return the result of ``track`` for each id in turn."""
    def clear(self) -> None: ...
    def __len__(self) -> int:
        """Return the number of stored ids."""
    def __contains__(self, msg_id: bytes | str, /) -> bool: ...

@final
class FanoutStrategy:
    """Random selection of gossip targets.

    The same ``seed`` (0 to 2**64 - 1) and calls give the same results on every platform. By default, the operating
    system provides the seed.
    """

    def __new__(cls, *, seed: int | None = None) -> FanoutStrategy: ...
    def select_targets[T](self, nodes: Iterable[T], k: int, *, weights: Sequence[float] | None = None) -> list[T]:
        """Return ``k`` different elements of ``nodes``, or all if there are fewer. Every subset is equally likely.

        Takes O(k) for a list (Floyd's method); other iterables are converted to a list first. The order of the result has no
        meaning. ``nodes`` should not contain the own node.

        With ``weights``, one per node, greater ones are selected more often and earlier, and 0 never: O(n)
        (Efraimidis and Spirakis, 2006).

        Raise ArgumentError if ``k`` is negative, or if a weight is negative, not finite or missing.
        """

@disjoint_base
class GossipStrategy:
    """Selection of gossip peers that prefers the own zone.

    With a zone in ``place``, ``k - 1`` peers are in the own region and zone and one is in another. So information spreads at low
    cost, and still leaves the zone in every round. If one side has too few nodes, the other provides more. A single peer is from
    another zone one time in four. Without a zone, all peers are equally likely.

    A ``Node``, ``ProductionNode`` or ``Member`` has a location. Any other object counts as being in another zone.
    """

    def __init__(self, place: NodeMetadata | None = None, *, seed: int | None = None) -> None: ...
    def select_peer[T](self, node_list: Iterable[T]) -> T | None:
        """Return one peer, or None if ``node_list`` is empty. The list should not contain the own node."""
    def select_peers[T](
        self,
        node_list: Iterable[T],
        k: int,
        *,
        weights: Sequence[float] | None = None,
        place: NodeMetadata | None = None,
    ) -> list[T]:
        """Return ``k`` different peers, or all if there are fewer. ``place`` replaces the strategy's own for this call.

        ``weights`` apply within the own zone and outside of it, as in FanoutStrategy, whose exceptions are also raised.
        Takes O(k) for a list without zone and weights, O(n) with either.
        """

@final
class GossipBackoff:
    """Rate limit and backoff for messages to each peer.

    ``rate`` (messages per second) and ``burst`` (messages at once, 1 to 2**32 - 1) define a token bucket per peer. After a
    failure, messages to the peer pause for a random time between 0 and ``base`` seconds, doubled with each further failure up
    to ``cap`` (full jitter, Brooker 2015). Both should be below the time in which a returned peer must be found. Probes are
    exempt, because they detect the return.

    A peer takes about 45 bytes; ``max_nodes`` limits their number. Raise ArgumentError unless all numbers are positive.
    """

    def __new__(
        cls,
        *,
        rate: float = 20.0,
        burst: int = 10,
        base: float = 0.2,
        cap: float = 30.0,
        max_nodes: int = 1048576,
        seed: int | None = None,
    ) -> GossipBackoff: ...
    def should_send(self, to_node_id: str | bytes, *, now: float | None = None) -> bool:
        """Return whether a message may be sent to the peer now.

        If True, the message has been counted and should be sent. Raise CapacityError for a new peer beyond
        ``max_nodes``; ``forget`` removes peers that have left.
        """
    def record_failure(self, to_node_id: str | bytes, *, now: float | None = None) -> float:
        """Record that the peer has not answered, and return the pause in seconds. Raise as ``should_send`` does."""
    def record_success(self, to_node_id: str | bytes) -> None:
        """Record that the peer has answered. End its pause, and start the next backoff from ``base`` again."""
    def forget(self, node_id: str | bytes) -> bool:
        """Remove a node. Return whether it was known."""

@final
class BroadcastBuffer:
    """Queue of changes to be spread by gossip, each for a limited number of times.

    Each change is sent 4 · ⌈log10(``members`` + 1)⌉ times (SWIM §4.1 with memberlist's factor), then dropped. Set ``members`` to
    the size of the cluster. The order is by priority (refutation, gone, suspect, alive, application), then by the number of
    transmissions, then by age. A newer change of the same subject replaces the older one.

    ``capacity`` (1 to 2**32 - 2) limits the number of changes. Each has at most 1,050 bytes, which fit into a datagram of 1,200
    with an envelope. Raise ArgumentError for other values.
    """

    def __new__(cls, capacity: int = 65536, *, members: int = 1) -> BroadcastBuffer: ...
    @property
    def members(self) -> int: ...
    @members.setter
    def members(self, value: int, /) -> None: ...
    @property
    def transmit_limit(self) -> int:
        """Number of times that each change is sent."""
    @overload
    def add_change(self, subject: str | bytes, data: bytes | dict[Any, Any], priority: Priority = "alive") -> bool:
        """Queue ``data``, replacing a queued change of the same ``subject``: a node id, or any 16 bytes.

        In a full buffer, the least urgent change with the most transmissions is dropped. Return False, with nothing changed, if
        all queued changes are more urgent.
        """
    @overload
    def add_change(self, subject: bytes | dict[Any, Any], *, priority: Priority = "alive") -> bool:
        """Queue a change that is its own subject, and so replaces only an equal one."""
    def add_news(self, news: bytes, self_node_id: str | bytes) -> None:
        """Queue each record of ``Merged.news`` for gossip, with a priority that depends on the reported status.

        A record that says that ``self_node_id`` is alive comes first.

        A node's status, record and load report are separate changes, and separate from those of ``add_change``. Load reports have
        the priority ``application``. Raise DecodeError for malformed bytes; then nothing is queued.
        """
    def next_batch(self, max_bytes: int = 1050) -> list[Any]:
        """Return the changes for one packet, of at most ``max_bytes`` together, and count them as sent.

        Up to 16 changes that do not fit are skipped in favour of smaller ones.
        """
    def withdraw(self, subject: str | bytes) -> bool:
        """Stop gossiping the change that ``add_change`` has queued for ``subject``. Return whether there was one."""
    def __len__(self) -> int: ...

@disjoint_base
class FailureDetector:
    """Phi-accrual failure detector (Hayashibara et al. 2004). Rates a node's silence by the intervals of its own heartbeats.

    φ is −log10 of the probability that a heartbeat still arrives this late: 0.3 when a heartbeat is due, 1 when one in ten
    arrives later, 8 when one in 10**8 does. The intervals are those of about the last 32 heartbeats; before the second one,
    ``expected_interval`` seconds. A node is suspicious if φ reaches ``threshold``. Lower values detect failures faster, higher
    ones cause fewer errors; 5 to 12 is sensible.

    Suspicion ranks nodes for probing and routing, but does not prove that a node is dead. The standard deviation is at least
    a quarter of the interval and at least 0.1 seconds (like Akka's min-std-deviation), so that scheduling delays after a
    burst of heartbeats cause no suspicion.

    A node takes about 45 bytes; ``max_nodes`` limits their number. Raise ArgumentError unless all numbers are positive.
    """

    def __init__(self, *, threshold: float = 8.0, expected_interval: float = 1.0, max_nodes: int = 1048576) -> None: ...
    def record_heartbeat(self, node_id: str | bytes, *, now: float | None = None) -> None:
        """Record a heartbeat.

        Ignore a time before the last one. Raise CapacityError for a new node beyond ``max_nodes``; ``forget`` removes
        nodes that have left.
        """
    def check_suspicion(self, node_id: str | bytes, *, now: float | None = None) -> bool:
        """Return whether the node's silence is suspicious. Unknown nodes are not suspicious."""
    def phi(self, node_id: str | bytes, *, now: float | None = None) -> float:
        """Return φ, at least 0.0; 0.0 for an unknown node."""
    def suspects(self, *, now: float | None = None) -> list[str]:
        """Return all suspicious nodes, the most suspicious first."""
    def shift(self, pause: float) -> None:
        """Exclude a stall of this process, in seconds, from the silence of all nodes."""
    def forget(self, node_id: str | bytes) -> bool:
        """Remove a node. Return whether it was known."""
    def __len__(self) -> int: ...

@final
class KeyManager:
    """Ed25519 key of a node (RFC 8032), for signing and verification.

    ``seed`` is the 32-byte private key; by default, the operating system provides a random one. Raise ArgumentError for another
    size. ``repr`` shows the node id, never the key.

    A signature is valid if the cofactored equation of RFC 8032 §5.1.7 holds, ``s`` is below the group order, and ``R`` and the
    key are canonical and not of small order. The rule is the same for single signatures and batches.
    """

    def __new__(cls, seed: bytes | None = None) -> KeyManager: ...
    @property
    def node_id(self) -> str:
        """Node id as 32 hex digits: the first 16 bytes of the public key's BLAKE3 hash."""
    @property
    def public_key(self) -> bytes:
        """Public key, 32 bytes."""
    def get_private_key(self) -> bytes:
        """Return the 32-byte seed. Whoever has the seed can act as this node."""
    def sign(self, data: bytes) -> bytes:
        """Return the 64-byte signature of ``data``, which is deterministic."""
    def verify_signature(
        self, data: bytes, signature: bytes, public_key: bytes | None = None, *, trusted: bool | None = None
    ) -> bool:
        """Return whether ``signature`` of ``data`` was made with ``public_key`` (default: the own key).

        ``trusted=True`` accepts the own key and all trusted ones, and no other ``public_key``. Without ``public_key``, it tries
        each of these keys. If a check with neither argument fails although keys are trusted, emit a RuntimeWarning;
        ``trusted=False`` says that only the own key is meant.

        Malformed signatures and malformed or revoked keys are invalid. After a hundred signatures of a trusted key,
        a table of 30 KiB is computed, which takes a millisecond and makes each further verification a third faster.
        Up to 256 keys can have a table.
        """
    def verify_batch(self, items: Sequence[tuple[bytes, bytes, bytes]]) -> list[bool]:
        """Return the result of ``verify_signature`` for each ``(data, signature, public_key)``, in about half of the time.

        All signatures are checked in one equation. If that fails, halves are checked until the invalid ones are found. Trusted
        keys are already decompressed, which saves another fifth.
        """
    def rotate(self, seed: bytes | None = None) -> None:
        """Replace the key, and therefore the node id.

        ``verify_signature`` without a key still accepts signatures of the last four keys, so that other nodes have time
        to learn the new one. Raise ArgumentError for a seed of another size.
        """
    def trust(self, public_key: bytes) -> bool:
        """Trust a key, up to a total of 65,536. Return False for a revoked key, because revocation is permanent.

        ``verify_signature`` with ``trusted=True`` accepts the key's signatures. Raise ArgumentError for a malformed key, and
        CapacityError.
        """
    def revoke(self, public_key: bytes) -> None:
        """Reject all signatures of a key from now on, even if it is the own one. Raise as ``trust`` does."""
    def is_trusted(self, public_key: bytes) -> bool:
        """Return whether a key is the own one or trusted, and not revoked."""

@final
class GossipEnvelope:
    """Gossip packet, signed by its sender. rust/gossip/src/envelope.rs defines the layout.

    ``type`` is the kind of payload: a name of up to 255 bytes, or a number from 0 to 255. The caller defines its meaning, except
    for 1, a GossipMessage. ``payload`` has at most 1 MiB, of which a name takes its length and 11 bytes. The packet is 144 bytes
    longer, and should not exceed 1,200 bytes in a datagram. Packets with another ``cluster`` name are rejected. ``epoch``
    increases with every start of the sender and ``seq`` with every packet (0 to 2**64 - 1), so that a ReplayGuard can recognize
    new packets. Raise ArgumentError for a longer name or payload.
    """

    def __new__(
        cls,
        type: str | int,
        payload: bytes | dict[Any, Any],
        keys: KeyManager,
        *,
        cluster: str = "",
        epoch: int = 0,
        seq: int = 0,
    ) -> GossipEnvelope: ...
    @staticmethod
    def decode(data: bytes, *, cluster: str = "", verify: bool = True) -> GossipEnvelope:
        """Decode a packet. Check length, magic number, version, algorithm, cluster and then the signature.

        With ``verify=False``, the caller must call ``verify``. A ReplayGuard is cheaper and can be asked first, but must not
        accept a packet before its signature has been verified. Raise DecodeError or SignatureError.
        """
    def encode(self) -> bytes: ...
    def verify(self) -> bool:
        """Return whether the signature matches the key, and the key the sender."""
    type: Final[Any]
    """Name or number, as the sender has given it."""
    @property
    def payload(self) -> Any:
        """Bytes or a new dict, as the sender has given it."""
    signature: Final[bytes]
    public_key: Final[bytes]
    sender_id: Final[str]
    epoch: Final[int]
    seq: Final[int]
    def __eq__(self, other: object, /) -> bool: ...

@final
class GossipMessage:
    """Signed snapshot of one node's membership table, in a GossipEnvelope.

    Last heartbeats refer to a local clock, so they are 0.0 in a message. A view of more than 64 MiB, which is about 300,000
    members with their signed records, raises ArgumentError; send ``difference`` instead.

    The membership of a ProductionNode brings its signed records, about 200 bytes per member, if ``cluster`` is the node's. For
    this, no cluster name stands for the default of nodes, ``palaver``.
    """

    def __new__(
        cls,
        membership_snapshot: Members | MembershipTable,
        keys: KeyManager,
        *,
        cluster: str = "",
        epoch: int = 0,
        seq: int = 0,
    ) -> GossipMessage: ...
    @staticmethod
    def decode(data: bytes, *, cluster: str = "", verify: bool = True) -> GossipMessage:
        """Decode a message like GossipEnvelope.decode. Raise DecodeError if the envelope has another type or cluster.

        For ``ProductionNode.gossip_message``, pass the node's ``cluster``, which is ``"palaver"`` by default.
        """
    def encode(self) -> bytes: ...
    cluster: Final[str]
    sender_id: Final[str]
    @property
    def membership_snapshot(self) -> Members:
        """Sender's membership table in the format of ``MembershipTable.merge``: a new dict each time."""
    signature: Final[bytes]
    envelope: Final[GossipEnvelope]
    def __eq__(self, other: object, /) -> bool: ...

@final
class ReplayGuard:
    """Replay protection: accepts each packet of each sender once, with a window of 1,024 numbers per sender (RFC 4303, §3.4.3).

    Packets must be authenticated first. A sender takes about 170 bytes; ``max_senders`` (at least 1) limits their
    number.
    """

    def __new__(cls, *, max_senders: int = 65536) -> ReplayGuard: ...
    def accept(self, sender_id: str | bytes, epoch: int, seq: int) -> bool:
        """Return whether a packet is new, and mark it as accepted.

        Packets of earlier epochs, packets 1,024 or more behind the newest, and known packets are rejected. Raise
        CapacityError for a new sender beyond ``max_senders``.
        """
    def forget(self, sender_id: str | bytes) -> bool:
        """Remove a sender whose key is no longer trusted.

        Its old packets would then count as new. Return whether it was known.
        """
    def __len__(self) -> int: ...

@final
class PairwiseLinks:
    """Encrypted links to other nodes, established by exchanging signed greetings (handshake messages).

    Each node generates an X25519 key for its ``epoch``, which increases with every start, and sends the key in a signed
    ``hello``. Greetings may be sent in any order and repeatedly, and need no answer. After both nodes have greeted each other,
    they can ``seal`` and ``open`` packets (ChaCha20-Poly1305, RFC 8439, with one key per direction). The generated key exists
    only in memory, so a stolen node key does not reveal past packets.

    Greetings and packets with another ``cluster`` name are rejected. A peer takes about 500 bytes; ``max_peers`` (at least 1)
    limits their number. docs/internals/pairwise-links.md describes the limitations.
    """

    def __new__(
        cls, keys: KeyManager, *, cluster: str = "", epoch: int = 0, max_peers: int = 65536
    ) -> PairwiseLinks: ...
    hello: Final[bytes]
    """This node's handshake message of 152 bytes, to be sent to each peer."""
    node_id: Final[str]
    @staticmethod
    def greeter(hello: bytes, *, cluster: str = "") -> bytes:
        """Return the public key in a handshake message, so that the caller can check admission before ``establish``."""
    def establish(self, hello: bytes) -> str:
        """Derive the link keys from a peer's handshake message, and return its node id. The caller must have checked admission.

        A repeated greeting changes nothing, and one of a later epoch replaces the link. Raise DecodeError for malformed bytes,
        SignatureError for an invalid signature, the own greeting or one that is not newer than the stored one, ArgumentError
        for a weak key, and CapacityError.
        """
    def seal(self, peer_id: str | bytes, payload: bytes, *, type: int = 1) -> bytes:
        """Return an encrypted packet for a peer, 64 bytes longer than ``payload``, which has at most 1 MiB.

        Raise SignatureError if the peer has not sent a greeting, and ArgumentError in a forked process, because
        parent and child would reuse nonces.
        """
    def open(self, packet: bytes) -> Opened | None:
        """Decrypt a peer's packet. Return None if the packet was accepted before, or is 1,024 or more behind the newest.

        The window applies to one sender in one epoch (RFC 4303, §3.4.3), and only authentic packets count. Raise
        DecodeError for malformed packets or other clusters, and SignatureError for a modified packet, or one from a
        sender or epoch without a greeting.
        """
    def forget(self, peer_id: str | bytes) -> bool:
        """Remove the link with a node.

        Return whether there was one. The replay windows of the last ``max_peers`` nodes are kept, so that old packets
        do not become valid after another greeting.
        """
    def is_confirmed(self, peer_id: str | bytes) -> bool:
        """Return whether a packet of the peer has been decrypted.

        This proves that the peer is running and has received the own greeting, whereas its greeting alone may be a
        replay.
        """
    def __len__(self) -> int: ...
    def __contains__(self, peer_id: str | bytes, /) -> bool: ...

@final
class Opened:
    """Decrypted packet from ``sender_id``, unmodified and received for the first time."""

    sender_id: Final[str]
    type: Final[int]
    payload: Final[bytes]
    epoch: Final[int]
    seq: Final[int]
    """Number of the packet. The sender has one counter for all peers, so numbers increase with gaps."""

@final
class BroadcastRun:
    """Consecutive broadcasts of one stream that an ``AsyncCluster`` has not returned yet. Programs use that class instead."""

    def take(self) -> Event:
        """Return the next ``BroadcastReceived``, and free its room in the driver's queue. Raise IndexError after the last."""
    def __len__(self) -> int: ...

@final
class TopicReader:
    """Native part of a ``Subscription``. Programs use that class instead."""

    def __new__(cls, driver: ClusterDriver, topic: str) -> Self:
        """Make a running driver queue the broadcasts of a topic. Raise ArgumentError for a topic above 255 bytes."""
    id: Final[int]
    def take(self) -> BroadcastReceived | BroadcastsLost | StreamInterrupted | None:
        """Return the oldest unread event, or None if there is none."""
    def close(self) -> None:
        """Discard the queue."""

@final
class MapReplica:
    """Native part of a ``SharedMap``. Programs use that class instead."""

    def __new__(cls, driver: ClusterDriver) -> Self:
        """Make a running driver replicate the map.

        The driver's ``fd`` then also becomes readable, without an event, when a property changes or an idle reader gets a change.
        """
    @property
    def is_loaded(self) -> bool:
        """Whether the map has been copied from another member, or no reachable member has the map."""
    @property
    def has_lost_source(self) -> bool:
        """Whether the copy is incomplete, and all holders of the whole map have been absent for long. The loading continues."""
    @property
    def was_last_copy(self) -> bool:
        """Whether the member's departure was incomplete only because no other holder remained."""
    @property
    def has_overflowed(self) -> bool:
        """Whether an entry of another member has ever been refused for lack of room."""
    def finish_loading(self) -> None:
        """Continue with the entries that have arrived, after ``has_lost_source``."""
    def __len__(self) -> int: ...
    def __contains__(self, key: object, /) -> bool: ...
    def get(self, key: str) -> bytes | None:
        """Return the value of a key, or None."""
    def set(self, key: str, value: bytes, ttl: float | None = None, ephemeral: bool = False) -> None:
        """Set a key. Raise ArgumentError, CapacityError or StoppedError."""
    def delete(self, key: str) -> None:
        """Delete a key. Raise ArgumentError, CapacityError or StoppedError."""
    def count(self, prefix: str) -> int:
        """Return the number of keys with a prefix."""
    def keys(self, prefix: str) -> list[str]:
        """Return the keys with a prefix."""
    def values(self, prefix: str) -> list[bytes]:
        """Return the values of the keys with a prefix."""
    def snapshot(self, prefix: str) -> dict[str, bytes]:
        """Return the entries of the keys with a prefix."""
    def add_reader(self, prefix: str) -> int:
        """Register a reader of the changes of a prefix, which begin with its current entries. Return the reader's id."""
    def remove_reader(self, reader: int) -> None:
        """Drop a reader with its unread changes."""
    def next_change(self, reader: int) -> tuple[str, bytes | None] | None:
        """Remove and return a reader's oldest change, if there is one. The value of a deleted key is None."""

@final
class ClusterDriver:
    """Cluster node on a native thread, which never runs Python code.

    The thread handles UDP and TCP on one port, timers, files, and the engine of docs/internals/gossip.md. It answers probes even
    if Python is blocked. Events wait in a bounded queue behind ``fd``:

        driver.start("127.0.0.1:0", seeds=["127.0.0.1:7946"])
        loop.add_reader(driver.fd, lambda: [take(event) for event in driver.drain()])

    ``keys`` are the node's identity. There are two kinds of admission. ``authorities`` (public keys of 32 bytes) admit every node
    with a ticket from one of them; ``ticket`` (72 bytes) is this node's own. ``allowed_keys`` admit the listed nodes, and only
    bans by ``administrators`` apply. With neither, every node may join, and ``start`` binds only to the loopback.

    ``state_dir`` (created with mode 0700, and locked) stores the highest incarnation and the membership, so that a restarted node
    can contact the members that it knew. ``settings`` are those of ``EngineConfig`` in rust/gossip/src/engine/config.rs by name,
    in seconds (a millisecond to ten years) or counts. ``queue`` (1 to 65,536) is the number of messages of each kind that
    wait for Python, of which each counts once more for every 2 KiB. Beyond that, their senders wait. Changes of the view are
    never lost (docs/internals/gossip.md, "The driver, from Python"). ``tags`` are the first argument of ``set_tags``.

    ``blocked_after`` and ``leave_after`` supervise an event loop that calls ``beat`` every second. After these numbers
    of seconds without a call, the node announces that it is draining, and finally leaves (None: never). The first must
    exceed the longest normal stall, including garbage collection. The second is the time after which losing all
    sessions is better than blocking them. A ``blocked_after`` that ``leave_after`` would precede is refused.

    ``takes_links`` tells other nodes to expect a TCP link. Pass False if ``take_links`` is never called.

    With ``subscribe``, the node asks each member where its broadcasts begin, and reports ``Subscribed``. From there on, each
    broadcast arrives or is reported by ``BroadcastsLost`` or ``StreamInterrupted``, even if its sender did not know this node.
    With ``wait_for_readers``, broadcasts wait for every reachable reader, instead of giving up on one that delays the others.
    The node then also waits for each of its own subscribers of topics.

    ``program`` names the program. A node that searches for lost members does not merge with an unrelated program at their
    addresses. Without ``cluster`` and admission rules, the default stands for the main script and the calling file.

    All methods may be called from any thread and release the interpreter lock while waiting. Ctrl-C interrupts the wait of
    ``flush`` and ``leave``; the flush or departure itself continues. Methods raise StoppedError
    before ``start`` and after the end; only ``drain``, ``fd``, ``beat``, ``address``, ``counters``, ``leave`` and ``close`` still
    work after the end. Raise ArgumentError for an invalid setting.

    A started driver belongs to its process, and a forked child keeps none of its ports or locks in use. In the child,
    ``node_id``, ``address`` and ``advertised`` can be read, ``close`` does nothing, and all else raises StoppedError.
    """

    def __new__(
        cls,
        keys: KeyManager,
        *,
        cluster: str = "palaver",
        name: str = "",
        metadata: NodeMetadata | None = None,
        state_dir: str | PathLike[str] | None = None,
        authorities: Sequence[bytes] | None = None,
        allowed_keys: Sequence[bytes] | None = None,
        administrators: Sequence[bytes] | None = None,
        ticket: bytes | None = None,
        settings: dict[EngineSetting, float] | None = None,
        queue: int = 4096,
        blocked_after: float = 3.0,
        leave_after: float | None = 30.0,
        takes_links: bool = True,
        tags: dict[str, str] | None = None,
        subscribe: bool = False,
        wait_for_readers: bool = False,
        program: str | None = None,
    ) -> ClusterDriver: ...
    def start(self, bind: str, *, advertise: str | None = None, seeds: Sequence[str | _Address] = ()) -> None:
        """Load the state, bind ``IP:PORT`` for UDP and TCP, and contact ``seeds`` (the first 64).

        Port 0 selects a port that is free for both; see ``address``. ``advertise`` is the address for other nodes if it differs,
        and is required when binding to all interfaces.

        A seed is ``IP:PORT`` or ``HOST:PORT``. A name stands for all its addresses of the socket's family. Names are resolved
        in the background: at once, as often as the node retries while no seed has answered, and then every 30 seconds. A name
        without addresses is no error and leads to ``Alone``. A name whose lookup fails keeps its previous addresses. A node
        without seeds founds a cluster. So does one among its own seeds if no other seed answers within about a second.

        Raise ArgumentError for invalid addresses, for an address that others can reach without any admission rule, and for a
        second start. Raise OSError if the port is in use (EADDRINUSE), the disk fails, or another process uses ``state_dir``
        (BlockingIOError), and DecodeError if the stored incarnation is damaged. All resources are released after an error.
        """
    node_id: Final[str]
    @property
    def address(self) -> str:
        """Bound ``IP:PORT``."""
    @property
    def advertised(self) -> str:
        """``IP:PORT`` that is announced to other nodes."""
    @property
    def fd(self) -> int:
        """Descriptor, owned by the driver, that is readable while events are queued."""
    @property
    def incarnation(self) -> int:
        """Incarnation of this node, which is greater after each start and refutation.

        The first one is 2**16 × the Unix time of the start, or more if the stored one was greater. Each refutation adds
        one.
        """
    def drain(self, *, hold: bool = False) -> list[Event]:
        """Return the queued events in order, without waiting.

        With ``hold``, each ``BroadcastReceived``, ``BroadcastsLost``, ``StreamInterrupted`` and ``MessageReceived`` keeps its
        room in the queue until ``release``. A program with a queue of its own can thus see all other events at once, and still
        slow senders down.
        """
    def _drain_runs(self) -> list[Event | BroadcastRun]:
        """Return the events of ``drain(hold=True)``, with runs in place of the broadcasts."""
    def _take_woken_readers(self) -> list[int]:
        """Return the ids of the topic readers that were idle and have got an event since the last call."""
    def _peers(self, tags: Mapping[str, str] | None, /) -> list[Member]:
        """Return the result of ``AsyncCluster.peers``."""
    def _select_ids(self, tags: Mapping[str, str] | None, worst_status: Status) -> list[str]:
        """Return the sorted ids of the members that have all of ``tags`` and at most this status, including this node."""
    def _own_keys[Key: str | bytes](self, keys: Sequence[Key], node_ids: Sequence[str]) -> list[Key]:
        """Return the keys that ``rendezvous`` gives to this node, among nodes of equal weight."""
    def release(self) -> None:
        """Free the room of the oldest event that ``drain`` has held."""
    def beat(self) -> None:
        """Tell the driver's watchdog that the event loop is running. Call every second; the first call starts the watchdog."""
    def members(self) -> list[Member]:
        """Return all members sorted by id, including this node, and dead or departed ones until they are removed."""
    def member(self, node_id: str | bytes) -> Member | None:
        """Return one member, or None if unknown."""
    def status(self, node_id: str | bytes) -> Status | None:
        """Return a member's status, or None if unknown."""
    def rtt(self, node_id: str | bytes) -> float | None:
        """Return the smoothed round-trip time to the member's zone in seconds (RFC 6298), or None if unknown."""
    def reachability(self) -> Reachability: ...
    def counters(self) -> dict[str, float]:
        """Return the counters for metrics, which keep their final values after the end.

        Engine: ``received, refused, throttled, bad_signatures, sent, sent_bytes, streams, stream_bytes, probes,
        probes_failed, accusations, refutations, syncs, records, batches``. Driver: ``received_bytes, unsent, streams_received,
        streams_failed, connections_dropped, broadcasts_lost, log_bytes_lost``, the number of open ``connections``, and the
        thread's CPU time ``cpu_seconds``.
        """
    def root(self) -> bytes:
        """Return a 16-byte digest of the membership view, which is equal on two nodes exactly if their views are equal."""
    def set_vitals(self, *, load: int = 0, sessions: int = 0, draining: bool = False) -> None:
        """Set the node's load, in thousandths of its capacity (0 to 65,535), and its sessions.

        Every probe contains them; a considerable change is spread to all members.
        """
    def set_metadata(self, name: str, metadata: NodeMetadata) -> None:
        """Change name and location, which spread by gossip. Raise ArgumentError for a name above 255 bytes."""
    def join(self, seeds: Sequence[str | _Address]) -> None:
        """Contact these seeds (see ``start``), instead of the previous ones, until one has answered."""
    def broadcast(self, payload: bytes, *, urgent: bool = False, topic: str | None = None) -> None:
        """Send at most 64 KiB to every member of the view, without waiting.

        Each member gets the broadcast once and in order, or ``BroadcastsLost`` in its place. Broadcasts wait until the node has
        joined or founded a cluster; after ``Alone``, only the last 4 MiB do. ``urgent`` broadcasts
        have their own order and room, so that ordinary ones do not delay them. So do broadcasts with a ``topic`` of at most
        255 bytes, which only a ``Subscription`` gets, and which cannot be urgent.

        Raise CapacityError while 4 MiB wait for their receivers; ``Writable`` follows. Raise ArgumentError for a longer
        payload.
        """
    def send(self, node_id: str | bytes, payload: bytes) -> None:
        """Send at most 64 KiB to one member, which gets ``MessageReceived`` once and in order.

        ``MessagesUnconfirmed`` follows if the member dies, leaves or restarts first. Raise CapacityError while 1 MiB waits for
        the member, or 4 MiB for all; ``Writable`` follows. Raise ArgumentError for this node itself, and for a member that is
        unknown, is dead or has left.
        """
    def request(self, node_id: str | bytes, payload: bytes, *, timeout: float = 5.0) -> int:
        """Send a request of at most 64 KiB to one member, and return its id. Raise what ``send`` raises.

        The member gets ``RequestReceived`` at most once, and not if the timeout has passed while the request was waiting to be
        sent. ``ReplyReceived`` or ``RequestFailed`` follows here, the latter also for a member that is dead or has left.
        """
    def reply(self, node_id: str | bytes, request_id: int, payload: bytes) -> None:
        """Answer a ``RequestReceived`` with at most 64 KiB. Raise what ``send`` raises."""
    def refuse(self, node_id: str | bytes, request_id: int, text: str) -> None:
        """Make a ``RequestReceived`` fail at its origin, with a reason. Raise what ``send`` raises."""
    def flush(self, timeout: float = 5.0) -> list[str]:
        """Wait at most ``timeout`` seconds until all broadcasts and messages so far are in the queues of their receivers.

        Return the ids of the members that have not acknowledged one, sorted. These include members that were lost or skipped
        since the last flush, and unreachable members, for which no flush waits. Raise TimeoutError if
        broadcasts still wait for ``Joined``, or if the node has founded a cluster because of a ``JoinProblem``.
        """
    def begin_flush(self, timeout: float = 5.0) -> int:
        """Begin a ``flush`` without waiting, and return its id. ``Flushed`` follows, unless the node stops first."""
    def set_tags(self, tags: dict[str, str]) -> None:
        """Replace this node's tags, which other members see in ``Member.tags`` after a ``ViewChanged``.

        At most five changes a second are published, the last one always. Raise ArgumentError if a name does not have 1 to 255
        bytes, or if names and values exceed 16 KiB, with three more bytes for each pair.
        """
    def set_admission(
        self,
        *,
        authorities: Sequence[bytes] | None = None,
        allowed_keys: Sequence[bytes] | None = None,
        administrators: Sequence[bytes] | None = None,
        ticket: bytes | None = None,
    ) -> None:
        """Replace the rules for which nodes may join, and announce a new admission ``ticket`` of this node if there is one.

        Members that the rules exclude stay for up to two and a half hours (``resign_interval``). To remove a node immediately,
        ban it. Raise ArgumentError if the rules would admit everybody and other machines can reach this node.
        """
    def take_links(self, take: bool = True) -> None:
        """Accept TCP connections from other nodes' applications at the gossip port. They begin with ``b"PLNK"``.

        Each is reported as a ``LinkOffered``, with these bytes consumed. Before this call, such connections are
        dropped. At most 64 are queued; those not drained are closed with the driver.
        """
    def ban(self, ban: bytes) -> None:
        """Apply and spread a ban created by ``sign_ban``, which excludes a key permanently.

        Raise SignatureError, DecodeError or ArgumentError if the ban is malformed, invalid, for another cluster, or not
        by an administrator.
        """
    def force_leave(self, node_id: str | bytes) -> None:
        """Declare an unreachable member dead now. A member that still answers is unaffected.

        If the member's ``proven_status`` is alive, only this node shows it as dead.
        """
    def leave(self, timeout: float = 5.0) -> bool:
        """Flush, and leave the cluster. Readers learn the numbers of the last broadcasts, and report those that they miss.

        Wait at most ``timeout`` seconds, of which the flush leaves 40 % and at most two for the announcement. With 0, return
        immediately, and leave within the engine's ``leave_timeout``. ``reply`` and ``refuse`` work until the flush ends.

        Return whether the node has stopped, and all remaining members have acknowledged its messages. An open shared map must
        also have been handed over. ``Stopped`` follows in any case.
        """
    def close(self) -> None:
        """Stop the node without flushing or leaving, and wait until its files and sockets are closed. Idempotent."""
    def __enter__(self) -> ClusterDriver: ...
    def __exit__(self, _kind: object, _error: object, _traceback: object, /) -> None:
        """Flush for at most a second, and close."""

@final
class ProductionNode(Node):
    """Cluster node without sockets, thread or disk, for embedding and tests. Uses the engine of docs/internals/gossip.md.

    The caller transports the packets from ``send_gossip`` to ``receive_gossip``, or lets two nodes of one process exchange their
    views with ``gossip_to``. ``address`` (IP:PORT) is the node's address; by default, a loopback address derived from the id.

    All methods accept ``now``; times before the latest count as the latest. ``seed`` makes all random choices
    reproducible and therefore predictable, so it is only for tests. ``unix_time`` is the wall clock at ``now``, by
    default the system's, and advances with ``now``. The other arguments are those of ClusterDriver. Admission is left to
    the caller, because nothing is bound.

    ``run`` carries the packets over ``transport``, which needs ``peers`` and the coroutines ``send`` and ``receive``.
    ``heartbeat`` passes the members' new heartbeats to ``failure_detector.record_heartbeat(node_id)``, and makes a member suspect
    if ``check_suspicion(node_id)`` is true, until it answers a probe. Both get the node's clock if both have a parameter ``now``.

    In a forked process, the node starts a new incarnation and key exchange. If the parent continues to use it, too, both have
    the same key (IdentityConflict). Messages, requests and flushes in progress stay with the parent.
    """

    def __new__(
        cls,
        name: str = "",
        keys: KeyManager | None = None,
        *,
        address: str | None = None,
        metadata: NodeMetadata | None = None,
        cluster: str = "palaver",
        authorities: Sequence[bytes] | None = None,
        allowed_keys: Sequence[bytes] | None = None,
        administrators: Sequence[bytes] | None = None,
        ticket: bytes | None = None,
        settings: dict[str, float] | None = None,
        seed: int | None = None,
        now: float | None = None,
        unix_time: float | None = None,
        tags: dict[str, str] | None = None,
        transport: object = None,
        failure_detector: object = None,
    ) -> ProductionNode: ...
    @property
    def name(self) -> str: ...
    address: Final[str]
    @property
    def incarnation(self) -> int:
        """Incarnation, which starts at 2**16 × Unix time and increases by one with each refutation."""
    @property
    def status(self) -> Status:
        """Status of this node in its own view: alive, left or banned."""
    @property
    def last_heartbeat(self) -> float:
        """Latest time at which this node has run, such as in ``heartbeat``."""
    @property
    def membership(self) -> NodeMembership:
        """A copy of the rows as a dict ``{id: (incarnation, status, last_heartbeat)}``, which also works as a MembershipTable."""
    @property
    def metrics(self) -> NodeMetrics:
        """MetricsTracker of the node, which is also a new dict with the engine's counters, named as in ClusterDriver.counters."""
    @property
    def root(self) -> bytes:
        """Digest of the membership view, 16 bytes. Equal on two nodes exactly if their views are equal."""
    def members(self) -> list[Member]:
        """Return all members sorted by id, including this node."""
    def member(self, node_id: str | bytes) -> Member | None:
        """Return one member, or None if it is unknown."""
    def update_status(
        self,
        status: Status | None = None,
        *,
        new_status: Status | None = None,
        load: int | None = None,
        sessions: int | None = None,
        draining: bool | None = None,
        now: float | None = None,
    ) -> Status:
        """Change this node's state and return its status. Arguments that are None change nothing.

        ``status="left"`` starts a graceful leave. The caller must transport packets until the event ``Stopped``. Raise
        ArgumentError for a status that only other nodes can assign, and StoppedError after the end. Leaving is final: to come
        back, create a new node. ``new_status`` is another name for ``status``.
        """
    def join(self, addresses: Sequence[str | _Address], *, now: float | None = None) -> None:
        """Contact the ``IP:PORT`` of seeds until one answers."""
    @overload
    def gossip_to(self, other: ProductionNode, *, now: float | None = None) -> bool:
        """Exchange the differing parts of the views with a node of the same process. Return whether a view has changed.

        Signatures, admission and cluster are checked as usual, and queued packets between the two nodes are delivered. Raise
        StoppedError if one of them has left or was banned.
        """
    @overload
    def gossip_to(self, *, other_node: ProductionNode, now: float | None = None) -> bool: ...
    def gossip_message(self) -> GossipMessage:
        """Return ``membership.snapshot()`` as a message that this node has signed, for ``receive_gossip`` of another node."""
    def send_gossip(self, *, now: float | None = None) -> list[tuple[str, bytes, bool]]:
        """Run all due timers, and return the packets to send as ``(address, payload, stream)``.

        A datagram has at most 1,200 bytes. A stream message of up to about 300 KiB must be delivered completely or not at all. At
        most 4,096 packets are queued; beyond that, the oldest are dropped.
        """
    def receive_gossip(
        self,
        payload: bytes | GossipMessage,
        from_address: str | None = None,
        *,
        stream: bool = False,
        now: float | None = None,
    ) -> bool:
        """Process a received packet or GossipMessage, and return whether it was accepted. ``send_gossip`` returns the answers.

        A packet needs ``from_address``; raise ArgumentError for an invalid one. Invalid packets are counted and change nothing.
        After the end, none is accepted.

        A message names its sender, and is merged as by ``membership.merge``, whose exceptions are also raised. But a failure
        without a certificate only makes its member suspect. Raise SignatureError if the signature is wrong or the sender is not a
        member, and ArgumentError for a message of another cluster.
        """
    def run(self) -> Coroutine[Any, Any, None]:
        """Gossip over the node's ``transport`` until the node has left, or the task is cancelled.

        The node exchanges views with each of the transport's ``peers``, whose ids may be any names, and then sends its packets as
        dicts. It reads all payloads of the transport, and logs those that it refuses or cannot send. A member that is no peer is
        reached only through others. Raise ArgumentError without a transport, and an ExceptionGroup if the transport is closed.
        """
    def heartbeat(self, *, now: float | None = None) -> float | None:  # type: ignore[override]
        """Run all due timers, such as probes. Return when to call this method again, or None if the node has stopped."""
    def broadcast(self, payload: bytes, *, urgent: bool = False, now: float | None = None) -> None:
        """Send to every member, as ``ClusterDriver.broadcast`` does. Raise ArgumentError, CapacityError or StoppedError."""
    def send(self, node_id: str | bytes, payload: bytes, *, now: float | None = None) -> None:
        """Send to one member, as ``ClusterDriver.send`` does."""
    def request(self, node_id: str | bytes, payload: bytes, *, timeout: float = 5.0, now: float | None = None) -> int:
        """Send a request and return its id, as ``ClusterDriver.request`` does."""
    def reply(self, node_id: str | bytes, request_id: int, payload: bytes, *, now: float | None = None) -> None:
        """Answer a ``RequestReceived``, as ``ClusterDriver.reply`` does."""
    def refuse(self, node_id: str | bytes, request_id: int, text: str, *, now: float | None = None) -> None:
        """Make a ``RequestReceived`` fail at its origin, as ``ClusterDriver.refuse`` does."""
    def flush(self, timeout: float = 5.0, *, now: float | None = None) -> int:
        """Begin a flush and return its id. ``Flushed`` follows once all messages so far are acknowledged, or at the timeout."""
    def set_tags(self, tags: dict[str, str], *, now: float | None = None) -> None:
        """Replace this node's tags, as ``ClusterDriver.set_tags`` does."""
    def drain(self) -> list[Event]:
        """Return the queued events in order.

        Unread messages slow their senders down, as with a ClusterDriver, and ``BroadcastsLost`` reports every gap. Of the notices
        about the view, such as ``ViewChanged`` and ``Suspected``, the latest 4,096 are kept.
        """
    def print_membership(self) -> None:
        """Print one line per member. A star marks this node."""

@final
class NodeTable:
    """Native part of ``ProductionNode.membership``, which palaver/core/node_views.py documents."""

    self_node_id: Final[str]
    @property
    def members(self) -> Members: ...
    @property
    def root(self) -> bytes: ...
    @property
    def buckets(self) -> bytes: ...
    def _rows_since(self, version: tuple[int, int] | None) -> tuple[tuple[int, int], Members, list[str] | None]: ...
    def _count_signature_checks(self) -> int: ...
    def snapshot(self) -> Members: ...
    def snapshot_bytes(self) -> bytes: ...
    def difference(self, buckets: bytes) -> bytes: ...
    def record(self, node_id: str | bytes) -> NodeRecord | None: ...
    def beat(self, node_id: str | bytes) -> Beat | None: ...
    def merge(self, incoming: Members | MembershipTable, *, now: float | None = None) -> Members: ...
    def merge_bytes(self, data: bytes, *, now: float | None = None) -> Merged: ...
    def update(
        self,
        node_id: str | bytes,
        incarnation: int | None = None,
        status: Status = "alive",
        last_heartbeat: float | None = None,
        *,
        now: float | None = None,
    ) -> bool: ...

@final
class WriteAheadLog:
    """Write-ahead log: ``append`` before acknowledging a change, ``replay`` after a crash.

    ``policy`` determines when changes are forced to disk (fdatasync). ``always``: before ``append`` returns, so that no
    acknowledged change is ever lost. ``interval``: within ``interval`` seconds, by a thread of the log, and with ``sync``. A
    power failure then loses at most the latest changes, a killed process none. An append waits for the disk if older changes are
    overdue, because the disk is slow or a forked child lacks the thread. ``never``: when the system decides.

    ``first_seq`` is the number of the first change in a new log. Pass the ``seq`` of the loaded State plus 1. A log that contains
    only earlier changes starts anew, because that State includes them.

    The file is locked (``path.lock``), readable by its owner only, and repaired when opened. An incomplete last frame is
    cut off (``torn_bytes``). A damaged frame before intact ones means that the disk has lost acknowledged changes. The
    file is then kept as ``path.corrupt-N`` (``quarantined``), the changes before the damaged frame are preserved, and the
    others must be recovered from peers. The same applies to a file with a damaged header and to an empty file, because a
    log never exists without its header.

    Raise ArgumentError for an unknown policy, a change above 1 MiB or an empty path, and OSError if the disk is full or fails, or
    another process has opened the log (BlockingIOError). A failed append is not acknowledged. After a failed fsync, a write that
    could not be undone or an incomplete ``reset``, every call raises until the log is opened again, because a later fsync could
    succeed without the lost data. Opening writes and syncs the log once, so ``replay`` returns only what is on disk.

    After a fork, the log belongs to the process that appends first. The other process gets an error at its next sync and with
    each later call, and so does a process whose file was deleted or truncated. A child that does not write holds no lock, so the
    parent can close the log and open it again. If another thread was inside a call at the fork, the child gets BlockingIOError.
    """

    def __new__(
        cls,
        path: str | PathLike[str],
        *,
        policy: Literal["always", "interval", "never"] = "interval",
        interval: float = 0.2,
        first_seq: int = 1,
    ) -> WriteAheadLog: ...
    path: Final[str]
    torn_bytes: Final[int]
    """Size of the incomplete frame that was cut off when the log was opened, in bytes."""
    quarantined: Final[str | None]
    """Path of the damaged file, if the log was damaged when opened."""
    @property
    def next_seq(self) -> int:
        """Number of the next change. Numbers increase by one, also after ``reset``."""
    @property
    def is_synced(self) -> bool:
        """Whether all changes have been forced to disk."""
    def append(self, change: bytes | dict[Any, Any], *, kind: int = 0) -> int:
        """Write one change and return its number. The caller defines the meaning of ``kind`` (0 to 255)."""
    def append_many(self, changes: Sequence[bytes | dict[Any, Any]], *, kind: int = 0) -> None:
        """Write all changes or none, with one system call and at most one fsync.

        Raise ArgumentError for more than 64 MiB in total, counting 17 additional bytes per change.
        """
    def replay(self) -> list[tuple[int, int, Any]]:
        """Return all changes in order as ``(seq, kind, change)``."""
    def sync(self) -> None:
        """Force all changes to disk. Other threads can append meanwhile."""
    def reset(self) -> None:
        """Empty the log durably. Call this method after all of its changes were saved in a snapshot (``StateStore``)."""
    def close(self) -> None:
        """Sync, close and unlock the log."""
    def __enter__(self) -> WriteAheadLog: ...
    def __exit__(self, _kind: object, _error: object, _traceback: object, /) -> None: ...

@final
class StateStore:
    """Persistent storage of the membership and the own incarnation, in a separate directory.

    The directory is created if needed (mode 0700) and locked; its files are readable by their owner only. Raise OSError if the
    disk is full or fails, or another process uses the store (BlockingIOError), ArgumentError for an empty path, and DecodeError
    if the stored incarnation is damaged.

    A forked child does not inherit the lock. Its first change takes the store over if the parent has closed it or has ended, and
    raises BlockingIOError otherwise.
    """

    def __new__(
        cls, directory: str | PathLike[str], table: MembershipTable | NodeMembership | None = None
    ) -> StateStore: ...
    directory: Final[str]
    def save_membership(self, table: MembershipTable | NodeMembership | None = None, *, seq: int = 0) -> None:
        """Save the membership durably: new file, fsync, rename, fsync of the directory. The previous version is kept.

        If the disk is full or fails before the rename, both saved versions are unchanged. ``seq`` is the number of the last
        WriteAheadLog change in the table. ``reset`` the log afterwards. ``table`` defaults to the constructor's, or to the table
        that was created with this store; raise TypeError if there is none.
        """
    def load_state(self) -> State | None:
        """Return the saved membership, or the previous version if the last one is damaged, or None if there is neither.

        Raise DecodeError if all versions are damaged. Then start with an empty table and recover from peers.
        """
    def first_incarnation(self, *, unix_time: float | None = None) -> int:
        """Return the incarnation for a new start, and durably reserve this one and the next 1,024.

        The result is greater than any that an earlier process may have used, and at least 2**16 × Unix time, in case the disk
        was lost. ``unix_time`` (at most 2**45 - 1) defaults to the system's. Raise CapacityError if the last incarnation,
        2**61 - 1, is already reserved.
        """
    def cover_incarnation(self, incarnation: int) -> None:
        """Reserve an incarnation number on disk before it is used, so that a restart cannot reuse it.

        The disk is written once per 1,024 incarnations. Raise ArgumentError above 2**61 - 1.
        """
    def close(self) -> None:
        """Unlock the store."""
    def __enter__(self) -> StateStore: ...
    def __exit__(self, _kind: object, _error: object, _traceback: object, /) -> None: ...

@final
class State:
    """Membership snapshot as loaded by ``StateStore.load_state``."""

    snapshot: Final[bytes]
    """Saved membership table, encoded for ``MembershipTable.merge_bytes``."""
    seq: Final[int]
    """Sequence number of the last WriteAheadLog change that the snapshot includes."""
    is_previous: Final[bool]
    """Whether the second newest snapshot was loaded, because the newest is damaged or was being replaced."""

def rendezvous(key: bytes | str, weights: dict[str, int], count: int = 1) -> list[str]:
    """Return the owner of ``key`` among the nodes of ``weights``, and its successors: at most ``count`` node ids.

    Weighted rendezvous hashing: every node computes the same order from the same members, without communication. A node
    is first with a probability proportional to its weight (0 to 2**32 - 1, 0 never). A node that joins or leaves moves
    only the keys that it gains or loses. Takes O(n), so cache the result until the members change. Raise ArgumentError
    for an invalid id, weight or count.
    """

def node_id_of(public_key: bytes) -> str:
    """Return the node id of a public key as 32 hex digits. Raise ArgumentError unless the key has 32 bytes."""

def sign_ticket(authority: KeyManager, cluster: str, public_key: bytes, not_after: int) -> bytes:
    """Return a ticket of 72 bytes that admits the node with ``public_key`` to a cluster until ``not_after``, in Unix seconds.

    A ticket consists of this time (8 bytes, little-endian) and the signature of ``authority``. Every record of the node contains
    the ticket, not only the join, so the node is refused once the ticket has expired. Raise ArgumentError for a key of another
    size and a time outside 0 to 2**64 - 1.
    """

def sign_ban(authority: KeyManager, cluster: str, node_id: str | bytes) -> bytes:
    """Return a permanent ban of 120 bytes, with which an authority excludes a node from a cluster, whatever tickets it has."""

# The package palaver-core omits the rest of this file.
__all__ += [
    "HAS_CONSENSUS",
    "ClientProxy",
    "ClientTrafficLink",
    "EncryptedLinkPipe",
    "EventLogTail",
    "FastPath",
    "FastPathContext",
    "FrameParser",
    "HalfOpenCounts",
    "HandshakePool",
    "HeartbeatReplyCache",
    "HeartbeatReplyContext",
    "Histogram",
    "InputCounters",
    "LoadRun",
    "OfferAnswer",
    "Outbox",
    "Outboxes",
    "ProcessStallDetector",
    "RaftReplica",
    "RateLimit",
    "RelayReplicationQueue",
    "RequestTracker",
    "RoomEventListener",
    "SocketPoller",
    "SocketReader",
    "SocketStream",
    "TlsHandshake",
    "TlsServerConfig",
    "TopicReader",
    "TurnServer",
    "broadcast_event",
    "first_bad_sdp_line",
    "hs256",
    "json_shape",
    "media_of_sdp",
    "narrow_sdp",
    "replace_lone_surrogates",
    "room_hint",
    "simulate",
    "simulation_scenarios",
    "split_sdp",
    "take_messages",
    "token_parts",
    "upgrade_request",
]  # fmt: skip

@final
class LoadRun:
    """Load generator that executes a plan on a native thread, so that the benchmark does not measure Python.

    ``plan`` has the attributes of ``palaver.cli.bench.plan.Plan``. The thread ends by itself, because every phase has a deadline,
    except for the waiting phase of a plan in rounds.

    Deleting the object ends the run immediately, without graceful disconnects. Raise ArgumentError for an invalid plan.
    """

    def __new__(cls, plan: Any) -> LoadRun: ...
    def progress(self) -> dict[str, Any]:
        """Return the phase of the run and counters since its start.

        ``phase`` is connecting, settling, waiting, warming, measuring, draining, closing or done. The counters are
        ``ready, failed, sent, arrived, replies, cycles, others, errors, closed, bytes_in, bytes_out`` and ``cpu``, the
        thread's CPU time in nanoseconds.
        """

    def go(self) -> None:
        """Start the next round (warm-up, measuring, draining) of a plan that has several rounds.

        Discard the previous report if it was not taken.
        """

    def take_round(self) -> dict[str, Any] | None:
        """Return the report of the finished round, or None if it is still running or its report was already taken.

        The stages in the report cover this round only.
        """

    def stop(self) -> None:
        """End the load test early and disconnect its clients gracefully. A second call does not wait for the disconnects.

        The report covers the time until the first call.
        """

    def is_finished(self) -> bool:
        """Return whether ``finish`` would return immediately."""

    def finish(self) -> dict[str, Any]:
        """Wait for the end and return the report (see ``palaver.cli.bench.load_test.LoadGeneratorReport``).

        Raise OSError if the kernel refuses an operation, and ArgumentError if called again.
        """

@final
class EncryptedLinkPipe:
    """Encrypted, batched message stream to and from one node, over two sockets.

    One socket is for outgoing and one for incoming messages. Both belong to the caller, must be non-blocking, and are closed by
    the caller after ``end``. Packets are encrypted by ``pairwise``, which must have a link with the node, and numbered, so that
    none can be omitted, repeated, or inserted from another connection.
    """

    def __new__(
        cls,
        pairwise: PairwiseLinks,
        node: str | bytes,
        out: tuple[int, int],
        into: tuple[int, int],
        max_message: int,
        wake: Callable[[], object],
    ) -> EncryptedLinkPipe:
        """Create the pipe of a link whose handshake is complete.

        ``out`` and ``into`` are descriptors, each with the number of its first packet. ``wake`` is called when the
        first message is queued after a write, and must schedule the next ``write``.
        """
    bytes_in: Final[int]
    bytes_out: Final[int]
    messages_in: Final[int]
    messages_out: Final[int]
    """Number of messages that have been queued for sending."""
    client_link: ClientTrafficLink | None
    """Native handler that sees each received message first. ``read`` returns only the messages that are left for Python."""
    @property
    def waiting(self) -> int:
        """Number of queued bytes that have not been written to the socket yet."""
    def put(self, message: bytes, /) -> None:
        """Queue a message, or drop it after ``end``. A full packet is sent immediately."""
    def write_to_ring(self, memory: mmap, bell: int, /) -> None:
        """Write all further bytes to the shared memory that the other process has passed to ``read_from_ring``.

        ``bell`` is an eventfd, which the pipe duplicates. It becomes readable after ``put`` and ``write``, but for heartbeats
        and the messages of a ``RelayReplicationQueue`` only once 128 KiB are unread. Raise OSError.
        """
    def read_from_ring(self, memory: mmap, bell: int, /) -> None:
        """Continue to read in zeroed shared memory once the other process has called ``write_to_ring``. Raise OSError.

        The caller must reset the eventfd ``bell`` and ``read`` whenever it is readable, and also regularly if ``has_unread``.
        """
    @property
    def has_unread(self) -> bool:
        """Whether ``read`` would take bytes from the ring."""
    def beat(self) -> None:
        """Queue a heartbeat if the queue is empty."""
    def write(self) -> bool:
        """Write without blocking.

        Return whether the queue is empty. Raise OSError for a broken socket, or what ``PairwiseLinks.seal`` raises.
        """
    def read(self) -> list[bytes] | None:
        """Read up to 256 KiB from the socket, and return the complete messages that Python must handle.

        ``client_link`` handles messages natively up to the first that it cannot; all from there on are returned. Return None if
        the other side has closed the connection.

        Raise OSError for a broken socket, and CoreError for invalid data, after which nothing more can be read.
        """
    def end(self) -> None:
        """Drop all queued messages, and ignore further ones."""

def first_bad_sdp_line(sdp: str, /) -> int | None:
    """Return the number, from 1, of the first SDP line that is not ``<type>=<value>`` (RFC 8866 § 5), or None if all are valid.

    Line 1 must be v=0 with a line end. Lines end with CRLF or LF, which the last may lack; a value has no CR, LF or NUL. Takes
    0.3 µs for 2 KB, where regular expressions take 6 to 8. Raise UnicodeEncodeError for lone surrogates.
    """

def split_sdp(sdp: str, /) -> tuple[str, list[tuple[int, str, str | None, str | None, str, str]]]:
    """Return the session-level lines and the media sections of an SDP, with CR LF before each line and no blanks after it.

    A section is a tuple: the number of its m= line, that line, the mid, the stated direction, the lines about codecs and header
    extensions, and all other lines. Raise UnicodeEncodeError for lone surrogates.
    """

def media_of_sdp(sdp: str, /) -> tuple[set[MediaKind], set[MediaKind]]:
    """Return the kinds of media that the author of an SDP may send and receive. A data channel counts as both."""

def narrow_sdp(sdp: str, sends: AbstractSet[MediaKind], receives: AbstractSet[MediaKind], /) -> str | None:
    """Return an SDP without the media that its author may not send or receive, or None if nothing has to be removed.

    The direction of a section is narrowed (RFC 3264 § 6.1). Data channels that are not permitted in both directions are rejected,
    and so are sections of other kinds. The SDP must be well-formed (``first_bad_sdp_line``).
    """

def json_shape(message: bytes, levels: int, /) -> int:
    """Return flags for the checks that a JSON message needs when it is decoded; 0 for nearly all. Takes 0.1 µs for 2 KB.

    Bit 1: the strings need validation, because there is an escape, DEL or non-ASCII character. Bit 2: the message may be nested
    deeper than ``levels``, because it has more opening brackets, including those in strings.
    """

def replace_lone_surrogates(message: bytes, binary: bool, /) -> bytes:
    """Replace each lone surrogate in the strings of a JSON (or ``binary``: MessagePack) message by U+FFFD.

    Lone surrogates occur when a program cuts a character such as "😀" in two. Return the same object if there are none.
    Other errors are left unchanged.
    """

def upgrade_request(head: bytes, /) -> tuple[str, str, str, str | None, str | None, str | None] | None:
    """Parse a WebSocket upgrade request in the usual form (RFC 6455 § 4.2.1), in 1 µs. ``head`` excludes the blank line.

    Return target, Host, Sec-WebSocket-Key, Origin, Sec-WebSocket-Protocol and X-Forwarded-For, without surrounding spaces; the
    last three are None if absent. The result satisfies all requirements of the RFC. Return None for requests in any other form,
    even if valid, which need a complete parser.
    """

def token_parts(token: bytes, /) -> tuple[bytes, bytes, bytes] | None:
    """Return the decoded header, payload and signature of a token in JWS compact form (RFC 7515 § 7.1), without verification.

    Return None unless all three are valid base64url (§ 2).
    """

def hs256(signed: bytes, secret: bytes, /) -> bytes:
    """Return the HMAC-SHA256 signature of a token (RFC 7518 § 3.2), 32 bytes.

    ``signed`` is the token up to its last dot. Takes a quarter of the time of ``hmac.digest``. Compare the result with
    ``hmac.compare_digest``.
    """

@disjoint_base
class Histogram:
    """Histogram of durations: counts per bucket, and the sum.

    A bucket contains values above the previous bound, up to and including its own.
    """

    def __new__(cls, bounds: Sequence[float], /) -> Self:
        """Create a histogram with increasing ``bounds``. Values above the last bound have a separate bucket."""
    @property
    def bounds(self) -> list[float]: ...
    @property
    def counts(self) -> list[int]: ...
    @property
    def sum(self) -> float: ...
    def observe(self, value: float, /) -> None:
        """Add a value to its bucket and to the sum. Takes 0.05 µs."""

@disjoint_base
class OfferAnswer:
    """Base class with the offer/answer state of two peers (RFC 3264, RFC 8829 § 4.1).

    At most one offer is open, and generations never decrease, whichever side sends the offer. If two offers cross (glare), the
    peer with the smaller id yields. Rejected messages change nothing.
    """

    def __new__(cls, *_: object) -> Self: ...
    @property
    def generation(self) -> int:
        """Generation (negotiation round number) of the last delivered offer from either peer; -1 before the first."""
    @property
    def is_open(self) -> bool:
        """Whether an offer is unanswered."""
    @property
    def offering_side(self) -> int | None:
        """Peer whose offer is open: 0 for the smaller id, 1 for the larger."""
    @property
    def answering_side(self) -> int | None:
        """Peer that has answered the latest offer, as in `offering_side`."""
    def close_offer(self) -> None:
        """Close an open offer without an answer."""
    progress: bytes
    """Serialized offer/answer state, which lets another node continue the negotiation. Setting bad bytes raises DecodeError."""
    has_early: bool
    """Whether ICE candidates arrived before their offer. Python must then relay the next offer, followed by the candidates."""
    is_guarded: bool
    """Whether each SDP must be checked against the peers' media permissions. Python then relays offers and answers itself."""
    is_over: bool
    """Whether the peer-to-peer connection has ended, because one of the peers has left the room."""
    news: list[Any] | None
    """Replication backlog that a room's negotiations share. The native relay appends this OfferAnswer after a state change that
    it could not replicate itself, so that Python sends the state to the room's replica."""
    def take_offer(self, by_larger: bool, generation: int, /) -> Literal["new", "glare", "repeat", "yields", "stale"]:
        """Apply an SDP offer to the negotiation state, and return whether to deliver the offer or why not.

        ``by_larger`` is whether the peer with the larger id sent the offer. ``new`` and ``glare`` must be delivered; the latter
        replaces the other peer's open offer. ``repeat``: delivered before. ``yields``: the other peer's open offer has
        precedence. ``stale``: outdated ``generation`` (negotiation round).
        """
    def take_answer(self, by_larger: bool, generation: int, /) -> Literal["new", "repeat", "unasked", "stale", "ahead"]:
        """Apply an SDP answer to the negotiation state, and return whether to deliver the answer or why not.

        ``new`` must be delivered. ``repeat``: delivered before. ``unasked``: the other peer has no open offer.
        ``stale`` or ``ahead``: the open offer has a later or an earlier generation.
        """

@disjoint_base
class RoomEventListener:
    """Base class for a participant who receives the events of a room's log."""

    def __new__(cls, *_: object) -> Self: ...
    sink: Any
    """Client connection that receives the room's events; None while disconnected. An Outbox, or an object with ``send_frame``,
    ``binary`` and ``is_slow``."""
    last_seq: int
    """Sequence number of the last event sent to this listener."""
    corked: bool
    """Whether events wait in the room's log instead of going to the client, because a reply, as to a join, must be sent first."""

def broadcast_event[L: "RoomEventListener"](
    listeners: list[L],
    but: L | None,
    seq: int,
    frame: Callable[[bool], bytes],
    droppable: bool,
    frame_after: Callable[[bool, int], bytes] | None = None,
    /,
) -> list[L]:
    """Send the room event with sequence number ``seq`` to all listeners except ``but``. Takes 0.05 µs per listener.

    Return the listeners that did not get the event: those that are disconnected, hold events back (``corked``), or already have
    this event or a later one.

    ``frame(binary)`` creates the frame for listeners that have the previous event, ``frame_after(binary, last)`` for those whose
    last received event is the older ``last``. Each distinct frame is created only once. Without ``frame_after``, the latter
    listeners are returned, too.
    """

@final
class FastPathContext:
    """Limits, clock and counters that the native message handlers (FastPath) of all clients of a node share."""

    def __new__(
        cls,
        clock: Callable[[], float],
        calls: dict[str, int],
        seconds: Mapping[str, Histogram],
        unless: Sequence[list[Any]],
    ) -> FastPathContext:
        """Create the context.

        ``calls`` and ``seconds`` collect the number and durations of requests by method. ``unless`` suspends native handling:
        while one of its lists is not empty, such as that of injected faults, Python handles all messages.
        """
    def limit(
        self,
        *,
        sdp_bytes: int,
        offers: tuple[RateLimit, int],
        answers: tuple[RateLimit, int],
        candidates: tuple[RateLimit, int],
        large_bytes: int,
        large: tuple[RateLimit, int],
    ) -> None:
        """Set the size limits and rate limits for natively relayed offers, answers and candidates.

        Until this call, Python handles all messages. Each rate limit is paired with its index in a client's lists of bucket
        states (``place`` and ``meters`` of ``RateLimit.admit``). Messages above ``large_bytes`` are charged by their size to the
        last list, at the rate ``large``.
        """

    def open_connections(self, *, kind: type[OfferAnswer], rights: object, limit: int) -> None:
        """Open a peer-to-peer connection of the class ``kind`` natively, at its first offer.

        Both participants must be listed, have no moderator's mute, and have the object ``rights`` as their ``media_rights``. The
        sender must have opened fewer than ``limit`` connections.
        """
    def set_behind(self, is_behind: bool) -> None:
        """Set whether the node is so busy that heartbeats are answered even if they acknowledge events or have news."""
    def answer_heartbeats(
        self,
        *,
        rate: tuple[RateLimit, int],
        wall: Callable[[], float],
        seconds: Histogram,
        has_news: Callable[[Any], object],
        acknowledge: Callable[[Any, int], bool] | None = None,
    ) -> None:
        """Answer client heartbeats natively. ``wall`` returns Unix time in seconds.

        Python still handles a heartbeat if ``has_news(connection)`` says that the client needs a new list of nodes, or if the
        heartbeat acknowledges events beyond ``seq_seen`` and ``seq_done`` of the client's session, unless
        ``acknowledge(session, seq)`` returns True.
        """
    def take_audio_levels(
        self,
        *,
        rate: tuple[RateLimit, int],
        seconds: Histogram,
        accept: Callable[[Any, float, float], bool],
        held: tuple[Callable[[Any, float, int], bool], Callable[[], object]] | None = None,
    ) -> None:
        """Answer an ``audioLevel`` without ``holdMs`` natively, if ``accept(session, level, now)`` returns True.

        With ``held=(hold, deliver)``, also confirm a ``holdMs`` if ``hold(session, level, hold_ms)`` returns True, and call
        ``deliver()`` after the reply.
        """
    def send_messages(
        self,
        *,
        rate: tuple[RateLimit, int],
        byte_rate: tuple[float, float, int],
        seconds: Histogram,
        accept: Callable[[Any, str, str | None], tuple[str, str, str, int, Sequence[RoomEventListener]] | None],
        turns: object,
    ) -> None:
        """Handle ``sendMessage`` natively, for reliable messages to everybody that are not retained.

        ``byte_rate`` limits the bytes of a sender's identity: seconds per byte, seconds of burst, and the index in the last list
        of bucket states. Within the rate limits, ``accept(sender, topic, id)`` returns the sender's peer id and identity, the id
        and time of the message, and the room's sessions; or None to leave the request to Python. The event goes to the log's
        ``message_entry(peer, body)``. The time is measured with ``turns.clock()`` and reported to ``turns.charge(room, began)``
        whenever it adds up to a millisecond, except that of ``FastPath.pass_on``, whose caller measures it.
        """

@final
class FastPath:
    """Fast path for one client, which relays SDP and candidates, answers heartbeats, and sends messages to the room.

    The requests sdpOffer, sdpAnswer and iceCandidate are relayed to the peer in their field ``to`` (protocol § 5).

    Each request is parsed, validated and rate-limited, its event appended to the room's log, and reply and event are queued.
    The slow path handles everything else, with nothing changed before: other methods, restricted rights, receivers
    that are disconnected, slow, corked or use another encoding, repetitions, glare, errors, duplicate fields, unknown
    fields with values other than a word or an integer, names with characters other than printable ASCII, SDP above
    ``sdp_bytes``, and messages above 48 KiB.
    """

    def __new__(
        cls,
        shared: FastPathContext,
        sender: RoomEventListener,
        sink: object,
        log: EventLogTail,
        peer: str,
        meters: Sequence[list[float]],
        find: Callable[[str, str], tuple[OfferAnswer, RoomEventListener] | None] | None = None,
    ) -> FastPath:
        """Create the native message handler of a client that has joined a room.

        ``sender`` is the client's session, and ``sink`` its connection, which gets the replies. Once the session has another
        connection, Python handles all messages. ``find(transport, to)`` returns the offer/answer state with the peer ``to``, and
        that peer's session. The result is cached until the peer connection has ended. Without ``find``, connections are
        looked up and opened in ``sender.room``.
        """
    def pass_on(self, message: bytes, /) -> bool:
        """Relay or answer one client message natively. Return False, with nothing changed, if Python must handle the message."""
    def take(self, buffer: bytearray | memoryview, size: int, max_payload: int, /) -> tuple[int, int, int]:
        """Handle natively the messages at the start of the first ``size`` bytes read from a client's WebSocket.

        Only complete messages in a single frame are considered. For the handled messages, return the length of their
        frames in bytes, their number, and the length of their payloads in bytes.
        """

@final
class FrameParser:
    """Incremental parser for a client's WebSocket frames (RFC 6455 § 5). Returns complete messages and control frames.

    Fragments are joined, and no memory is used between messages. The first data frame decides between text and binary for the
    whole connection; ``binary`` passes on the decision of an earlier parser.
    """

    def __new__(cls, binary: bool | None = None) -> Self: ...
    @property
    def binary(self) -> bool | None:
        """Whether the client sends binary messages, not text. None before the first message."""
    @property
    def is_between_messages(self) -> bool:
        """Whether no partial frame or message is stored."""
    def parse(
        self, buffer: bytes | bytearray | memoryview, start: int, end: int, max_bytes: int, max_fragments: int, /
    ) -> tuple[int, list[bytes], int, tuple[int, bytes] | None]:
        """Parse the bytes from ``start`` to ``end``, up to the first control frame.

        Return the position reached, the complete messages, their total size in bytes, and the control frame's opcode and payload,
        if there is one (8: CLOSE, 9: PING, 10: PONG). Repeat the call with the rest until the position is ``end``. A frame after
        a message may be left for the next call, which may have larger limits.

        Raise FrameError for a protocol violation, and MessageSizeError for a message above ``max_bytes``; the parser cannot be
        used afterwards. Raise ValueError if ``buffer`` is too short.
        """

@disjoint_base
class InputCounters:
    """Base class with the counters of the messages that the clients of a gateway have sent."""

    def __new__(cls, *_arguments: Any, **_named: Any) -> Self: ...
    messages_in: int
    bytes_in: int
    """Payload bytes of received data frames."""

@disjoint_base
class SocketReader:
    """Base class for the asyncio protocol of a client's WebSocket. Runs no Python code for messages that the fast path takes.

    Uses ``fast_path``, ``is_open`` and ``message_size_factor`` of the connection, and ``read_buffer``, ``counters``, ``may_read``
    and ``settings`` of the table. The subclass must have these methods:

    - ``_read(buffer, start, end)`` gets the data that the fast path has declined.
    - ``_handle_parsed(messages, payload, control)`` gets what the fast path has declined after ``FrameParser.parse``, and returns
      whether to read on. ``_reject(error)`` gets an error of that parser.
    - ``_defer(buffer, size)`` gets the data that must wait, because ``may_read`` has returned False.
    - ``_fast_path_failed(error)`` gets an exception of the fast path.
    """

    def __new__(cls, connection: Any, table: Any, /) -> Self: ...
    _connection: Any
    _table: Any
    _parser: FrameParser
    _has_activity: bool
    """Flag that every read sets."""

    def get_buffer(self, sizehint: int, /) -> memoryview: ...
    def buffer_updated(self, nbytes: int, /) -> None: ...
    def _may_read(self) -> bool:
        """Return whether received data may be processed now. A connection that is closing never waits."""

@final
class ProcessStallDetector:
    """Detector of periods longer than ``stall_seconds`` in which this process did not run, as in a live migration.

    Call ``check`` several times a second, and ``check`` or ``guard`` before handling any data from a socket.
    """

    def __new__(cls, clock: Callable[[], float], stall_seconds: float) -> Self: ...
    def check(self) -> bool:
        """Return whether the process has stalled since the previous call."""

    @property
    def has_recently_stalled(self) -> bool:
        """Whether a stall was detected within the last ``stall_seconds``."""

    def guard(self, may_continue: Callable[[], bool], /) -> bool:
        """Return True while the process runs normally. After a stall, return ``may_continue()`` until that is True.

        ``may_continue`` must call ``check``, which reports the stall.
        """

@final
class TlsServerConfig:
    """Certificate chain, private key and ticket keys of a gateway, for TLS 1.2 and 1.3 with rustls."""

    def __new__(cls, chain: bytes, key: bytes, is_movable: bool = False, ticket_secrets: int = ...) -> Self:
        """Read the certificates in ``chain`` and the first private key in ``key``, both PEM.

        With ``is_movable``, streams of TLS 1.3 can be exported after their handshake. ``ticket_secrets`` is the descriptor of
        the workers' `TicketSecrets`; by default, the configuration has its own. Raise CoreError if rustls cannot use the
        files, or if the core was built without TLS.
        """

@final
class TlsHandshake:
    """TLS state of a socket that has left a HandshakePool. One SocketStream can continue from the state."""

@final
class HalfOpenCounts:
    """Numbers of sockets with an unfinished handshake, in total and by IPv4 address or IPv6 prefix, with their limits."""

    def __new__(cls, ipv6_prefix: int, max_total: int, max_per_address: int) -> Self: ...
    max_total: int
    max_per_address: int
    @property
    def total(self) -> int: ...
    def admit(self, address: str, is_proxy: bool, /) -> bool:
        """Count a socket, or return False at a limit. Proxies have no limit per address."""

    def release(self, address: str, /) -> None: ...
    def count(self, address: str, /) -> int: ...

@final
class HandshakePool:
    """Sockets from their accept, through the TLS handshake, until the first bytes of their request.

    The caller must call ``read`` after each ``accept``, and whenever ``fileno()`` is readable. If ``read`` returns True, the
    caller may call ``steer``, and must then call ``take_kept`` and ``take_refusals``.
    """

    def __new__(cls, counts: HalfOpenCounts, path: str) -> Self:
        """Create a pool for a gateway whose WebSockets are at ``path``. Raise OSError."""

    def fileno(self) -> int: ...
    def set_proxies(self, networks: Sequence[tuple[IPv4Address | IPv6Address, int]], /) -> None:
        """Set the networks without a limit per address, each as its first address and the length of its prefix."""

    def accept(
        self, listener: int, tls: TlsServerConfig | None, deadline: float, batch: tuple[int, int, bool], /
    ) -> tuple[int, bool]:
        """Accept connections from a non-blocking listener, as a `BatchAcceptor` of `palaver.base.net.acceptor`."""

    def read(self) -> bool:
        """Read once from each readable socket, and answer handshakes. Return whether any socket is ready or refused."""

    def steer(
        self, find_inbox: Callable[[str], int | None], find_room: Callable[[bytes], str | None] | None, /
    ) -> list[int]:
        """Send the ready sockets to other workers. Return the numbers of sent sockets, and of their full and resumed handshakes.

        ``find_inbox`` is called once for each room, and ``find_room`` with the first bytes of each request without ``?room=``.
        Neither may use the pool. A socket stays if it has no inbox, the inbox is full, or its TLS session cannot move.
        """

    def take_kept(self) -> list[tuple[int, str, float, TlsHandshake | None, str | None]]:
        """Remove the ready sockets, and return descriptor, peer address, deadline, TLS state and room of each.

        The caller must close each descriptor, and release its address in ``counts``. A socket without TLS is still unread.
        """

    def take_refusals(self) -> list[tuple[str, str | None]]:
        """Return the peer address of each refused socket, with the failure of its TLS handshake, or None for a limit."""

    def expire(self, now: float, /) -> list[str]:
        """Close the sockets whose deadline has passed, and return their peer addresses."""

def room_hint(start: bytes, path: str) -> str | None:
    """Return the value of ``?room=`` in the first bytes of a request for ``path``, or None. The value is not authenticated."""

@final
class SocketPoller:
    """Poll of SocketStreams, which is a reader of the event loop as long as it has any."""

    defers_routine: bool
    """Whether routine frames wait, in the streams that allow it. They then need regular calls of ``deliver_routine``."""

    def __new__(cls, event_loop: AbstractEventLoop, /) -> Self: ...
    def descriptors(self) -> list[int]:
        """Return the descriptors of all started streams."""

    def deliver_routine(self, seconds: float, /) -> bool:
        """Pass waiting frames to their protocols for about ``seconds``, oldest first. Return whether none are left."""

@disjoint_base
class SocketStream:
    """Base class for the asyncio transport of a client's socket. Methods without a description are those of any transport.

    The subclass must have ``_protocol_failed(error)``, which gets an exception of the protocol after the stream was aborted.
    If TLS fails, ``connection_lost`` gets a CoreError with the reason, by OpenSSL's name if there is one.
    """

    defers_routine: bool
    """Whether the stream carries a WebSocket whose heartbeats and reports may wait for the poller's ``deliver_routine``. Any
    other data end the wait, so the order holds."""

    def __new__(
        cls,
        poller: SocketPoller,
        descriptor: int,
        tls: TlsServerConfig | TlsHandshake | tuple[bytes, bytes, bytes] | None,
        /,
        *_arguments: Any,
    ) -> Self:
        """Take over a descriptor, and begin or continue TLS. Close the descriptor and raise OSError or CoreError on a failure."""

    def start(self, protocol: BufferedProtocol, /) -> None:
        """Call ``connection_made``, and pass on the plaintext that came with the TLS state. Must be called in the same turn."""

    @property
    def descriptor(self) -> int:
        """Descriptor of the socket, or -1 after ``connection_lost``."""

    @property
    def has_routine(self) -> bool:
        """Whether routine frames wait. The socket must not move to another process meanwhile."""

    @property
    def is_handshaking(self) -> bool: ...
    @property
    def session_reused(self) -> bool | None:
        """Whether the handshake has resumed an earlier session. None without TLS, and if the stream has moved."""

    @property
    def _has_sent_eof(self) -> bool: ...
    def get_protocol(self) -> BaseProtocol | None: ...
    def set_protocol(self, protocol: BufferedProtocol, /) -> None: ...
    def pause_reading(self) -> None: ...
    def resume_reading(self) -> None: ...
    def get_write_buffer_size(self) -> int: ...
    def is_closing(self) -> bool: ...
    def abort(self) -> None: ...
    def _write(self, data: bytes, /) -> None: ...
    def send_pending(self) -> None:
        """Write handshake messages, alerts, and the ciphertext that the direct write of an Outbox has left over."""

    def write_eof(self, data: bytes | None = None, /) -> None:
        """Send ``data`` and close_notify, and close the sending direction. Incoming data still reach the protocol."""

    def move(self, transfer: Callable[[tuple[bytes, bytes, bytes]], bool], /) -> bool:
        """Call ``transfer`` with the secret TLS state, the waiting plaintext and the unsent ciphertext, and return its result.

        True or an exception aborts the stream. Return False without the call if the session cannot move, as with TLS 1.2.
        """

    def _linger(self) -> None:
        """Call ``write_eof``, and discard incoming data until the peer closes."""

    def _shut_down(self) -> None:
        """Send the buffered data and close_notify, and close the socket without waiting for the peer."""

@type_check_only
class TurnStats(TypedDict):
    """Counters of a TurnServer. The inner dicts of counts always have all their keys."""

    allocations: dict[str, int]
    """Current allocations by transport: "udp", "tls" (any stream)."""
    allocated: dict[str, int]
    """Allocations ever made, by transport."""
    half_open: int
    exhausted: dict[str, float]
    """Seconds until the next hour of each address whose anonymous clients have used up their bytes. An IPv6 prefix appears as
    its first address."""
    bindings: int
    """STUN Binding requests answered."""
    packets: dict[str, int]
    """Relayed packets by direction: "from_client", "to_client"."""
    bytes: dict[str, int]
    """Payload of the relayed packets in bytes, by direction."""
    drops: dict[str, int]
    """Dropped packets by reason: "malformed", "no_allocation", "no_permission", "unreachable" (not an engine or an allocation of
    the room; normal during ICE), "bandwidth", "slow_reader", "socket", "reply_limit", "bad_signature" (from another server),
    "anonymous_bytes"."""
    refusals: dict[str, int]
    """Refused requests and streams by reason: "credentials", "expired", "revoked", "participant_limit", "address_limit",
    "total_limit", "peer_limit", "draining", "bad_request", "half_open_limit", "half_open_timeout", "anonymous_bytes",
    "anonymous_allocations", "anonymous_share"."""
    busy_seconds: float
    """CPU time of the thread. Its rate is the load, from 0 to 1."""

@final
class TurnServer:
    """Closed STUN and TURN server (RFC 8489, RFC 8656) on a native thread.

    Packets of an allocation reach only the media engines of ``set_engines`` and allocations of the same room, at this server or
    at one of ``set_servers``. Permissions for other peers are granted, and their packets are dropped.

    A user name is ``expiry:key:room:participant``: the Unix time in whole seconds until which it can allocate, the id of a key,
    and two opaque texts, such as a hash of the room's id and a participant's id. Only ``participant`` may contain a colon, and
    the whole has at most 256 bytes. The password is ``base64(HMAC-SHA1(key, user name))``. An allocation outlives both its
    expiry and its key. An anonymous client has ``key@address`` in place of ``key``, with hyphens for the colons of its IP
    address; see ``set_anonymous_limits``.

    Addresses are tuples of an IP address and a port. All methods return at once, and take effect before the next packet is
    handled. Except for ``close``, they raise StoppedError after ``close``, in a forked child, and if the thread has failed.
    """

    def __new__(cls, id: str, sockets: Sequence[int]) -> Self:
        """Start the thread. The server refuses all credentials until ``set_keys``.

        ``id`` is unique among the processes of the cluster. ``sockets`` are the descriptors of up to 64 bound UDP sockets,
        possibly none. They may have wildcard addresses and be dual-stack. The server duplicates them, so the caller closes its
        own. Raise OSError, or CoreError in a build without TURN.
        """

    local_address: Final[tuple[str, int]]
    """Loopback address at which other servers of this host reach exactly this one."""

    def set_limits(
        self,
        *,
        allocations: int,
        allocations_per_address: int,
        allocations_per_participant: int,
        half_open: int,
        half_open_per_address: int,
        half_open_seconds: float,
    ) -> None:
        """Replace the limits for new allocations and connections. The defaults are 10000, 2000, 1000, 1000, 100 and 10.

        An address is an IPv4 address or an IPv6 /64. A browser allocates once per connection, URL and network interface (and
        keeps the old ones for a while after an ICE restart), so allow a participant about 8 times its number of transports. An
        allocation needs one descriptor for its stream, if any, and one for each engine address in use. A server has at most
        49152 allocations.

        A stream is half-open until its Allocate request has succeeded. Beyond ``half_open``, a new stream replaces the oldest
        one.
        """

    def set_anonymous_limits(self, *, allocations: int, bytes_per_hour: int, ipv6_prefix: int) -> None:
        """Replace the limits for the anonymous clients of one address. The defaults are 1000, 1 GiB and 64.

        The source address counts, or with ``is_proxy`` the address in the user name. Packets count in both directions, each
        with 32 bytes for its headers. Anonymous clients reach no engine, and get at most half of all allocations.
        """

    def set_keys(self, keys: Mapping[str, bytes], own: str) -> None:
        """Replace the keys, by id, that credentials and the packets of other servers are verified with.

        ``own`` is the id of the key that signs this server's packets for other servers. Raise ArgumentError if ``keys`` lacks
        it.
        """

    def set_engines(self, engines: Mapping[tuple[str, int], tuple[str, int]]) -> None:
        """Replace the media engines: the internal UDP address for each address that an engine announces as a candidate."""

    def set_servers(self, servers: Mapping[str, tuple[str, int]]) -> None:
        """Replace the other TURN servers, by id: the ``local_address`` of one on this host, or else a TURN socket of its host.

        An entry for this server is ignored.
        """

    def accept(
        self,
        descriptor: int,
        address: tuple[str, int],
        received: bytes,
        tls: SocketStream | None = None,
        *,
        is_proxy: bool = False,
    ) -> None:
        """Take over a connected stream socket, of which ``received`` is the plaintext that has been read so far.

        The server duplicates the descriptor. The caller then closes its own without ``shutdown``, as ``transport.abort()``
        does. ``address`` is the client's. With ``is_proxy``, the address is that of a proxy, and exempt from the limits per
        address.

        With ``tls``, the server takes the TLS session and the unread plaintext out of that stream, which neither reads nor
        writes afterwards. This may be called from the protocol's ``buffer_updated``. The transport's write buffer must be
        empty. Without ``tls``, the socket carries plaintext, like one end of a socket pair. The server closes the socket when
        its allocation ends. Raise OSError, and ArgumentError if ``tls`` has no established session.
        """

    def revoke(self, room: str, participant: str | None, until: float) -> None:
        """Refuse the credentials of a participant, or with None of a room, that expire by ``until``, and end their allocations.

        ``room`` and ``participant`` are as in the user name. ``until`` is a Unix time: the expiry of the latest credentials
        issued. Credentials with a later expiry can allocate. Of more than 65536 revocations, the one that ends first is
        forgotten.
        """

    def set_accepting(self, is_accepting: bool) -> None:
        """Allow or refuse new allocations (error 508). STUN and existing allocations continue."""

    def close_allocations(self) -> None:
        """End all allocations, and close all streams."""

    def stats(self) -> TurnStats:
        """Return the counters. Waits for the thread, usually well under a millisecond."""

    def close(self) -> None:
        """Close all sockets, and wait for the end of the thread. Does nothing the second time, or in a forked child."""

@disjoint_base
class EventLogTail:
    """Base class for a room's event log, which keeps its newest entries, limited by number and size.

    An entry is any object, or a frame with its recipient. All frames are stored in one ring buffer, because a thousand separate
    objects would cost ten times as much in memory allocation and cache misses.
    """

    def __new__(cls, epoch: int, max_entries: int, max_bytes: int, seq: int = 0) -> Self:
        """Create an empty log. ``seq`` is the number before the first entry's, for a log that continues another one."""
    epoch: Final[int]
    @property
    def seq(self) -> int:
        """Number of the newest entry. The first entry has number 1."""
    def keep(self, entry: object, size: int, /) -> None:
        """Append an entry that counts as ``size`` bytes. Raise OverflowError or ValueError for impossible sizes."""

    def keep_frame(self, frame: bytes, to: str, /) -> None:
        """Append an encoded event for the recipient ``to``. Takes 0.15 µs for 2 KB. The ring buffer grows by 1/16 at a time."""

    def report(self, names: list[str] | None, name: str, /) -> None:
        """Track whether the room has changes that need replication, as a dirty flag.

        ``names`` is a shared list of dirty rooms, or None to stop tracking. The log appends the room's ``name`` to the list at
        its first change, and again only after ``settle`` has cleared the flag.
        """

    def stir(self) -> None:
        """Mark the room as needing replication, after a change that adds no entry to the log (see ``report``)."""

    def settle(self) -> None:
        """Clear the dirty flag when the room's changes are replicated, so that the next change lists the room as dirty again."""

    def follow(self, copies: RelayReplicationQueue | None, name: str, /, with_chat: bool = False) -> None:
        """Mark the log's replica on another node as up to date, and replicate further relayed SDP and candidates natively.

        Frames from ``keep_frame`` and the FastPath are then queued in ``copies``, the queue for the replica's node, under the
        room's ``name``. They do not mark the log as dirty. ``with_chat`` does the same for the FastPath's chat messages.

        Any other entry makes the replica outdated until the caller has updated it and calls this method again. Pass None for
        ``copies`` if there is no replica any more.
        """

    @property
    def takes_chat(self) -> bool:
        """Whether the FastPath would replicate a chat message and its reply itself, because the room has no other change."""

    @property
    def copied(self) -> int | None:
        """Sequence number of the last entry that was sent to the room's replica on another node; None without a replica."""

    def leap(self, seq: int, /) -> None:
        """Skip ahead in the sequence numbers: drop all entries, and give the next entry the number ``seq + 1``."""

    def shorten(self, entries: int, /) -> None:
        """Drop the oldest entries until at most ``entries`` are left. An empty log frees its buffer."""

    def newest(self, count: int, /) -> list[Any]:
        """Return the newest ``count`` entries, or all, oldest first. Frames are returned as (to, frame). Takes O(count)."""

    def __len__(self) -> int: ...

@final
class RelayReplicationQueue:
    """Queue of relayed offers, answers and candidates for the room replicas on another node."""

    def __new__(cls, link: ClientTrafficLink, /) -> RelayReplicationQueue:
        """Create the queue. Events enter the link's EncryptedLinkPipe at once, or wait for ``leave`` if the link has no pipe."""
    def put(self, message: bytes, /) -> bool:
        """Queue an encoded replica change on the link's pipe, which the caller must flush. Return False without a pipe."""
    def leave(self) -> bool:
        """Send the queued offers, answers and candidates to the replicas' node, in batches of about 64 KiB.

        Return whether any were queued since the last call; then the caller must flush the link. Must be called at the end of a
        loop iteration, before these events are written to clients.
        """

@disjoint_base
class ClientTrafficLink:
    """Native handler of the link to another node, which passes on client messages and replicated events without Python code."""

    def __new__(
        cls, member: object, send: Callable[[bytes], object], pipe: EncryptedLinkPipe | None, copies: dict[str, Any]
    ) -> Self:
        """Create the native handler of the link to ``member``. Messages go over ``pipe``, or through ``send`` without a pipe.

        ``copies`` contains this node's replicas by room, to which replicated SDP and candidates are appended. A replica has an
        ``owner``, the only accepted sender, a ``log`` (EventLogTail), and ``progress``, a dict for the state of peer connections
        (``OfferAnswer.progress``). Each key joins transport, smaller and larger peer id with newlines.
        """
    remote_clients: Final[dict[int, Any]]
    """Clients that are connected to the other node and use this node's rooms, by that node's client number. A client's messages
    go to its ``fast_path``; if the fast path raises, the client's ``fail`` gets the exception."""
    proxies: Final[dict[int, ClientProxy]]
    """Clients that are connected to this node and use rooms that the linked node owns, by client number."""
    def take(self, message: bytes, /) -> bool:
        """Handle a client's message or a replicated event from the linked node natively.

        Return False, with nothing changed, if Python must handle the message. Raise DecodeError for malformed replicated events.
        """
    def flush(self) -> bool:
        """Write the messages queued for the linked node without blocking, and return whether none remain.

        Return False if the link has no EncryptedLinkPipe. Raise what ``EncryptedLinkPipe.write`` raises.
        """
    def tell(self, client: int, outbox: Outbox, /) -> None:
        """Send the frames queued in a remote client's outbox to the node that the client is connected to."""

@disjoint_base
class ClientProxy:
    """Native forwarder of a local client's messages to the node that owns the client's room.

    Forwards JSON requests with a numeric id, and notifications. The client's HeartbeatReplyCache answers heartbeats if possible.
    Instances are immutable.
    """

    def __new__(
        cls,
        link: ClientTrafficLink,
        client: int,
        sink: object,
        dialogue: RequestTracker,
        heartbeats: HeartbeatReplyCache,
    ) -> Self:
        """Create the proxy that forwards a local client's messages over ``link`` to the owner of the client's room.

        ``client`` is the client's id on the link, and ``sink`` its connection, which gets the owner's frames.
        """
    def pass_on(self, message: bytes, /) -> bool: ...
    def take(self, buffer: bytearray | memoryview, size: int, max_payload: int, /) -> tuple[int, int, int]: ...

@disjoint_base
class HeartbeatReplyContext:
    """Clocks, intervals and counters that all HeartbeatReplyCache objects of a node share."""

    def __new__(
        cls,
        doors: Callable[[], tuple[str, ...]],
        clock: Callable[[], float],
        wall: Callable[[], float],
        calls: dict[str, int],
        owner_hears: float,
        at_most: float,
    ) -> Self:
        """Create the context.

        ``doors`` returns the node URLs that are announced to clients, ``wall`` Unix time in seconds. ``calls`` counts
        requests by method.

        A client's heartbeat is forwarded to the room's owner every ``owner_hears`` seconds. Heartbeats less than ``at_most``
        seconds apart are all forwarded, so that the owner's rate limit applies.
        """
    def set_behind(self, is_behind: bool) -> None:
        """Set whether the cluster is so busy that only heartbeats less than ``at_most`` seconds apart are forwarded."""

@disjoint_base
class HeartbeatReplyCache:
    """Cache that answers a client's heartbeats on behalf of the node that owns its room, unless they acknowledge new events."""

    def __new__(cls, caches: HeartbeatReplyContext, dialogue: RequestTracker, binary: bool) -> Self: ...
    def answer(self, message: bytes, /) -> bytes | None:
        """Return the reply frame for a client's heartbeat that would tell the node that owns the room nothing new.

        Return None if the heartbeat must be forwarded to that node.
        """

@disjoint_base
class RequestTracker:
    """Base class that tracks the unanswered requests and the last event of a client whose room is on another node.

    With this state, the client can continue at a new owner of the room without reconnecting.
    """

    MAX_UNANSWERED: Final[int]
    """Maximum number of unanswered requests that are stored to be repeated at a new room owner. Only a malicious client exceeds
    it."""
    def __new__(cls, *_: object, **__: object) -> Self: ...
    last_seq: int | None
    """Sequence number of the last room event sent to the client; None before the join."""
    unanswered: Final[dict[int | str | None, bytes]]
    """Client messages that the room's owner has not answered yet, by request id. They are sent again if the room moves."""
    def keep(self, id: int | str | None, message: bytes, /) -> None: ...
    def keep_plain(self, message: bytes, /) -> bool:
        """Store a client's request as unanswered, if it is JSON that starts with ``jsonrpc`` and a numeric ``id``.

        Return whether the message has this form, or is a notification, which is not stored.
        """
    def hear_plain(self, frame: bytes, /) -> bool:
        """Track a frame on its way to the client: note an event's sequence number, or mark a reply's request as answered.

        Return False if the frame is not JSON in the usual form, so that Python must decode it.
        """

@disjoint_base
class Outbox:
    """Base class for the queue of outgoing WebSocket frames of one client, which are joined into few writes.

    The subclass must keep ``descriptor`` and ``is_clear`` consistent with the socket, override ``admit_frame``, and write what
    ``Outboxes.flush`` returns through a transport. Queueing takes 0.1 µs per frame, and writing little more than its send(2).
    """

    def __new__(cls, outboxes: Outboxes[Any], /) -> Self: ...
    descriptor: int
    """File descriptor of the client's socket for native writes; negative (the default) if only the asyncio transport may write.
    Must stay open while ``is_clear`` is True."""
    tls: SocketStream | None
    """TLS layer of the client's socket. If set, native writes are encrypted, and use its descriptor instead of ``descriptor``."""
    is_clear: bool
    """Whether frames may be queued and written straight to the socket (the default). Must be False while the socket closes or its
    asyncio transport has buffered data."""
    is_slow: bool
    """Whether the client reads too slowly, so that no SDP or candidates are relayed to it natively. Set by the subclass."""
    binary: bool
    """Whether the client gets binary frames instead of text."""
    @property
    def waiting_bytes(self) -> int:
        """Number of queued bytes, including frame headers."""

    def send_frame(self, frame: bytes, droppable: bool = False) -> bool:
        """Queue a complete WebSocket frame for the client (RFC 6455 § 5.2), and return whether the frame was accepted.

        ``admit_frame`` decides if the socket is closing or has a backlog (``is_clear`` is False), or if the queue would exceed
        ``long_bytes``.
        """

    def set_keepalives(self, is_enabled: bool, /) -> None:
        """Set whether ``Outboxes.send_keepalives`` serves this outbox. A closed one must be disabled, or it is never freed."""

    def admit_frame(self, size: int, droppable: bool, /) -> bool:
        """Return whether to queue a frame although the queue is long, or the socket is closing or has a backlog.

        Subclasses override this hook to apply backpressure. The base class returns False.
        """

    def push_frame(self, frame: bytes, /) -> None:
        """Queue a WebSocket control frame, regardless of the queue's limits and without counting it as a message."""

    def flush_soon(self) -> None:
        """Include this outbox in the next ``Outboxes.flush``, which writes to the sockets. Queueing a frame does the same."""

    def take_frames(self) -> bytes:
        """Dequeue about ``piece_bytes`` of the oldest frames, for writing through an asyncio transport. Return b"" if empty."""

    def drop_frames(self) -> None:
        """Drop the queue. Frames are never cut, so the stream stays well-formed."""

@final
class Outboxes[T]:
    """State that the outboxes of one event loop share: the ones due for writing, and counters.

    ``_T`` is the subclass of Outbox.
    """

    def __new__(cls, wake: Callable[[], object], long_bytes: int, piece_bytes: int) -> Outboxes[T]:
        """Create the shared state. ``wake`` is called when the first outbox has frames to write, and must schedule ``flush``."""

    long_bytes: int
    """Size of a client's send queue, in bytes, above which ``Outbox.admit_frame`` decides whether to queue another frame."""
    @property
    def messages_out(self) -> int:
        """Number of messages queued by ``send_frame``."""
    @property
    def bytes_out(self) -> int:
        """Number of bytes written to sockets, or handed to the caller for writing through an asyncio transport."""

    def send_keepalives(self, now: float, quiet_seconds: float, frames: tuple[bytes, bytes] | None, /) -> None:
        """Queue a frame for up to 1,024 outboxes with ``set_keepalives`` that have sent no message for ``quiet_seconds``.

        ``frames`` are the text frame and the binary one; None skips the keepalives that are due. Must be called several times a
        second, because a message counts as sent at the ``now`` of the previous call.
        """

    def flush(self) -> list[tuple[T, bytes]]:
        """Write the outboxes that are due, without blocking.

        For four or more, one system call serves up to 256 of them (io_uring(7)), if the kernel permits.

        Return what transports must write: outboxes with the bytes that their sockets have not accepted. After a socket error,
        these are all bytes, and the transport will get the same error. The bytes are b"" if nothing was written, because the
        outbox has no descriptor, is not clear, is empty, or is longer than ``piece_bytes``. The bytes are also b"" for an
        outbox with ``tls``, which keeps the unsent ciphertext until the caller calls its ``send_pending``.
        """

@final
class RateLimit:
    """Rate limit with several leaky buckets (accounts), such as client, address and identity. An event must pass all.

    The generic cell rate algorithm (ITU-T I.371 Annex A), whose state is the due time of the next event.

    The caller stores these times in lists of floats, one list per account. A call takes 0.2 µs. Frozen and thread-safe.
    """

    def __new__(cls, *accounts: tuple[float, float]) -> RateLimit:
        """Create a limit from up to four leaky buckets (accounts), each ``(events per second, burst size)``.

        Raise ArgumentError for a rate that is not positive or a burst below 1, and ValueError for another number of
        accounts.
        """

    @property
    def intervals(self) -> list[float]:
        """Interval between events at the maximum rate, in seconds, for each leaky bucket."""

    @property
    def tolerances(self) -> list[float]:
        """Burst tolerance of each leaky bucket: how long before its scheduled time an event is still admitted, in seconds."""

    def admit(self, now: float, count: int, place: int, /, *meters: list[float]) -> bool:
        """Charge ``count`` events to all leaky buckets (accounts), and return whether the events were within the limit.

        Each meter is the list of one account, whose bucket state is ``meter[place]``. Nothing is charged if one account has
        reached its limit.

        The last accounts may be omitted. Raise IndexError for a list that is too short, and ValueError for more lists than
        accounts; then nothing is charged.
        """

def take_messages(
    buffer: bytearray | memoryview, size: int, opcode: int, max_payload: int, /
) -> tuple[list[bytes], int, int]:
    """Return the messages at the start of a WebSocket client's data: payloads, their total size, and the size of their frames.

    Only complete, unfragmented data frames within the first ``size`` bytes are returned (RFC 6455 § 5.2). Parsing stops at
    anything that needs FrameParser: another opcode than ``opcode`` (1: text, 2: binary), fragments, control frames, payloads
    above ``max_payload`` or 64 KiB, text with non-ASCII characters, incomplete or invalid frames. Takes 0.3 µs for 1 KB, 0.7 µs
    for ten messages of 200 bytes. Raise ValueError if ``buffer`` is too short.
    """

def simulate(
    scenario: str,
    nodes: int | None = None,
    seed: int = 1,
    *,
    rules: Literal["palaver", "memberlist", "swim"] = "palaver",
    sample_every: float = 1.0,
    progress: Callable[[float], object] | None = None,
) -> dict[str, Any]:
    """Simulate a cluster in virtual time through the faults of a scenario, with the real engine and a model of the encryption.

    ``scenario`` is a name from ``simulation_scenarios`` or a TOML text (see rust/lab/sim/src/scenario.rs). ``nodes`` (3 to 5,000,
    which take 5 to 15 GB) overrides its number of nodes. The same arguments give the same result. ``rules`` selects the real
    protocol or a model of another one.

    ``progress`` is called about once per virtual second with the completed share, from 0 to 1. Its
    exceptions, and Ctrl-C, end the simulation.

    Return ``title, nodes, seed, rules, seconds`` and: ``measures`` by name (see rust/lab/sim/src/measure.rs; times in seconds
    since the first fault, missing if the event did not occur); ``samples`` every ``sample_every`` seconds: ``(time, running
    nodes, different views, members that a node sees: minimum, average, maximum)``; ``spread``: ``(seconds, share of nodes that
    know of the rumour or fault)``; ``bars``: ``(measure, limit, result or None, whether the limit is met)``, for this seed.

    Raise ArgumentError for an invalid scenario and numbers out of range (see rust/lab/sim/src/check.rs).
    """

def simulation_scenarios() -> dict[str, str]:
    """Return the built-in scenarios of docs/internals/gossip.md as TOML by name."""

HAS_CONSENSUS: Final[bool]
"""Whether this library has openraft. Without it, the constructor of RaftReplica raises CoreError."""

@final
class RaftReplica:
    """Raft node that replicates a map of strings, and does no I/O. `Replica` in rust/consensus has the contract.

    Call ``poll`` after any other method. Times are monotonic seconds. The constructor raises CoreError for damaged ``rows``.
    """

    def __new__(cls, voter: int, rows: dict[int, bytes], seed: int, now: float) -> RaftReplica: ...
    def poll(
        self, now: float
    ) -> tuple[
        list[tuple[int, bytes]],
        list[tuple[int, bytes | None]] | None,
        list[tuple[int, bool]],
        tuple[int, list[dict[int, str]], int, bool, int] | None,
        float,
    ]:
        """Return messages to send, a batch of rows to write, results by ticket, a changed status, and the time of the next call.

        The status has the term as leader or 0, the groups of voters, their index in the log, whether they are committed, and the
        latest term. Raise CoreError if the log must be discarded.
        """
    def set_linked(self, peer: int, is_linked: bool) -> None:
        """Report that the link with another replica has begun or ended."""
    def receive(self, sender: int, message: bytes) -> None:
        """Handle a message of another replica."""
    def confirm_batch(self) -> None:
        """Report that the oldest unconfirmed batch of rows is on the disk."""
    def initialize(self, voters: dict[int, str]) -> None:
        """Begin an empty log with its first voters, and start an election."""
    def campaign(self, after_term: int | None = None) -> None:
        """Start an election, if a majority would vote for this replica. First skip all terms up to ``after_term``."""
    def transfer_leadership(self, successor: int) -> None:
        """Ask another voter to become the leader."""
    def confirm(self, ticket: int, term: int) -> None:
        """Check that a majority still follows this replica in ``term``."""
    def write(self, ticket: int, term: int, changes: dict[str, str | None]) -> None:
        """Change the map as the leader of ``term``. None deletes a key."""
    def change_voters(self, ticket: int, voters: dict[int, str]) -> None:
        """Replace the voters by joint consensus."""
    def values(self) -> dict[str, str]:
        """Return the map, as far as this replica has applied the log."""
