/**
 * Many people in calls, each with Palaver's browser client, for `make bench-overload`. `benches/overload_crowd.py` starts this program.
 *
 *     node crowd.mjs '{"client": FOLDER, "callers": PROGRAM, "keyId": …, "secret": …, "media": …, "name": …}'
 *
 * Each line of the input is a command, `[name, arguments]` in JSON, and gets one line as its reply. Times are seconds of the monotonic
 * clock, which the parent process reads too.
 */

import { createHmac } from "node:crypto";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Callers, Connection, newTrack, SendingConnection, SilentConnection } from "./peer_connection.mjs";
import { Socket } from "./socket.mjs";

const CALL_SIZE = 4;
/** Time after which the people of a call give up unless everybody has all tracks, in seconds. */
const PATIENCE_SECONDS = 30;
/** Time for which the people of a short call stay after its setup, in ms. */
const STAY_MS = 1000;
/** Intervals at which new calls and running calls are checked, in ms. */
const SETUP_CHECK_MS = 25;
const PRESENCE_CHECK_MS = 100;
/** Connection class and published sources for each kind of media. */
const MEDIA = {
  none: { sources: {} },
  silent: { connection: SilentConnection, sources: { microphone: "audio", camera: "video" } },
  audio: { connection: SendingConnection, sources: { microphone: "audio" } },
  video: { connection: SendingConnection, sources: { microphone: "audio", camera: "video" } },
};

const options = JSON.parse(process.argv[2]);
const { Palaver } = await import(`${options.client}/palaver.js`);
const { MediaNodeCall } = await import(`${options.client}/palaver-media-node.js`);
const { connection, sources } = MEDIA[options.media];
const trackCount = Object.keys(sources).length;
globalThis.RTCPeerConnection = connection;
if (connection) Connection.callers = new Callers(options.callers);

const now = () => Number(process.hrtime.bigint()) / 1e9;
const randomItem = (items) => items[Math.floor(Math.random() * items.length)];
/** Number of times that each thing has happened since the last `takeEvents`, by its description. */
let events = {};
const record = (description) => void (events[description] = (events[description] ?? 0) + 1);

function tokenFor(identity, room) {
  const encode = (part) => Buffer.from(JSON.stringify(part)).toString("base64url");
  const claims = { iss: options.keyId, sub: identity, exp: Math.floor(Date.now() / 1000) + 3600, video: { room, roomJoin: true } };
  const signed = `${encode({ alg: "HS256", typ: "JWT" })}.${encode(claims)}`;
  return `${signed}.${createHmac("sha256", options.secret).update(signed).digest("base64url")}`;
}

/** Participant who joins as the meeting page does, and publishes and receives all tracks. */
class Person {
  static #count = 0;

  /** Sockets that may still be open. */
  sockets = [];
  /** Peer id of the current session. */
  peer = null;
  call = null;
  hasLostSeat = false;
  /** State at the last `mark`: the open socket, the peer connections, and whether the socket's node is the one that fails. */
  marked = { socket: null, connections: [], isHit: false };
  /** Start of the current absence or null, end of the last absence, and length of the longest one. */
  awaySince = null;
  backAt = 0;
  longestAbsence = 0;
  #producers = new Set();
  #hasLeft = false;

