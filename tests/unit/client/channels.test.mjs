/** Seeded properties of data channels: the streams alone, and two sides on model connections whose events happen in any order. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ChannelHub } from "../../../clients/js/dist/cjs/palaver-channel-hub.js";
import { StreamReceiver, StreamSender } from "../../../clients/js/dist/cjs/palaver-channel-stream.js";
import { Channel } from "../../../clients/js/dist/cjs/palaver-channel.js";

const SEEDS = Array.from({ length: Number(process.env.SEEDS ?? 40) }, (_, index) => index + 1);
const [PIECE, WINDOW] = [16_384, 1 << 20];
const settle = () => new Promise(setImmediate);
const randomOf = (seed) => (below) => Math.floor((below * (seed = (seed * 48271) % 2147483647)) / 2147483647);
const NOISE = Uint8Array.from({ length: 2 * WINDOW }, (_, index) => (index * 31 + (index >> 8)) % 251);
const outgoing = (bytes, isText = false) => ({ size: bytes.length, isText, read: (start, end) => bytes.subarray(start, end) });
const frameOf = (kind, integers, size = 0) => {
  const frame = Buffer.alloc(1 + 4 * integers.length + size, kind);
  integers.forEach((integer, index) => frame.writeUInt32BE(integer, 1 + 4 * index));
  return new Uint8Array(frame);
};
const framesOf = (sender) => Iterator.from({ next: (value = sender.nextFrame()) => ({ value, done: !value }) }).toArray();

test("frames have the documented bytes", () => {
  const [reliable, lossy] = [new StreamSender(true), new StreamSender(false)];
  for (const sender of [reliable, lossy]) {
    sender.put(outgoing(NOISE.subarray(0, PIECE + 1)));
    sender.put(outgoing(Buffer.from("é"), true));
  }
  const heads = (sender, size) => framesOf(sender).map((frame) => `${Buffer.from(frame.subarray(0, size)).toString("hex")} ${frame.length - size}`);
  assert.deepEqual(heads(reliable, 5), ["0000000000 16384", "0100000001 1", "0200000002 2"]);
  assert.deepEqual(heads(lossy, 13), ["04000000000000000000000002 16384", "04000000000000000100000002 1", "05000000010000000000000001 2"]);
});

test("a sender stops at 1 MiB or 1,024 pieces, and only an acknowledgement of sent pieces opens its window", () => {
  for (const [size, pieces] of [[PIECE, 64], [0, 1024]]) {
    const sender = new StreamSender(true);
    for (let count = 0; count < 2000; count++) sender.put(outgoing(NOISE.subarray(0, size)));
    assert.equal(framesOf(sender).length, pieces);
    for (const wrong of [frameOf(3, [pieces + 1]), frameOf(3, [2 ** 32 - 1]), frameOf(3, [])]) sender.acknowledge(wrong);
    assert.equal(framesOf(sender).length, 0);
    sender.acknowledge(frameOf(3, [10]));
    assert.equal(framesOf(sender).length, 10);
  }
});

test("a receiver joins pieces of any size once, however often they are repeated", () => {
  for (const seed of SEEDS) {
    const [random, receiver, frames] = [randomOf(seed), new StreamReceiver(Infinity), []];
    let size = 0;
    for (let number = 0; number <= 30; number++) {
      const length = [0, 1, random(PIECE), PIECE][random(4)];
      frames.push(frameOf(number < 30 ? 0 : 1, [number], length));
      frames.at(-1).set(NOISE.subarray(size, (size += length)), 5);
    }
    const repeated = frames.flatMap((_, index) => frames.slice(Math.max(0, index - random(4)), index + 1));
    assert.deepEqual([...repeated, ...frames].map((frame) => receiver.receive(frame)).filter(Boolean), [NOISE.slice(0, size)]);
  }
});

test("unreliable pieces arrive in any order, and only 16 incomplete messages are kept", () => {
  const [sender, receiver] = [new StreamSender(false), new StreamReceiver(Infinity)];
  for (let start = 0; start < 20; start++) sender.put(outgoing(NOISE.subarray(start, start + PIECE + 9)));
  const frames = framesOf(sender);
  const [first, last] = [0, 1].map((parity) => frames.filter((_, index) => index % 2 === parity));
  const received = [...last, ...first.reverse()].map((frame) => receiver.receive(frame)).filter(Boolean);
  assert.deepEqual(received, Array.from({ length: 16 }, (_, index) => NOISE.slice(19 - index, 19 - index + PIECE + 9)));
});

test("a random frame is ignored, refused with a reason, or part of a message within the limit", () => {
  const outcomes = new Set();
  for (const seed of SEEDS) {
    const [random, receiver] = [randomOf(seed), new StreamReceiver(2 * PIECE)];
    for (let count = 0; count < 200; count++) {
      const integers = Array.from({ length: random(4) }, () => [random(3), random(3), random(2 ** 32)][random(3)]);
      try {
        const message = receiver.receive(frameOf(random(8), integers, [0, 3, PIECE - 8, PIECE + 1][random(4)]).subarray(0, random(9) ? Infinity : 0));
        assert.ok((message?.length ?? 0) <= 2 * PIECE);
        outcomes.add(typeof message);
      } catch (error) {
        outcomes.add(error.reason ?? error);
      }
    }
  }
  assert.deepEqual([...outcomes].sort(), ["object", "protocol_error", "string", "too_large", "undefined"]);
});

/** End of a data channel. Each end has a queue of what the other end will see, and the test decides which queue moves. */
class DataChannel extends EventTarget {
  bufferedAmount = 0;
  queue = [];

