/**
 * Stand-ins for `RTCPeerConnection`, whose ICE, DTLS and packets are those of `palaver-callers` (rust/lab/callers).
 *
 * | class | offers | packets |
 * |---|---|---|
 * | `SilentConnection` | Chromium's, which cost a node the most | none |
 * | `SendingConnection` | those of the callers | audio, and video in three layers |
 *
 * A connection counts as connected once it has an answer. An ICE restart keeps the credentials, because the path is still there.
 */

import { spawn } from "node:child_process";
import { randomBytes, randomInt, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";

/** Times without packets after which a browser reports `disconnected` and `failed`, in ms. */
const DISCONNECTED_MS = 5000;
const FAILED_MS = 15_000;
const CREDENTIALS = /^a=(ice-ufrag|ice-pwd|fingerprint):.*/gm;

const chromiumOffer = readFileSync(new URL("../../../tests/harness/rtc/chromium_offer.sdp", import.meta.url), "utf8");
const [SESSION, ...SECTIONS] = chromiumOffer.replace(/\r?\n/g, "\r\n").split(/^(?=m=)/m);
const sectionOf = (kind, direction = "") => SECTIONS.find((text) => text.startsWith(`m=${kind}`) && text.includes(`a=${direction}`));
const lineOf = (sdp, name) => new RegExp(`^a=${name}:.*`, "m").exec(sdp)[0];
const midsOf = (sdp) => [...sdp.matchAll(/^a=mid:(\S+)/gm)].map(([, mid]) => mid);
/** Return a description that has one media section, with another `mid`. */
const withMid = (sdp, mid) => sdp.replace(/^(a=mid:|a=group:BUNDLE ).*/gm, (_, name) => name + mid);

/** Stand-in for `MediaStreamTrack`. */
export class Track {
  id = randomUUID();
  enabled = true;
  readyState = "live";

  constructor(kind) {
    this.kind = kind;
  }

  getSettings() {
    return this.kind === "video" ? { width: 1280, height: 720 } : {};
  }

  getConstraints() {
    return {};
  }

  stop() {}
  addEventListener() {}
  removeEventListener() {}
}

/** Process of `palaver-callers`, which answers commands in order. */
export class Callers {
  #process;
  #waiting = [];

  constructor(program) {
    this.#process = spawn(program, ["127.0.0.1"], { stdio: ["pipe", "pipe", "ignore"] });
    this.#process.on("exit", (code) => {
      throw new Error(`palaver-callers has ended with ${code}`);
    });
    createInterface({ input: this.#process.stdout }).on("line", (line) => {
      const { resolve, reject } = this.#waiting.shift();
      if (line.startsWith("ok")) resolve(line.slice(3).replaceAll("\t", "\r\n"));
      else reject(new Error(`palaver-callers: ${line}`));
    });
  }

  get pid() {
    return this.#process.pid;
  }

  ask(...words) {
    this.#process.stdin.write(`${words.join(" ").replaceAll("\r\n", "\t")}\n`);
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }
}

/** Base class of the stand-ins. A subclass has `offer(added)`, which gives the added transceivers their `mid`, and `accept(sdp)`. */
export class Connection {
  /** Process that runs new connections. The owner sets this field before the first call. */
  static callers = null;
  static #count = 0;

  number = ++Connection.#count;
  signalingState = "stable";
  connectionState = "new";
  localDescription = null;
  remoteDescription = null;
  currentRemoteDescription = null;
  /** UDP port of the media node, once there is an answer. */
  remotePort = 0;
  /** Time at which the media node has failed, in ms, or null. */
  cutAt = null;
  hasDataChannel = false;
  #transceivers = [];
  /** Additional fingerprint (RFC 8122 § 5), by which a node tells a new connection from an ICE restart. Callers share a certificate. */
  #ownFingerprint = `a=fingerprint:sha-256 ${randomBytes(32).toString("hex").toUpperCase().match(/../g).join(":")}`;

