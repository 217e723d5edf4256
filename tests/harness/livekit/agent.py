"""Voice agent of docs/agents.md, with LiveKit's Agents SDK and the defaults of its session. The command `start` runs a worker.

With `start`, the SDK's default models for voice activity and turn detection run locally. With `dev` they would call a service.
"""

import asyncio
import json
import os

from agent_models import LLM, STT, TTS
from agent_tones import BACK
from livekit.agents import Agent, AgentServer, AgentSession, ChatContext, CloseEvent, JobContext, cli

# On a busy machine, a worker with the defaults would refuse jobs and give up on its starting processes.
server = AgentServer(
    host="127.0.0.1", port=0, num_idle_processes=1, load_fnc=lambda: 0.1, initialize_process_timeout=180
)
tasks: list[asyncio.Task[None]] = []


@server.rtc_session(agent_name=os.environ["AGENT_NAME"])
async def assist(context: JobContext) -> None:
    history = ChatContext.empty()
    for message in json.loads(context.job.attributes.get("palaver.chat", "[]")):
        history.add_message(**message)
    session = AgentSession(stt=STT(), llm=LLM(), tts=TTS())
    await session.start(Agent(instructions="Help the caller.", chat_ctx=history), room=context.room)
    if history.items:
        session.say(BACK, add_to_chat_ctx=False)
    await report_to_test(context, session)


async def report_to_test(context: JobContext, session: AgentSession[None]) -> None:
    """Speak the job's metadata, publish what tests need to know as attributes, and end the job with the session.

    `pids` lists all processes that have had the job, from the stored state. `closed` is the reason why the session has closed.
    """

    async def finish(event: CloseEvent) -> None:
        if context.room.isconnected():
            await context.room.local_participant.set_attributes({"closed": event.reason.value})
        context.shutdown()

    session.once("close", lambda event: tasks.append(asyncio.create_task(finish(event))))
    if context.job.metadata:
        session.say(context.job.metadata)
    await context.connect()
    pids = json.dumps([*json.loads(context.job.attributes.get("palaver.state", "[]")), os.getpid()])
    await context.room.local_participant.set_attributes({"palaver.state": pids, "pids": pids})


if __name__ == "__main__":
    cli.run_app(server)
