"""Base class of the features that add methods to the protocol, or have a say in joins and bans."""

from collections.abc import Callable, Mapping
from typing import Protocol

from palaver.protocol.methods.session import Join, JoinResult, Resume
from palaver.records.bans import BanRecord
from palaver.rooms.participant import Participant
from palaver.rooms.parts import Feature
from palaver.rooms.rights import Claims
from palaver.rooms.room import Room
from palaver.rooms.session_manager import JoinRequest
from palaver.signaling.message import HandlerMethod, Message


class JoinSteps(Protocol):
    """Methods of SessionHandler from which a feature can compose a join of its own."""

    def check_place(self, request: JoinRequest) -> None: ...

    def check_free_place(self, claims: Claims, room: str) -> None: ...

    def add_participant(self, message: Message, request: JoinRequest, params: Join) -> JoinResult: ...

    def resume_session(self, message: Message, claims: Claims, room: str, resume: Resume) -> list[bytes] | None: ...

    def join_result(self, message: Message) -> JoinResult: ...


class SignalingFeature(Feature):
    """Feature that `SignalingPlane.add_feature` registers.

    Only tokens with `has_own_entry` reach `check_join`, `join` and `check_entry`.
    """

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        """Handlers of the feature's methods, by name."""
        return {}

    @property
    def join_options(self) -> Mapping[str, Callable[[Room, Participant], None]]:
        """Functions that are called for a new participant whose join has set a field, by the name of the field."""
        return {}

    @property
    def needs_media(self) -> bool:
        """Whether moderators may ask for something that a peer-to-peer call would make impossible."""
        return False

    def check_join(self, claims: Claims, room: str) -> None:
        """Raise ProtocolError if the holder of a token must not join a room, which need not be open."""

    def check_wide_names(self, claims: Claims, room: str, params: Join | None) -> None:
        """Raise ProtocolError if a newcomer must not have its wide identity or room name. `params` is None ahead of the join."""

    def join(self, steps: JoinSteps, message: Message, params: Join, claims: Claims) -> JoinResult | None:
        """Handle a whole join, or return None to leave it to SessionHandler."""
        return None

    def check_entry(self, steps: JoinSteps, claims: Claims, room: str) -> bool:
        """Raise what `join` would raise, and change nothing. Return whether `join` would handle the token."""
        return False

    def other_identities(self, room: Room) -> list[str]:
        """Return the identities outside a room whose bans would concern its participants."""
        return []

    def enforce_bans(self, records: list[BanRecord]) -> int:
        """Remove the participants whom new bans exclude although they name another identity. Return their number."""
        return 0
