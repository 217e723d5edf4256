"""Request of a resuming LiveKit client for the reliable data packets that it has missed."""

import logging

from livekit.protocol import rtc

from palaver.doors.livekit.devices import is_built_on_rust
from palaver.doors.livekit.ids import peer_of
from palaver.doors.livekit.room_service import AdminApiClient
from palaver.doors.livekit.room_view import RoomView
from palaver.doors.livekit.twirp import TwirpError

log = logging.getLogger(__name__)


class DataReplay:
    """Replay of data packets for one signaling connection. Only the first `sync_state` of a resume causes a replay."""

    def __init__(self, admin: AdminApiClient) -> None:
        self._call = admin.call
        self._is_allowed = False

    def allow(self, request: rtc.JoinRequest) -> None:
        """Allow one replay if the client resumes, and drops repeated packets.

        The Rust SDK passes a repeated packet on to the application. That SDK needs no replay, because it keeps its data channels
        during a resume, so that SCTP delivers what is on its way.
        """
        self._is_allowed = request.reconnect and not is_built_on_rust(request.client_info)

    async def request(self, view: RoomView, state: rtc.SyncState) -> None:
        """Ask the owner of the room for the packets after those that the client reports as received."""
        is_allowed, self._is_allowed = self._is_allowed, False
        received = {peer_of(sender.publisher_sid): sender.last_seq for sender in state.datachannel_receive_states}
        if is_allowed and received:
            try:
                await self._call("replayData", room=view.room.name, peer=view.own_peer, body={"received": received})
            except TwirpError as error:
                log.debug("the data packets for a resuming LiveKit client were not replayed: %s", error)
