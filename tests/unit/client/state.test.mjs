/** What a call tells of its state: for views that compare by identity, and for programs that keep `call.state`. */
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { Emitter, MediaNodeCall } from "../../../clients/js/dist/index.js";

/** A client in a room with these, as far as a call looks at it. */
class Room extends Emitter {
  you = { peer: "me", identity: "me", role: "participant", grants: {} };
  producers = new Map();

  constructor(...peers) {
    super();
    this.peers = new Map(peers.map((peer) => [peer, { peer, identity: peer, name: "", role: "participant", attributes: {} }]));
  }
}

const turn = () => new Promise((resolve) => setImmediate(resolve));

function told(client) {
  const [call, states] = [new MediaNodeCall(client), []];
  call.on("state", (state) => states.push(state));
  return [call, states];
}

test("each room change yields a new call state object that reuses its unchanged parts", async () => {
  const client = new Room("ann", "ben");
  const [, states] = told(client);
  client.emit("changed", {});
  await turn();
  client.peers.get("ben").name = "Ben";
  client.emit("changed", {});
  await turn();
  const [before, after] = states;
  assert.notEqual(before, after);
  assert.deepEqual([before, after].map(({ participants }) => participants[2].name), ["ben", "Ben"]);
  assert.equal(before.participants[1], after.participants[1]);
  assert.equal(before.participants[2].on, after.participants[2].on);
  assert.equal(before.speakers, after.speakers);
  client.peers.delete("ann");
  client.emit("changed", {});
  await turn();
  assert.equal(states[2].participants[1], after.participants[2], "whoever stays is the same");
});

test("the call state object is reused while the room is unchanged, unless a listener has mutated it", async () => {
  const client = new Room("ann");
  const [, states] = told(client);
  for (let time = 0; time < 3; time++) {
    client.emit("changed", {});
    await turn();
    if (time === 1) states[1].participants.shift();
  }
  assert.equal(states[0], states[1]);
  assert.deepEqual(states[2].participants.map(({ peer }) => peer), ["me", "ann"]);
});

test("replacing a participant's track changes the call state", async () => {
  const [call, states] = told(new Room("ann"));
  for (const id of [1, 2]) {
    const track = Object.assign(new EventTarget(), { kind: "audio" });
    call.emit("track", { peer: "ann", source: "microphone", producer: id, track });
    await turn();
  }
  assert.notEqual(states[0].participants[1].tracks.microphone, states[1].participants[1].tracks.microphone);
});

test("the call state shows the newest live track of a source, and falls back to another when it ends", async () => {
  const client = new Room("ann");
  const [call] = told(client);
  const whose = (producer) => ({ peer: "ann", source: producer.slice(0, -1), producer });
  for (const producer of ["microphone1", "camera1", "microphone2", "camera2"]) {
    client.producers.set(producer, { ...whose(producer), id: producer, paused: false });
    call.emit("track", { ...whose(producer), track: Object.assign(new EventTarget(), { id: producer }) });
  }
  const shown = () => {
    const { tracks, more, on } = call.state.participants[1];
    return [tracks.camera?.id, tracks.microphone?.id, more.map(({ track }) => track.id).join(), on.camera];
  };
  assert.deepEqual(shown(), ["camera2", "microphone2", "microphone1,camera1", true]);
  client.producers.get("camera2").paused = true;
  assert.deepEqual(shown(), ["camera1", "microphone2", "microphone1,camera2", true]);
  for (const producer of ["microphone2", "camera2"]) {
    client.producers.delete(producer);
    call.emit("trackEnded", whose(producer));
  }
  assert.deepEqual(shown(), ["camera1", "microphone1", "", true]);
  client.producers.delete("camera1");
  call.emit("trackEnded", whose("camera1"));
  assert.deepEqual(shown(), [undefined, "microphone1", "", false]);
});

test("a stored reference to call.state always reads current values", async () => {
  const client = new Room("ann");
  const [call] = told(client);
  const { state } = call;
  client.emit("activeSpeakers", { peers: ["ann"] });
  assert.deepEqual(state.speakers, ["ann"]);
  assert.equal(state.participants[1].speaks, true);
  client.peers.clear();
  assert.equal(state.participants.length, 1);
});

test("the call state tells an overloaded media node from a weak connection", () => {
  mock.timers.enable({ apis: ["setTimeout"] });
  const [call] = told(new Room("ann"));
  const seen = [true, undefined].map((overloaded) => {
    call.emit("layers", { peer: "ann", source: "camera", kind: "video", producer: "cam", spatial: -1, reason: "line", overloaded });
    mock.timers.tick(5000);
    return [call.state.participants[1].reduced, call.state.participants[1].overloaded];
  });
  assert.deepEqual(seen, [[{ camera: "none" }, true], [{ camera: "none" }, undefined]]);
  mock.timers.reset();
});

test("the call state flags a bandwidth-reduced video after a delay, and a missing codec at once", async () => {
  mock.timers.enable({ apis: ["setTimeout"] });
  const [call] = told(new Room("ann"));
  const camera = { peer: "ann", source: "camera", kind: "video", producer: "cam" };
  const seen = [];
  for (const [spatial, reason, ms] of [[0, "line", 4000], [2, "asked", 4000], [0, "line", 5000], [-1, "line", 0], [2, "asked", 0],
    [-1, "codec", 0]]) {
    call.emit("layers", { ...camera, spatial, reason });
    mock.timers.tick(ms);
    seen.push(call.state.participants[1].reduced);
  }
  assert.deepEqual(seen, [{}, {}, { camera: "small" }, { camera: "none" }, {}, { camera: "codec" }]);
  mock.timers.reset();
});

test("the client does not subscribe to an end-to-end encrypted track, and flags its participant", async () => {
  const client = new Room("ann", "ben");
  client.call = mock.fn();
  const [call] = told(client);
  const problems = [];
  call.on("problem", (problem) => problems.push(problem));
  const camera = { id: "cam", peer: "ann", source: "camera", kind: "video", paused: false, encrypted: true };
  client.producers.set("cam", camera);
  client.emit("producerAdded", camera);
  client.emit("changed", {});
  await turn();
  assert.deepEqual(call.state.participants.map(({ encrypted }) => encrypted), [undefined, true, undefined]);
  assert.deepEqual([client.call.mock.callCount(), problems], [0, []]);
});
