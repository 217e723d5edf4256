/** The TypeScript client at nodes that are slow, busy or silent, on a simulated clock. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Palaver } from "../../../clients/js/dist/index.js";

const [A, B, C, D] = ["a", "b", "c", "d"].map((name) => `ws://${name}/v1`);
const refusal = (reason, retry, more) => ({ error: { code: -32032, message: reason, data: { reason, retry, ...more } } });
const turn = () => new Promise((resolve) => setImmediate(resolve));

/** A client of node A, and the nodes that it can reach. Tests replace entries of `answers` and `handshakeMs`. */
function setUp(t, nodes = [], home = A) {
  t.mock.timers.enable({ apis: ["setTimeout", "Date"] });
  t.mock.method(performance, "now", () => Date.now());
  t.mock.method(Math, "random", () => 0);
  const joined = ({ resume }, changes) => ({
    result: {
      session: { id: "s", ticket: "t", pingMs: 10_000, graceMs: 10_000 },
      you: { peer: "alice", identity: "a", role: "participant", grants: {} },
      room: { id: "r", epoch: 1, locked: false, attributes: {}, version: 1 },
      peers: [], producers: [], seq: 10, nodes, resumed: Boolean(resume), missed: resume && [], ...changes,
    },
  });
  /** Reply by method; null for none. */
  const answers = { join: (params) => joined(params) };
  /** Duration of a handshake by address, 0 by default. A negative one fails at once. */
  const handshakeMs = {};
  const sockets = [];

  class WebSocket {
    readyState = 0;
    requests = [];
    isFrozen = false;
    dialedAt = Date.now();

    constructor(url) {
      this.url = url.split("?")[0];
      sockets.push(this);
      const ms = handshakeMs[this.url] ?? 0;
      if (ms < 0) this.close(1006);
      else if (ms < Infinity) setTimeout(() => this.readyState === 0 && ((this.readyState = 1), this.onopen?.({})), ms);
    }

    get methods() {
      return this.requests.map(({ method }) => method);
    }

    send(text) {
      const request = JSON.parse(text);
      this.requests.push(request);
      const answer = this.isFrozen ? null : (answers[request.method] ?? (() => ({ result: {} })))(request.params, this);
      if (answer && request.id) setImmediate(() => this.receive({ id: request.id, ...answer }));
    }

    receive(message) {
      if (this.readyState === 1) this.onmessage?.({ data: JSON.stringify(message) });
    }

    close(code = 1005) {
      if (this.readyState === 3) return;
      this.readyState = 3;
      setImmediate(() => this.onclose?.({ code, reason: "" }));
    }
  }

  const client = new Palaver(home, { WebSocket });
  const states = [];
  client.on("state", ({ state }) => state !== states.at(-1) && states.push(state));
  /** Advance the clock by `ms`, or until `isDone`. */
  const pass = async (ms, isDone = () => false) => {
    for (const end = Date.now() + ms; Date.now() < end && !isDone(); ) {
      t.mock.timers.tick(50);
      for (let count = 0; count < 3; count++) await turn();
    }
  };
  const join = async (options) => {
    client.join({ room: "r", token: "token", ...options }).catch(() => {});
    await pass(100);
  };
  return { client, states, sockets, answers, handshakeMs, joined, pass, join };
}

test("a waiting join continues after a slow handshake, and sends the busy node no HTTP request", async (t) => {
  const { client, states, handshakeMs, pass, join } = setUp(t);
  const fetch = t.mock.method(globalThis, "fetch", async () => new Response("", { status: 426 }));
  handshakeMs[A] = 12_000;
  await join({ wait: true });
  handshakeMs[A] = 0;
  await pass(15_000, () => client.state === "joined");
  assert.deepEqual([states, fetch.mock.callCount()], [["connecting", "waiting", "joined"], 0]);
});

for (const [status, expected] of [[408], [426], [429], [500], [503], [403, "closed"], [404, "closed"]])
  test(`a waiting join ${expected ? "ends" : "continues"} after HTTP ${status}`, async (t) => {
    const { client, handshakeMs, pass, join } = setUp(t);
    t.mock.method(globalThis, "fetch", async () => new Response("", { status }));
    handshakeMs[A] = -1;
    await join({ wait: true });
    handshakeMs[A] = 0;
    await pass(3500);
    assert.equal(client.state, expected ?? "joined");
  });

