/** The call that a room has, whoever made it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { callOf, Emitter, MediaNodeCall, PeerToPeerCall } from "../../../clients/js/dist/index.js";

/** A client in a room with such a call, as far as a call looks at it. */
class Client extends Emitter {
  you = { peer: "me", identity: "me", role: "participant", grants: {} };
  producers = new Map();
  peers = new Map();

  constructor(call) {
    super();
    this.room = { id: "garden", call };
  }
}

test("callOf picks a peer-to-peer or SFU call from the room, and SFU if an older node names neither", () => {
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
