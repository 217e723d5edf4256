/** Every promise of the TypeScript client ends, whatever is asked in which order, and a client that has left keeps nothing running. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Palaver } from "../../../clients/js/dist/index.js";

// A page is a target of events, and Node is none.
const page = new EventTarget();
for (const name of ["addEventListener", "removeEventListener", "dispatchEvent"]) globalThis[name] = page[name].bind(page);

const JOINED = {
  session: { id: "s", ticket: "t", pingMs: 60_000, graceMs: 10_000 },
  you: { peer: "alice", identity: "a", role: "participant", grants: {} },
  room: { id: "r", epoch: 1, locked: false, attributes: {}, version: 1 },
  peers: [{ peer: "bob", identity: "b", role: "participant" }], producers: [], iceServers: [], seq: 10,
};
const answers = {
  join: ({ resume }) => ({ result: { ...JOINED, resumed: Boolean(resume), missed: resume && [] } }),
  refreshToken: ({ token }) => (token === "forged" ? { error: { code: -32001, message: "forged", data: { retry: "never" } } } : { result: {} }),
  busy: () => ({ error: { code: -32010, message: "busy", data: { reason: "unavailable", retry: "same", afterMs: 9000 } } }),
};

/** A class of sockets to a node that answers at once, and with what it was asked where it knows nothing better. */
function sockets({ open = true } = {}) {
  return class Socket {
    static made = [];
    static hasVideo = open;
    readyState = 0;
    asked = [];
    tokens = [];

    constructor(url) {
      if (!url.startsWith("ws")) throw new DOMException("not a URL", "SyntaxError");
      this.url = url;
      Socket.made.push(this);
      setImmediate(() => Socket.hasVideo && this.readyState === 0 && ((this.readyState = 1), this.onopen?.({})));
    }

    send(text) {
      const { id, method, params } = JSON.parse(text);
      this.asked.push(method);
      if (params.token) this.tokens.push(`${method} ${params.token}`);
      const answer = (answers[method] ?? ((result) => ({ result })))(params);
      setImmediate(() => this.onmessage?.({ data: JSON.stringify({ jsonrpc: "2.0", id, ...answer }) }));
    }

    close(code = 1005) {
      if (this.readyState === 3) return;
      this.readyState = 3;
      setImmediate(() => this.onclose?.({ code, reason: "" }));
    }
  };
}

const turn = () => new Promise((resolve) => setImmediate(resolve));
const timers = () => process.getActiveResourcesInfo().filter((one) => one === "Timeout").length;

async function joined(WebSocket = sockets()) {
  const client = new Palaver("ws://node/v1", { WebSocket });
  await client.join({ room: "r", token: "token" });
  return [client, WebSocket];
}

test("a client request made during a room join is answered after the join", async () => {
  const client = new Palaver("ws://node/v1", { WebSocket: sockets() });
  const joining = client.join({ room: "r", token: "token" });
  assert.deepEqual(await client.call("echo", { x: 1 }, { timeoutMs: 1000 }), { x: 1 });
  await joining;
  await client.leave();
});

const tokenWith = (claims) => `e30.${btoa(JSON.stringify(claims))}.signature`;
const tokenForRoom = tokenWith({ video: { room: "of token" } });
for (const [address, room, token, expected] of [
  ["ws://node/v1", "a&b é/!'()*~", "token", "ws://node/v1?room=a%26b%20%C3%A9%2F!%27()*~"],
  ["ws://node/v1", "observed", tokenWith({ role: "observer" }), "ws://node/v1?room=observed&spread=1"],
  ["ws://node/v1", "watched", tokenWith({ video: { canPublish: false } }), "ws://node/v1?room=watched&spread=1"],
  ["ws://node/v1?tenant=1", "r", tokenForRoom, "ws://node/v1?tenant=1&room=r"],
  ["ws://node/v1", undefined, tokenForRoom, "ws://node/v1?room=of%20token"],
  ["ws://node/v1?room=", "r", "token", "ws://node/v1?room="],
])
  test(`the client adds the room to the WebSocket URL as a routing hint: ${expected}`, async () => {
    const WebSocket = sockets();
    const client = new Palaver(address, { WebSocket });
    await (room ? client.join({ room, token }) : client.authenticate(token));
    assert.deepEqual([WebSocket.made[0].url, client.url], [expected, address]);
    await client.leave();
  });