for (const header of ["20", new Date(20_000).toUTCString()])
  test(`a waiting join honours Retry-After: ${header}`, async (t) => {
    const { sockets, handshakeMs, pass, join } = setUp(t);
    t.mock.method(globalThis, "fetch", async () => new Response("", { status: 503, headers: { "Retry-After": header } }));
    handshakeMs[A] = -1;
    await join({ wait: true });
    await pass(21_000, () => sockets.length > 1);
    assert.equal(Math.round(sockets[1].dialedAt / 1000), 20);
  });

test("an offer outlasts two timeouts of the media node", async (t) => {
  const { client, answers, pass, join } = setUp(t);
  await join();
  const replies = [refusal("timeout", "same"), refusal("timeout", "same"), { result: { sdp: "answer" } }];
  answers.sdpOffer = (_, socket) => {
    const { id } = socket.requests.at(-1);
    setTimeout(() => socket.receive({ id, ...replies.shift() }), 10_000);
  };
  const [answer] = await Promise.all([client.call("sdpOffer", {}), pass(33_000)]);
  assert.deepEqual(answer, { sdp: "answer" });
});

const event = (method, seq, more) => ({ method, params: { epoch: 1, seq, prev: seq - 1, ...more } });
const CAROL = event("peerJoined", 11, { peer: "carol", identity: "c" });

/** A client whose node A has fallen silent, at the moment when it dials the first other address. */
async function searching(t, nodes = [B], prepare = () => {}) {
  const world = setUp(t, nodes);
  await world.join();
  prepare(world);
  world.sockets[0].isFrozen = true;
  await world.pass(5000, () => world.sockets.length > 1);
  world.states.length = 0;
  return world;
}

/** A client that has sent its resume to node B, which has not answered yet. */
async function resuming(t) {
  const world = await searching(t, [B], ({ answers }) => (answers.join = () => null));
  await world.pass(100);
  const [old, next] = world.sockets;
  old.isFrozen = false;
  return { ...world, old, next, answer: (reply) => next.receive({ id: next.requests[0].id, ...reply }) };
}

for (const [nodes, url] of [[[A, B], B], [[], A]])
  test(`a client leaves a frozen socket for ${url} within 4.3 s, and repeats its request there`, async (t) => {
    const { client, sockets, states, pass } = await searching(t, nodes);
    const reply = client.call("echo");
    await pass(1000, () => states.includes("joined"));
    assert.ok(Date.now() <= 4300, `${Date.now()} ms`);
    assert.deepEqual([await reply, client.url, states], [{}, url, ["reconnecting", "joined"]]);
    assert.deepEqual(sockets.map(({ readyState }) => readyState), [3, 1]);
  });

test("a message before the resume cancels the search unnoticed, and the next silence starts another", async (t) => {
  const { client, sockets, states, pass } = await searching(t, [B], ({ handshakeMs }) => (handshakeMs[A] = handshakeMs[B] = 5000));
  await pass(3000);
  sockets[0].receive(CAROL);
  await pass(100);
  assert.deepEqual([states, client.url, client.peers.size], [[], A, 1]);
  assert.deepEqual(sockets.map(({ readyState }) => readyState), [1, 3, 3]);
  await pass(10_000);
  assert.deepEqual([states, client.url], [["reconnecting", "joined"], B]);
});

test("a resume survives the old socket's replacement, and repeats no event", async (t) => {
  const { client, old, states, answer, joined, pass } = await resuming(t);
  const seen = [];
  for (const name of ["peerJoined", "peerLeft"]) client.on(name, () => seen.push(name));
  const left = event("peerLeft", 12, { peer: "carol" });
  old.receive([CAROL, left]);
  old.close(4504);
  await pass(50);
  answer(joined({ resume: {} }, { seq: 13, missed: [CAROL, left, event("peerJoined", 13, { peer: "dan" })] }));
  assert.deepEqual([seen, states, client.url], [["peerJoined", "peerLeft", "peerJoined"], ["reconnecting", "joined"], B]);
});

