// Senders and viewers of impaired_calls.py and impaired_legs.py. All clients have their default options.

import { Palaver } from "/palaver.js";
import { callOf } from "/palaver-media.js";

/** Functions that begin a call. They publish `tracks`, an object by source, or else receive all tracks. Each returns how to leave. */
const JOINS = {
  async palaver({ url, ...request }, tracks, onTrack) {
    const client = new Palaver(url);
    await client.join(request);
    const call = callOf(client);
    if (onTrack) call.on("track", ({ track }) => onTrack(track));
    if (onTrack || request.call) call.start(); // a speaker of impaired_calls.py must not subscribe to the cameras
    if (tracks) await call.publish(tracks);
    return () => (call.close(), client.leave());
  },
  async livekit({ url, token }, tracks, onTrack) {
    const room = new LivekitClient.Room();
    room.on("trackSubscribed", (track) => onTrack(track.mediaStreamTrack));
    await room.connect(url, token, { autoSubscribe: !tracks });
    for (const [source, track] of Object.entries(tracks ?? {})) await room.localParticipant.publishTrack(track, { source });
    return () => room.disconnect();
  },
  async whip({ url }, tracks) {
    const connection = new RTCPeerConnection();
    for (const track of Object.values(tracks)) connection.addTransceiver(track, { direction: "sendonly" });
    await connection.setLocalDescription();
    const headers = { "Content-Type": "application/sdp" };
    const response = await fetch(url, { method: "POST", headers, body: connection.localDescription.sdp });
    await connection.setRemoteDescription({ type: "answer", sdp: await response.text() });
    return () => connection.close();
  },
  /** Receive from a WHIP client without a server. The testbed passes the client's offer to `answerOffer`. */
  async whipEndpoint(_access, _tracks, onTrack) {
    const connection = new RTCPeerConnection();
    connection.ontrack = ({ track }) => onTrack(track);
    const gathered = new Promise((resolve) => {
      connection.onicecandidate = ({ candidate }) => candidate || resolve();
    });
    globalThis.answerOffer = async (sdp) => {
      await connection.setRemoteDescription({ type: "offer", sdp });
      await connection.setLocalDescription();
      await gathered;
      return connection.localDescription.sdp;
    };
    return () => connection.close();
  },
};

// Audio processing would cost CPU time, and would take the synthetic voice for noise.
const PLAIN_AUDIO = { echoCancellation: false, noiseSuppression: false, autoGainControl: false, channelCount: 1 };
let capture;

export async function speak(client, access) {
  capture ??= navigator.mediaDevices.getUserMedia({ audio: PLAIN_AUDIO });
  const microphone = (await capture).getAudioTracks()[0].clone();
  const leave = await JOINS[client](access, { microphone });
  return { leave: async () => (await leave(), microphone.stop()) };
}

/** Return a track of a page of text that scrolls by one line each second, with a moving pointer. */
function captureScreen(width, height) {
  const canvas = Object.assign(document.createElement("canvas"), { width, height });
  const context = canvas.getContext("2d", { alpha: false });
  const [track] = canvas.captureStream().getTracks();
  track.contentHint = "detail";
  context.font = "20px monospace";
  const frameRate = 10;
  let frame = 0;
  const timer = setInterval(() => {
    if (track.readyState === "ended") return clearInterval(timer);
    if (frame % frameRate === 0) drawText(context, frame / frameRate);
    context.fillRect(width - 40, (8 * frame++) % height, 16, 16);
  }, 1000 / frameRate);
  return track;
}

function drawText(context, firstLine) {
  const { width, height } = context.canvas;
  context.fillStyle = "white";
  context.fillRect(0, 0, width, height);
  context.fillStyle = "black";
  for (let line = firstLine, y = 24; y < height; line++, y += 24)
    context.fillText(`${line}: the quick brown fox jumps over the lazy dog, ${Math.sin(line)} ${Math.cos(line)}`, 20, y);
}

async function captureSource(source, height) {
  const width = (height * 16) / 9;
  if (source === "screen") return captureScreen(width, height);
  const constraints = source === "camera" ? { video: { width, height } } : { audio: PLAIN_AUDIO };
  return (await navigator.mediaDevices.getUserMedia(constraints)).getTracks()[0];
}

/** Make the page's senders use plain Opus, by ranking RED below Opus in remote descriptions. Return how to undo that. */
function avoidRed() {
  const { prototype } = RTCPeerConnection;
  const { setRemoteDescription } = prototype;
  prototype.setRemoteDescription = function ({ type, sdp }) {
    return setRemoteDescription.call(this, { type, sdp: sdp.replaceAll("SAVPF 63 111", "SAVPF 111 63") });
  };
  return () => Object.assign(prototype, { setRemoteDescription });
}

/** Publish the sources of a `Capture` of impaired_senders.py. A page has one such sender at a time. */
export async function send(client, access, { sources, height, allows_red }) {
  const allowRed = allows_red ? null : avoidRed();
  const tracks = {};
  for (const source of sources) tracks[source] = await captureSource(source, height);
  const leave = await JOINS[client](access, tracks);
  return {
    async leave() {
      for (const track of Object.values(tracks)) track.stop();
      allowRed?.();
      await leave();
    },
  };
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
      const counters = { video_bytes: 0, audio_packets: 0, played_samples: 0, concealed_samples: 0, buffered_seconds: 0 };
      for (const connection of kept.filter(({ signalingState }) => signalingState !== "closed"))
        for (const stats of (await connection.getStats()).values()) {
          if (stats.type !== "inbound-rtp") continue;
          if (stats.kind === "video") {
            counters.video_bytes += stats.bytesReceived;
            counters.buffered_seconds += stats.jitterBufferDelay ?? 0;
          } else {
            counters.audio_packets += stats.packetsReceived;
            counters.played_samples += stats.totalSamplesReceived ?? 0;
            counters.concealed_samples += stats.concealedSamples ?? 0;
          }
        }
      return JSON.stringify({ time: Date.now() / 1000, videos, ...counters });
    },
  };
}
