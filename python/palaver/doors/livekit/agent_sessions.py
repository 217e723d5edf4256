"""Capture of the chat history that LiveKit agents send over data channels, so that a replacement agent can continue it."""

import zlib
from itertools import accumulate
from typing import Final

import msgspec
from google.protobuf.message import DecodeError
from livekit.protocol.agent_pb.agent_session import AS_SPEAKING, ASSISTANT, USER, AgentSessionMessage
from livekit.protocol.models import DataPacket, DataStream

from palaver.features.agents.jobs import ChatMessage, Job, Speech, find_job, update_job
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room

TOPIC: Final = "lk.agent.session"
TRANSCRIPT_TOPIC: Final = "lk.transcription"
"""Topic of the text streams in which an agent sends its words as it speaks them, and those of the caller under her identity."""
MAX_STREAMS: Final = 1000
"""Maximum number of unfinished `lk.agent.session` data streams on this node, for agents and again for all other participants.
The oldest are dropped first."""
MAX_SENDER_STREAMS: Final = 16
"""Maximum number of unfinished data streams per participant, so that no participant can evict the streams of others."""
MAX_STREAM_BYTES: Final = 256 * 1024
"""Maximum size of the content of one data stream, in bytes. Chunks that exceed the limit are ignored."""
MAX_BUFFERED_BYTES: Final = 8 << 20
"""Maximum size of the content of all unfinished data streams on this node, in bytes. The oldest content is dropped first."""
MAX_CHAT: Final = 16 * 1024
"""Maximum length of a job's conversation, in characters. The oldest messages are dropped first."""
MAX_PARTS: Final = 1000
"""Maximum number of parts of one chat message. The first are dropped."""
ROLES: Final = {USER: "user", ASSISTANT: "assistant"}

StreamKey = tuple[str, int]
"""Peer id of a data stream's sender, and the hash of the stream's id, which can be as long as a packet."""


class _OpenStreams:
    """Unfinished data streams with their content, within limits on number and size."""

    def __init__(self) -> None:
        self._streams: dict[StreamKey, bytearray] = {}
        self._bytes = 0

    def __contains__(self, key: StreamKey) -> bool:
        return key in self._streams

    def open(self, key: StreamKey) -> None:
        self.close(key)
        own = [other for other in self._streams if other[0] == key[0]]
        if len(own) >= MAX_SENDER_STREAMS:
            self.close(own[0])
        elif len(self._streams) >= MAX_STREAMS:
            self.close(next(iter(self._streams)))
        self._streams[key] = bytearray()

    def append(self, key: StreamKey, content: bytes) -> None:
        if len(self._streams[key]) + len(content) > MAX_STREAM_BYTES:
            return
        self._streams[key] += content
        self._bytes += len(content)
        # The streams stay known, so that their further packets still reach only moderators.
        for oldest in self._streams.values():
            if self._bytes <= MAX_BUFFERED_BYTES:
                break
            self._bytes -= len(oldest)
            oldest.clear()

    def close(self, key: StreamKey) -> bytes:
        """Remove a data stream and return its content, which is empty for an unknown stream."""
        content = bytes(self._streams.pop(key, b""))
        self._bytes -= len(content)
        return content


class AgentSessions:
    """Parser of the data streams with the topic `lk.agent.session`, which carry an agent's events and requests to the agent."""

    def __init__(self) -> None:
        self._of_agents = _OpenStreams()
        self._of_others = _OpenStreams()
        """Data streams of participants without a job, whose content is never read."""

    def read(self, room: Room, sender: Participant, packet: DataPacket) -> bool:
        """Return whether a packet belongs to a data stream with the topic `lk.agent.session`.

        If the sender is an agent with a job, store the chat messages in the job, for a replacement agent.
        """
        job = find_job(room, sender.identity)
        if job is not None:
            _follow_speech(room, job, packet)
        streams = self._of_others if job is None else self._of_agents
        match packet.WhichOneof("value"):
            case "stream_header" if packet.stream_header.topic == TOPIC:
                header = packet.stream_header
                if not header.HasField("inline_content"):
                    streams.open((sender.peer, hash(header.stream_id)))
                elif job is not None:
                    _store(room, job, _inline_content(header))
                return True
            case "stream_chunk" if (key := (sender.peer, hash(packet.stream_chunk.stream_id))) in streams:
                if job is not None:
                    streams.append(key, packet.stream_chunk.content)
                return True
            case "stream_trailer" if (key := (sender.peer, hash(packet.stream_trailer.stream_id))) in streams:
                content = streams.close(key)
                if job is not None:
                    _store(room, job, content)
                return True
        return False


def _inline_content(header: DataStream.Header) -> bytes:
    """Return the decompressed content that a short data stream carries in its header instead of in chunks."""
    if header.compression != DataStream.DEFLATE_RAW:
        return header.inline_content
    try:
        return zlib.decompressobj(-zlib.MAX_WBITS).decompress(header.inline_content, MAX_STREAM_BYTES)
    except zlib.error:
        return b""


def list_chat(job: Job) -> list[ChatMessage]:
    """Return the conversation for a job's replacement agent, including what the last agent has said of an unfinished turn."""
    text = "" if job.speech is None else job.speech.text.strip()
    last = job.chat[-1] if job.chat else None
    # The transcript of a short turn can arrive after the report of its message.
    if not text or (last is not None and last.role == "assistant" and last.content.strip() == text):
        return job.chat
    return _limit_length([*job.chat, ChatMessage("assistant", text)])


def _follow_speech(room: Room, job: Job, packet: DataPacket) -> None:
    """Update `job.speech` from a packet of the job's agent. The SDK reports a chat message only after its last word."""
    if job.speech is not None and job.speech.number != job.number:
        update_job(room, job, chat=list_chat(job), speech=None)
    header, chunk = packet.stream_header, packet.stream_chunk
    if header.topic == TRANSCRIPT_TOPIC and packet.participant_identity in ("", job.identity):
        job.speech = None if header.compression else Speech(job.number, zlib.crc32(header.stream_id.encode()))
    elif chunk.content and job.speech is not None and job.speech.stream == zlib.crc32(chunk.stream_id.encode()):
        job.speech.text = (job.speech.text + _words_of(chunk.content))[-MAX_CHAT:]


class _TimedWords(msgspec.Struct):
    """Chunk of a transcript from an agent with the option `json_format`."""

    text: str


def _words_of(chunk: bytes) -> str:
    try:
        return msgspec.json.decode(chunk, type=_TimedWords).text
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return chunk.decode(errors="ignore")


def _store(room: Room, job: Job, report: bytes) -> None:
    """Append the chat message in `report`, a serialized AgentSessionMessage, to the history for a job's replacement agent."""
    try:
        event = AgentSessionMessage.FromString(report).event
    except DecodeError:
        return
    message = event.conversation_item_added.item.message
    text = "".join(part.text for part in message.content[-MAX_PARTS:])
    # A turn that ends without a message is one that the agent keeps out of its chat.
    has_spoken = event.agent_state_changed.old_state == AS_SPEAKING or (text and message.role == ASSISTANT)
    if has_spoken and job.speech is not None:
        update_job(room, job, speech=None)
    if text and message.role in ROLES:
        update_job(room, job, chat=_limit_length([*job.chat, ChatMessage(ROLES[message.role], text[-MAX_CHAT:])]))


def _limit_length(chat: list[ChatMessage]) -> list[ChatMessage]:
    """Return the newest messages that fit into MAX_CHAT."""
    lengths = accumulate(len(message.content) for message in reversed(chat))
    return chat[sum(length > MAX_CHAT for length in lengths) :]
