/** The TypeScript client at nodes that are slow, busy or silent, on a simulated clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Palaver } from "../../../clients/js/dist/index.js";

const [A, B, C, D] = ["a", "b", "c", "d"].map((name) => `ws://${name}/v1`);
const refusal = (reason, retry, more) => ({ error: { code: -32032, message: reason, data: { reason, retry, ...more } } });
const turn = () => new Promise((resolve) => setImmediate(resolve));

/** A client of node A, and the nodes that it can reach. Tests replace entries of `answers` and `handshakeMs`. */
function setUp(t, nodes = []) {
  t.mock.timers.enable({ apis: ["setTimeout", "Date"] });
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

  const client = new Palaver(A, { WebSocket });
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
