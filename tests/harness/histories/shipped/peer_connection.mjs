// Model of a browser's RTCPeerConnection: JSEP (RFC 8829) with one bundled transport. `media_network.py` decides which connections meet.

import { AsyncLocalStorage } from "node:async_hooks";
import { inputs, nextId, output, person, sleep } from "./lockstep.mjs";

/** Times after the loss of its path at which Chromium reports a connection as disconnected and as failed, in ms. */
const [DISCONNECTED_MS, FAILED_MS] = [5000, 15_000];
const GATHER_MS = 40;
const CODECS = { audio: [111, "opus/48000/2", "minptime=10;useinbandfec=1"], video: [96, "VP8/90000"] };
export const connections = new Map();
/** People whose next remote description is refused. */
export const refusing = new Set();

const randomHex = (digits) => Array.from({ length: digits }, () => Math.floor(16 * Math.random()).toString(16)).join("");
const attribute = (sdp, name) => new RegExp(`^a=${name}:(.*?)\\r?$`, "m").exec(sdp)?.[1];
const portsOf = (text) => [...text.matchAll(/candidate:\S+ 1 udp \d+ \S+ (\d+)/gi)].map((match) => Number(match[1]));
const sends = (direction) => /^send/.test(direction);
const receives = (direction) => /recv/.test(direction);
const directionOf = (isSending, isReceiving) => [["inactive", "recvonly"], ["sendonly", "sendrecv"]][+isSending][+isReceiving];

function fail(name, message) {
  throw new DOMException(message, name);
}

const sectionsOf = (description) => (description?.sdp ?? "").split(/^(?=m=)/m).slice(1).map((text) => ({
  kind: /^m=(\w+)/.exec(text)[1],
  mid: attribute(text, "mid"),
  ssrc: parseInt(attribute(text, "ssrc")),
  isRejected: /^m=\w+ 0 /.test(text) && !text.includes("a=bundle-only"),
  direction: /^a=(sendrecv|sendonly|recvonly|inactive)/m.exec(text)?.[1] ?? "sendrecv",
}));

/** Track whose frames are numbers. `picture` is what a local track shows, and `onframe` gets what a remote track plays. */
export class MediaStreamTrack extends EventTarget {
  id = randomHex(8);
  enabled = true;
  readyState = "live";

  constructor(kind, picture) {
    super();
    Object.assign(this, { kind, picture, muted: picture === undefined });
  }

  play(picture) {
    if (this.enabled) this.onframe?.(picture);
    if (!this.muted) return;
    this.muted = false;
    this.onunmute?.();
    this.dispatchEvent(new Event("unmute"));
  }

  stop() {
    this.readyState = "ended";
  }
}

class Transceiver {
  mid = null;
  currentDirection = null;
  ssrc = 1 + Math.floor(Math.random() * 2 ** 31);

  constructor(kind, direction, transport, getSynchronizationSources) {
    this.direction = direction;
    this.sender = { track: null, transport, setStreams() {}, replaceTrack: async (track) => void (this.sender.track = track) };
    this.receiver = { track: new MediaStreamTrack(kind), transport, getSynchronizationSources };
  }

  stop() {
    this.direction = this.currentDirection = "stopped";
    this.receiver.track.stop();
  }
}

export class RTCPeerConnection extends EventTarget {
  signalingState = "stable";
  connectionState = "new";
  iceGatheringState = "new";
  currentLocalDescription = null;
  currentRemoteDescription = null;
  pendingLocalDescription = null;
  pendingRemoteDescription = null;
  owner = person.getStore();
  inContext = AsyncLocalStorage.snapshot();
  #id = nextId();
  #configuration;
  #fingerprint = randomHex(64).toUpperCase().match(/../g).join(":");
  #transport = { state: "new" };
  #transceivers = [];
  /** Transceiver for each mid of the last created offer. */
  #offered = new Map();
  #lastMid = -1;
  #operations = Promise.resolve();
  /** Port of the candidate of each local ufrag; null while it is being gathered. */
  #ports = new Map();
  /** Ports of the candidates of each remote ufrag. */
  #remotePorts = new Map();
  #reported = "";
  #needsRestart = false;
  #timers = [];
  /** Time at which the last packet arrived, in ms; Infinity while the path works. */
  #heardUntil = 0;

