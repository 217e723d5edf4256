"""One node's part in the TURN servers of its cluster: credentials for its rooms, its own server, and what both need to know.

| what | from | to | how |
|---|---|---|---|
| URLs, addresses and key of a TURN server | its node | all members | `NodeStatus.turn` |
| addresses of a media engine | its node | all members | `NodeStatus.engine_addresses` |
| a revocation | the room's owner | all members | a replicated record |

A node without a server of its own issues credentials for those of the others.
"""

import asyncio
import ipaddress
import logging
import secrets
import time
from collections import OrderedDict
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
from msgspec import Struct

from palaver.base.net.host_and_port import split_address
from palaver.base.storage.disk_threads import on_disk
from palaver.base.storage.documents import check_document, with_version
from palaver.base.storage.private_file import read_private, write_private
from palaver.base.storage.unreadable import set_aside
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.rooms.clients.remote_clients import RemoteClient
from palaver.cluster.rooms.wire import NodeStatus, TurnKey, TurnRevocation, TurnStatus
from palaver.errors import SettingsError
from palaver.gateway import ClientGateway
from palaver.gateway.policy import normal_address
from palaver.media.turn.addresses import (
    CLIENT_HOST,
    Address,
    route_to_local_engine,
    route_to_remote,
    tls_urls,
    udp_urls,
)
from palaver.media.turn.credentials import KEY_BYTES, TurnCredentials, entry_of, key_id, revocation_of
from palaver.media.turn.server import LocalTurnServer
from palaver.protocol.types import IceServer
from palaver.records.record_kinds import TURN_REVOCATION_KIND
from palaver.records.replicated_store import ReplicatedEntryStore, VersionedEntry
from palaver.rooms.observer import LeaveReason
from palaver.rooms.participant import Participant
from palaver.rooms.rights import is_anonymous
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings
from palaver.settings.addresses import host_addresses, url_host

log = logging.getLogger(__name__)

STATE_FILE: Final = "turn.state"
MAX_STATE_BYTES: Final = 4 << 20
LOST_NODE_SECONDS: Final = 60.0
"""Time for which packets still go to a node without a link, in seconds. Its event loop may be blocked while its threads run."""
MAX_FORMER_ADDRESSES: Final = 64
MAX_DEPARTED: Final = 16_384
"""Number of identities whose recent rooms are remembered after they have left, for a later ban."""
MAX_ROOMS_OF_DEPARTED: Final = 8
NO_ROOM: Final = ""
"""Room in the credentials of all clients that are in none, so that any two of them can reach each other."""


class ClusterNode(NamedTuple):
    """Linked member of the cluster."""

    incarnation: NodeIncarnation
    status: NodeStatus
    gossip_host: str
    """IP address at which this node reaches the member; empty over NATS."""
    is_on_this_host: bool
    is_sibling: bool
    """Whether the member is another worker of the same supervisor."""


class _SavedState(Struct):
    """Content of STATE_FILE, whose key keeps credentials valid across a restart."""

    key: TurnKey
    revocations: list[TurnRevocation]
    """Revocations that release 0.6 has saved. They stay until they expire, because their records may not be on disk yet."""


