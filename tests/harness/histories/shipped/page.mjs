// Pages that use the TypeScript client as its manual says, and report what they see. The argument is the folder of the built client.

import { AsyncLocalStorage } from "node:async_hooks";
import { createHash } from "node:crypto";
import { pathToFileURL } from "node:url";
import { inputs, nextId, output, person, see, serve } from "./lockstep.mjs";
import { connections, MediaStreamTrack, refusing, RTCPeerConnection } from "./peer_connection.mjs";

const SOURCES = [["microphone", "audio"], ["camera", "video"], ["screen", "video"], ["screenAudio", "audio"]];
/** Values that JSON cannot carry, by the names of the workload. */
const ODD_VALUES = {
  binary: () => new Uint8Array([1, 2, 3]).buffer,
  array: () => ({ samples: new Uint8Array([1, 2]) }),
  set: () => new Set([1]),
  map: () => new Map([[1, "one"]]),
  nan: () => [NaN],
  infinity: () => ({ limit: Infinity }),
};
const [sockets, pages] = [new Map(), new Map()];

class WebSocket {
  readyState = 0;
  inContext = AsyncLocalStorage.snapshot();
  #id = nextId();

  constructor(url) {
    sockets.set(this.#id, this);
    output("connect", this.#id, person.getStore(), url);
  }

  send(text) {
    if (this.readyState === 0) throw new DOMException("the socket is still connecting", "InvalidStateError");
    if (this.readyState === 1) output("send", this.#id, text);
  }

  close(code = 1005) {
    if (this.readyState < 2) output("close", this.#id, code);
    this.readyState = Math.max(2, this.readyState);
  }

  opened() {
    if (this.readyState !== 0) return;
    this.readyState = 1;
    this.onopen?.({});
  }

  message(data) {
    if (this.readyState === 1) this.onmessage?.({ data });
  }

  closed(code, reason) {
    sockets.delete(this.#id);
    this.readyState = 3;
    if (code === 1006) this.onerror?.({});
    this.onclose?.({ code, reason });
  }
}

/** Return a short text that differs for different values. Both programs return the same text for the same JSON. */
function describe(value) {
  if (typeof value === "string") return value.length > 40 ? createHash("md5").update(value).digest("hex") : `'${value}'`;
  if (value === null || typeof value !== "object") return String(value);
  if (Array.isArray(value)) return `[${value.map(describe)}]`;
  if (value.constructor !== Object) return `<${value.constructor.name}>`;
  return `{${Object.entries(value).map((entry) => entry.map(describe).join(":"))}}`;
}

const valueOf = (name) => (typeof name === "number" ? "x".repeat(name) : ODD_VALUES[name]());
const explain = (error) => `${error?.reason ?? error?.name}: ${error?.message}`;

class Page {
  join(...args) {
    this.joined = this.#join(...args);
  }

  async #join(url, token, name) {
    const client = (this.client = new Palaver(url, { WebSocket }));
    client.on("state", ({ state, resumed, mayLackMessages = false, error }) => {
      if (state === "closed") see("closed", { error: explain(error) });
      if (state === "joined") see(resumed ? "resumed" : "joined", { ...this.#you(), may_lack_messages: mayLackMessages });
    });
    client.on("message", ({ topic, data }) => see("effect", { call: Number(topic), value: describe(data) }));
    client.on("peerUpdated", ({ attributes }) => attributes?.step && see("effect", { call: Number(attributes.step) }));
    client.answer("echo", ({ call, value }) => (see("effect", { call, value: describe(value) }), null));
    await client.join({ room: "room", token, name, attributes: { seat: name }, call: "p2p" });
    const call = (this.call = callOf(client));
    call.on("problem", ({ error }) => see("problem", { error: explain(error) }));
    call.on("absence", () => call.resumeSending());
    call.start();
  }

  async publish(...pictures) {
    await this.joined;
    const tracks = pictures.map((picture) => [SOURCES[picture % 4][0], new MediaStreamTrack(SOURCES[picture % 4][1], picture)]);
    return this.call.publish(Object.fromEntries(tracks));
  }

  say(call, name) {
    this.#request(call, valueOf(name), (value) => this.client.say(value, { topic: String(call) }));
  }

  ask(call, name, identity) {
    this.#request(call, valueOf(name), (value) => {
      const peers = [...this.client.peers.values()].filter((peer) => peer.identity === identity);
      return this.client.ask(peers.at(-1)?.peer, "echo", { call, value });
    });
  }

  update(call) {
    this.#request(call, undefined, () => this.client.call("updatePeer", { attributes: { step: String(call) } }));
  }

  leave() {
    void this.client.leave();
  }

  refuse_description() {
    refusing.add(person.getStore());
  }

  accept_descriptions() {
    refusing.delete(person.getStore());
  }

  /** Watch the tracks that the call's state has now, and send a frame of each own track. */
  flash() {
    for (const pc of connections.values()) if (pc.owner === person.getStore()) {
      for (const { track } of pc.getReceivers()) track.onframe = null;
      pc.flash();
    }
    for (const { identity, isYou, tracks, more = [] } of this.call?.state.participants ?? [])
      for (const track of isYou ? [] : [...Object.values(tracks), ...more.map((extra) => extra.track)])
        if (track) track.onframe = (picture) => see("frame", { sender: identity, picture });
  }

  #you() {
    const { peer, identity, name, attributes } = this.client.you;
    return { peer, identity, name, seat: attributes.seat ?? null };
  }

  async #request(call, value, send) {
    if (value !== undefined) see("sent", { call, value: describe(value) });
    try {
      await send(value);
      see("returned", { call });
    } catch (error) {
      see("returned", { call, error: explain(error) });
    }
  }
}

Object.assign(globalThis, { RTCPeerConnection, MediaStream: class {} });
const { Palaver, callOf } = await import(pathToFileURL(`${process.argv[2]}/index.js`));
for (const name of ["opened", "message", "closed"]) inputs[name] = (id, ...args) => sockets.get(id)?.inContext(() => sockets.get(id)[name](...args));
inputs.act = (name, action, ...args) => person.run(name, () => {
  if (action === "join") pages.set(name, new Page());
  return pages.get(name)[action](...args);
});
const stopTimers = inputs.end;
inputs.end = () => (stopTimers(), [sockets, pages, connections, refusing].forEach((table) => table.clear()));
await serve();
