"""Capture of the chat history that LiveKit agents send over data channels, so that a replacement agent can continue it."""

from __future__ import annotations

import zlib
from collections import OrderedDict
from typing import Final

from google.protobuf.message import DecodeError
from livekit.protocol.agent_pb.agent_session import ASSISTANT, USER, AgentSessionMessage
from livekit.protocol.models import DataPacket, DataStream

from palaver.rooms.jobs import ChatMessage, Job
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room

TOPIC: Final = "lk.agent.session"
MAX_STREAMS: Final = 1000
"""Maximum number of unfinished `lk.agent.session` data streams on this node. The oldest are dropped first."""
MAX_SENDER_STREAMS: Final = 16
"""Maximum number of unfinished data streams per participant, so that no participant can evict the streams of agents."""
MAX_STREAM_BYTES: Final = 256 * 1024
"""Maximum size of the content of one data stream, in bytes. Chunks that exceed the limit are ignored."""
MAX_CHAT: Final = 16 * 1024
"""Maximum length of a job's conversation, in characters. The oldest messages are dropped first."""
ROLES: Final = {USER: "user", ASSISTANT: "assistant"}


class AgentSessions:
    """Parser of the data streams with the topic `lk.agent.session`, which carry an agent's events and requests to the agent."""

    def __init__(self) -> None:
        self._streams: OrderedDict[tuple[str, str], bytearray] = OrderedDict()
        """Data of unfinished streams, by the peer id of the sender and the id of the stream."""

    def read(self, room: Room, sender: Participant, packet: DataPacket) -> bool:
        """Return whether a packet belongs to a data stream with the topic `lk.agent.session`.

        If the sender is an agent with a job, store the chat messages in the job, for a replacement agent.
        """
        match packet.WhichOneof("value"):
            case "stream_header" if packet.stream_header.topic == TOPIC:
                header = packet.stream_header
                own = [key for key in self._streams if key[0] == sender.peer]
                if len(own) >= MAX_SENDER_STREAMS:
                    del self._streams[own[0]]
                self._streams[sender.peer, header.stream_id] = bytearray(_inline_content(header))
                if len(self._streams) > MAX_STREAMS:
                    self._streams.popitem(last=False)
                if header.HasField("inline_content"):
                    self._finish(room, sender, header.stream_id)
                return True
            case "stream_chunk":
                chunk = packet.stream_chunk
                data = self._streams.get((sender.peer, chunk.stream_id))
                is_agent = sender.identity in room.jobs
                if data is not None and is_agent and len(data) + len(chunk.content) <= MAX_STREAM_BYTES:
                    data += chunk.content
                return data is not None
            case "stream_trailer":
                return self._finish(room, sender, packet.stream_trailer.stream_id)
        return False

    def _finish(self, room: Room, sender: Participant, stream: str) -> bool:
        """Remove a completed data stream, and store its chat message in the sender's job. Return whether the stream was known."""
        data = self._streams.pop((sender.peer, stream), None)
        job = room.jobs.get(sender.identity)
        if data is not None and job is not None and _store(job, bytes(data)):
            room.mark_changed("")
        return data is not None


def _inline_content(header: DataStream.Header) -> bytes:
    """Return the decompressed content that a short data stream carries in its header instead of in chunks."""
    if header.compression != DataStream.DEFLATE_RAW:
        return header.inline_content
    try:
        return zlib.decompressobj(-zlib.MAX_WBITS).decompress(header.inline_content, MAX_STREAM_BYTES)
    except zlib.error:
        return b""


def _store(job: Job, report: bytes) -> bool:
    """Append the chat message in `report`, a serialized AgentSessionMessage, to the history for a job's replacement agent.

    Return whether the report contained a chat message.
    """
    try:
        message = AgentSessionMessage.FromString(report).event.conversation_item_added.item.message
    except DecodeError:
        return False
    text = "".join(part.text for part in message.content)
    if not text or message.role not in ROLES:
        return False
    job.chat.append(ChatMessage(ROLES[message.role], text[-MAX_CHAT:]))
    while sum(len(stored.content) for stored in job.chat) > MAX_CHAT:
        del job.chat[0]
    return True