for (const reply of [refusal("not_found", "never"), refusal("unavailable", "same", { afterMs: 1 }), null])
  test(`the old socket continues after ${reply?.error.message ?? "the loss of the new one"}`, async (t) => {
    const { client, old, next, states, answer, pass } = await resuming(t);
    old.receive(CAROL);
    if (reply) answer(reply);
    else next.close(1006);
    await pass(100);
    assert.deepEqual([states, client.url, next.methods, next.readyState], [["reconnecting", "joined"], A, ["join"], 3]);
    assert.deepEqual(await client.call("echo"), {});
  });

test("a client that another one has replaced during its resume does not join again", async (t) => {
  const { client, old, next, answer, pass } = await resuming(t);
  old.close(4504);
  await pass(50);
  answer(refusal("not_found", "never"));
  await pass(50);
  assert.deepEqual([client.state, next.methods], ["closed", ["join"]]);
});

test("a final refusal ends the client only if its node stays silent", async (t) => {
  const { client, pass } = await searching(t, [B], ({ answers }) => (answers.join = () => refusal("banned", "never")));
  await pass(4000);
  assert.equal(client.state, "reconnecting");
  await pass(2000);
  assert.equal(client.state, "closed");
});

/** Kill node A under a joined client. Return the times at which the client dials each address, in ms after the loss. */
async function dialTimes(t, nodes, handshakes) {
  const { client, sockets, handshakeMs, pass, join } = setUp(t, nodes);
  await join();
  Object.assign(handshakeMs, { [A]: -1 }, handshakes);
  sockets[0].close(1006);
  await pass(50);
  await pass(30_000, () => client.state === "joined");
  assert.equal(client.state, "joined");
  return (url) => sockets.slice(1).filter((socket) => socket.url === url).map(({ dialedAt }) => dialedAt - sockets[1].dialedAt);
}

test("two dead addresses delay a client by 0.6 s", async (t) => {
  const times = await dialTimes(t, [B, C, D], { [B]: Infinity, [C]: Infinity });
  assert.deepEqual([B, C, D].map(times), [[0], [300], [600]]);
});

test("a client dials few of eight busy nodes, and none twice", async (t) => {
  const nodes = [..."stuvwxyz"].map((name) => `ws://${name}/v1`);
  const times = await dialTimes(t, nodes, Object.fromEntries(nodes.map((url) => [url, 2000])));
  assert.deepEqual(nodes.flatMap(times), [0, 300, 600]);
});

test("an attempt stays in a busy node's queue while the lost node is tried again", async (t) => {
  const times = await dialTimes(t, [B], { [B]: 15_000 });
  assert.deepEqual([times(B), times(A).slice(0, 3)], [[0], [0, 1300, 2300]]);
});

/** A joined client that draws the longest delays. `isBack` tells whether it has returned after `lose`. */
async function unlucky(t, nodes) {
  const world = setUp(t, nodes);
  await world.join();
  Math.random.mock.mockImplementation(() => 0.999);
  world.sockets[0].close(1006);
  return { ...world, isBack: () => world.states.length > 2 && world.client.state === "joined" };
}

const OUTAGES = {
  "refused connections": ({ handshakeMs }) => (handshakeMs[A] = handshakeMs[B] = -1),
  "refused connections beside a silent node": ({ handshakeMs }) => Object.assign(handshakeMs, { [A]: -1, [B]: Infinity }),
  "refusals that name other nodes": ({ answers }) => (answers.join = () => refusal("unavailable", "elsewhere", { afterMs: 5000 })),
  "refusals with a long delay": ({ answers }) => (answers.join = () => refusal("unavailable", "same", { afterMs: 5000 })),
  "refusals without a delay": ({ answers }) => (answers.join = () => refusal("internal", "same")),
};
for (const [name, begin] of Object.entries(OUTAGES))
  for (const seconds of [1, 4, 8, 33, 90])
    test(`a client resumes within 2 s after ${seconds} s of ${name}`, async (t) => {
      const world = await unlucky(t, [B]);
      begin(world);
      await world.pass(seconds * 1000);
      [world.handshakeMs[A], world.answers.join] = [0, (params) => world.joined(params)];
      await world.pass(2000, world.isBack);
      assert.ok(world.isBack());
    });

