/** Selection of the producers that an SFU call receives, and their placement on connections. */
import assert from "node:assert/strict";
import { afterEach, beforeEach, mock, test } from "node:test";
import {
  fitsInOffer, limitInRefusal, MAX_PER_KIND, nextBatch, nextStep, SubscriptionSelector,
} from "../../../clients/js/dist/cjs/palaver-subscriptions.js";

beforeEach(() => mock.timers.enable({ apis: ["setTimeout"] }));
afterEach(() => mock.timers.reset());

const producer = (source, n) =>
  ({ id: `${source} ${n}`, peer: `p${n}`, source, kind: ["camera", "screen"].includes(source) ? "video" : "audio", paused: false });
const meeting = (people, ...sources) => Array.from({ length: people }, (_, n) => sources.map((source) => producer(source, n))).flat();

/** Return a selector, and a function that selects and returns the ids that are received afterwards. */
function selecting(policy, producers) {
  const selector = Object.assign(new SubscriptionSelector(() => {}), { policy });
  let received = new Set();
  return [selector, () => [...(received = new Set(selector.select(producers, received).map(({ id }) => id)))]];
}

test("the client receives a camera while one of its video tiles is visible, and for a short time afterwards", () => {
  const [selector, select] = selecting("shown", [...meeting(100, "camera"), producer("screen", 0)]);
  assert.deepEqual(select(), ["screen 0"]);
  const [demand, tile, other] = [selector.demandOf("camera 7"), {}, {}];
  demand.report(tile, true);
  demand.report(other, false);
  mock.timers.tick(10_000);
  assert.deepEqual(select(), ["screen 0", "camera 7"]);
  demand.report(tile, false);
  mock.timers.tick(2000);
  demand.report(tile, false);
  assert.deepEqual(select(), ["screen 0", "camera 7"]);
  mock.timers.tick(1000);
  assert.deepEqual(select(), ["screen 0"]);
});

test("a small call subscribes to cameras before their tiles are visible", () => {
  const [selector, select] = selecting("shown", meeting(2, "camera"));
  selector.demandOf("camera 0").report({}, false);
  assert.deepEqual(select(), ["camera 0", "camera 1"]);
  mock.timers.tick(3000);
  assert.deepEqual(select(), ["camera 1"]);
});

test("the subscription policy auto receives cameras without a tile, and the policy all receives every track", () => {
  const [selector, select] = selecting("auto", meeting(20, "camera"));
  assert.deepEqual(select(), []);
  for (let n = 0; n < 18; n++) selector.demandOf(`camera ${n}`).report({}, false);
  mock.timers.tick(500);
  assert.deepEqual(select(), ["camera 18", "camera 19"]);
  assert.equal(selecting("all", meeting(300, "camera", "microphone"))[1]().length, 600);
});

test("the client reports visible cameras beyond its subscription limit", () => {
  const [selector, select] = selecting("shown", meeting(200, "camera"));
  for (let n = 0; n <= MAX_PER_KIND; n++) {
    selector.demandOf(`camera ${n}`).report({}, true);
    assert.deepEqual([select().length, selector.isOverLimit], [Math.min(n + 1, MAX_PER_KIND), n === MAX_PER_KIND]);
  }
});

test("with hundreds of open microphones, the client subscribes to each new speaker in place of a silent one", () => {
  const [selector, select] = selecting("shown", [...meeting(300, "microphone"), producer("screenAudio", 299)]);
  let before = select();
  for (let n = 299; n >= 0; n--) {
    selector.recordSpeakers([`p${n}`]);
    const now = select();
    assert.deepEqual([now.length, ...now.slice(0, 2)], [MAX_PER_KIND, "screenAudio 299", `microphone ${n}`]);
    assert.ok(now.filter((id) => !before.includes(id)).length <= 1);
    before = now;
  }
});

test("a large call subscribes to a muted microphone when it is unmuted, and then keeps it", () => {
  const microphones = meeting(100, "microphone").map((microphone) => ({ ...microphone, paused: true }));
  const [, select] = selecting("shown", microphones);
  const seen = [true, false, true].map((paused) => ((microphones[5].paused = paused), select()));
  assert.deepEqual(seen, [[], ["microphone 5"], ["microphone 5"]]);
});

/** Place producers as a call does, and add the media sections that are missing. */
function place(wanted, loads, available) {
  while (wanted.length > 0) {
    const { index, batch } = nextBatch(wanted, loads, available);
    const load = (loads[index] ??= { producers: [], sections: [] });
    for (const added of batch) {
      const count = (items) => items.filter(({ kind }) => kind === added.kind).length;
      load.producers.push(added);
      if (count(load.producers) > count(load.sections)) load.sections.push({ kind: added.kind });
    }
    wanted = wanted.filter((other) => !batch.includes(other));
  }
  return loads;
}

test("a camera is received on the same peer connection as its microphone, for lip sync", () => {
  const [microphones, cameras] = [meeting(100, "microphone"), meeting(100, "camera")];
  const all = [...microphones, ...cameras];
  const loads = place(cameras, place(microphones, [], all), all);
  const connectionOf = (wanted) => loads.findIndex(({ producers }) => producers.includes(wanted));
  assert.deepEqual(cameras.map(connectionOf), microphones.map(connectionOf));
  assert.equal(loads.length, 7);
});

