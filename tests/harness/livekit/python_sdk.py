"""Participant with LiveKit's Python SDK, which takes commands from stdin as JSON lines: [name, …arguments].

The SDK has its own WebRTC threads and ignores SIGINT, so the process ends itself with its input.
"""

import asyncio
import hashlib
import io
import json
import logging
import os
import sys
from typing import Any

import numpy as np
from livekit import rtc

from harness.suite.waiting import wait_until

SOURCES = {
    rtc.TrackSource.SOURCE_CAMERA: "camera",
    rtc.TrackSource.SOURCE_MICROPHONE: "microphone",
    rtc.TrackSource.SOURCE_SCREENSHARE: "screen",
    rtc.TrackSource.SOURCE_SCREENSHARE_AUDIO: "screenAudio",
}
RATE = 48_000
TONE_HZ = 400
LOUD = 1000
"""Minimum peak of a loud audio frame, as a 16-bit sample. The SDK delivers silent frames even if no packet arrives."""


class Participant:
    """Commands of the tests. harness/livekit/page.js has the same ones."""

    def __init__(self) -> None:
        self.room = rtc.Room()
        self.messages: list[list[Any]] = []
        self.received: dict[str, int] = {}
        """Frames by identity and kind of media."""
        self.loud: dict[str, int] = {}
        """Number of loud audio frames by identity."""
        self.tones: dict[str, int] = {}
        """Number of loud audio frames with the tone of `speak` by identity. Undecrypted audio is loud, but noise."""
        self.heights: dict[str, int] = {}
        """Height of the last video frame by identity, in pixels."""
        self.speakers: list[str] = []
        self.log: list[str] = []
        """Names of connection events, in order."""
        self._debug_log = io.StringIO()
        self._frame_ms: int | None = None
        """Duration of received audio frames. Long frames save processor time in a call with many tracks."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._published: dict[str, rtc.LocalTrackPublication] = {}
        self.room.on("track_subscribed", lambda track, _, who: self._start(self._count(track, who.identity)))
        self.data_tracks: dict[str, list[str]] = {}
        """Hashes of the received frames of each published data track, by its name."""
        self._data_tracks: dict[str, rtc.LocalDataTrack] = {}
        self.room.on("data_track_published", lambda track: self._start(self._read_data_track(track)))
        self.room.on("data_received", self._note_data)
        self.room.on("active_speakers_changed", self._note_speakers)
        for event in ("reconnecting", "reconnected", "moved"):
            self.room.on(event, lambda event=event: self.log.append(event))
        self.room.on("disconnected", self._note_end)
        self.room.register_text_stream_handler("text", self._read_text)
        self.room.register_byte_stream_handler("file", self._read_file)

    # --- commands ---

    async def join(self, url: str, token: str, options: dict[str, Any]) -> None:
        settings = rtc.RoomOptions(
            single_peer_connection=options.get("singlePeerConnection", True),
            auto_subscribe=options.get("autoSubscribe", True),
            dynacast=options.get("dynacast", False),
        )
        self._frame_ms = options.get("audioFrameMs")
        if key := options.get("sharedKey"):
            settings.encryption = rtc.E2EEOptions(rtc.KeyProviderOptions(shared_key=key.encode()))
        await self.room.connect(url, token, settings)
        self.room.local_participant.register_rpc_method("greet", self._greet)

    async def state(self) -> dict[str, Any]:
        everybody = {"": self.room.local_participant, **self.room.remote_participants}
        return {
            "participants": {
                who.identity: {
                    "sid": who.sid,
                    "name": who.name,
                    "metadata": who.metadata,
                    "joinedAt": who.joined_at and who.joined_at.timestamp(),
                    "quality": who.connection_quality.name,
                    "canPublish": who.permissions.can_publish,
                    "attributes": who.attributes,
                    "tracks": {SOURCES[p.source]: not p.muted for p in who.track_publications.values()},
                }
                for who in everybody.values()
            },
            "room": self.room.name,
            "size": self.room.num_participants,
            "received": self.received,
            "loud": self.loud,
            "tones": self.tones,
            "heights": self.heights,
            "speakers": self.speakers,
            "messages": self.messages,
            "log": self.log,
            "dataTracks": self.data_tracks,
        }

    async def video_packets(self) -> dict[str, int]:
        """Return the numbers of packets that libwebrtc's video streams have sent and received, without unsignaled streams."""
        stats = await self.room.get_rtc_stats()
        entries = [*stats.publisher_stats, *stats.subscriber_stats]
        outgoing = [entry.outbound_rtp for entry in entries if entry.outbound_rtp.stream.kind == "video"]
        incoming = [entry.inbound_rtp for entry in entries if entry.inbound_rtp.stream.kind == "video"]
        return {
            "sent": sum(stream.sent.packets_sent for stream in outgoing),
            "received": sum(stream.received.packets_received for stream in incoming),
        }

    async def record_debug_log(self) -> None:
        """Keep the further debug messages of the SDK and of libwebrtc for `search_debug_log`."""
        os.environ["LIVEKIT_RTC_DEBUG"] = "true"
        logger = logging.getLogger("livekit")
        logger.setLevel(logging.DEBUG)
        logger.addHandler(logging.StreamHandler(self._debug_log))

    async def search_debug_log(self, text: str) -> list[str]:
        return [line for line in self._debug_log.getvalue().splitlines() if text in line]

    async def publish(self, codec: str | None = None) -> None:
        video = rtc.VideoSource(320, 180)
        self._start(self._film(video, 320, 180))
        camera = rtc.LocalVideoTrack.create_video_track("picture", video)
        options = rtc.TrackPublishOptions(source=rtc.TrackSource.SOURCE_CAMERA, video_codec=codec)
        self._published["camera"] = await self.room.local_participant.publish_track(camera, options)
        await self.speak()

    async def show(self, color: list[int], codec: str | None = None) -> None:
        """Publish a camera of one color, as red, green and blue. `codec` is a name such as VP9."""
        video = rtc.VideoSource(320, 180)
        self._start(self._film(video, 320, 180, color))
        options = rtc.TrackPublishOptions(source=rtc.TrackSource.SOURCE_CAMERA, video_codec=codec)
        await self.room.local_participant.publish_track(rtc.LocalVideoTrack.create_video_track("color", video), options)

    async def speak(self, peak: int = 10_000, hertz: int = TONE_HZ) -> None:
        """Publish a microphone with a steady tone. `peak` is its amplitude as a 16-bit sample."""
        audio = rtc.AudioSource(RATE, 1)
        self._start(self._speak(audio, peak, hertz))
        microphone = rtc.LocalAudioTrack.create_audio_track("sound", audio)
        options = rtc.TrackPublishOptions(source=rtc.TrackSource.SOURCE_MICROPHONE)
        self._published["microphone"] = await self.room.local_participant.publish_track(microphone, options)

    async def begin(self, command: str, *arguments: Any) -> None:
        """Start a command without waiting for its end."""
        self._start(getattr(self, command)(*arguments))

    async def simulcast(self, codec: str = "VP8", scalability_mode: str | None = None) -> None:
        """Publish a camera with three simulcast layers, of 180, 360 and 540 lines, or with the spatial layers of an SVC mode."""
        video = rtc.VideoSource(960, 540)
        self._start(self._film(video, 960, 540))
        options = rtc.TrackPublishOptions(
            source=rtc.TrackSource.SOURCE_CAMERA,
            simulcast=scalability_mode is None,
            video_codec=codec,
            scalability_mode=scalability_mode,
            degradation_preference=rtc.DegradationPreference.MAINTAIN_RESOLUTION,
        )
        await self.room.local_participant.publish_track(
            rtc.LocalVideoTrack.create_video_track("camera", video), options
        )

    async def quality(self, identity: str, name: str) -> None:
        """Request the LOW, MEDIUM or HIGH layer of a participant's only video."""
        tracks = self.room.remote_participants[identity].track_publications.values()
        (camera,) = (track for track in tracks if track.kind == rtc.TrackKind.KIND_VIDEO)
        camera.set_video_quality(rtc.VideoQuality.Value(f"VIDEO_QUALITY_{name}"))

    async def unpublish(self, source: str) -> None:
        await self.room.local_participant.unpublish_track(self._published.pop(source).sid)

    async def mute(self, source: str, is_muted: bool) -> None:
        track = self._published[source].track
        assert isinstance(track, rtc.LocalAudioTrack | rtc.LocalVideoTrack)
        track.mute() if is_muted else track.unmute()

    async def restrict(self, identities: list[str] | None) -> None:
        """Let only these participants receive the tracks. None lifts the restriction."""
        permissions = [
            rtc.ParticipantTrackPermission(participant_identity=identity, allow_all=True)
            for identity in identities or ()
        ]
        self.room.local_participant.set_track_subscription_permissions(
            allow_all_participants=identities is None, participant_permissions=permissions
        )

    async def describe(self, name: str, metadata: str, attributes: dict[str, str]) -> None:
        # Each call also sends the SDK's copy of name and metadata, which may be outdated when the previous call returns.
        me = self.room.local_participant
        await me.set_name(name)
        await wait_until(lambda: me.name == name, "the SDK has its new name")
        await me.set_metadata(metadata)
        await wait_until(lambda: me.metadata == metadata, "the SDK has its new metadata")
        await me.set_attributes(attributes)

    async def say(self, text: str, topic: str, to: list[str], reliable: bool) -> None:
        me = self.room.local_participant
        await me.publish_data(text, reliable=reliable, destination_identities=to, topic=topic)

    async def count(self, first: int, last: int, to: list[str]) -> None:
        """Send the numbers from `first` to `last` as reliable data, one every 10 ms."""
        for number in range(first, last + 1):
            await self.say(str(number), "count", to, True)
            await asyncio.sleep(0.01)

    async def welcome(self, last: int) -> None:
        """Send each newcomer a text stream and the numbers from 1 to `last`, as soon as the newcomer is announced."""

        async def send(identity: str) -> None:
            await self.text("welcome", [identity])
            await self.count(1, last, [identity])

        self.room.on("participant_connected", lambda who: self._start(send(who.identity)))

    async def call(self, identity: str, payload: str) -> str:
        me = self.room.local_participant
        return await me.perform_rpc(destination_identity=identity, method="greet", payload=payload)

    async def text(self, text: str, to: list[str]) -> None:
        await self.room.local_participant.send_text(text, destination_identities=to, topic="text")

    async def file(self, size: int, to: list[str]) -> str:
        """Send random bytes as a file, and return their hash."""
        data = os.urandom(size)
        writer = await self.room.local_participant.stream_bytes(
            "file", total_size=size, topic="file", destination_identities=to
        )
        await writer.write(data)
        await writer.aclose()
        return hashlib.sha256(data).hexdigest()

    async def publish_data_track(self, name: str) -> None:
        self._data_tracks[name] = await self.room.local_participant.publish_data_track(name=name)

    async def push_frame(self, name: str, size: int) -> str:
        """Send random bytes as a frame of a data track, and return their hash."""
        payload = os.urandom(size)
        self._data_tracks[name].try_push(rtc.DataTrackFrame(payload=payload))
        return hashlib.sha256(payload).hexdigest()

    async def unpublish_data_track(self, name: str) -> None:
        await self._data_tracks.pop(name).unpublish()

    async def leave(self) -> None:
        await self.room.disconnect()

    # --- events ---

    async def _greet(self, call: rtc.RpcInvocationData) -> str:
        return f"{call.caller_identity} says {call.payload}"

    def _note_data(self, packet: rtc.DataPacket) -> None:
        identity = packet.participant.identity if packet.participant else ""
        self.messages.append([identity, packet.topic, packet.data.decode()])

    def _note_speakers(self, speakers: list[rtc.Participant]) -> None:
        self.speakers = [speaker.identity for speaker in speakers]

    def _note_end(self, reason: int) -> None:
        self.log.append(f"disconnected {rtc.DisconnectReason.Name(reason)}")

    def _read_text(self, reader: rtc.TextStreamReader, identity: str) -> None:
        async def read() -> None:
            self.messages.append([identity, "text", await reader.read_all()])

        self._start(read())

    def _read_file(self, reader: rtc.ByteStreamReader, identity: str) -> None:
        async def read() -> None:
            digest = hashlib.sha256()
            async for chunk in reader:
                digest.update(chunk)
            self.messages.append([identity, "file", digest.hexdigest()])

        self._start(read())

    async def _read_data_track(self, track: rtc.RemoteDataTrack) -> None:
        frames = self.data_tracks[track.info.name] = []
        async for frame in track.subscribe():
            frames.append(hashlib.sha256(frame.payload).hexdigest())
        del self.data_tracks[track.info.name]

    # --- media ---

    async def _film(self, source: rtc.VideoSource, width: int, height: int, color: list[int] | None = None) -> None:
        number = 0
        while True:
            picture = np.full((height, width, 4), [*color, 255] if color else number % 256, np.uint8)
            source.capture_frame(rtc.VideoFrame(width, height, rtc.VideoBufferType.RGBA, picture.tobytes()))
            number += 10
            await asyncio.sleep(0.1)

    async def _speak(self, source: rtc.AudioSource, peak: int, hertz: int) -> None:
        # Long frames, because the SDK sends silence whenever a busy machine delays the next one.
        tone = (np.sin(np.arange(RATE // 2) * 2 * np.pi * hertz / RATE) * peak).astype(np.int16)
        while True:
            await source.capture_frame(rtc.AudioFrame(tone.tobytes(), RATE, 1, len(tone)))

    async def _count(self, track: rtc.Track, identity: str) -> None:
        is_video = track.kind == rtc.TrackKind.KIND_VIDEO
        frames = rtc.VideoStream(track) if is_video else rtc.AudioStream(track, frame_size_ms=self._frame_ms)
        key = f"{identity} {'video' if is_video else 'audio'}"
        async for event in frames:
            self.received[key] = self.received.get(key, 0) + 1
            if is_video:
                self.heights[identity] = event.frame.height
            elif np.max(event.frame.data) >= LOUD:
                self.loud[identity] = self.loud.get(identity, 0) + 1
                power = np.abs(np.fft.rfft(event.frame.data)) ** 2
                if power[round(TONE_HZ * event.frame.duration)] > 0.9 * power.sum():
                    self.tones[identity] = self.tones.get(identity, 0) + 1

    def _start(self, work: Any) -> None:
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


async def main(kind: type[Participant] = Participant) -> None:
    participant = kind()
    loop = asyncio.get_running_loop()
    while line := await loop.run_in_executor(None, sys.stdin.readline):
        name, *arguments = json.loads(line)
        try:
            answer = {"result": await getattr(participant, name)(*arguments)}
        except Exception as error:
            answer = {"error": f"{type(error).__name__}: {error}"}
        print(json.dumps(answer), flush=True)
    os._exit(0)


if __name__ == "__main__":
    asyncio.run(main())
