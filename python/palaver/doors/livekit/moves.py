"""Messages that take a LiveKit client to another room."""

from livekit.protocol.models import DisconnectReason, Room
from livekit.protocol.rtc import LeaveRequest, RoomMovedResponse, SignalResponse

from palaver.doors.livekit.ids import room_sid
from palaver.doors.livekit.room_view import RoomView
from palaver.protocol import events


def move_messages(event: events.YouMoved, view: RoomView) -> list[SignalResponse]:
    """Return the messages that announce a move, and make the client join again with the token for the new room.

    LiveKit's cloud keeps the peer connections, but here they belong to a room. SDKs publish their tracks again after a full
    reconnect. The Go SDK learns the name of the new room only from `room_moved`.
    """
    assert event.token is not None, "the token of a LiveKit client names one room, so a move needs another token"
    room = Room(sid=room_sid(event.room_epoch), name=event.room)
    moved = RoomMovedResponse(room=room, token=event.token, participant=view.participant(view.own_peer))
    leave = LeaveRequest(reason=DisconnectReason.MIGRATION, action=LeaveRequest.RECONNECT, can_reconnect=True)
    return [SignalResponse(refresh_token=event.token), SignalResponse(room_moved=moved), SignalResponse(leave=leave)]
