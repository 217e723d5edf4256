"""Data tracks of LiveKit clients as producers of the kind "data", and the forwarding of their packets at the room's owner.

The publisher and each subscriber number a track with a handle of their own, which is in each packet. The handles are part of the
ids of the producer and its consumers, so rights, replication and takeovers need nothing beyond those of other producers.
"""

import base64
import re
import secrets
from collections.abc import Iterable
from typing import Final

from google.protobuf.message import DecodeError
from livekit.protocol.models import DataTrackInfo, Encryption

from palaver.protocol.events import ProducerAdded
from palaver.protocol.methods.producer import OwnProducerInfo, ProducerInfo
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room

DATA_TRACK_LABEL: Final = "_data_track"
"""Label of the unreliable data channel that carries all data tracks of a client."""
MAX_HANDLE: Final = 0xFFFF
HEADER_BYTES: Final = 12
"""Minimum size of a packet, in bytes. The third and fourth byte are the handle. The node reads nothing else."""
_PRODUCER_ID: Final = re.compile(r"DTR_([1-9][0-9]{0,4})_[0-9a-f]{12}")
_CONSUMER_ID: Final = re.compile(r"DTR_([1-9][0-9]{0,4})")


def new_data_track_id(handle: int) -> str:
    """Return a producer id for the data track with this handle of its publisher. The id is also the track's sid."""
    return f"DTR_{handle}_{secrets.token_hex(6)}"


def consumer_id(handle: int) -> str:
    return f"DTR_{handle}"


def publisher_handle(id: str) -> int | None:
    """Return the handle in the id of a data track's producer, or None for any other id."""
    return _read_handle(_PRODUCER_ID, id)


def _read_handle(pattern: re.Pattern[str], id: str) -> int | None:
    match = pattern.fullmatch(id)
    return int(match[1]) if match and int(match[1]) <= MAX_HANDLE else None


def metadata_of(info: DataTrackInfo) -> str:
    """Return the `metadata` of a data track's producer, from which `describe_data_track` restores the description."""
    described = DataTrackInfo()
    described.CopyFrom(info)
    for name in ("sid", "pub_handle", "encryption"):
        described.ClearField(name)
    return base64.b64encode(described.SerializeToString()).decode()


def describe_data_track(producer: ProducerInfo | OwnProducerInfo | ProducerAdded) -> DataTrackInfo | None:
    """Return LiveKit's description of a producer, or None if the producer is no data track."""
    if producer.kind != "data" or (handle := publisher_handle(producer.id)) is None:
        return None
    try:
        info = DataTrackInfo.FromString(base64.b64decode(producer.metadata))
    except ValueError, DecodeError:
        return None
    info.sid, info.pub_handle = producer.id, handle
    info.encryption = Encryption.GCM if producer.encrypted else Encryption.NONE
    info.name = info.name or producer.label
    return info


def describe_data_tracks(producers: Iterable[ProducerInfo | OwnProducerInfo]) -> list[DataTrackInfo]:
    return [info for info in map(describe_data_track, producers) if info is not None]


class DataTrackRouter:
    """Router of the packets of data tracks to their subscribers, in rooms that this node owns (DataChannelHandler)."""

    def opened(self, room: Room, participant: Participant, label: str) -> None:
        """Do nothing: data tracks are lossy, so no packets wait for a channel."""

    def received(self, room: Room, participant: Participant, label: str, data: bytes, is_text: bool) -> None:
        """Forward a packet with the handle of each subscriber. Drop it unless its handle is that of an unpaused track."""
        if len(data) < HEADER_BYTES:
            return
        prefix = f"DTR_{int.from_bytes(data[2:4])}_"
        named = (producer for id, producer in participant.producers.items() if id.startswith(prefix))
        producer = next((producer for producer in named if producer.kind == "data"), None)
        if producer is None or producer.paused:
            return
        subscribers: dict[str, list[str]] = {}  # most have the same handle, and can share one packet
        for (peer, id), consumer in producer.consumers.items():
            if not consumer.paused:
                subscribers.setdefault(id, []).append(peer)
        for id, peers in subscribers.items():
            if (handle := _read_handle(_CONSUMER_ID, id)) is not None:
                room.media.send_data(
                    DATA_TRACK_LABEL, peers, data[:2] + handle.to_bytes(2) + data[4:], sender=participant.peer
                )