test("a handshake that a proxy has swallowed is repeated once before the grace period ends", async (t) => {
  const { sockets, handshakeMs, pass, isBack } = await unlucky(t);
  handshakeMs[A] = Infinity;
  await pass(8000);
  handshakeMs[A] = 0;
  await pass(1000, isBack);
  assert.deepEqual([isBack(), sockets.length], [true, 3]);
});

test("a client backs off once its seat is gone", async (t) => {
  const { sockets, answers, pass } = await unlucky(t);
  answers.join = ({ resume }) => refusal(resume ? "not_found" : "limit", "never");
  await pass(30_000);
  assert.equal(sockets.length, 1 + 7);
});

test("a client backs off after the longest grace period", async (t) => {
  const { sockets, handshakeMs, pass } = await unlucky(t);
  handshakeMs[A] = -1;
  await pass(97_000);
  const before = sockets.length;
  await pass(30_000);
  assert.equal(sockets.length - before, 3);
});

for (const [home, node, expected] of JSON.parse(readFileSync(new URL("node-urls.json", import.meta.url), "utf-8")))
  test(`a client of ${home} that is told of ${node} continues at ${expected}`, async (t) => {
    const { client, sockets, pass, join } = setUp(t, [], home);
    await join();
    sockets[0].onclose({ code: 4001, reason: node });
    await pass(200);
    assert.deepEqual([client.state, client.url], ["joined", expected]);
  });

const BUSY = refusal("unavailable", "same", { afterMs: 1000, busy: true });

test("a waiting join stays on the socket of a busy node without limit, and sends no heartbeats", async (t) => {
  const { client, sockets, answers, joined, pass, join } = setUp(t);
  answers.join = () => BUSY;
  await join({ wait: true });
  assert.equal(client.state, "waiting");
  await pass(40_000);
  assert.deepEqual(sockets.map(({ methods }) => methods), [Array(41).fill("join")]);
  answers.join = (params) => joined(params);
  await pass(1100);
  assert.equal(client.state, "joined");
});

test("after the first refusal, a waiting join lets a busy node hold it for a minute", async (t) => {
  const { client, sockets, answers, pass, join } = setUp(t);
  const asked = [];
  answers.join = ({ keepWaiting }) => (asked.push(keepWaiting), keepWaiting ? undefined : BUSY);
  await join({ wait: true });
  await pass(61_000);
  assert.deepEqual([client.state, sockets.length, asked], ["waiting", 1, [undefined, true]]);
});

test("a join without `wait` reports a busy node when its timeout is over", async (t) => {
  const { client, sockets, states, answers, pass } = setUp(t);
  answers.join = () => BUSY;
  const joining = assert.rejects(client.join({ room: "r", token: "token" }), { reason: "unavailable" });
  await Promise.all([joining, pass(15_100)]);
  assert.deepEqual([states, sockets.length, sockets[0].methods.length], [["connecting", "closed"], 1, 15]);
});

// test_lease_keeper.py describes the steps.
for (const [name, steps] of Object.entries(JSON.parse(readFileSync(new URL("leases.json", import.meta.url), "utf-8"))))
  test(name, async (t) => {
    const { client, sockets, answers, joined, pass, join } = setUp(t);
    let [sleptMs, seq, lastId] = [0, 10, 0];
    t.mock.method(performance, "now", () => Date.now() - sleptMs);
    const [seen, told, leases] = [[], [], client.leases];
    for (const method of ["claim", "release", "leave"]) answers[method] = (_, socket) => void seen.push(socket.requests.at(-1));
    for (const type of ["leaseTaken", "leaseEnded"]) client.on(type, ({ epoch, seq, prev, ...params }) => told.push([type, params]));
    const actions = {
      call: (method, params) =>
        void client.call(method, params).then((result) => told.push(["answered", result]), ({ reason }) => told.push(["refused", { reason }])),
      take: (ttlMs) => play([
        ["call", "claim", { name: "wheel", ttlMs }], ["sees", "claim", { name: "wheel", ttlMs: Math.min(ttlMs ?? 6000, 6000) }],
        ["reply", { number: 5 }], ["tells", "answered", { number: 5 }],
      ]),
      sees: (...expected) => {
        const { id, method, params } = seen.shift() ?? {};
        assert.deepEqual([method, params], expected);
        if (method === "claim" || steps.some(([kind, called]) => kind === "call" && called === method)) lastId = id;
      },
      reply: (result) => sockets.at(-1).receive({ id: lastId, result }),
      refuse: (reason, retry) => sockets.at(-1).receive({ id: lastId, ...refusal(reason, retry) }),
      event: (method, params) => sockets.at(-1).receive({ method, params: { epoch: 1, prev: seq, seq: ++seq, ...params } }),
      resume: async (changes) => {
        answers.join = (params) => joined(params, changes);
        sockets.at(-1).close(1006);
        for (let count = 0; count < 20; count++) (await turn(), t.mock.timers.tick(0));
      },
      tells: (...expected) => assert.deepEqual(told.shift(), expected),
      shows: (number) => {
        if (steps[0][0] === "take") assert.equal(leases.holds("wheel", 5), number === 5);
        assert.equal(client.leases.get("wheel")?.number ?? null, number);
      },
      pass,
      sleep: (ms) => ((sleptMs += ms), t.mock.timers.setTime(Date.now() + ms)),
    };
    const play = async (steps) => {
      for (const [kind, ...args] of steps) (await actions[kind](...args), await turn());
    };
    await join();
    await play(steps);
    assert.deepEqual([seen, told], [[], []]);
  });

