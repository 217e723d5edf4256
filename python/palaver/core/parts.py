"""Parts that programs give to native classes: transports, failure detectors and storage. `_native.pyi` has the contracts."""

import asyncio
import logging
import threading
from annotationlib import Format
from base64 import b64decode, b64encode
from inspect import signature
from typing import Any, Final
from weakref import WeakValueDictionary, ref

from palaver.base.time_slice import TimeSlice
from palaver.core._native import GossipMessage, KeyManager, MembershipTable, ProductionNode, State
from palaver.core.errors import StoppedError

MAX_LOG_ENTRIES: Final = 4_096
"""Maximum number of entries in a table's log between two snapshots, which bounds the time of a replay."""
_ENCODER_KEYS: Final = KeyManager(bytes(32))  # only a message encodes rows, and its signature is discarded
_TABLES_BY_STORE: Final[WeakValueDictionary[int, MembershipTable]] = WeakValueDictionary()
log = logging.getLogger(__name__)


class NodeParts:
    """Transport and failure detector of a ProductionNode, which passes itself to each method."""

    def __init__(self, cluster: str, transport: Any, detector: Any) -> None:
        _members(transport, "send", "receive", "peers")
        methods = _members(detector, "record_heartbeat", "check_suspicion")
        signatures = (signature(method, annotation_format=Format.FORWARDREF) for method in methods)
        self._takes_now = all("now" in described.parameters for described in signatures)
        self._cluster, self.transport, self._detector = cluster, transport, detector
        self._heartbeats: dict[str, float] = {}
        self._addresses: dict[str, str | None] = {}  # of the members behind the transport's peers

    def monitor(self, node: ProductionNode) -> None:
        """Pass new heartbeats to the detector, and mark the members that it suspects."""
        if self._detector is not None and node.status == "alive":
            previous, self._heartbeats = self._heartbeats, dict(node.metrics.heartbeat_times)
            clock = {"now": node.last_heartbeat} if self._takes_now else {}
            for node_id, (_, status, _) in node.membership.members.items():
                if self._heartbeats.get(node_id) != previous.get(node_id):
                    self._detector.record_heartbeat(node_id, **clock)
                if status == "alive" and node_id != node.node_id and self._detector.check_suspicion(node_id, **clock):
                    node.membership.update(node_id, status="suspect", now=node.last_heartbeat)

    async def run(self, node: ProductionNode) -> None:
        listeners: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as tasks:
            while node.heartbeat() is not None:
                for peer in (peer for peer in self.transport.peers if peer not in listeners or listeners[peer].done()):
                    listeners[peer] = tasks.create_task(self._listen(node, peer))
                peers = {address: peer for peer, address in self._addresses.items()}
                for address, packet, stream in (sent for sent in node.send_gossip() if sent[0] in peers):
                    tasks.create_task(self._send(peers[address], "stream" if stream else "datagram", packet))
                await asyncio.sleep(0.02)  # a tenth of the engine's gossip interval
            for listener in listeners.values():
                listener.cancel()

    async def _listen(self, node: ProductionNode, peer: str) -> None:
        """Pass a peer's payloads to the node. Return if the peer is removed, or does not answer a greeting within a second."""
        await self._send(peer, "hello", node.gossip_message().encode())
        time_slice = TimeSlice()
        try:
            async with asyncio.timeout(1) as greeting:
                while True:
                    await time_slice.share()
                    payload = await self.transport.receive(peer)
                    try:
                        kind, data = payload["type"], b64decode(payload["data"])
                        if kind in ("hello", "view"):
                            node.receive_gossip(view := GossipMessage.decode(data, cluster=self._cluster))
                            self._addresses[peer] = getattr(node.member(view.sender_id), "address", None)
                            greeting.reschedule(None)
                        elif address := self._addresses.get(peer):
                            node.receive_gossip(data, address, stream=kind == "stream")
                        if kind == "hello":
                            await self._send(peer, "view", node.gossip_message().encode())
                    except (LookupError, TypeError, ValueError, StoppedError) as error:
                        log.warning("a node has refused a payload from its peer %s: %r", peer, error)
        except Exception:
            self._addresses.pop(peer, None)
            if peer in self.transport.peers and not greeting.expired():
                raise

    async def _send(self, peer: str, kind: str, data: bytes) -> None:
        try:
            await self.transport.send(peer, {"type": kind, "data": b64encode(data).decode()})
        except Exception as error:  # the engine repeats what is lost
            log.warning("a node cannot send to its peer %s: %r", peer, error)


class TableWriter:
    """Store and log of a MembershipTable. Restores the table, which then passes the ids of its changed members."""

    def __init__(self, table: MembershipTable, store: Any, log: Any) -> None:
        state = store.load_state() if _members(store, "load_state", "save_membership") else None
        entries = log.replay() if _members(log, "append_many", "replay") else []
        table.merge([state, *entries])
        self._table, self._store, self._log, self._entries = ref(table), store, log, len(entries)
        self._lock, self._unwritten = threading.Lock(), set[str]()  # a failed write leaves its members to the next call
        _TABLES_BY_STORE[id(store)] = table  # the table keeps its store alive, so the id stays unique

    def __call__(self, changed: list[str]) -> None:
        with self._lock:
            self._unwritten.update(changed)
            if not self._unwritten or (table := self._table()) is None:
                return
            self._entries += len(self._unwritten)
            rows = [{node_id: table.get(node_id)} for node_id in self._unwritten if node_id in table]
            has_expired = len(rows) < len(self._unwritten)  # only a snapshot can record a removal
            if self._store is not None and (self._log is None or has_expired or self._entries > MAX_LOG_ENTRIES):
                self._store.save_membership(table, seq=self._log.next_seq - 1 if self._log else 0)
                self._entries = 0
                if self._log:
                    self._log.reset()
            elif rows:
                records = [record.encode() for record in map(table.record, self._unwritten) if record]
                self._log.append_many([*rows, *records])
            self._unwritten.clear()


def table_of_store(store: object) -> MembershipTable:
    if (table := _TABLES_BY_STORE.get(id(store))) is None:
        raise TypeError("pass a table to save_membership or to StateStore; nothing was changed")
    return table


def encode_changes(changes: Any) -> bytes:
    """Return the result of `load_state`, `replay` or `next_batch`, or one of its items, as records for `merge_bytes`."""
    match changes:
        case None | bytes():
            return changes or b""
        case State(snapshot=change) | (int(), int(), change):
            return encode_changes(change)
        case list():
            return b"".join(map(encode_changes, changes))
    return bytes(GossipMessage(changes, _ENCODER_KEYS).envelope.payload)


def _members(part: object, *names: str) -> list[Any]:
    """Return the named attributes of a part, or none for None. Raise TypeError if one is missing."""
    if isinstance(part, type):
        raise TypeError(f"this must be an instance, not the class {part.__name__}; nothing was changed")
    if part is not None and not all(hasattr(part, name) for name in names):
        raise TypeError(f"this must have {' and '.join(names)}, not {type(part).__name__}; nothing was changed")
    return [getattr(part, name) for name in names if part is not None]