test("scrolling through a meeting of 500 stays within the node's limits of transports and media sections", () => {
  const all = meeting(500, "microphone", "camera");
  const [selector, loads, tile] = [Object.assign(new SubscriptionSelector(() => {}), { policy: "shown" }), [], {}];
  for (let first = 0; first < 500; first += 10) {
    for (let n = 0; n < 500; n++) selector.demandOf(`camera ${n}`).report(tile, n >= first && n < first + 30);
    selector.recordSpeakers([`p${(first * 7) % 500}`]);
    mock.timers.tick(1000);
    const received = new Set(loads.flatMap(({ producers }) => producers.map(({ id }) => id)));
    const selected = selector.select(all, received);
    for (const load of loads) load.producers = load.producers.filter((kept) => selected.includes(kept));
    place(selected.filter(({ id }) => !received.has(id)), loads, all);
    assert.ok(loads.length <= 7 && loads.every(({ producers, sections }) => producers.length <= 32 && sections.length <= 48));
  }
});

/** Take steps as a call does until nothing changes, and return the reasons of the missing producers by id. */
function settle(selected, loads, capacity) {
  for (let steps = 0; steps < 1000; steps++) {
    const step = nextStep(selected, loads, selected, capacity);
    if (step.type === "done") return new Map([...step.missing].map(([{ id }, reason]) => [id, reason]));
    if (step.type === "close") loads[step.index] = { producers: [], sections: [] };
    else if (step.type === "unsubscribe") for (const load of loads) load.producers = load.producers.filter((kept) => !step.producers.includes(kept));
    else {
      for (let index = 0; index <= step.index; index++) loads[index] ??= { producers: [], sections: [] };
      const { producers, sections } = loads[step.index];
      for (const added of step.producers) {
        const count = (items) => items.filter(({ kind }) => kind === added.kind).length;
        producers.push(added);
        if (count(producers) > count(sections)) sections.push({ kind: added.kind });
      }
    }
  }
  assert.fail("the steps do not end");
}

test("within any limits, a track is missing only if it fits on no connection beside the more important ones", () => {
  let seed = 1;
  const random = (below) => (seed = (seed * 48271) % 2147483647) % below;
  for (let round = 0; round < 60; round++) {
    const capacity = { consumers: 1 + random(120), connections: random(4), sdpBytes: 3000 + random([30_000, 200_000][round % 2]) };
    const [all, loads] = [meeting(60, "microphone", "camera"), []];
    for (let change = 0; change < 15; change++) {
      const share = random(100);
      const selected = all.filter(() => random(100) < share);
      const missing = settle(selected, loads, capacity);
      const received = loads.flatMap(({ producers }) => producers);
      assert.equal(received.length + missing.size, selected.length);
      assert.ok(received.length <= capacity.consumers && loads.length <= capacity.connections);
      assert.ok(loads.every(({ producers, sections }) => producers.length <= 32 && (sections.length === 0 || fitsInOffer(sections, capacity))));
      for (const lacking of selected.filter(({ id }) => missing.has(id))) {
        const isAhead = (other) => (other.kind === lacking.kind ? selected.indexOf(other) < selected.indexOf(lacking) : other.kind === "audio");
        const isFull = ({ producers } = { producers: [] }) => !fitsInOffer([lacking, ...producers.filter(isAhead)], capacity) || producers.filter(isAhead).length === 32;
        if (missing.get(lacking.id) === "sdpBytes") for (let index = 0; index < capacity.connections; index++) assert.ok(isFull(loads[index]));
        else assert.ok(selected.filter(isAhead).length >= Math.min(capacity.consumers, 32 * capacity.connections));
      }
    }
  }
});

test("with the default limits, new microphones displace cameras without a replaced connection", () => {
  const [capacity, loads, all] = [{ consumers: 1000, connections: 7, sdpBytes: 204_800 }, [], meeting(200, "microphone", "camera")];
  const [selector] = selecting("all", all);
  for (let people = 1; people <= 200; people++) {
    const before = [...loads];
    const received = new Set(loads.flatMap(({ producers }) => producers.map(({ id }) => id)));
    const missing = settle(selector.select(all.slice(0, 2 * people), received), loads, capacity);
    assert.equal(missing.size, Math.max(0, 2 * people - 224));
    assert.ok([...missing].every(([id, reason]) => id.startsWith("camera") && reason === "mediaTransports"));
    assert.ok(before.every((load, index) => loads[index] === load));
  }
});

test("a limit comes from the data of a refusal", () => {
  const assumed = { consumers: 1000, mediaTransports: 8, sdpBytes: 8000 };
  for (const [name, max, lower] of [
    ["consumers", 4, { consumers: 4 }],
    ["consumers", 1000, undefined],
    ["mediaTransports", 2, { mediaTransports: 2 }],
    ["transports", 2, undefined],
    ["sdpBytes", 7000, { sdpBytes: 7000 }],
    ["sdpBytes", 8000, { sdpBytes: 6000 }], // sections are larger than planned
  ]) {
    assert.deepEqual(limitInRefusal({ message: "at most 1 bytes", data: { limit: { name, max } } }, assumed), lower);
  }
  assert.equal(limitInRefusal(new Error("an error of the browser"), assumed), undefined);
});