test("a message that a closed chat lacks after a resume is repeated once more when the chat opens", async (t) => {
  const { client, sockets, answers, joined, pass, join } = setUp(t);
  answers.sendMessage = ({ id }) => ({ result: { id, at: 7 } });
  await join();
  await client.say("hello");
  const { you, room } = joined({}).result;
  answers.join = (params) => joined(params, { you: { ...you, lastMessage: "" }, room: { ...room, chat: "moderators" } });
  sockets[0].close(1006);
  await pass(1000);
  const counts = ["moderators", undefined, undefined].map((chat, index) => {
    sockets[1].receive({ method: "roomUpdated", params: { epoch: 1, prev: 10 + index, seq: 11 + index, attributes: {}, chat } });
    return sockets[1].requests.filter(({ params }) => params.repeats).length;
  });
  assert.deepEqual(counts, [1, 2, 2]);
  await pass(50); // a late reply would clear a timer of the next test
});

test("a call of the application keeps its unique id when it is repeated", async (t) => {
  const { client, sockets, answers, pass, join } = setUp(t);
  await join();
  const replies = [refusal("unavailable", "same", { afterMs: 100 }), { result: { payment: 1 } }, { result: { payment: 2 } }];
  answers["app.pay"] = () => replies.shift();
  for (const payment of [1, 2]) assert.deepEqual((await Promise.all([client.call("app.pay"), pass(1000)]))[0], { payment });
  const [first, repeated, next] = sockets[0].requests.filter(({ method }) => method === "app.pay").map(({ id }) => id);
  assert.ok(first.length >= 16 && first === repeated && first !== next);
});

test("a join above 4 KiB follows an `auth`, also in a resume", async (t) => {
  const { client, sockets, pass, join } = setUp(t);
  await join({ attributes: { notes: "x".repeat(5000) } });
  sockets[0].close(1006);
  await pass(1000);
  assert.deepEqual([client.state, sockets.map(({ methods }) => methods)], ["joined", [["auth", "join"], ["auth", "join"]]]);
});

test("messages of a locked room are not repeated in an unlocked one with a stranger", async (t) => {
  const { client, sockets, answers, joined, pass, join } = setUp(t);
  const { you, room } = joined({}).result;
  answers.join = (params) => joined(params, { room: { ...room, locked: true } });
  answers.sendMessage = ({ id, data }) => (data === "acknowledged" ? { result: { id, at: 7 } } : null);
  await join();
  const [id, withheld] = [await client.say("acknowledged"), []];
  client.on("messagesWithheld", ({ ids }) => withheld.push(...ids));
  const unanswered = assert.rejects(client.say("unanswered"), { reason: "conflict" });
  answers.join = (params) => joined(params, { missed: "snapshot", you: { ...you, lastMessage: "" }, peers: [{ peer: "p", identity: "eve" }] });
  sockets[0].close(1006);
  await pass(1000);
  assert.deepEqual([withheld, sockets[1].methods], [[id], ["join"]]);
  await unanswered;
});
