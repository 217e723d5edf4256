/** A peer-to-peer call in virtual time, whose test plays the peer "ben", the node and the browser. */
import { callOf, Emitter, RequestRefused } from "../../../clients/js/dist/index.js";

const settle = () => new Promise(setImmediate);

export const refusal = (reason, data = {}) => new RequestRefused("", { code: -1, message: reason, data: { reason, ...data } });
export const track = (kind) => Object.assign(new EventTarget(), { kind, enabled: true, muted: false });

/** Return a description with a section for each item, such as "audio" or "video slides". */
export function sdpOf(sections = ["audio main", "video main"], fingerprint = "ben") {
  const lines = sections.flatMap((section, mid) => {
    const [kind, content] = section.split(" ");
    return [`m=${kind} 9 RTP`, `a=mid:${mid}`, ...(content ? [`a=content:${content}`] : [])];
  });
  return [`a=group:BUNDLE ${[...sections.keys()].join(" ")}`, `a=fingerprint:${fingerprint}`, ...lines, ""].join("\r\n");
}

/** RTCPeerConnection that refuses descriptions with the word "unusable". The test sets its state with `become`. */
class Connection {
  pair = { type: "candidate-pair", bytesReceived: 0, responsesReceived: 0 };
  connectionState = "new";
  signalingState = "stable";
  currentRemoteDescription = null;
  iceRestarts = 0;
  #transceivers = [];

  getTransceivers = () => this.#transceivers;
  getReceivers = () => this.#transceivers.map(({ receiver }) => receiver);
  getStats = async () => new Map([["pair", { ...this.pair }]]);
  createAnswer = async () => ({ type: "answer", sdp: this.#describe() });

  addTransceiver(kind) {
    const sender = { replaceTrack: async (track) => void (sender.track = track) };
    const transceiver = { mid: null, sender, receiver: { track: track(kind) }, stop: () => (transceiver.direction = "stopped") };
    this.#transceivers.push(transceiver);
    return transceiver;
  }

  async createOffer({ iceRestart }) {
    if (this.isBroken) throw new DOMException("the connection is broken", "OperationError");
    this.iceRestarts += iceRestart;
    return { type: "offer", sdp: this.#describe() };
  }

  async setLocalDescription(description) {
    this.localDescription = description;
    if (description.type === "offer") for (const [mid, transceiver] of this.#used.entries()) transceiver.mid = String(mid);
    else this.currentRemoteDescription = this.remoteDescription;
    this.signalingState = description.type === "offer" ? "have-local-offer" : "stable";
  }

  async setRemoteDescription(description) {
    if (description.sdp.includes("unusable")) throw new DOMException("no such codec", "OperationError");
    this.remoteDescription = description;
    if (description.type === "answer") this.currentRemoteDescription = description;
    this.signalingState = description.type === "offer" ? "have-remote-offer" : "stable";
    for (const [, kind, mid] of description.sdp.matchAll(/m=(\w+).*\r\na=mid:(\d+)/g)) {
      const transceiver = this.#used.find((known) => known.mid === mid) ?? Object.assign(this.addTransceiver(kind), { mid });
      this.ontrack({ transceiver, track: transceiver.receiver.track });
    }
  }

  close() {
    this.connectionState = this.signalingState = "closed";
  }

  become(state) {
    this.connectionState = state;
    this.onconnectionstatechange();
  }

  get #used() {
    return this.#transceivers.filter(({ direction }) => direction !== "stopped");
  }

  #describe() {
    return sdpOf(this.#used.map(({ receiver }) => receiver.track.kind), `me ${this.iceRestarts}`);
  }
}

/** Start a call in a room with these peers. `you` changes the local participant, whose id is larger than that of "ben". */
export async function startCall(context, { peers = ["ben"], you = {}, replies = {} } = {}) {
  const { mock } = context;
  const [connections, requests, problems] = [[], [], []];
  let seconds = 0;
  mock.timers.enable({ apis: ["setInterval", "setTimeout"] });
  mock.method(performance, "now", () => 1000 * seconds);
  globalThis.MediaStream = class {};
  globalThis.RTCPeerConnection = class extends Connection {
    constructor() {
      connections.push(super());
    }
  };
  const peerOf = (peer) => [peer, { peer, identity: peer, muted: [], attributes: {}, grants: {} }];
  const client = Object.assign(new Emitter(), {
    state: "joined", room: { id: "garden", call: "p2p" }, you: { peer: "me", grants: {}, attributes: {}, ...you }, producers: new Map(),
    peers: new Map(peers.map(peerOf)), checkSocket() {}, keepPeers: () => () => {},
    async call(method, params) {
      requests.push({ method, at: seconds, ...params });
      return replies[method]?.(params) ?? {};
    },
  });
  const call = callOf(client);
  call.on("problem", ({ error }) => problems.push(error));
  context.after(() => call.close());
  call.start();
  await settle();
  const sent = (method) => requests.filter((request) => request.method === method);
  /** Deliver an event, by default one of "ben" about the newest offer. */
  const emit = async (type, params = {}) => {
    client.emit(type, { from: "ben", transport: "p2p", generation: sent("sdpOffer").at(-1)?.generation, ...params });
    client.emit("changed", {});
    await settle();
  };
  return {
    client, call, connections, problems, replies, sent, emit,
    offerTimes: () => sent("sdpOffer").map(({ at }) => at),
    reasons: () => problems.map(({ reason }) => reason),
    join: (peer) => (client.peers.set(...peerOf(peer)), emit("peerJoined", { peer })),
    publish: (tracks) => call.publish(tracks).then(settle),
    /** Answer the newest offer, and let the newest connection connect. */
    async connect(sdp = sdpOf()) {
      await emit("transportAnswer", { sdp });
      connections.at(-1).become("connected");
    },
    /** Let seconds pass, in each of which the counter of the first connection rises, if one is named. */
    async pass(count, counter) {
      for (const end = seconds + count; seconds < end; await settle()) {
        if (counter) connections[0].pair[counter]++;
        seconds++;
        mock.timers.tick(1000);
      }
    },
  };
}