  constructor(pc, label, protocol) {
    super();
    Object.assign(this, { pc, label, protocol, readyState: "open" });
    pc.channels.push(this);
  }

  send(frame) {
    this.queue.push(() => this.other.readyState === "open" && this.other.onmessage?.({ data: frame.slice().buffer }));
  }

  /** Reset the outgoing stream, which makes the other end do the same (RFC 8831 § 6.7). */
  close() {
    if (this.readyState !== "open") return;
    this.readyState = "closing";
    this.queue.push(() => (this.other.close(), this.other.become("closed")));
  }

  become(state) {
    this.readyState = state;
    this.onclose?.();
    this.dispatchEvent(new Event("close"));
  }
}

/** One participant with a hub, a channel "chat" on which it greets each peer, and a model of what the call does for the hub. */
class Side {
  sent = [];
  received = [];
  /** Messages for which `flush` has resolved. */
  confirmed = [];
  events = [];
  reportedBytes = 0;

  constructor(id, to) {
    this.remote = { address: { to }, identity: to, isSettled: true, publish: () => setImmediate(this.update) };
    this.client = { state: "joined", you: { identity: id, grants: {} }, peers: new Map([[to, { grants: {} }]]) };
    this.hub = new ChannelHub({ client: this.client, problem() {} }, new Map([[to, this.remote]]));
  }

  update = () => this.hub.update(this.remote);

  async open(options) {
    const chat = (this.chat = new Channel("chat", new Map(), async (channel) => this.hub.add(channel), options));
    chat.on("open", () => (this.events.push("open"), this.send(0)));
    chat.on("close", ({ reason, unsentBytes }) => (this.events.push(reason), (this.reportedBytes += unsentBytes)));
    chat.on("message", ({ data }) => {
      const { number, length } = { number: Buffer.from(data.buffer).readUInt32BE(), length: data.length };
      this.received.push(Buffer.compare(data.subarray(4), NOISE.subarray(number, number + length - 4)) === 0 ? `${number} ${length}` : "corrupt");
    });
    await settle();
  }

  send(size) {
    if (this.chat.peers.length === 0) return;
    const [number, bytes] = [this.sent.length, Buffer.alloc(4 + size)];
    bytes.writeUInt32BE(number);
    bytes.set(NOISE.subarray(number, number + size), 4);
    this.sent.push(`${number} ${bytes.length}`);
    this.chat.send(bytes).catch(() => {}); // the channel has closed
    this.chat.flush().then(() => this.confirmed.push(this.sent[number]), () => {});
  }
}

/** Two sides and the connection between them. */
class Network {
  sides = [new Side("anna", "ben"), new Side("ben", "anna")];
  pcs = [];

  constructor(timers, random) {
    Object.assign(this, { timers, random });
    this.replace();
  }

