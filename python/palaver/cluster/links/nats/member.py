"""Membership of this node in a cluster that communicates only over NATS (cluster.nats).

Keys, tickets and authorities are the same as for the gossip. The gossip itself does not run, and no port is opened.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from nats.aio.client import Client

from palaver.base.storage.disk_threads import on_disk
from palaver.base.storage.private_file import read_private, write_private
from palaver.cluster.links.identity_query import REPLACED, TwinReplacement
from palaver.cluster.links.nats.client import NatsConnectionError
from palaver.cluster.links.nats.handshake import machine_id
from palaver.cluster.links.nats.links import NatsLinks
from palaver.cluster.links.nats.roster import NatsMemberList, as_gossip_member
from palaver.cluster.links.nats.twin_search import NatsTwinSearch
from palaver.cluster.membership.credential_keeper import NodeCredentialManager, log_notice_error
from palaver.cluster.membership.invitation import Invitation
from palaver.cluster.membership.member import explain_view_error
from palaver.cluster.membership.notice import NoticeError, is_notice
from palaver.core import CoreError, PairwiseLinks, StateStore, events
from palaver.errors import SettingsError, StartError
from palaver.settings.groups import ClusterSettings
from palaver.settings.nats import redacted_servers
from palaver.settings.workers import Worker

log = logging.getLogger(__name__)

TWIN_RUNS: Final = "a process with the same key is connected to NATS"
BANS: Final = "nats-bans"
BAN_CONTEXT: Final = b"palaver ban v1\0"
BAN_BYTES: Final = 120
"""Size of a signed ban, in bytes: authority's public key (32), banned node id (16), cluster name's hash (8), signature (64)."""
MAX_BANS: Final = 65_536
"""Maximum number of bans, equal to the maximum number of members in the gossip engine."""


class AuthorityNoticeReceiver:
    """Receiver of the authority's signed updates (keys, admission tickets, bans) in a cluster over NATS.

    Verifies the updates, and stores the bans on disk.
    """

    def __init__(self, keeper: NodeCredentialManager, directory: Path | None) -> None:
        """Load the bans from `directory`, if given. Raises SettingsError if they cannot be read."""
        self._keeper = keeper
        self._file = None if directory is None else directory.absolute() / BANS
        self._tag = PairwiseLinks(keeper.keys, cluster=keeper.cluster).hello[8:16]
        self.bans: dict[str, bytes] = {}
        """Signed bans by banned node id."""
        self._file_content = (self._file and read_private(self._file, MAX_BANS * BAN_BYTES)) or b""
        """Content of the file of bans, including bans of other clusters that the node has belonged to and may join again."""
        for start in range(0, len(self._file_content), BAN_BYTES):
            ban = self._file_content[start : start + BAN_BYTES]
            if not self._is_signed(ban):
                raise SettingsError(f"{self._file}: is damaged; restore it, or delete it and ban its nodes again")
            if ban[48:56] == self._tag:
                self.bans[ban[32:48].hex()] = ban

    def apply(self, notice: bytes) -> str:
        """Apply a signed update of the cluster's authority: new keys, a renewed admission ticket, or a ban.

        Return what has changed, or "" if the update was known. Raises NoticeError and SettingsError. Blocks on the disk.
        """
        if is_notice(notice):
            first = self._keeper.take(notice)
            return ", ".join([first, *self._keeper.retry()]) if first else ""
        node = self._banned_by(notice)
        if node in self.bans:
            return ""
        if notice[:32] not in self._keeper.authorities:
            raise NoticeError("the ban is not signed by a known authority")
        if len(self.bans) >= MAX_BANS:
            raise NoticeError(f"{MAX_BANS} nodes are banned already")
        if self._file is not None:
            write_private(self._file, self._file_content + notice, MAX_BANS * BAN_BYTES)
            self._file_content += notice
        self.bans[node] = notice
        return f"ban of {node}"

    def _banned_by(self, ban: bytes) -> str:
        """Return the banned node id. Raises NoticeError if the ban is malformed, forged or for another cluster."""
        if len(ban) != BAN_BYTES or ban[48:56] != self._tag:
            raise NoticeError("the ban is malformed, or belongs to another cluster")
        if not self._is_signed(ban):
            raise NoticeError("the signature of the ban is invalid")
        return ban[32:48].hex()

    def _is_signed(self, ban: bytes) -> bool:
        return self._keeper.keys.verify_signature(BAN_CONTEXT + ban[:-64], ban[-64:], ban[:32])


class NatsMembership:
    """Membership of a node in a cluster over NATS. Takes the place of ClusterMember, which uses gossip."""

    may_know_others = True

    def __init__(
        self,
        settings: ClusterSettings,
        *,
        name: str,
        directory: Path | None = None,
        reached_at: str = "",
        worker: Worker | None = None,
    ) -> None:
        """Read or create the identity of this node.

        `directory` stores the node's identity. `reached_at` is the address at which clients reach the node, if any.
        Raises SettingsError for invalid credentials.
        """
        self.keeper = NodeCredentialManager(settings, directory)
        self.node_id = self.keeper.keys.node_id
        self.name = name
        self.advertised = reached_at
        self._settings = settings
        self._directory = directory
        self._worker = worker
        self._watchers: list[Callable[[events.Event], None]] = []
        self._roster = NatsMemberList(self._notify_watchers)
        self._notices = AuthorityNoticeReceiver(self.keeper, directory)
        self._links: NatsLinks | None = None
        self.replacement = TwinReplacement(settings, directory)
        self._twins = NatsTwinSearch(settings, self.keeper, name, self.replacement)
        self._has_lasting_key = bool(directory or settings.invitation)
        self._displacement: str | None = None
        self._stopping: asyncio.Task[None] | None = None

    @property
    def address(self) -> str:
        """Addresses of the NATS servers without credentials."""
        return redacted_servers(self._settings.nats)

    async def find_twin(self) -> bool:
        """Return whether another process runs with this node's key. While NATS cannot be reached, the last result stays."""
        if self._has_lasting_key:
            await self._twins.connect_and_search()
        if self._twins.has_twin:
            self._displacement = TWIN_RUNS
        return bool(self._twins.has_twin)

    async def start(self) -> None:
        """Start to connect in the background. Raises StartError if the state directory is unusable."""
        life = int(time.time() * 65_536)  # the incarnation that the gossip driver uses without a state directory
        if self._directory is not None:
            view = self._directory / "view"
            try:
                life = await on_disk(view, lambda: StateStore(view).first_incarnation())
            except (OSError, CoreError) as error:
                raise StartError(explain_view_error(view, error)) from error
        self._links = NatsLinks(
            settings=self._settings,
            keeper=self.keeper,
            life=life,
            name=self.name,
            roster=self._roster,
            banned=self._notices.bans,
            on_notice=self._handle_notice,
        )
        self._displacement = None
        if self._has_lasting_key:
            self._links.connection.prepare = self._prepare_connection
            reason = "the members have accepted a later process with the same key"
            self._links.discovery.on_later_twin = partial(self._give_way, reason)

    async def _prepare_connection(self, client: Client) -> None:
        if self._twins.has_twin is None:  # NATS could not be reached at the start
            await self._twins.search(client)
        if self._twins.has_twin:
            self._give_way(TWIN_RUNS)
            raise NatsConnectionError(TWIN_RUNS)
        await self._twins.answer_queries(client)

    async def leave_for_twin(self) -> None:
        self._give_way(REPLACED)

    def _give_way(self, reason: str) -> None:
        if self._stopping is None:
            self._displacement = reason
            self._stopping = asyncio.create_task(self.open_links().stop(), name="end of links")

    def open_links(self) -> NatsLinks:
        """Return this node's links with the other members. Must be called after `start`."""
        assert self._links is not None, "links exist only after `start`"
        return self._links

    def on_event(self, watcher: Callable[[events.Event], None]) -> None:
        """Call a function whenever members join or leave."""
        self._watchers.append(watcher)

    def _notify_watchers(self, event: events.Event) -> None:
        for watcher in self._watchers:
            try:
                watcher(event)
            except Exception:  # an error in one watcher must not break the links
                log.exception("a change of the membership could not be handled")

    def members(self) -> list[events.Member]:
        """Return all known members, including this node."""
        if self._links is None:
            return []
        return [as_gossip_member(self._links.me, self.name, True), *self._roster.members()]

    def member(self, node: str) -> events.Member | None:
        return next((member for member in self.members() if member.node_id == node), None)

    def machines(self) -> dict[str, str]:
        """Return an id of the machine of each member, including this node, by node id."""
        return self._roster.machines() | {self.node_id: machine_id() or self.node_id}

    def why_alone(self) -> str | None:
        """Return why the node is isolated (no connection, or banned), or None."""
        if self.is_banned:
            return "banned from its cluster"
        if self._links is None or self._links.connection.is_connected:
            return None
        return f"alone, as NATS cannot be reached: {self._links.connection.disconnect_reason}"

    def why_not_founding(self) -> str | None:
        """Return why this node may not found a cluster, or None once the members on NATS have had time to answer."""
        if self._links is None:
            return "this node is starting"
        if not self._links.connection.is_connected:
            return f"NATS cannot be reached: {self._links.connection.disconnect_reason}"
        if refusal := self._links.discovery.recent_refusal:
            return f"a node on NATS has the same cluster name but other credentials: {refusal}"
        if self._worker is not None and not self._worker.is_first:
            return "the first worker of this machine has not joined"
        return None if self._roster.is_discovery_done else "this node listens for members before it founds a cluster"

    def why_displaced(self) -> str | None:
        return self._displacement

    @property
    def may_found_soon(self) -> bool:
        links = self._links
        return links is not None and links.connection.is_connected and not links.discovery.recent_refusal

    @property
    def is_banned(self) -> bool:
        return self.node_id in self._notices.bans

    async def accept_notice(self, payload: bytes) -> None:
        """Apply a signed update of the cluster's authority (keys, admission ticket or ban), and forward it to all members.

        Raises NoticeError and SettingsError.
        """

        def forward(changed: str) -> None:
            assert self._links is not None, "links exist only after `start`"
            self._links.send_notice(payload)
            self._announce_change(changed)

        await self.keeper.run_on_thread(partial(self._notices.apply, payload), forward)

    async def renew(self, invitation: Invitation) -> None:
        await self.keeper.run_on_thread(partial(self.keeper.renew, invitation), self._announce_change)

    def _handle_notice(self, notice: bytes) -> None:
        if self._notices.bans.get(notice[32:48].hex()) == notice:  # each new link repeats all bans
            return
        outcome = self.keeper.run_on_thread(partial(self._notices.apply, notice), self._announce_change)
        outcome.add_done_callback(log_notice_error)

    def _announce_change(self, changed: str) -> None:
        if changed and self._links is not None:
            log.info("credentials changed", extra={"what": changed})
            self._links.send_renewed_ticket()

    def reconfigure(self, settings: ClusterSettings) -> None:
        """Apply changed lists of keys and authorities (cluster.keys, cluster.authorities)."""
        self.keeper.reconfigure(settings)
        if self._links is not None:
            self._links.check_admission()

    async def close(self) -> None:
        """End all links and leave the cluster. Can be called repeatedly."""
        if self._stopping is not None:
            await self._stopping
        elif self._links is not None:
            await self._links.stop()
        await self.keeper.close()
