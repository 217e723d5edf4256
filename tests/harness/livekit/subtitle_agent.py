"""Hidden agent that transcribes every speaker of a room, with LiveKit's Agents SDK. The command `start` runs a worker."""

import os

from agent_models import STT
from livekit import api, rtc
from livekit.agents import (
    Agent,
    AgentServer,
    AgentSession,
    AutoSubscribe,
    JobContext,
    JobRequest,
    WorkerPermissions,
    cli,
)
from livekit.agents.voice.room_io import RoomIO, RoomOptions

# On a busy machine, a worker with the defaults would refuse jobs and give up on its starting processes.
server = AgentServer(
    host="127.0.0.1",
    port=0,
    num_idle_processes=1,
    load_fnc=lambda: 0.1,
    initialize_process_timeout=180,
    permissions=WorkerPermissions(hidden=True),
)
sessions: list[AgentSession[None]] = []


async def accept_once_per_room(request: JobRequest) -> None:
    identity = f"{request.agent_name}-{request.room.name}"
    async with api.LiveKitAPI() as client:
        listing = await client.room.list_participants(api.ListParticipantsRequest(room=request.room.name))
    agents = {info.identity for info in listing.participants if info.kind == api.ParticipantInfo.AGENT}
    await (request.reject() if identity in agents else request.accept(identity=identity))


async def transcribe(context: JobContext, speaker: rtc.RemoteParticipant) -> None:
    sessions.append(session := AgentSession(vad=None))
    options = RoomOptions(audio_output=False, text_input=False)
    await RoomIO(session, context.room, participant=speaker, options=options).start()
    await session.start(Agent(instructions="", stt=STT()))


@server.rtc_session(agent_name=os.environ["AGENT_NAME"], on_request=accept_once_per_room)
async def subtitle(context: JobContext) -> None:
    context.add_participant_entrypoint(transcribe)
    await context.connect(auto_subscribe=AutoSubscribe.AUDIO_ONLY)
    await context.room.local_participant.set_attributes({"pid": str(os.getpid())})


if __name__ == "__main__":
    cli.run_app(server)
