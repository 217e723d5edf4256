/** The connection to a peer that has fallen silent, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { callOf, Emitter } from "../../../clients/js/dist/index.js";

const settle = () => new Promise(setImmediate);

/** Start a call with a connected peer. Return the client, its connections and offers, and a function that lets seconds pass. */
async function connectedCall(context) {
  const { mock } = context;
  const [connections, offers] = [[], []];
  let now = 0;
  mock.timers.enable({ apis: ["setInterval", "setTimeout"] });
  mock.method(performance, "now", () => now);
  globalThis.MediaStream = class {};
  globalThis.RTCPeerConnection = class {
    pair = { type: "candidate-pair", bytesReceived: 0, responsesReceived: 0 };
    connectionState = "new";
    signalingState = "stable";
    currentRemoteDescription = null;

    constructor() { connections.push(this); }
    addTransceiver() {}
    getTransceivers = () => [];
    getReceivers = () => [];
    getStats = async () => new Map([["pair", { ...this.pair }]]);
    createOffer = async () => ({ type: "offer", sdp: "" });
    async setLocalDescription() { this.signalingState = "have-local-offer"; }
    async setRemoteDescription(description) { Object.assign(this, { signalingState: "stable", currentRemoteDescription: description }); }
    close() { this.connectionState = this.signalingState = "closed"; }
    become(state) {
      this.connectionState = state;
      this.onconnectionstatechange();
    }
  };
  const client = Object.assign(new Emitter(), {
    state: "joined", room: { id: "garden", call: "p2p" }, you: { peer: "me", grants: {}, attributes: {} }, producers: new Map(),
    peers: new Map([["ben", { peer: "ben", identity: "ben", muted: [], attributes: {} }]]), checkSocket() {},
    call: async (method) => void (method === "sdpOffer" && offers.push(connections.length)),
  });
  const call = callOf(client);
  context.after(() => call.close());
  call.start();
  await settle();
  client.emit("transportAnswer", { from: "ben", transport: "p2p", generation: 1, sdp: "a=group:BUNDLE 0\r\nm=audio 9\r\na=mid:0\r\n" });
  await settle();
  connections[0].become("connected");
  const pass = async (seconds, counter) => {
    for (let second = 0; second < seconds; second++) {
      if (counter) connections[0].pair[counter]++;
      now += 1000;
      mock.timers.tick(1000);
      await settle();
    }
  };
  await pass(3, "bytesReceived");
  return { client, connections, offers, pass };
}

test("a connection is closed after 30 s of silence, and a new one is offered", async (context) => {
  const { connections, offers, pass } = await connectedCall(context);
  await pass(5);
  connections[0].become("disconnected");
  await pass(24);
  assert.equal(connections[0].connectionState, "disconnected");
  await pass(1);
  assert.equal(connections[0].connectionState, "closed");
  await pass(60);
  assert.deepEqual([connections.length, offers.at(-1)], [2, 2]);
});

test("without a socket, a silent connection is closed, and the new one is offered after the resume", async (context) => {
  const { client, connections, offers, pass } = await connectedCall(context);
  client.state = "reconnecting";
  connections[0].become("disconnected");
  await pass(30);
  assert.deepEqual([connections[0].connectionState, offers], ["closed", [1]]);
  client.state = "joined";
  client.emit("state", { state: "joined", resumed: true });
  await settle();
  assert.deepEqual(offers, [1, 2]);
});

for (const counter of ["bytesReceived", "responsesReceived", undefined])
  test(`a working connection outlasts the socket, if the browser counts ${counter ?? "nothing"}`, async (context) => {
    const { client, connections, pass } = await connectedCall(context);
    client.state = "reconnecting";
    await pass(90, counter);
    if (counter) connections[0].become("disconnected"); // the silence begins only now
    await pass(20);
    assert.equal(connections.length, 1);
  });