  constructor(url, meeting) {
    const number = ++Person.#count;
    // A node limits the handshakes of each address.
    this.address = `127.${1 + Math.floor(number / 62_500)}.${Math.floor(number / 250) % 250}.${1 + (number % 250)}`;
    this.client = new Palaver(url, { WebSocket: Person.#socketClassOf(this) });
    this.client.on("state", (change) => this.#onState(change));
    this.client.on("peerLeft", ({ peer }) => meeting.onPeerLeft(peer));
    const joining = this.client.join({ room: meeting.room, token: tokenFor(`${options.name}-${number}`, meeting.room), wait: true });
    joining.then(() => connection && !this.#hasLeft && this.#startMedia(), () => {}); // `#onState` records the failure
  }

  static #socketClassOf(person) {
    return function (url, protocols) {
      const socket = new Socket(url, protocols, person.address);
      person.sockets = [...person.sockets.filter(({ readyState }) => readyState <= 1), socket];
      record("sockets");
      return socket;
    };
  }

  /** Whether the person is in the room with all others, and receives all their tracks. */
  get isPresent() {
    const { client, call, marked } = this;
    if (client.state !== "joined" || client.peers.size < CALL_SIZE - 1 || (marked.isHit && marked.socket?.readyState === 1)) return false;
    if (!connection) return true;
    const works = ({ connectionState, cutAt }) => connectionState === "connected" && cutAt === null;
    return this.#producers.size >= trackCount * (CALL_SIZE - 1) && call.connections.every(works);
  }

  checkPresence(time) {
    if (this.awaySince !== null) {
      this.longestAbsence = Math.max(this.longestAbsence, time - this.awaySince);
      this.backAt = time;
    }
    this.awaySince = this.isPresent ? null : this.awaySince ?? time;
  }

  async leave() {
    this.#hasLeft = true;
    await this.client.leave();
    this.call?.close();
  }

  #onState({ state, error, resumed }) {
    if (this.#hasLeft) return;
    if (state === "joined") {
      if (this.peer !== null) record(resumed ? "resumed" : "joined anew");
      this.hasLostSeat ||= this.peer !== null && !resumed;
      this.peer = this.client.you.id;
    } else if (error) record(`${state}: ${error.reason} ${error.status ?? error.code ?? ""}`.trim());
    this.hasLostSeat ||= state === "closed";
  }

  #startMedia() {
    this.call = new MediaNodeCall(this.client);
    this.call.on("track", ({ producer }) => this.#producers.add(producer));
    this.call.on("trackEnded", ({ producer }) => this.#producers.delete(producer));
    this.call.on("problem", ({ error }) => {
      if (!error.reason) throw error; // a fault of the client or of a stand-in, which would falsify the figures
      if (!this.#hasLeft) record(`media problem: ${error.reason === "bad_sdp" ? error.message : error.reason}`);
    });
    this.call.start();
    void this.call.publish(Object.fromEntries(Object.entries(sources).map(([source, kind]) => [source, newTrack(kind)])));
  }
}

/** Call whose people arrive together, each at one of the nodes. */
class Meeting {
  static #count = 0;
  static #nextUrl = 0;
  /** Meetings that are neither set up nor given up. */
  static pending = new Set();

  room = `${options.name}-call-${++Meeting.#count}`;
  arrivedAt = now();
  /** Time at which the call was set up or given up. */
  settledAt = null;
  isSetUp = false;
  #settle;
  settled = new Promise((resolve) => (this.#settle = resolve));

  constructor(urls) {
    this.people = Array.from({ length: CALL_SIZE }, () => new Person(urls[Meeting.#nextUrl++ % urls.length], this));
    Meeting.pending.add(this);
  }

  checkSetup(time) {
    this.isSetUp = this.people.every(({ isPresent }) => isPresent);
    if (!this.isSetUp && time - this.arrivedAt < PATIENCE_SECONDS) return;
    this.settledAt = time;
    Meeting.pending.delete(this);
    this.#settle();
  }

  onPeerLeft(peer) {
    for (const person of this.people) person.hasLostSeat ||= person.peer === peer;
  }

  leave() {
    return Promise.all(this.people.map((person) => person.leave()));
  }
}

/** Calls that stay. */
const running = [];
/** Calls that leave after their setup, in the order of their arrival. */
const shortCalls = [];
const runningPeople = () => running.flatMap(({ people }) => people);
/** Chat messages since the last `mark`: the longest wait for a reply in seconds, and the number that failed. */
let chat = { longestWait: 0, failed: 0 };
let chatTimer;
let arrivals = new AbortController();
/** Longest delay of a timer since the last `takeEvents`, in seconds. */
let lag = 0;
let checkedAt = now();

setInterval(() => {
  const time = now();
  lag = Math.max(lag, time - checkedAt - SETUP_CHECK_MS / 1000);
  checkedAt = time;
  for (const meeting of Meeting.pending) meeting.checkSetup(time);
}, SETUP_CHECK_MS);
setInterval(() => {
  const time = now();
  for (const { people } of running) for (const person of people) person.checkPresence(time);
}, PRESENCE_CHECK_MS);

/** Start a short call, and return when the call is set up or given up. */
async function startShortCall(urls) {
  const meeting = new Meeting(urls);
  shortCalls.push(meeting);
  await meeting.settled;
  setTimeout(() => meeting.leave(), meeting.isSetUp ? STAY_MS : 0);
}

/** Send a chat message, and return whether the room's owner has confirmed the message. */
async function say({ client }) {
  const [sentAt, totals] = [now(), chat];
  const isConfirmed = await client.say("Can you hear me?").then(() => true, () => false);
  totals.longestWait = Math.max(totals.longestWait, now() - sentAt);
  totals.failed += Number(!isConfirmed);
  return isConfirmed;
}

/** Run `step` in `width` parallel loops for as long as `goesOn` returns true. */
async function repeatInParallel(width, goesOn, step) {
  await Promise.all(Array.from({ length: width }, async () => {
    while (goesOn()) await step();
  }));
}

/** Replace the current stream of arrivals by one that `generate` produces until its signal is aborted. */
function replaceArrivals(generate) {
  arrivals.abort();
  arrivals = new AbortController();
  void generate(arrivals.signal);
}

const commands = {
  /** Return the process ids of the generator. */
  pids: () => [process.pid, ...(connection ? [Connection.callers.pid] : [])],

  /** Add or end running calls until there are `calls`, `width` at a time. Return the number of calls that were given up. */
  async seat({ urls, calls, width }) {
    await Promise.all(running.splice(calls).map((meeting) => meeting.leave()));
    let missing = calls - running.length;
    await repeatInParallel(width, () => missing-- > 0, async () => {
      const meeting = new Meeting(urls);
      await meeting.settled;
      if (meeting.isSetUp) running.push(meeting);
      else {
        missing = 0;
        await meeting.leave();
      }
    });
    return calls - running.length;
  },

  /** Let random people of the running calls send `rate` chat messages per second in total. */
  chat({ rate }) {
    clearInterval(chatTimer);
    if (rate) chatTimer = setInterval(() => running.length && say(randomItem(randomItem(running).people)), 1000 / rate);
  },

  /** Start a short call whenever fewer than `width` of these calls are being set up. */
  saturate({ urls, width }) {
    replaceArrivals((signal) => repeatInParallel(width, () => !signal.aborted, () => startShortCall(urls)));
  },

  /** Start `rate` short calls per second, whatever becomes of them. */
  arrive({ urls, rate }) {
    replaceArrivals(async (signal) => {
      for (let dueAt = now(); rate && !signal.aborted; dueAt += 1 / rate) {
        void startShortCall(urls);
        await sleep(Math.max(0, 1000 * (dueAt + 1 / rate - now())));
      }
    });
  },

  shortCalls: () => shortCalls.map(({ arrivedAt, settledAt, isSetUp }) => ({ arrivedAt, settledAt, isSetUp })),

  /** Start counting what happens to the running calls. The people at `addresses` are the clients of the node that is about to fail. */
  mark({ addresses }) {
    const hit = new Set(addresses);
    chat = { longestWait: 0, failed: 0 };
    for (const person of runningPeople()) {
      const socket = person.sockets.find(({ readyState }) => readyState === 1);
      person.marked = { socket, connections: person.call?.connections ?? [], isHit: hit.has(person.address) };
      Object.assign(person, { hasLostSeat: false, backAt: 0, longestAbsence: 0 });
    }
  },

  /** Tell the peer connections of a media node that the node has failed. */
  cutMedia({ ports }) {
    for (const { call } of runningPeople()) for (const pc of call?.connections ?? []) if (ports.includes(pc.remotePort)) pc.cut();
  },

  /** Return what has happened to the running calls since `mark`. */
  presence() {
    const people = runningPeople();
    const bystanders = people.filter(({ marked }) => !marked.isHit);
    const connections = people.flatMap(({ marked }) => marked.connections).filter(({ cutAt }) => cutAt === null);
    return {
      people: people.length,
      away: people.filter(({ isPresent }) => !isPresent).length,
      seatsLost: people.filter(({ hasLostSeat }) => hasLostSeat).length,
      bystanders: bystanders.length,
      disconnected: bystanders.filter(({ marked }) => marked.socket?.readyState !== 1).length,
      connections: connections.length,
      connectionsLost: connections.filter(({ connectionState }) => connectionState === "closed").length,
      backAt: people.reduce((latest, { backAt }) => Math.max(latest, backAt), 0),
      longestAbsence: people.reduce((longest, { longestAbsence }) => Math.max(longest, longestAbsence), 0),
      longestChatWait: chat.longestWait,
      failedChats: chat.failed,
    };
  },

  /** Send a chat message in every running call, `width` at a time. The sender of a message that fails counts as without a seat. */
  async checkRooms({ width }) {
    const unchecked = [...running];
    await repeatInParallel(width, () => unchecked.length > 0, async () => {
      const person = randomItem(unchecked.pop().people);
      if (!(await say(person))) person.hasLostSeat = true;
    });
  },

  /** Pass a command on to `palaver-callers`, and return the answer. */
  callers: ({ words }) => Connection.callers.ask(...words),

  /** Return the events and the longest delay of the generator, in seconds, since the previous call. */
  takeEvents() {
    const taken = { events, lag: Math.max(lag, (Connection.callers?.longestWaitMs ?? 0) / 1000) };
    [events, lag] = [{}, 0];
    if (connection) Connection.callers.longestWaitMs = 0;
    return taken;
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, commandArguments] = JSON.parse(line);
  console.log(JSON.stringify((await commands[name](commandArguments)) ?? null));
}
process.exit(0);