  /** Lose everything in flight, and give both sides a new connection. With `isNoticed`, the old data channels close first. */
  replace(isNoticed = false) {
    for (const pc of this.pcs) pc.sctp.state = "closed";
    for (const channel of isNoticed ? this.pcs[0].channels : []) channel.become("closed");
    if (isNoticed) this.timers.tick(this.random(1000));
    const pcs = (this.pcs = this.sides.map(() => ({ channels: [], sctp: { state: "connected", transport: { state: "connected" } } })));
    this.sides.forEach((side, index) => {
      const other = this.sides[1 - index];
      pcs[index].createDataChannel = (label, { protocol }) => {
        const own = new DataChannel(pcs[index], label, protocol);
        own.queue.push(() => {
          own.other = Object.assign(new DataChannel(pcs[1 - index], label, protocol), { other: own });
          other.remote.connection.dataChannels.add(own.other);
          other.update();
        });
        return own;
      };
      side.remote.connection = { pc: pcs[index], dataChannels: new Set() };
    });
    for (const side of this.sides) side.update();
  }

  /** Deliver at most `count` events, and return whether any are left. */
  async deliver(count) {
    const busy = () => this.pcs.flatMap(({ channels }) => channels).filter(({ queue }) => queue.length > 0);
    for (let channels; count-- > 0 && (channels = busy()).length > 0; await null) channels[this.random(channels.length)].queue.shift()();
    await settle();
    return busy().length > 0;
  }

  /** Run until nothing has happened for longer than any pause between data channels. */
  async drain() {
    for (let round = 0; round < 8; round++) {
      assert.equal(await this.deliver(100_000), false, "the sides come to rest");
      this.timers.tick(round < 6 ? 1000 : 8000);
      await settle();
    }
    assert.equal(await this.deliver(0), false, "the sides come to rest");
  }
}

/** Run random sends, deliveries and `disturbances` for each seed. Check what must always hold, and then call `check` for each side. */
async function explore({ mock }, disturbances, check) {
  mock.timers.enable({ apis: ["setTimeout"] });
  for (const seed of SEEDS) {
    const random = randomOf(seed);
    const network = new Network(mock.timers, random);
    const { sides } = network;
    for (const side of sides) await side.open();
    const steps = [
      (side) => side.send([0, random(100), PIECE - 4, random(5 * PIECE), random(4) ? 0 : WINDOW + random(PIECE)][random(5)]),
      (side) => Array.from({ length: random(20) ? 2 : 1100 }, () => side.send(1)),
      () => network.deliver(random(6)),
      () => network.deliver(random(200)),
      () => mock.timers.tick(random(300)),
    ];
    for (let count = 0; count < 80; count++) {
      const choices = random(6) ? steps : disturbances;
      await choices[random(choices.length)](sides[random(2)], network);
    }
    await network.drain();
    for (const side of sides) (await side.chat.flush().catch(() => {}), side.send(0));
    await network.drain();
    try {
      sides.forEach((side, index) => {
        const { sent, confirmed, events, reportedBytes, chat } = side;
        const arrived = new Set(sides[1 - index].received);
        assert.deepEqual(sides[1 - index].received, sent.filter((message) => arrived.has(message)), "intact, in order and once");
        assert.ok(confirmed.every((message) => arrived.has(message)), "flush resolves only for what has arrived");
        assert.equal(confirmed.at(-1), sent.at(-1), "the last pair works");
        const lost = sent.filter((message) => !arrived.has(message));
        assert.ok(lost.length <= reportedBytes, "no loss is silent");
        assert.ok(events.every((event, place) => (event === "open") === (place % 2 === 0)), "open and close alternate");
        assert.equal(chat.peers.length, 1);
        check?.(side, lost);
      });
    } catch (error) {
      throw new Error(`seed ${seed}`, { cause: error });
    }
    for (const { hub } of sides) hub.close();
  }
}

const replace = (_, network) => network.replace(network.random(2) === 1);

test("replaced connections lose and repeat nothing, and cause no event", (context) =>
  explore(context, [replace], ({ events }, lost) => assert.deepEqual([events, lost], [["open"], []])));

test("a peer's new session is not taken for a reload when that peer later opens the channel anew", (context) =>
  explore(context, [replace, (side) => (side.chat.close(), side.open()), async (side, network) => {
    await network.drain();
    side.client.peers.set((side.remote.address.to += "+"), { grants: {} });
    side.update();
  }]));

