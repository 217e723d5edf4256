import { Palaver } from "palaver-rtc";
import SimplePeer from "simple-peer/simplepeer.min.js";

const client = new Palaver("ws://127.0.0.1:7880/v1");
const peers = new Map();

function open(id, initiator) {
  peers.get(id)?.destroy();
  const peer = new SimplePeer({ initiator, config: { iceServers: client.iceServers } });
  peers.set(id, peer);
  peer.on("signal", (data) => client.say(data, { topic: "signal", to: [id] }).catch(console.error));
  peer.on("error", console.error);
  peer.on("connect", () => peer.send("Hello!"));
  peer.on("data", (data) => document.body.append(data.toString()));
  return peer;
}

client.on("snapshot", ({ fresh }) => fresh && client.peers.forEach(({ id }) => open(id, true))); // the newcomer calls
client.on("message", ({ topic, from, data }) => topic === "signal" && (peers.get(from) ?? open(from, false)).signal(data));
client.on("peerLeft", ({ peer }) => (peers.get(peer)?.destroy(), peers.delete(peer)));
await client.join({ room: "anonymous-simple-peer", anonymous: true });
