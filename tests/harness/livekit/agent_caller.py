"""Caller of a voice agent: a participant of python_sdk.py who speaks and understands the language of agent_tones.py."""

import asyncio
import contextlib
import time
from typing import Any

import numpy as np
from livekit import rtc
from livekit.rtc.data_stream import StreamError

from harness.livekit.agent_tones import LOUD, RATE, Recognizer, synthesize
from harness.livekit.python_sdk import Participant, main


class Caller(Participant):
    def __init__(self) -> None:
        super().__init__()
        self._microphone = rtc.AudioSource(RATE, 1)
        self._heard: list[str] = []
        """Words of the agent since the caller's last word, without immediate repetitions."""
        self._transcript = ""
        """Text that the agent has sent as its transcript since the caller's last word."""
        self._sound_at = time.monotonic()
        """Time of the last sound of either side."""
        self._agent_sound_at = self._sound_at
        self._silence = 0.0
        """Duration of the silence before the agent's current track had its first sound, in seconds."""
        self._voice: rtc.Track | None = None
        self.room.on("track_unsubscribed", self._stop_listening)
        self.room.register_text_stream_handler("lk.transcription", self._read_transcript)

    async def state(self) -> dict[str, Any]:
        return await super().state() | {
            "heard": " ".join(self._heard),
            "transcript": self._transcript,
            "quietSeconds": time.monotonic() - self._sound_at,
            "silenceSeconds": self._silence,
        }

    async def open_microphone(self, early_word: str = "") -> None:
        """Publish the microphone. Send `early_word` to the agent as livekit-client sends its pre-connect buffer."""
        track = rtc.LocalAudioTrack.create_audio_track("voice", self._microphone)
        options = rtc.TrackPublishOptions(source=rtc.TrackSource.SOURCE_MICROPHONE, preconnect_buffer=bool(early_word))
        publication = await self.room.local_participant.publish_track(track, options)
        if early_word:
            self._start(self._send_buffer(publication, synthesize(early_word)))

    async def utter(self, word: str) -> None:
        self._heard, self._transcript, self._sound_at = [], "", time.monotonic()
        samples = synthesize(word)
        await self._microphone.capture_frame(rtc.AudioFrame(samples, RATE, 1, len(samples) // 2))

    async def _send_buffer(self, publication: rtc.LocalTrackPublication, samples: bytes) -> None:
        """Start the stream when an agent is active, and end the stream when the microphone has a subscriber."""
        others = self.room.remote_participants
        while not any(other.state == rtc.ParticipantState.PARTICIPANT_STATE_ACTIVE for other in others.values()):
            await asyncio.sleep(0.01)
        writer = await self.room.local_participant.stream_bytes(
            "preconnect-buffer",
            topic="lk.agent.pre-connect-audio-buffer",
            destination_identities=[*others],
            attributes={"trackId": publication.sid, "sampleRate": str(RATE), "channels": "1"},
        )
        await writer.write(samples)
        await publication.wait_for_subscription()
        await writer.aclose()

    def _stop_listening(self, track: rtc.Track, *_: object) -> None:
        if self._voice is not None and self._voice.sid == track.sid:
            self._voice = None

    def _read_transcript(self, reader: rtc.TextStreamReader, identity: str) -> None:
        async def read() -> None:
            with contextlib.suppress(StreamError):  # the agent was lost in mid-sentence
                async for text in reader:
                    if identity != self.room.local_participant.identity:
                        self._transcript += text

        self._start(read())

    async def _count(self, track: rtc.Track, identity: str) -> None:
        recognizer, is_first, self._voice = Recognizer(), True, track
        stream = rtc.AudioStream(track, sample_rate=RATE, frame_size_ms=20)
        async for event in stream:
            if self._voice is not track:  # the stream would continue with the next track in the same media section
                await stream.aclose()
                return
            if np.max(event.frame.data) >= LOUD:
                now = time.monotonic()
                if is_first:
                    self._silence, is_first = now - self._agent_sound_at, False
                self._sound_at = self._agent_sound_at = now
            for word in recognizer.feed(event.frame.data):
                if self._heard[-1:] != [word]:
                    self._heard.append(word)


if __name__ == "__main__":
    asyncio.run(main(Caller))
