"""Agent with LiveKit's Agents SDK, which publishes a tone and talks to itself. The command `start` runs a worker."""

from __future__ import annotations

import json
import os
from typing import Any

import numpy as np
from livekit import rtc
from livekit.agents import Agent, AgentServer, AgentSession, JobContext, cli, llm
from livekit.agents.voice.room_io import RoomOptions

RATE = 48_000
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


@server.rtc_session(agent_name=os.environ["AGENT_NAME"])
async def run(context: JobContext) -> None:
    """Show the ids of all processes that have had the job, which the stored state contains. Any message ends the job."""
    pids = [*json.loads(context.job.attributes.get("palaver.state", "[]")), os.getpid()]
    history = llm.ChatContext.empty()
    for message in json.loads(context.job.attributes.get("palaver.chat", "[]")):
        history.add_message(**message)
    session: AgentSession[None] = AgentSession(llm=Counter())
    silent = RoomOptions(audio_input=False, audio_output=False)
    await session.start(Agent(instructions="Count.", chat_ctx=history), room=context.room, room_options=silent)
    context.room.on("data_received", lambda packet: context.shutdown())
    await context.connect()
    await session.generate_reply(user_input="How many?")
    source = rtc.AudioSource(RATE, 1)
    me = context.room.local_participant
    await me.publish_track(rtc.LocalAudioTrack.create_audio_track("tone", source))
    await me.set_attributes({"palaver.state": json.dumps(pids), "pids": json.dumps(pids)})
    tone = (np.sin(np.arange(RATE // 100) * 2 * np.pi * 400 / RATE) * 10_000).astype(np.int16)
    while context.room.isconnected():
        await source.capture_frame(rtc.AudioFrame(tone.tobytes(), RATE, 1, len(tone)))


if __name__ == "__main__":
    cli.run_app(server)
