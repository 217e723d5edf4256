"""Voice agent with LiveKit's Agents SDK and its defaults, whose voice is a tone. The command `start` runs a worker."""

from __future__ import annotations

import json
import os
from typing import Any

import numpy as np
from livekit.agents import Agent, AgentServer, AgentSession, JobContext, cli, llm, tts

RATE = 24_000
server = AgentServer(host="127.0.0.1", port=0, num_idle_processes=1, load_fnc=lambda: 0.1)


class Counter(llm.LLM):
    """Language model that answers with the number of messages that it knows."""

    def chat(self, *, chat_ctx: Any, tools: Any = None, conn_options: Any = None, **options: Any) -> Any:
        return Answer(self, chat_ctx=chat_ctx, tools=tools or [], conn_options=conn_options)


class Answer(llm.LLMStream):
    async def _run(self) -> None:
        number = sum(item.type == "message" and item.role != "system" for item in self._chat_ctx.items)
        delta = llm.ChoiceDelta(role="assistant", content=str(number))
        self._event_ch.send_nowait(llm.ChatChunk(id="answer", delta=delta))


class Beeper(tts.TTS):
    """Speech synthesizer that speaks each character as one second of a tone."""

    def __init__(self) -> None:
        super().__init__(capabilities=tts.TTSCapabilities(streaming=False), sample_rate=RATE, num_channels=1)

    def synthesize(self, text: str, *, conn_options: Any = None) -> Any:
        return Beep(tts=self, input_text=text, conn_options=conn_options)


class Beep(tts.ChunkedStream):
    async def _run(self, output_emitter: tts.AudioEmitter) -> None:
        second = (np.sin(np.arange(RATE) * 2 * np.pi * 400 / RATE) * 10_000).astype(np.int16)
        output_emitter.initialize(request_id="beep", sample_rate=RATE, num_channels=1, mime_type="audio/pcm")
        output_emitter.push(second.tobytes() * len(self.input_text))


@server.rtc_session(agent_name=os.environ["AGENT_NAME"])
async def run(context: JobContext) -> None:
    """Show the ids of all processes that have had the job, which the stored state contains. Any message ends the job."""
    pids = [*json.loads(context.job.attributes.get("palaver.state", "[]")), os.getpid()]
    history = llm.ChatContext.empty()
    for message in json.loads(context.job.attributes.get("palaver.chat", "[]")):
        history.add_message(**message)
    session: AgentSession[None] = AgentSession(llm=Counter(), tts=Beeper())
    await session.start(Agent(instructions="Count.", chat_ctx=history), room=context.room)
    context.room.on("data_received", lambda packet: context.shutdown())
    await context.connect()
    await session.generate_reply(user_input="How many?")
    me = context.room.local_participant
    await me.set_attributes({"palaver.state": json.dumps(pids), "pids": json.dumps(pids)})
    session.say("This sentence takes long enough for the slowest listener.", add_to_chat_ctx=False)


if __name__ == "__main__":
    cli.run_app(server)
