"""Room without sockets in which LiveKit clients exchange data packets."""

from collections.abc import Sequence
from typing import Any

import msgspec
from livekit.protocol.models import DataPacket
from livekit.protocol.room import SendDataRequest

from harness.simulation.plane import Client, Stage
from harness.simulation.slow_media import QuietMedia
from palaver.admin import AdminApi
from palaver.admin.open_rooms import OpenRoomLister
from palaver.cluster.rooms.replica.continuation import continue_room
from palaver.cluster.rooms.replica.snapshot import Snapshot, take_snapshot
from palaver.doors.livekit.data_packets import LOSSY, DataPacketRouter
from palaver.doors.livekit.data_track_router import DATA_TRACK_LABEL
from palaver.doors.livekit.reliable_data import RELIABLE
from palaver.doors.livekit.room_service import AdminApiClient, RoomService
from palaver.rooms.rights import Claims, Grants
from palaver.rooms.room import Room
from palaver.rooms.tracks import SfuTransportId

SERVER = Claims("", 0, "key", Grants(room="room", room_admin=True), "moderator")
"""Claims of an application's server."""


class PacketMedia(QuietMedia):
    """Media node that records the packets to clients."""

    def __init__(self) -> None:
        self.sent: list[tuple[set[str], str, DataPacket]] = []
        self.frames: list[tuple[set[str], bytes]] = []
        """Recipients and content of each packet of a data track."""
        self.copies = 0
        """Number of recipients of all packets."""
        self.last_route: tuple[Sequence[SfuTransportId], SfuTransportId | None] = (), None
        """Transports of the recipients and of the sender of the last packet."""

    def send_data(
        self,
        room: str,
        to: Sequence[SfuTransportId],
        label: str,
        data: bytes,
        is_text: bool,
        sender: SfuTransportId | None = None,
    ) -> None:
        if label == DATA_TRACK_LABEL:
            self.frames.append(({handle.peer for handle in to}, data))
            return
        self.copies += len(to)
        self.last_route = to, sender
        self.sent.append(({handle.peer for handle in to}, label, DataPacket.FromString(data)))


class Packets:
    """Room in which Alice and Bob are LiveKit clients with open data channels, and Carol has another client."""

    def __init__(self, *, is_empty: bool = False) -> None:
        self.media = PacketMedia()
        self.stage = Stage(media={"media": self.media})
        self.router = DataPacketRouter(self.stage.plane)
        if is_empty:
            return
        self.alice, self.bob, self.carol = self.join("alice"), self.join("bob"), self.stage.enter("carol")
        self.open(self.alice)
        self.open(self.bob)
        self.stage.advance(1)  # everybody knows the others

    @property
    def room(self) -> Room:
        return self.stage.plane.sessions.rooms["room"]

    def join(self, identity: str) -> Client:
        """Join as a LiveKit client whose data channels are not open yet."""
        client = self.stage.enter(identity, dataPackets=True)
        self.room.media.add_transport(self.room.participants[client.peer], "t", 1)
        return client

    def open(self, client: Client) -> None:
        self.stage.plane.streams.assign_node(self.room, self.room.participants[client.peer])
        for label in (RELIABLE, LOSSY, DATA_TRACK_LABEL):
            handle = SfuTransportId("media", "room", client.peer, "t")
            self.stage.plane.media_reports.data_channel(handle, label, True)

    def send(self, client: Client, packet: DataPacket | bytes, label: str = RELIABLE) -> None:
        data = packet if isinstance(packet, bytes) else packet.SerializeToString()
        handle = SfuTransportId("media", "room", client.peer, "t")
        self.stage.plane.media_reports.data(handle, label, data, False)

    async def send_as_server(self, **fields: Any) -> None:
        api = AdminApi(self.router.operations, self.stage.plane.sessions.deliver_all)
        service = RoomService(AdminApiClient(api.execute), OpenRoomLister(api.execute))
        await service.send_data(SendDataRequest(room="room", **fields), SERVER)

    def taken_over(self) -> Packets:
        """Return another node that has continued the room from its replica. No data channel has been reported there yet."""
        successor = Packets(is_empty=True)
        snapshot = msgspec.msgpack.decode(msgspec.msgpack.encode(take_snapshot(self.room)), type=Snapshot)
        continue_room(successor.stage.plane, snapshot, successor.stage.now - self.stage.now)
        return successor

    def payloads(self, client: Client) -> list[bytes]:
        """Return the user payload of each packet that was sent to a client. It is empty for other kinds of packets."""
        return [packet.user.payload for to, _, packet in self.media.sent if client.peer in to]