test("the client asks a load balancer for any node until a refused resume succeeds", async (context) => {
  const [client, WebSocket] = await joined();
  const refusal = { error: { code: -32031, message: "no", data: { reason: "unavailable", retry: "elsewhere" } } };
  context.mock.method(answers, "join", () => refusal, { times: 1 });
  for (const sockets of [3, 4]) {
    WebSocket.made.at(-1).close(1006);
    while (WebSocket.made.length < sockets || client.state !== "joined") await turn();
  }
  assert.deepEqual(WebSocket.made.map(({ url }) => url.endsWith("&spread=1")), [false, false, true, false]);
  await client.leave();
});

test("the client converts an https node URL to wss", async () => {
  const client = new Palaver("HTTPS://node/v1", { WebSocket: sockets() });
  await client.join({ room: "r", token: "token" });
  assert.equal(client.url, "wss://node/v1");
  await client.leave();
});

test("the TypeScript client gives each participant an id property, as the Python client does", async () => {
  const [client, { made }] = await joined();
  const carol = { epoch: 1, seq: 11, prev: 10, peer: "carol", identity: "c", role: "participant" };
  made[0].onmessage({ data: JSON.stringify({ jsonrpc: "2.0", method: "peerJoined", params: carol }) });
  assert.equal(client.you.id, "alice");
  assert.deepEqual([...client.peers].map(([key, { id, peer }]) => [key, id, peer]), [["bob", "bob", "bob"], ["carol", "carol", "carol"]]);
  await client.leave();
});

test("the client sends lone UTF-16 surrogates as replacement characters", async () => {
  const [client] = await joined();
  const texts = ["see you \ud83d", "\ude00!", "\ud83d\ud83d\ude00", "\\ud83d \n\u0007"];
  const whole = ["see you \ufffd", "\ufffd!", "\ufffd\ud83d\ude00", "\\ud83d \n\u0007"];
  assert.deepEqual(await client.call("echo", { texts, [texts[0]]: 1 }), { texts: whole, [whole[0]]: 1 });
  await client.leave();
});

test("the client rejects unserializable message data at once and keeps its session", async () => {
  const [client, { made }] = await joined();
  const circle = {};
  circle.circle = circle;
  await assert.rejects(client.say(circle), TypeError);
  const back = new Promise((resolve) => client.on("state", ({ state, resumed }) => state === "joined" && resolve(resumed)));
  made[0].close(4000);
  await assert.rejects(client.say(10n), TypeError);
  assert.equal(await back, true);
  assert.equal(made.length, 2);
  await client.leave();
});

test("leaving a room rejects the client's pending joins and requests at once", async () => {
  const left = { name: "ConnectionLost", reason: "closed" };
  const silent = new Palaver("ws://node/v1", { WebSocket: sockets({ open: false }) });
  const tokenless = new Palaver("ws://node/v1", { WebSocket: sockets() });
  const [busy] = await joined();
  const waiting = [
    silent.join({ room: "r", token: "token" }),
    tokenless.join({ room: "r", token: () => new Promise(() => {}) }),
    busy.call("busy", {}),
    busy.ask("bob", "anything"),
  ].map((one) => assert.rejects(one, left));
  await turn();
  await turn();
  await turn();
  await Promise.all([silent.leave(), tokenless.leave(), busy.leave()]);
  await Promise.all(waiting);
  assert.equal(timers(), 0);
});

test("leaving a room while the client reconnects leaves no timer running", async (t) => {
  t.mock.method(Math, "random", () => 1);
  const [client, Socket] = await joined();
  Socket.hasVideo = false;
  const away = new Promise((resolve) => client.on("state", ({ state }) => state === "reconnecting" && resolve()));
  Socket.made[0].close(4000);
  await away;
  await client.leave();
  assert.equal(timers(), 0);
});

test("joining with an invalid node URL fails with a PalaverError", async () => {
  const client = new Palaver("call.example", { WebSocket: sockets() });
  await assert.rejects(client.join({ room: "r", token: "token" }), { name: "PalaverError", reason: "invalid_params" });
  assert.equal(client.state, "closed");
});

