/** The call that a room has, whoever made it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { callOf, Emitter, MediaNodeCall, PeerToPeerCall } from "../../../clients/js/dist/index.js";

/** A client in a room with such a call, as far as a call looks at it. */
class Client extends Emitter {
  you = { peer: "me", identity: "me", role: "participant", grants: {} };
  producers = new Map();
  peers = new Map();
  keepPeers = () => () => {};

  constructor(call) {
    super();
    this.room = { id: "garden", call };
  }
}

test("callOf picks a peer-to-peer or SFU call from the room, and SFU if the node names neither", () => {
  const kinds = ["p2p", "node", undefined].map((call) => callOf(new Client(call)).constructor);
  assert.deepEqual(kinds, [PeerToPeerCall, MediaNodeCall, MediaNodeCall]);
});

test("callOf throws wrong_state before the client has joined a room", () => {
  const client = Object.assign(new Client(), { room: null });
  assert.throws(() => callOf(client), { reason: "wrong_state" });
});

test("a call reports a problem if its room is recreated with SFU instead of peer-to-peer media", () => {
  const client = new Client("p2p");
  const problems = [];
  callOf(client).on("problem", ({ error }) => problems.push(error.reason));
  client.emit("snapshot", { fresh: true });
  client.room = { id: "garden", call: "node" };
  client.emit("snapshot", { fresh: true });
  assert.deepEqual(problems, ["other_call"]);
});

test("a track that a moderator has muted is announced as paused in a new session, which has no such mute", async () => {
  const [client, announced] = [new Client("p2p"), []];
  client.call = async (_method, { paused }) => (announced.push(paused), { paused: paused || announced.length === 1 });
  const [call, microphone] = [callOf(client), { kind: "audio", enabled: true }];
  call.start();
  await call.publish({ microphone });
  client.emit("snapshot", { fresh: true });
  call.close();
  assert.deepEqual([announced.slice(0, 2), microphone.enabled], [[false, true], false]);
});

/** Return a call that sends a microphone and a screen and has a muted camera, and a function that restarts its room with a stranger. */
async function callBeforeRestart() {
  const [client, paused] = [new Client("p2p"), new Map()];
  client.peers.set("ben", { identity: "ben", muted: [], attributes: {} });
  client.call = async (method, params) => {
    if (method === "createProducer") return paused.set(params.id, params.paused), { paused: params.paused };
    if (!paused.has(params.id)) throw Object.assign(new Error("no such producer"), { reason: "not_found" });
    return { paused: { self: method === "pauseProducer", moderator: false } };
  };
  const call = callOf(client);
  const tracks = { microphone: { kind: "audio", enabled: true }, camera: { enabled: false }, screen: { enabled: true } };
  await call.publish(tracks);
  const restart = async () => {
    paused.clear();
    Object.assign(client, { room: { ...client.room, epoch: 2 }, you: { ...client.you, peer: "new" } });
    client.peers = new Map([["cleo", { identity: "cleo", muted: [], attributes: {} }]]);
    client.emit("snapshot", { fresh: true });
    for (const local of call.local.values()) local.producer = ""; // as a started call does, which would need connections
    await call.publish({});
    return [...paused.values()];
  };
  return { call, restart, enabled: () => Object.values(tracks).map(({ enabled }) => enabled) };
}

test("a call mutes its tracks for strangers, says so, and resumes only those that are still wanted", async () => {
  const [{ call, restart, enabled }, events] = [await callBeforeRestart(), []];
  call.on("absence", (event) => events.push(event));
  assert.deepEqual([await restart(), enabled()], [[true, true, true], [false, false, false]]);
  assert.deepEqual(events, [{ reason: "strangers", sources: ["microphone", "screen"] }]);
  await call.setMuted("screen", true);
  await call.resumeSending();
  assert.deepEqual(enabled(), [true, false, false]);
});

test("a kiosk resumes in its listener, although its producers have ended with the session", async () => {
  const [{ call, restart, enabled }, problems] = [await callBeforeRestart(), []];
  call.on("absence", () => call.resumeSending());
  call.on("problem", ({ error }) => problems.push(error));
  assert.deepEqual([await restart(), enabled(), problems], [[false, true, false], [true, false, true], []]);
});