  constructor(configuration = {}) {
    super();
    this.#configuration = configuration;
    connections.set(this.#id, this);
  }

  get localDescription() {
    const description = this.pendingLocalDescription ?? this.currentLocalDescription;
    const ufrag = attribute(description?.sdp, "ice-ufrag");
    if (!this.#ports.get(ufrag) || description.sdp.includes("a=candidate")) return description;
    return { ...description, sdp: description.sdp.replace("a=ice-ufrag", `a=${this.#candidate(ufrag)}\r\n$&`) };
  }

  get remoteDescription() {
    return this.pendingRemoteDescription ?? this.currentRemoteDescription;
  }

  getConfiguration = () => this.#configuration;
  setConfiguration = (configuration) => void (this.#configuration = configuration);
  getTransceivers = () => [...this.#transceivers];
  getSenders = () => this.#transceivers.map(({ sender }) => sender);
  getReceivers = () => this.#transceivers.map(({ receiver }) => receiver);
  getStats = async () => new Map([["pair", { type: "candidate-pair", bytesReceived: Math.min(performance.now(), this.#heardUntil) }]]);
  restartIce = () => void (this.#needsRestart = true);

  addTransceiver(kind, { direction = "sendrecv" } = {}) {
    if (this.signalingState === "closed") fail("InvalidStateError", "the connection is closed");
    const sources = () => (this.#heardUntil ? [{ timestamp: Math.min(performance.now(), this.#heardUntil) }] : []);
    const transceiver = new Transceiver(kind.kind ?? kind, direction, this.#transport, sources);
    transceiver.sender.track = kind.kind ? kind : null;
    this.#transceivers.push(transceiver);
    return transceiver;
  }

  createOffer = ({ iceRestart = false } = {}) => this.#chain(["stable", "have-local-offer"], () => {
    const mids = sectionsOf(this.localDescription).map(({ mid }) => mid);
    this.#offered = new Map(mids.map((mid) => [mid, this.#transceiverOf(mid)]));
    for (const transceiver of this.#transceivers)
      if (transceiver.mid === null && transceiver.direction !== "stopped") this.#offered.set(String(++this.#lastMid), transceiver);
    const sections = [...this.#offered].map(([mid, transceiver]) => [mid, transceiver, transceiver.direction]);
    return { type: "offer", sdp: this.#write(sections, "actpass", iceRestart || this.#needsRestart) };
  });

  createAnswer = () => this.#chain(["have-remote-offer"], () => {
    const sections = sectionsOf(this.remoteDescription).map(({ mid, direction: offered }) => {
      const { direction } = this.#transceiverOf(mid);
      const agreed = directionOf(sends(direction) && receives(offered), receives(direction) && sends(offered));
      return [mid, this.#transceiverOf(mid), direction === "stopped" ? direction : agreed];
    });
    const [before, now] = [this.currentRemoteDescription, this.remoteDescription].map((each) => attribute(each?.sdp, "ice-ufrag"));
    return { type: "answer", sdp: this.#write(sections, "active", before !== now) };
  });

  setLocalDescription({ type, sdp }) {
    if (type === "rollback") return this.#chain(["have-local-offer", "have-remote-offer"], () => this.#rollBack());
    return this.#chain(type === "offer" ? ["stable", "have-local-offer"] : ["have-remote-offer"], () => {
      if (!sdp.includes(this.#fingerprint)) fail("InvalidModificationError", "the description belongs to another connection");
      this.#checkOrder({ type, sdp }, this.pendingRemoteDescription ?? this.currentLocalDescription);
      if (type === "offer") for (const { mid } of sectionsOf({ sdp })) this.#offered.get(mid).mid = mid;
      [this.pendingLocalDescription, this.signalingState, this.#needsRestart] = [{ type, sdp }, "have-local-offer", false];
      void this.#gather(attribute(sdp, "ice-ufrag"));
      if (type === "answer") this.#finishNegotiation();
    });
  }

  setRemoteDescription({ type, sdp }) {
    if (type === "rollback") return this.#chain(["have-remote-offer"], () => this.#rollBack());
    return this.#chain(type === "offer" ? ["stable", "have-local-offer", "have-remote-offer"] : ["have-local-offer"], () => {
      if (type === "offer" && this.signalingState === "have-local-offer") this.#rollBack();
      if (refusing.delete(this.owner)) fail("OperationError", "the description is unusable");
      this.#checkOrder({ type, sdp }, this.pendingLocalDescription ?? this.currentRemoteDescription);
      [this.pendingRemoteDescription, this.signalingState] = [{ type, sdp }, "have-remote-offer"];
      this.#addRemotePorts(attribute(sdp, "ice-ufrag"), sdp);
      const started = sectionsOf({ sdp }).map((section) => this.#associate(section)).filter(Boolean);
      if (type === "answer") this.#finishNegotiation();
      for (const transceiver of started)
        this.#fire("track", { transceiver, receiver: transceiver.receiver, track: transceiver.receiver.track, streams: [] });
    });
  }

  addIceCandidate = (init) => this.#chain(["stable", "have-local-offer", "have-remote-offer"], () => {
    if (!this.remoteDescription) fail("InvalidStateError", "the remote description is null");
    const ufrag = attribute(this.remoteDescription.sdp, "ice-ufrag");
    if ((init?.usernameFragment ?? ufrag) !== ufrag) fail("OperationError", "the candidate has another ufrag");
    this.#addRemotePorts(ufrag, init?.candidate ?? "");
    this.#report();
  });

  close() {
    if (this.signalingState === "closed") return;
    this.signalingState = this.connectionState = this.#transport.state = "closed";
    for (const transceiver of this.#transceivers) transceiver.stop();
    this.#timers.forEach(clearTimeout);
    connections.delete(this.#id);
    output("endpoint", this.#id, this.owner, null);
  }

  // ---- the media network's side

  link() {
    [this.#heardUntil, this.#transport.state] = [Infinity, "connected"];
    this.#timers.forEach(clearTimeout);
    this.#setState("connected");
  }

  unlink(isHangUp) {
    this.#heardUntil = performance.now();
    if (isHangUp) this.#transport.state = "closed";
    this.#failLater();
    this.#timers.push(setTimeout(() => this.#setState("disconnected"), DISCONNECTED_MS));
  }

  /** Send one frame of each track that is negotiated and enabled. */
  flash() {
    for (const { currentDirection, sender: { track }, ssrc } of this.#transceivers)
      if (sends(currentDirection) && track?.enabled) output("frame", this.#id, this.owner, ssrc, track.picture);
  }

  receive(ssrc, picture) {
    const transceiver = this.#transceiverOf(sectionsOf(this.remoteDescription).find((section) => section.ssrc === ssrc)?.mid);
    if (receives(transceiver?.currentDirection)) transceiver.receiver.track.play(picture);
  }

  // ---- internals

  /** Run an operation after the earlier ones, if the signaling state is among `states`. As in browsers, a close leaves it pending. */
  #chain(states, operation) {
    if (this.signalingState === "closed") return Promise.reject(new DOMException("the connection is closed", "InvalidStateError"));
    const result = this.#operations.then(() => sleep(1 + 5 * Math.random())).then(() => {
      if (this.signalingState === "closed") return new Promise(() => {});
      if (!states.includes(this.signalingState)) fail("InvalidStateError", `called in wrong state: ${this.signalingState}`);
      return operation();
    });
    this.#operations = result.catch(() => {});
    return result;
  }

  #transceiverOf = (mid) => this.#transceivers.find((transceiver) => transceiver.mid === mid);
  #candidate = (ufrag) => `candidate:1 1 udp 2122260223 127.0.0.1 ${this.#ports.get(ufrag)} typ host`;

  #write(sections, setup, restartsIce) {
    const ufrag = (!restartsIce && attribute(this.localDescription?.sdp, "ice-ufrag")) || randomHex(8);
    const bundle = sections.filter(([, , direction]) => direction !== "stopped").map(([mid]) => mid);
    const lines = ["v=0", `o=- ${this.#id} 2 IN IP4 127.0.0.1`, "s=-", "t=0 0", `a=group:BUNDLE ${bundle.join(" ")}`];
    for (const [mid, { receiver: { track: { kind } }, ssrc }, direction] of sections) {
      const [type, codec, parameters] = CODECS[kind];
      lines.push(`m=${kind} ${direction === "stopped" ? 0 : 9} UDP/TLS/RTP/SAVPF ${type}`, "c=IN IP4 0.0.0.0", `a=ice-ufrag:${ufrag}`);
      lines.push(`a=ice-pwd:${ufrag.repeat(3)}`, "a=ice-options:trickle", `a=fingerprint:sha-256 ${this.#fingerprint}`, `a=setup:${setup}`);
      lines.push(`a=mid:${mid}`, `a=${direction.replace("stopped", "inactive")}`, "a=rtcp-mux", `a=rtpmap:${type} ${codec}`);
      if (parameters) lines.push(`a=fmtp:${type} ${parameters}`);
      if (sends(direction)) lines.push(`a=msid:- track${ssrc}`, `a=ssrc:${ssrc} cname:page`);
    }
    return `${lines.join("\r\n")}\r\n`;
  }

  /** Throw unless an answer has the sections of its offer, or an offer starts with those of the previous negotiation. */
  #checkOrder(description, earlier) {
    const [now, before] = [description, earlier].map((each) => sectionsOf(each).map(({ kind, mid }) => `${kind} ${mid};`).join(""));
    if (description.type === "answer" ? now !== before : !now.startsWith(before))
      fail("InvalidAccessError", `the order of m-lines in the ${description.type} does not match`);
  }

  /** Find or create the transceiver of a remote section. Return the transceiver if it starts to receive. */
  #associate({ kind, mid, direction, isRejected }) {
    const transceiver = this.#transceiverOf(mid) ?? Object.assign(this.addTransceiver(kind, { direction: "recvonly" }), { mid, isRemote: true });
    this.#lastMid = Math.max(this.#lastMid, Number(mid) || 0);
    if (isRejected) transceiver.stop();
    const wasReceiving = transceiver.isReceiving;
    transceiver.isReceiving = !isRejected && sends(direction);
    return transceiver.isReceiving && !wasReceiving ? transceiver : null;
  }

  #rollBack() {
    const mids = sectionsOf(this.currentLocalDescription).map(({ mid }) => mid);
    for (const transceiver of this.#transceivers) if (!mids.includes(transceiver.mid)) transceiver.mid = null;
    for (const transceiver of this.#transceivers) if (transceiver.isRemote && transceiver.mid === null) transceiver.stop();
    this.#transceivers = this.#transceivers.filter(({ isRemote, mid }) => !isRemote || mid !== null);
    [this.pendingLocalDescription, this.pendingRemoteDescription, this.signalingState] = [null, null, "stable"];
  }

  #finishNegotiation() {
    [this.currentLocalDescription, this.currentRemoteDescription] = [this.pendingLocalDescription, this.pendingRemoteDescription];
    [this.pendingLocalDescription, this.pendingRemoteDescription, this.signalingState] = [null, null, "stable"];
    const remote = sectionsOf(this.currentRemoteDescription);
    for (const [index, { mid, direction, isRejected }] of sectionsOf(this.currentLocalDescription).entries()) {
      const [transceiver, other] = [this.#transceiverOf(mid), remote[index].direction];
      if (isRejected || transceiver.direction === "stopped") transceiver.stop();
      else transceiver.currentDirection = directionOf(sends(direction) && receives(other), receives(direction) && sends(other));
    }
    this.#report();
  }

  async #gather(ufrag) {
    if (this.#ports.has(ufrag)) return;
    this.#ports.set(ufrag, null);
    this.iceGatheringState = "gathering";
    await sleep(GATHER_MS);
    if (this.signalingState === "closed") return;
    this.#ports.set(ufrag, 10_000 + nextId() % 20_000);
    output("bind", this.owner, this.#ports.get(ufrag));
    this.iceGatheringState = "complete";
    if (attribute(this.localDescription?.sdp, "ice-ufrag") !== ufrag) return;
    const init = { candidate: this.#candidate(ufrag), sdpMid: sectionsOf(this.localDescription)[0].mid, sdpMLineIndex: 0, usernameFragment: ufrag };
    this.#fire("icecandidate", { candidate: { ...init, toJSON: () => init } });
    this.#fire("icecandidate", { candidate: null });
    this.#report();
  }

  #addRemotePorts(ufrag, text) {
    this.#remotePorts.set(ufrag, [...new Set([...(this.#remotePorts.get(ufrag) ?? []), ...portsOf(text)])]);
  }

  /** Tell the media network with which parameters the connection checks its candidates. */
  #report() {
    if (!this.currentRemoteDescription || this.#transport.state === "closed") return;
    const [ufrag, remoteUfrag] = [this.currentLocalDescription, this.currentRemoteDescription].map(({ sdp }) => attribute(sdp, "ice-ufrag"));
    const remoteFingerprint = attribute(this.currentRemoteDescription.sdp, "fingerprint").split(" ")[1];
    const remotePorts = this.#remotePorts.get(remoteUfrag);
    const endpoint = [`${ufrag} ${this.#fingerprint}`, this.#ports.get(ufrag), `${remoteUfrag} ${remoteFingerprint}`, remotePorts];
    if (String(endpoint) === this.#reported || !endpoint[1] || !remotePorts.length) return;
    this.#reported = String(endpoint);
    output("endpoint", this.#id, this.owner, endpoint);
    if (this.#heardUntil === Infinity) return; // the old path works during an ICE restart
    this.#failLater();
    this.#timers.push(setTimeout(() => ["new", "failed"].includes(this.connectionState) && this.#setState("connecting")));
  }

  #failLater() {
    this.#timers.forEach(clearTimeout);
    const giveUp = () => (output("endpoint", this.#id, this.owner, null), this.#setState("failed"));
    this.#timers = [setTimeout(giveUp, FAILED_MS)];
  }

  #setState(state) {
    if (state === this.connectionState) return;
    this.connectionState = state;
    this.#fire("connectionstatechange");
  }

  #fire(type, details = {}) {
    const event = Object.assign(new Event(type), details);
    this[`on${type}`]?.(event);
    this.dispatchEvent(event);
  }
}

for (const name of ["link", "unlink", "receive"])
  inputs[name] = (id, ...args) => connections.get(id)?.inContext(() => connections.get(id)[name](...args));