test("sides that close and open a channel at any time end up open, and are told of each loss", (context) =>
  explore(context, [replace, (side) => (side.chat.close(), side.open())], ({ events }) => assert.ok(events.length < 80, "no ping-pong")));

/** Return a network whose sides are open and have exchanged their greetings. */
async function openNetwork({ mock }, options) {
  mock.timers.enable({ apis: ["setTimeout"] });
  const network = new Network(mock.timers, randomOf(1));
  for (const side of network.sides) await side.open(options);
  await network.drain();
  return network;
}

test("a pair ends 30 s after its connection, and reports what the peer has not acknowledged", async (context) => {
  const { sides: [anna], timers } = await openNetwork(context);
  anna.remote.connection = undefined;
  anna.update();
  const outcomes = Promise.allSettled([anna.chat.send(NOISE, { to: ["ben"] }), anna.chat.flush()]);
  timers.tick(29_999);
  assert.deepEqual(anna.events, ["open"]);
  timers.tick(1);
  assert.deepEqual([anna.events, anna.reportedBytes], [["open", "unreachable"], NOISE.length]);
  assert.deepEqual((await outcomes).map(({ reason }) => reason.reason), ["unreachable", "unreachable"]);
  await assert.rejects(anna.chat.send("", { to: ["ben"] }), { reason: "not_open", message: /no connection to the peer for 30 s/ });
});

test("a loss does not fail a message to everybody, but the next flush", async (context) => {
  const { sides: [anna] } = await openNetwork(context);
  const sent = anna.chat.send(NOISE);
  anna.hub.remove(anna.remote, "left");
  await sent;
  await assert.rejects(anna.chat.flush(), { reason: "left", peer: "ben" });
  await anna.chat.flush();
});

test("a peer with a new session keeps its id in the channel, and gets one copy under either id", async (context) => {
  const network = await openNetwork(context);
  const [anna, ben] = network.sides;
  const senders = [];
  anna.chat.on("message", ({ peer, identity }) => senders.push([peer, identity]));
  anna.remote.address.to = "ben again";
  anna.update();
  for (const to of [["ben"], ["ben again"], ["ben", "ben again"]]) await anna.chat.send(new Uint8Array(4), { to });
  ben.send(0);
  await network.drain();
  assert.deepEqual([anna.events, anna.chat.peers, senders, ben.received.length], [["open"], ["ben"], [["ben", "ben"]], 4]);
});

test("a peer that ignores the loss of its grant is refused, and none of its data reach the program", async (context) => {
  const network = await openNetwork(context);
  const [anna, ben] = network.sides;
  const errors = [];
  ben.chat.on("close", ({ message }) => errors.push(message));
  anna.client.peers.get("ben").grants = { canPublishData: false };
  anna.update();
  ben.send(10);
  await network.drain();
  assert.deepEqual([anna.received.length, anna.events, ben.events], [1, ["open", "forbidden"], ["open", "refused"]]);
  assert.match(errors[0], /ben lacks the grant canPublishData/);
});

test("data channels for other names are kept up to their limits, with what arrives within the window", async (context) => {
  const network = await openNetwork(context);
  const open = (label, frames) => {
    const channel = network.pcs[1].createDataChannel(label, { protocol: "palaver/1 0123456789abcdef" });
    channel.onmessage = ({ data }) => (channel.refusal ??= Buffer.from(data).toString());
    for (let number = 0; number < frames; number++) channel.send(frameOf(1, [number], PIECE));
    return channel;
  };
  const [flooded] = [open("flooded", 65), open("early", 64)];
  const foreign = network.pcs[1].createDataChannel("foreign", { protocol: "" });
  await network.drain();
  const many = Array.from({ length: 256 }, (_, index) => open(`name ${index}`, 0));
  await network.drain();
  assert.match(flooded.refusal, /^\x06more than 1048576 bytes/);
  assert.deepEqual(many.flatMap(({ refusal }) => refusal ?? []), Array(2).fill("\x06a peer can have at most 256 channels"));
  assert.deepEqual([foreign.readyState, foreign.other.onmessage], ["open", undefined]);
  let count = 0;
  new Channel("early", new Map(), async (channel) => network.sides[0].hub.add(channel)).on("message", () => count++);
  await settle();
  assert.equal(count, 64);
});
