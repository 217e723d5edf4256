"""Speech recognition, language model and speech synthesis for the language of agent_tones.py. They need no service."""

from typing import Any

from agent_tones import BACK, RATE, REPLIES, Recognizer, synthesize
from livekit import rtc
from livekit.agents import llm, stt, tts


class STT(stt.STT):
    def __init__(self) -> None:
        super().__init__(capabilities=stt.STTCapabilities(streaming=True, interim_results=False))

    async def _recognize_impl(self, *arguments: Any, **options: Any) -> Any:
        raise NotImplementedError("sessions use `stream`")

    def stream(self, *, conn_options: Any = None, **options: Any) -> Any:
        return _Transcription(stt=self, conn_options=conn_options, sample_rate=RATE)


class _Transcription(stt.RecognizeStream):
    async def _run(self) -> None:
        recognizer = Recognizer()
        async for frame in self._input_ch:
            for word in recognizer.feed(frame.data) if isinstance(frame, rtc.AudioFrame) else ():
                text = stt.SpeechData(language="en", text=word, confidence=1)
                self._event_ch.send_nowait(stt.SpeechEvent(stt.SpeechEventType.FINAL_TRANSCRIPT, alternatives=[text]))


class LLM(llm.LLM):
    """Language model that repeats each word of the chat once, and adds its reply to the caller's last word.

    An answer thus shows whether a turn of either side is missing. The answer to "story" is repeated for over half a minute.
    """

    def chat(self, *, chat_ctx: Any, tools: Any = None, conn_options: Any = None, **options: Any) -> Any:
        return _Answer(self, chat_ctx=chat_ctx, tools=tools or [], conn_options=conn_options)


class _Answer(llm.LLMStream):
    async def _run(self) -> None:
        turns = [item for item in self._chat_ctx.items if item.type == "message" and item.role != "system"]
        words = [word for turn in turns for word in turn.text_content.split() if word != BACK]
        answer = [*dict.fromkeys([*words, REPLIES[words[-1]]])] * (60 if words[-1] == "story" else 1)
        delta = llm.ChoiceDelta(role="assistant", content=" ".join(answer))
        self._event_ch.send_nowait(llm.ChatChunk(id="answer", delta=delta))


class TTS(tts.TTS):
    def __init__(self) -> None:
        super().__init__(capabilities=tts.TTSCapabilities(streaming=False), sample_rate=RATE, num_channels=1)

    def synthesize(self, text: str, *, conn_options: Any = None) -> Any:
        return _Speech(tts=self, input_text=text, conn_options=conn_options)


class _Speech(tts.ChunkedStream):
    async def _run(self, output_emitter: tts.AudioEmitter) -> None:
        output_emitter.initialize(request_id="tones", sample_rate=RATE, num_channels=1, mime_type="audio/pcm")
        output_emitter.push(synthesize(self.input_text))