class TurnService:
    """Issuer of TURN credentials for the rooms of this node, and keeper of its TURN server.

    The caller must call `update` after each change of the members, the settings or the engine, and `tick` once a second.
    """

    def __init__(
        self,
        live: LiveSettings,
        sessions: SessionManager,
        gateway: ClientGateway,
        store: ReplicatedEntryStore | None = None,
    ) -> None:
        """Create the service. Without the node's `store`, revocations are neither stored nor replicated."""
        self.server: LocalTurnServer | None = None
        self.status: TurnStatus | None = None
        """Description of this node's server for the other members, as of the latest `update`."""
        self.is_drained = False
        """Whether a drain has ended all allocations, so that the server refuses new ones."""
        self._live, self._sessions, self._gateway = live, sessions, gateway
        self._store = ReplicatedEntryStore(None, live, time.time) if store is None else store
        self._store.subscribe(TURN_REVOCATION_KIND, self._on_revocation)
        self._credentials = TurnCredentials(self._store)
        self._members: dict[NodeIncarnation, ClusterNode] = {}
        self._recent: dict[str, tuple[ClusterNode, float]] = {}
        """Members that have announced their status, with the time when each was last linked, by node id."""
        self._udp: tuple[tuple[str, ...], tuple[str, ...]] = (), ()
        """URLs and addresses of this machine's UDP port, which may belong to another worker."""
        self._bound: list[Address] = []
        self._engines: dict[Address, Address] = {}
        self._saved_revocations: list[TurnRevocation] = []
        self._departed: OrderedDict[str, tuple[str, ...]] = OrderedDict()
        """Rooms that each identity has left with valid credentials, oldest departure first."""
        self._roomless: OrderedDict[str, tuple[str, ...]] = OrderedDict()
        """Rooms in the tokens with which each identity has got credentials for NO_ROOM, oldest request first."""
        self._saving: asyncio.Future[None] | None = None
        self._is_saved = True
        directory = live.tree.node.state_dir
        self._file = Path(directory) / STATE_FILE if directory and live.turn.enabled else None
        sessions.leave_listeners.append(self._on_leave)
        sessions.close_listeners.append(self._on_close)
        sessions.ban_listeners.append(self._on_ban)

    async def start_server(self, *, has_port: bool) -> None:
        """Start this node's server. `has_port`: this process opens turn.port. Raises StartError."""
        if (saved := await on_disk(self._file or "", self._load)) is None:
            saved, self._is_saved = _SavedState(TurnKey(time.time(), secrets.token_bytes(KEY_BYTES)), []), False
        self._credentials.add_key(saved.key)
        server = LocalTurnServer(self._live.tree, self._gateway.table, has_port=has_port)
        if self.server is not None:  # a worker that becomes the first one has had a server without the port
            self.server.close()
        self.server = server
        self._saved_revocations = [revocation for revocation in saved.revocations if revocation.until > time.time()]
        self.add_revocations(self._saved_revocations)
        server.revoke(self._credentials.list_revocations(time.time()))
        self._bound = [*_expand_wildcards(server.bound_addresses)]
        self._gateway.table.turn = server.accept

    # --- credentials ---

    def ice_server(self, room: str, identity: str, client: object) -> IceServer | None:
        """Return the TURN server for a participant with this connection, or None if the client could reach none."""
        home = self._members.get(client.home) if isinstance(client, RemoteClient) else None
        host: str = getattr(client, "host", "")
        urls = self.urls_for(host, home, for_anonymous=is_anonymous(identity))
        return self.sign(urls, room, identity, getattr(client, "address", "")) if urls else None

    def ice_server_without_room(self, identity: str, token_room: str, host: str, address: str) -> IceServer | None:
        """Return the TURN server for a client outside rooms, or None. `token_room` is the room that its token names, if any."""
        if not (urls := self.urls_for(host, for_anonymous=is_anonymous(identity))):
            return None
        _remember(self._roomless, identity, token_room)
        return self.sign(urls, NO_ROOM, _roomless_name(identity, token_room), address)

    def sign(self, urls: list[str], room: str, identity: str, address: str = "") -> IceServer:
        """Return a server with fresh credentials. Those of an anonymous identity contain its IP `address`, if it has one."""
        mark = (normal_address(address) or "::") if is_anonymous(identity) else None
        seconds = self._live.media.turn_ttl_seconds
        return IceServer(urls, *self._credentials.issue(room, identity, time.time(), seconds, mark))

    def urls_for(self, host: str, home: ClusterNode | None = None, *, for_anonymous: bool = False) -> list[str]:
        """Return the URLs for a client that has connected to `host` at its `home`, by default this node.

        The home's server is preferred, because the client has reached its machine. Each URL costs an allocation for each of the
        client's connections, so only one server is named.
        """
        turn = self.status if home is None else home.status.turn
        if (turn is None or turn.is_draining) and (other := self._find_substitute(host, home, for_anonymous)):
            return other
        return [] if turn is None else _fill_in(turn.urls, host)

    def own_urls(self, host: str) -> list[str]:
        """Return this node's URLs for a program on its machine. The UDP port need not listen at the gateway's `host`."""
        if (turn := self.status) is None:
            return []
        udp_host = url_host(split_address(turn.addresses[0])[0]) if turn.addresses else host
        return [url.replace(CLIENT_HOST, udp_host if url.startswith("turn:") else host) for url in turn.urls]

    def _find_substitute(self, host: str, home: ClusterNode | None, for_anonymous: bool) -> list[str]:
        """Return the URLs of a server that does not drain, preferably in the home's region, or none."""
        region = self._live.tree.node.region if home is None else home.status.region
        servers = [(node.status.turn, node.status.region, node.status.load) for node in self._members.values()]
        servers.append((self.status, self._live.tree.node.region, 0))
        servers.sort(key=lambda server: ((server[1] or "local") != (region or "local"), server[2]))
        is_one_machine = all(node.is_on_this_host for node in self._members.values())
        for turn, *_ in servers:
            if turn is None or turn.is_draining or (for_anonymous and not turn.serves_anonymous):
                continue
            if is_one_machine:
                urls = _fill_in(turn.urls, host)
            else:  # the client's host names another machine, and a certificate covers no IP address
                address = url_host(split_address(turn.addresses[0])[0]) if turn.addresses else ""
                usable = (url for url in turn.urls if url.startswith("turn:") or CLIENT_HOST not in url)
                urls = _fill_in(usable, address)
            if urls:
                return urls
        return []

    # --- revocations ---

    def _on_leave(self, room: Room, participant: Participant, reason: LeaveReason) -> None:
        has_expired_token = participant.session.blocked_channels is not None
        if reason == "kicked" or (has_expired_token and reason in ("left", "timeout")):
            self._revoke(room.id, participant.identity)
        else:
            _remember(self._departed, participant.identity, room.id)

    def _on_ban(self, identity: str, scope: str) -> None:
        """Revoke the credentials for the rooms in `scope` that an identity has left, or has not entered with its token.

        A client can keep its allocations after it has left.
        """
        for id in self._roomless.get(identity, ()):
            if scope in ("", id):
                self._revoke(NO_ROOM, _roomless_name(identity, id))
        for id in self._departed.get(identity, ()):
            room = self._sessions.rooms.get(id)
            if scope in ("", id) and (room is None or identity not in room.peer_of):
                self._revoke(id, identity)

    def _on_close(self, room: Room) -> None:
        if room.last_leave_reason == "closed":
            self._revoke(room.id, None)

    def _revoke(self, room: str, identity: str | None) -> None:
        self._credentials.revoke(room, identity, time.time(), self._live.media.turn_ttl_seconds)

    def add_revocations(self, revocations: Iterable[TurnRevocation]) -> None:
        """Record revocations that release 0.6 has saved. Their allocations end, and their credentials are refused."""
        self._store.apply_replicated(map(entry_of, revocations))

    def _on_revocation(self, entry: VersionedEntry) -> None:
        if self.server is not None:
            self.server.revoke([revocation_of(entry)])

    # --- cluster ---

    def add_keys(self, statuses: Iterable[NodeStatus]) -> None:
        """Accept credentials that are signed with the keys in these statuses, and sign with the oldest known key."""
        key = self._credentials.key
        for status in statuses:
            if status.turn is not None:
                self._credentials.add_key(status.turn.key)
        self._is_saved &= key == self._credentials.key
        if self.server is not None:
            assert self._credentials.key is not None, "a server starts with a key"
            self.server.set_keys(self._credentials.accepted, key_id(self._credentials.key))

    def update(
        self, members: Sequence[ClusterNode], engine: Sequence[str], public: Sequence[str], *, is_draining: bool
    ) -> None:
        """Apply the current settings and members. `engine` are this node's media addresses, and `public` its public IPs."""
        self._members = {member.incarnation: member for member in members}
        self.add_keys(member.status for member in members)
        if (server := self.server) is None:
            return
        assert self._credentials.key is not None, "a server starts with a key"
        self.is_drained &= is_draining
        server.configure(self._live.tree, is_accepting=not self.is_drained)
        server.set_routes(*self._find_routes(engine))
        self._update_udp(public)
        urls = (*self._udp[0], *tls_urls(self._live.tree, self._gateway.address[1]))
        self.status = TurnStatus(
            server.id,
            self._credentials.key,
            urls,
            self._udp[1],
            server.local_address,
            bool(self._bound),
            is_draining,
            serves_anonymous=True,
        )

    def _update_udp(self, public: Sequence[str]) -> None:
        """Determine the URLs and addresses of the UDP port. A worker without the port keeps those of a restarting sibling."""
        if not self._bound:
            for node in self._members.values():
                if node.is_sibling and (turn := node.status.turn) is not None and turn.has_port:
                    self._udp = tuple(url for url in turn.urls if url.startswith("turn:")), turn.addresses
            return
        settings, port = self._live.tree, self._bound[0][1]
        is_one_machine = all(node.is_on_this_host for node in self._members.values())
        _, public_port = split_address(settings.turn.advertise)
        addresses = (*((host, public_port or port) for host in public), *self._bound)
        self._udp = (
            udp_urls(settings, port, public, is_one_machine=is_one_machine),
            tuple(dict.fromkeys(f"{url_host(host)}:{number}" for host, number in addresses)),
        )

    def _find_routes(self, own_engine: Sequence[str]) -> tuple[dict[Address, Address], dict[str, Address]]:
        """Return where packets go for each address of a media engine, and for each other TURN server."""
        now = time.monotonic()
        linked = {node.incarnation.node: (node, now) for node in self._members.values() if node.status.features}
        lost = {id: seen for id, seen in self._recent.items() if id not in linked and now < seen[1] + LOST_NODE_SECONDS}
        self._recent = lost | linked  # an address that a linked node has taken over leads to that node
        engines: dict[Address, Address] = {}
        servers: dict[str, Address] = {}
        for node, _ in self._recent.values():
            addresses = [*map(split_address, node.status.engine_addresses)]
            is_local = node.is_on_this_host
            engines |= route_to_local_engine(addresses) if is_local else route_to_remote(addresses, node.gossip_host)
            if (turn := node.status.turn) is None:
                continue
            if is_local:
                servers[turn.id] = turn.local_address
            elif addresses := [*map(split_address, turn.addresses)]:
                servers[turn.id] = next((own for own in addresses[::-1] if own[0] == node.gossip_host), addresses[0])
        engines |= route_to_local_engine([*map(split_address, own_engine)])
        # Running calls keep sending to an address that their engine no longer announces.
        targets = {*engines.values()}
        former = [route for route in self._engines.items() if route[0] not in engines and route[1] in targets]
        self._engines = dict(former[-MAX_FORMER_ADDRESSES:]) | engines
        return self._engines, servers

    def drain(self) -> None:
        """End all allocations and refuse new ones, until an `update` says that the drain is over."""
        if self.server is not None:
            self.is_drained = True
            self.server.configure(self._live.tree, is_accepting=False)
            self.server.close_allocations()

    # --- life cycle ---

    def tick(self) -> None:
        """Read the server's counters, and save a changed key. An `update` must follow, in case the server has restarted."""
        if self.server is not None and not self.server.sample():
            self.server.revoke(self._credentials.list_revocations(time.time()))
        if self._saving is None or self._saving.done():
            self._save()

    async def close(self) -> None:
        if self._on_leave not in self._sessions.leave_listeners:
            return
        # The end of the rooms at a shutdown revokes nothing, because their clients come back.
        self._sessions.leave_listeners.remove(self._on_leave)
        self._sessions.close_listeners.remove(self._on_close)
        self._sessions.ban_listeners.remove(self._on_ban)
        self._members = {}
        if self.server is not None:
            self._gateway.table.turn = None
            self.server.close()
            self.server = self.status = None
            await self._wait_until_saved()
            self._save()
            await self._wait_until_saved()

    async def _wait_until_saved(self) -> None:
        if self._saving is not None:
            await self._saving

    def _save(self) -> None:
        if self._is_saved or self._file is None or self._credentials.key is None:
            return
        self._is_saved = True
        state = _SavedState(self._credentials.key, self._saved_revocations)
        self._saving = on_disk(self._file, _write_state, self._file, state)

    def _load(self) -> _SavedState | None:
        """Return the saved state, or None if it is missing or damaged. Raise StartError for a newer format."""
        if (file := self._file) is None:
            return None
        try:
            if (data := read_private(file, MAX_STATE_BYTES)) is None:
                return None
            check_document(file, data)
            return msgspec.msgpack.decode(data, type=_SavedState)
        except (SettingsError, msgspec.DecodeError, UnicodeDecodeError) as error:
            log.warning("TURN credentials from before this start are refused: %s", error, extra={"file": str(file)})
            try:
                set_aside(file, error)
            except OSError as failure:
                log.warning("the key of the TURN server will be lost at a restart: %s", failure)
                self._file = None
            return None


