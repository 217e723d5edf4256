/** Static page with the published PeerJS and y-webrtc. Tests call its global functions, and read `seen`. */
import { Peer } from "peerjs";
import { WebrtcProvider } from "y-webrtc";
import * as Y from "yjs";

/** Events of both libraries, as a program sees them. */
const seen = (globalThis.seen = {
  messages: [],
  closedConnections: 0,
  /** Times from the start of each reconnection until the id or the topic was back, in milliseconds. */
  idRecoveriesMs: [],
  topicRecoveriesMs: [],
});

/** Configuration of all peer connections. It replaces the defaults of both libraries, which name public hosts. */
let config = { iceServers: [] };
let peer, doc;
const connections = new Map();
const video = document.querySelector("video");
const camera = () => navigator.mediaDevices.getUserMedia({ audio: true, video: true });
const nextEvent = (emitter, name) => new Promise((done) => emitter.once(name, done));

globalThis.useOnlyRelay = async (url, token) => {
  const response = await fetch(url, { headers: token ? { Authorization: `Bearer ${token}` } : {} });
  if (!response.ok) throw new Error(await response.text());
  config = { ...(await response.json()), iceTransportPolicy: "relay" };
};

/** Resolve with the event `open` of the peer or a connection, or reject with the type and text of the peer's next error. */
const opened = (emitter) => new Promise((resolve, reject) => {
  emitter.once("open", resolve);
  peer.once("error", ({ type, message }) => reject(new Error(`${type}: ${message}`)));
});

function track(connection) {
  connections.set(connection.peer, connection);
  connection.on("data", (text) => seen.messages.push([connection.peer, text]));
  connection.on("close", () => seen.closedConnections++);
  return connection;
}

function play(call) {
  call.on("stream", (stream) => (video.srcObject = stream));
  return call;
}

/** Open a PeerJS peer that accepts all connections and calls, and return its id. Without `id`, the server chooses one. */
globalThis.openPeer = async (id, options) => {
  peer = id ? new Peer(id, { ...options, config }) : new Peer({ ...options, config });
  peer.on("connection", track);
  peer.on("call", async (call) => play(call).answer(await camera()));
  const ownId = await opened(peer);
  // PeerJS leaves reconnecting to the program.
  let reconnectedAt;
  peer.on("disconnected", () => setTimeout(() => {
    reconnectedAt = performance.now();
    peer.reconnect();
  }, 100));
  peer.on("open", () => seen.idRecoveriesMs.push(performance.now() - reconnectedAt));
  return ownId;
};

globalThis.ownId = () => peer.id;
globalThis.connect = (id) => opened(track(peer.connect(id)));
globalThis.call = async (id) => void play(peer.call(id, await camera()));

globalThis.send = async (id, text) => {
  const connection = connections.get(id);
  if (!connection.open) await opened(connection);
  await connection.send(text);
};

/** Resolve when the other side's video has shown five frames, and its sound is louder than silence. */
globalThis.seesAndHears = async () => {
  for (let frames = 0; frames < 5; frames++) await new Promise((done) => video.requestVideoFrameCallback(done));
  const context = new AudioContext();
  const analyser = context.createAnalyser();
  context.createMediaStreamSource(video.srcObject).connect(analyser);
  const samples = new Float32Array(analyser.fftSize);
  while (!samples.some((value) => Math.abs(value) > 0.01)) {
    await new Promise(requestAnimationFrame);
    analyser.getFloatTimeDomainData(samples);
  }
};

/** Share a Yjs document, and resolve when the server has echoed the announcement, which shows the subscription. */
globalThis.openDocument = async (topic, options) => {
  doc = new Y.Doc();
  const provider = new WebrtcProvider(topic, doc, { ...options, peerOpts: { config } });
  provider.on("peers", ({ removed }) => (seen.closedConnections += removed.length));
  const [signaling] = provider.signalingConns;
  const echo = async () => {
    while ((await nextEvent(signaling, "message")).type !== "publish");
  };
  await echo();
  signaling.on("connect", async () => {
    const reconnectedAt = performance.now();
    await echo();
    seen.topicRecoveriesMs.push(performance.now() - reconnectedAt);
  });
};

globalThis.append = (word) => doc.getArray().push([word]);
globalThis.words = () => doc.getArray().toArray();

/** Return the types of the local candidates that the page's connections use. The page needs the harness's script `KEPT`. */
globalThis.candidateTypes = async () => {
  const reports = await Promise.all(kept.map((connection) => connection.signalingState === "closed" ? new Map() : connection.getStats()));
  return reports.flatMap((report) => [...report.values()]
    .filter(({ selectedCandidatePairId }) => selectedCandidatePairId)
    .map(({ selectedCandidatePairId }) => report.get(report.get(selectedCandidatePairId).localCandidateId).candidateType));
};
