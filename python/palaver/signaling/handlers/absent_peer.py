"""Peers who cannot reach their node, although their peer-to-peer connections work."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from palaver.base.construction import part_of_node
from palaver.protocol.methods.absent_peer import AbsentPeer, KeepPeers, KeepPeersResult
from palaver.records.bans import BanStore
from palaver.records.session_ends import SessionEnds
from palaver.rooms.participant import Participant
from palaver.rooms.session_manager import SessionManager
from palaver.signaling.message import HandlerMethod, Message

KEEP_SECONDS: Final = 5.0
"""Time for which one `keepPeers` keeps a suspended session, in seconds. Clients repeat the request every 2 s."""


@part_of_node("node.router.route(message)")
@dataclass(eq=False, repr=False)
class AbsentPeerHandler:
    """Handler of `keepPeers`, by which a client asks whether its connections to absent peers may go on.

    A suspended peer keeps the seat, so that moderators and operators can still see and remove whoever is in the call. A peer
    without a seat, as after a restart, may go on unless a decision has excluded the identity. The caller's statements about
    such a peer are unverified, and affect only the reply and the caller's own kicks.
    """

    sessions: SessionManager
    bans: BanStore
    ends: SessionEnds
    wall: Callable[[], float]

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {"keepPeers": self.keep_peers}

    def keep_peers(self, message: Message, params: KeepPeers) -> KeepPeersResult:
        room, caller = message.room_and_participant
        message.work = len(params.peers) + len(caller.peer_connections)
        partners = {peer for key in caller.peer_connections for peer in key[1:]}
        kept, seatless = {}, {}
        for absent in params.peers:
            if absent.peer in partners:
                seat = room.participants[absent.peer]
                if self._keep_seat(seat, message.now):
                    kept[seat.peer] = seat.identity
            elif absent.peer not in room.participants and not self._is_excluded(room.id, absent):
                kept[absent.peer] = seatless[absent.peer] = absent.identity
        caller.seatless_peers = seatless
        muted = room.mutes.muted_sources
        return KeepPeersResult({peer: [*muted(identity)] for peer, identity in kept.items()}, [*muted(caller.identity)])

    def _keep_seat(self, seat: Participant, now: float) -> bool:
        """Extend the grace period of a suspended participant. Return False if the participant's token has expired."""
        session = seat.session
        if session.blocked_channels is not None:
            return False
        lost_at = now + KEEP_SECONDS - self.sessions.settings.rooms.grace_ms / 1000
        if session.suspended_shown and lost_at > session.lost_at:
            self.sessions.start_grace_period(session, lost_at)
        return True

    def _is_excluded(self, room: str, absent: AbsentPeer) -> bool:
        """Return whether a ban, or a revocation, kick or move since the peer's join, has excluded the peer from a room."""
        joined_at = absent.joined_at / 1000
        return self.ends.has_ended_since(room, absent.identity, joined_at) or any(
            record.kind == "ban" or max(record.made_at, record.before or 0.0) >= joined_at
            for record in self.bans.covering(absent.identity, self.wall())
            if record.room in ("", room)
        )