def _remember(rooms: OrderedDict[str, tuple[str, ...]], identity: str, room: str) -> None:
    """Add a room to those of an identity, within MAX_ROOMS_OF_DEPARTED and MAX_DEPARTED."""
    if is_anonymous(identity):  # anybody can make so many that they would displace the identities of tokens
        return
    others = (id for id in rooms.pop(identity, ()) if id != room)
    rooms[identity] = (room, *others)[:MAX_ROOMS_OF_DEPARTED]
    if len(rooms) > MAX_DEPARTED:
        rooms.popitem(last=False)


def _roomless_name(identity: str, token_room: str) -> str:
    """Return the participant in credentials for NO_ROOM. A ban from one room thus spares the tokens for other rooms."""
    return f"{identity}\0{token_room}"


def _write_state(file: Path, state: _SavedState) -> None:
    try:
        write_private(file, msgspec.msgpack.encode(with_version(state)), MAX_STATE_BYTES)
    except SettingsError as error:
        log.warning("the key of the TURN server will be lost at a restart: %s", error)


def _fill_in(urls: Iterable[str], host: str) -> list[str]:
    """Return the URLs with the client's host. Without a host, the URLs that need one are left out."""
    return [url.replace(CLIENT_HOST, host) for url in urls if host or CLIENT_HOST not in url]


def _expand_wildcards(addresses: Iterable[Address]) -> Iterable[Address]:
    """Yield the addresses, with those of this host in place of a wildcard. The wildcard :: also receives IPv4."""
    for host, port in addresses:
        if not ipaddress.ip_address(host).is_unspecified:
            yield host, port
        else:
            own = sorted(host_addresses(), key=lambda address: ":" in address) or ["127.0.0.1"]
            yield from ((address, port) for address in own if ":" in host or ":" not in address)
