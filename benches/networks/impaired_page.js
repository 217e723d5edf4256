// Speakers and viewers of impaired_calls.py, with Palaver's client or with livekit-client. Both clients have their default options.

import { Palaver } from "/palaver.js";
import { callOf } from "/palaver-media.js";

/** Functions that join a room. With a microphone they publish it, and otherwise they receive all tracks. Each returns how to leave. */
const JOINS = {
  async palaver({ url, token, room }, microphone, onTrack) {
    const client = new Palaver(url);
    await client.join({ room, token });
    const call = callOf(client);
    if (microphone) await call.publish({ microphone });
    else {
      call.on("track", ({ track }) => onTrack(track));
      call.start();
    }
    return () => (call.close(), client.leave());
  },
  async livekit({ url, token }, microphone, onTrack) {
    const room = new LivekitClient.Room();
    room.on("trackSubscribed", (track) => onTrack(track.mediaStreamTrack));
    await room.connect(url, token, { autoSubscribe: !microphone });
    if (microphone) await room.localParticipant.publishTrack(microphone, { source: "microphone" });
    return () => room.disconnect();
  },
};

let capture;

export async function speak(client, access) {
  // Audio processing would cost CPU time, and would take the synthetic voice for noise.
  const audio = { echoCancellation: false, noiseSuppression: false, autoGainControl: false, channelCount: 1 };
  capture ??= navigator.mediaDevices.getUserMedia({ audio });
  const microphone = (await capture).getAudioTracks()[0].clone();
  const leave = await JOINS[client](access, microphone);
  return { leave: async () => (await leave(), microphone.stop()) };
}

/** Receive all tracks of a room. A page has one viewer at a time, because `sample` reads all open connections. */
export async function watch(client, access) {
  const videos = [];
  const player = new Audio();
  const leave = await JOINS[client](access, null, async (track) => {
    if (track.kind === "audio") return Object.assign(player, { autoplay: true, srcObject: new MediaStream([track]) });
    const frames = [];
    videos.push(frames);
    for await (const frame of new MediaStreamTrackProcessor({ track, maxBufferSize: 30 }).readable) {
      frames.push([Date.now() / 1000, frame.displayHeight]);
      frame.close();
    }
  });
  return {
    leave: () => ((player.srcObject = null), leave()),
    /** Return a `Sample` of impaired_calls.py as JSON. */
    async sample() {
      const counters = { video_bytes: 0, audio_packets: 0, played_samples: 0, concealed_samples: 0 };
      for (const connection of kept.filter(({ signalingState }) => signalingState !== "closed"))
        for (const stats of (await connection.getStats()).values()) {
          if (stats.type !== "inbound-rtp") continue;
          if (stats.kind === "video") counters.video_bytes += stats.bytesReceived;
          else {
            counters.audio_packets += stats.packetsReceived;
            counters.played_samples += stats.totalSamplesReceived ?? 0;
            counters.concealed_samples += stats.concealedSamples ?? 0;
          }
        }
      return JSON.stringify({ time: Date.now() / 1000, videos, ...counters });
    },
  };
}