  addTransceiver(trackOrKind, { direction, sendEncodings = [] }) {
    const track = typeof trackOrKind === "string" ? null : trackOrKind;
    let encodings = sendEncodings;
    const sender = {
      track,
      getParameters: () => ({ encodings: encodings.map((encoding) => ({ ...encoding })) }),
      setParameters: async (parameters) => void (encodings = parameters.encodings),
      getStats: async () => new Map(),
      replaceTrack: async (next) => void (sender.track = next),
    };
    const getSynchronizationSources = () => (direction === "recvonly" && this.remotePort ? [{ timestamp: this.#receivedAt }] : []);
    const receiver = { track: new Track(track?.kind ?? trackOrKind), getSynchronizationSources };
    const transceiver = { mid: null, direction, sender, receiver };
    this.#transceivers.push(transceiver);
    return transceiver;
  }

  getTransceivers() {
    return [...this.#transceivers];
  }

  getSenders() {
    return this.#transceivers.map(({ sender }) => sender);
  }

  getReceivers() {
    return this.#transceivers.map(({ receiver }) => receiver);
  }

  createDataChannel() {
    this.hasDataChannel = true;
    return Object.assign(new EventTarget(), { readyState: "connecting", close() {} });
  }

  get iceConnectionState() {
    return this.connectionState;
  }

  async addIceCandidate() {}
  setConfiguration() {}
  getConfiguration() {}

  async getStats() {
    return new Map([["pair", { type: "candidate-pair", bytesReceived: this.#receivedAt }]]);
  }

  get #receivedAt() {
    return this.cutAt ?? performance.now();
  }

  async createOffer() {
    const sdp = await this.offer(this.#transceivers.filter(({ mid }) => mid === null));
    return { type: "offer", sdp: sdp.replace(/^a=fingerprint:.*/gm, `${this.#ownFingerprint}\r\n$&`) }; // livekit-client keeps the last
  }

  async setLocalDescription(description) {
    if (this.signalingState === "closed") return;
    if (description.type === "offer") this.localDescription = description;
    this.signalingState = description.type === "offer" ? "have-local-offer" : "stable";
  }

  async setRemoteDescription(description) {
    if (this.signalingState === "closed") return;
    this.signalingState = "stable";
    await this.accept(description.sdp);
    this.remoteDescription = this.currentRemoteDescription = description;
    this.remotePort ||= Number(/^a=candidate:\S+ \d+ udp \d+ \S+ (\d+)/im.exec(description.sdp)[1]);
    if (this.connectionState === "new") this.#setState("connected");
  }

  /** Behave as a browser does whose media node has stopped sending. */
  cut() {
    this.cutAt ??= performance.now();
    setTimeout(() => this.#setState("disconnected"), DISCONNECTED_MS);
    setTimeout(() => this.#setState("failed"), FAILED_MS);
  }

  close() {
    this.signalingState = this.connectionState = "closed";
    void Connection.callers.ask("hang-up", this.number);
  }

  #setState(state) {
    if (this.connectionState === "closed") return;
    this.connectionState = state;
    this.onconnectionstatechange?.();
  }
}

export class SilentConnection extends Connection {
  #sections = [];
  #version = 0;
  #dataMid = null;
  /** Offer of the caller that does ICE and DTLS for this connection. The node sees only its credentials. */
  #callerOffer = null;

  async offer(added) {
    this.#callerOffer ??= await Connection.callers.ask("offer", this.number, "receive", "audio");
    for (const transceiver of added) {
      const { direction, sender, receiver } = transceiver;
      transceiver.mid = this.#addSection(sectionOf(receiver.track.kind, direction), sender.track?.id);
    }
    if (this.hasDataChannel) this.#dataMid ??= this.#addSection(sectionOf("application"));
    const session = SESSION.replace(/^o=- \d+ \d+/m, `o=- ${this.number} ${++this.#version}`);
    return session.replace(/BUNDLE.*/, `BUNDLE ${[...this.#sections.keys()].join(" ")}`) + this.#sections.join("");
  }

  /** Append a media section, and return its `mid`. */
  #addSection(template, trackId = randomUUID()) {
    const mid = String(this.#sections.length);
    const ssrc = randomInt(1, 2 ** 32);
    this.#sections.push(template
      .replace(CREDENTIALS, (_, name) => lineOf(this.#callerOffer, name))
      .replace(/^a=mid:.*/m, `a=mid:${mid}`)
      .replace(/^a=ssrc:\d+/gm, `a=ssrc:${ssrc}`)
      .replace(/msid:- .*/g, `msid:- ${trackId}`));
    return mid;
  }

  /** Give the caller an answer to its own offer, with the transport of the node's first answer. */
  async accept(sdp) {
    if (this.remotePort) return;
    const [mid] = midsOf(this.#callerOffer);
    const lines = [
      "v=0", "o=- 1 1 IN IP4 0.0.0.0", "s=-", "t=0 0", `a=group:BUNDLE ${mid}`, "a=ice-lite",
      "m=audio 9 UDP/TLS/RTP/SAVPF 111", "c=IN IP4 0.0.0.0", `a=mid:${mid}`, "a=inactive", "a=rtcp-mux", "a=rtpmap:111 opus/48000/2",
      ...["ice-ufrag", "ice-pwd", "fingerprint", "setup"].map((name) => lineOf(sdp, name)),
      /^a=candidate:\S+ \d+ udp .*/im.exec(sdp)[0],
    ];
    await Connection.callers.ask("accept", this.number, `${lines.join("\r\n")}\r\n`);
  }
}

export class SendingConnection extends Connection {
  #offer = "";
  #awaitsAnswer = false;
  /** `mid` that the caller has chosen for a lone microphone, which the node knows as `0`. */
  #renamedMid = null;

  async offer(added) {
    if (added.length === 0) return this.#offer;
    const kinds = added.map(({ sender, receiver }) => (sender.getParameters().encodings.length > 1 ? "layers" : receiver.track.kind));
    this.#offer = await Connection.callers.ask("offer", this.number, added[0].direction === "sendonly" ? "send" : "receive", ...kinds);
    this.#awaitsAnswer = true;
    if (added[0].direction === "sendonly" && kinds.join() === "audio") {
      // A replacement must have the `mid` of the old connection, but the callers choose theirs at random. Audio is identified by its SSRC.
      [this.#renamedMid] = midsOf(this.#offer);
      this.#offer = withMid(this.#offer, "0").replace(/^a=extmap:.*:sdes:mid\r\n/m, "");
    }
    const mids = midsOf(this.#offer).slice(-added.length);
    for (const [index, transceiver] of added.entries()) transceiver.mid = mids[index];
    return this.#offer;
  }

  async accept(sdp) {
    if (!this.#awaitsAnswer) return;
    this.#awaitsAnswer = false;
    await Connection.callers.ask("accept", this.number, this.#renamedMid ? withMid(sdp, this.#renamedMid) : sdp);
  }
}
