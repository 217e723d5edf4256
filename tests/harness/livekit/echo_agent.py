"""Agent with LiveKit's Agents SDK that repeats the audio of the participant `otto`. Its RPC method returns its process id."""

import asyncio
import os

from livekit import rtc
from livekit.agents import AgentServer, JobContext, cli

# On a busy machine, a worker with the defaults would refuse jobs and give up on its starting processes.
server = AgentServer(
    host="127.0.0.1", port=0, num_idle_processes=0, load_fnc=lambda: 0.1, initialize_process_timeout=180
)


@server.rtc_session(agent_name=os.environ["AGENT_NAME"])
async def echo(context: JobContext) -> None:
    voice = rtc.AudioSource(48_000, 1)
    tasks: list[asyncio.Task[None]] = []

    async def repeat(track: rtc.Track) -> None:
        async for event in rtc.AudioStream(track, frame_size_ms=100):
            await voice.capture_frame(event.frame)

    @context.room.on("track_subscribed")
    def listen(track: rtc.Track, _: object, speaker: rtc.RemoteParticipant) -> None:
        if speaker.identity == "otto" and track.kind == rtc.TrackKind.KIND_AUDIO:
            while tasks:
                tasks.pop().cancel()
            tasks.append(asyncio.create_task(repeat(track)))

    await context.connect()
    me = context.room.local_participant
    me.register_rpc_method("greet", lambda _: str(os.getpid()))
    options = rtc.TrackPublishOptions(source=rtc.TrackSource.SOURCE_MICROPHONE)
    await me.publish_track(rtc.LocalAudioTrack.create_audio_track("voice", voice), options)


if __name__ == "__main__":
    cli.run_app(server)
