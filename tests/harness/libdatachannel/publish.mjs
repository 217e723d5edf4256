// WHIP client with libdatachannel, the library of OBS. Like OBS, it offers NACK without RTX, and ignores requests for key frames.
//
//     node publish.mjs URL CLIP FRAME_RATE
//
// CLIP is H.264 in Annex B, and CLIP.json lists the size of each frame. The program repeats the clip until it is ended.

import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { H264RtpPacketizer, PeerConnection, RtcpNackResponder, RtcpSrReporter, RtpPacketizationConfig, Video } from "node-datachannel";

const SSRC = 5001;
const PAYLOAD_TYPE = 96;
const CLOCK_RATE = 90_000;
// OBS has these two values in plugins/obs-webrtc/whip-output.cpp.
const FRAGMENT_BYTES = 1200;
const HISTORY_PACKETS = 4000;

function* repeatFrames(file) {
  const clip = readFileSync(file);
  const sizes = JSON.parse(readFileSync(`${file}.json`));
  for (;;) {
    let offset = 0;
    for (const size of sizes) {
      yield clip.subarray(offset, offset + size);
      offset += size;
    }
  }
}

const [url, file, frameRate] = process.argv.slice(2);
const connection = new PeerConnection("encoder", { iceServers: [] });
const video = new Video("0", "SendOnly");
video.addH264Codec(PAYLOAD_TYPE);
video.addSSRC(SSRC, "encoder", "stream", "video");
const track = connection.addTrack(video);

const config = new RtpPacketizationConfig(SSRC, "encoder", PAYLOAD_TYPE, CLOCK_RATE);
const packetizer = new H264RtpPacketizer("StartSequence", config, FRAGMENT_BYTES);
packetizer.addToChain(new RtcpSrReporter(config));
packetizer.addToChain(new RtcpNackResponder(HISTORY_PACKETS));
track.setMediaHandler(packetizer);

const opened = new Promise((resolve) => track.onOpen(resolve));
connection.setLocalDescription();
const headers = { "Content-Type": "application/sdp" };
const response = await fetch(url, { method: "POST", headers, body: connection.localDescription().sdp });
connection.setRemoteDescription(await response.text(), "answer");
await opened;

let due = performance.now();
for (const frame of repeatFrames(file)) {
  if (connection.state() !== "connected") throw new Error(`the connection is ${connection.state()}`);
  config.timestamp = (config.timestamp + CLOCK_RATE / frameRate) % 2 ** 32;
  track.sendMessageBinary(frame);
  due += 1000 / frameRate;
  await setTimeout(Math.max(0, due - performance.now()));
}