test("an authenticated client sends requests without a room, and later joins over the same socket", async () => {
  const WebSocket = sockets();
  const client = new Palaver("ws://node/v1", { WebSocket });
  const shown = client.authenticate("token");
  assert.deepEqual(await client.call("echo", { x: 1 }), { x: 1 });
  assert.deepEqual(await shown, { token: "token" });
  assert.equal(client.state, "open");
  assert.deepEqual(await client.call("echo", { x: 2 }), { x: 2 });
  await client.join({ room: "r", token: "token" });
  assert.deepEqual(WebSocket.made.map(({ asked }) => asked), [["auth", "echo", "echo", "join"]]);
  await client.leave();

  const lost = new Palaver("ws://node/v1", { WebSocket });
  await lost.authenticate("token");
  const ended = new Promise((resolve) => lost.on("state", resolve));
  WebSocket.made[1].close(4001);
  assert.equal((await ended).state, "closed");
  await assert.rejects(lost.call("echo", {}), { reason: "wrong_state", message: /^echo: the session has ended: .*4001/ });
});

test("the client refreshes a token before expiry if the node does not renew it", async () => {
  const WebSocket = sockets();
  const client = new Palaver("ws://node/v1", { WebSocket });
  const tokens = ["the.first.token", "the.second.token"];
  await client.join({ room: "r", token: () => tokens.shift() });
  const [socket] = WebSocket.made;
  for (const [seq, token] of [[11, "pushed"], [12]]) {
    const params = { epoch: 1, seq, prev: seq - 1, expiresAt: 0, token };
    socket.onmessage({ data: JSON.stringify({ jsonrpc: "2.0", method: "youToken", params }) });
  }
  await turn();
  assert.deepEqual([socket.asked, tokens], [["join", "refreshToken"], []]);
  await client.leave();
});

test("a new token is used while the client joins, has joined or reconnects, unless the node refuses it", async (t) => {
  t.mock.method(console, "warn", () => {});
  const WebSocket = sockets();
  const { made } = WebSocket;
  const client = new Palaver("ws://node/v1", { WebSocket });
  const reconnect = (meanwhile = () => {}) => new Promise((resolve) => {
    made.at(-1).close(1006);
    const stop = client.on("state", ({ state }) => (state === "joined" ? resolve(stop()) : meanwhile()));
  });
  const joining = client.join({ room: "r", token: "first" });
  while (!made[0]?.tokens.length) await turn();
  client.setToken("joining");
  await joining;
  for (const token of ["joining", "joined", "forged"]) {
    await client.call("echo");
    client.setToken(token);
    await client.call("echo");
  }
  await turn();
  await reconnect();
  await reconnect(() => client.setToken("reconnecting"));
  assert.deepEqual(made.map(({ tokens }) => tokens), [
    ["join first", "refreshToken joining", "refreshToken joined", "refreshToken forged"], ["join joined"], ["join reconnecting"],
  ]);
  await client.leave();
});

test("the client reconnects within five seconds when its node stops answering", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval", "setTimeout", "Date"] });
  t.mock.method(performance, "now", () => Date.now());
  t.mock.method(Math, "random", () => 0);
  const [client, { made }] = await joined();
  made[0].send = () => {}; // its machine takes what is sent, and nobody reads it
  const left = [];
  client.on("state", ({ state }) => left.push(state));
  for (let ms = 0; ms < 5000 && left.length < 2; ms += 100) {
    t.mock.timers.tick(100);
    await turn();
  }
  assert.deepEqual([made.length, left], [2, ["reconnecting", "joined"]]);
  t.mock.timers.reset();
  await client.leave();
});

test("the client leaves its room when the page closes, but not when it enters the back/forward cache", async () => {
  const [client, { made }] = await joined();
  globalThis.dispatchEvent(Object.assign(new Event("pagehide"), { persisted: true }));
  assert.equal(client.state, "joined");
  globalThis.dispatchEvent(new Event("pagehide"));
  assert.deepEqual([client.state, made[0].asked.at(-1)], ["closed", "leave"]);
});

test("the client sends a heartbeat at once when the browser comes online", async () => {
  const [client, { made }] = await joined();
  const before = made[0].asked.length;
  globalThis.dispatchEvent(new Event("online"));
  assert.deepEqual(made[0].asked.slice(before), ["heartbeat"]);
  await client.leave();
});
