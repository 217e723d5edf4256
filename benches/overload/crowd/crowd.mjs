/**
 * Many people in calls, each with a real browser client, for `make bench-overload`. `benches/overload/overload_lab.py` starts this program.
 *
 *     node crowd.mjs '{"protocol": …, "client": PATH, "callers": PATH, "keyId": …, "secret": …, "media": …, "name": …}'
 *
 * Each line of the input is a command, `[name, arguments]` in JSON, and gets one line as its reply. Times are seconds of the monotonic
 * clock, which the parent process reads too.
 */

import { createHmac } from "node:crypto";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Callers, Connection, SendingConnection, SilentConnection } from "./peer_connection.mjs";
import { OPEN, Socket } from "./socket.mjs";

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
const { connection, sources } = MEDIA[options.media];
const trackCount = Object.keys(sources).length;
globalThis.RTCPeerConnection = connection;
if (connection) Connection.callers = new Callers(options.callers);
const Participant = await (await import(`./${options.protocol}_participant.mjs`)).load(options.client);

const now = () => Number(process.hrtime.bigint()) / 1e9;
const randomItem = (items) => items[Math.floor(Math.random() * items.length)];
/** Number of times that each thing has happened since the last `takeEvents`, by its description. */
let events = {};
/** URLs of the nodes that have failed, which a load balancer would avoid. */
let failedUrls = [];

function tokenFor(identity, room) {
  const encode = (part) => Buffer.from(JSON.stringify(part)).toString("base64url");
  const video = { room, roomJoin: true, canUpdateOwnMetadata: true };
  const claims = { iss: options.keyId, sub: identity, exp: Math.floor(Date.now() / 1000) + 3600, video };
  const signed = `${encode({ alg: "HS256", typ: "JWT" })}.${encode(claims)}`;
  return `${signed}.${createHmac("sha256", options.secret).update(signed).digest("base64url")}`;
}

/** Person who publishes and receives all tracks, and the record of what happens to the person. `participant` wraps the client. */
class Person {
  static #count = 0;

  /** Sockets that may still be open. */
  sockets = [];
  hasLeft = false;
  hasLostSeat = false;
  /** State at the last `mark`: the open socket, the peer connections, and whether the socket's node is the one that fails. */
  marked = { socket: null, connections: [], isHit: false };
  /** Start of the current absence or null, end of the last absence, and length of the longest one. */
  awaySince = null;
  backAt = 0;
  longestAbsence = 0;

  constructor(meeting) {
    const number = ++Person.#count;
    const { room } = (this.meeting = meeting);
    /** Local address of the person's sockets. A node limits the handshakes of each address. */
    this.address = `127.${1 + Math.floor(number / 62_500)}.${Math.floor(number / 250) % 250}.${1 + (number % 250)}`;
    this.participant = new Participant(this, { room, token: tokenFor(`${options.name}-${number}`, room), sources });
  }

  /** Whether the person is in the room with all others, and receives all their tracks. */
  get isPresent() {
    const { participant, marked } = this;
    if (participant.peerCount < CALL_SIZE - 1 || (marked.isHit && marked.socket?.readyState === OPEN)) return false;
    if (!connection) return true;
    const works = ({ connectionState, cutAt }) => connectionState === "connected" && cutAt === null;
    return participant.trackCount >= trackCount * (CALL_SIZE - 1) && participant.connections.every(works);
  }

  get hasLostMediaNode() {
    return this.marked.connections.some(({ cutAt }) => cutAt !== null);
  }

  openSocket(url, protocols) {
    const socket = new Socket(url, protocols, this.address);
    this.sockets = [...this.sockets.filter(({ readyState }) => readyState <= OPEN), socket];
    this.record("sockets");
    return socket;
  }

  record(description) {
    if (!this.hasLeft) events[description] = (events[description] ?? 0) + 1;
  }

  checkPresence(time) {
    if (this.awaySince !== null) {
      this.longestAbsence = Math.max(this.longestAbsence, time - this.awaySince);
      this.backAt = time;
    }
    this.awaySince = this.isPresent ? null : this.awaySince ?? time;
  }

  leave() {
    this.hasLeft = true;
    return this.participant.leave();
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
    this.urls = urls;
    this.people = Array.from({ length: CALL_SIZE }, () => new Person(this));
    Meeting.pending.add(this);
  }

  /** Return the URL of the next node in turn. */
  nextUrl() {
    const urls = this.urls.filter((url) => !failedUrls.includes(url));
    return urls[Meeting.#nextUrl++ % urls.length];
  }

  checkSetup(time) {
    this.isSetUp = this.people.every(({ isPresent }) => isPresent);
    if (!this.isSetUp && time - this.arrivedAt < PATIENCE_SECONDS) return;
    this.settledAt = time;
    Meeting.pending.delete(this);
    this.#settle();
  }

  onPeerLeft(peer) {
    for (const person of this.people) person.hasLostSeat ||= person.participant.peer === peer;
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
async function say({ participant }) {
  const [sentAt, totals] = [now(), chat];
  const isConfirmed = await participant.say().then(() => true, () => false);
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
      for (let dueAt = now(); rate && !signal.aborted; await sleep(Math.max(0, 1000 * (dueAt - now()))))
        for (const time = now(); dueAt <= time; dueAt += 1 / rate) void startShortCall(urls); // catches up after a delay
    });
  },

  shortCalls: () => shortCalls.map(({ arrivedAt, settledAt, isSetUp }) => ({ arrivedAt, settledAt, isSetUp })),

  /** Start counting what happens to the running calls. The people at `addresses` are the clients of the node that is about to fail. */
  mark({ addresses }) {
    const hit = new Set(addresses);
    chat = { longestWait: 0, failed: 0 };
    for (const person of runningPeople()) {
      const socket = person.sockets.find(({ readyState }) => readyState === OPEN);
      person.marked = { socket, connections: person.participant.connections, isHit: hit.has(person.address) };
      Object.assign(person, { hasLostSeat: false, backAt: 0, longestAbsence: 0 });
    }
  },

  /** Tell the peer connections at the UDP `ports` that their node has failed, and the load balancer that the nodes at `urls` have. */
  cut({ ports, urls = [] }) {
    failedUrls = urls;
    for (const { participant } of runningPeople()) for (const pc of participant.connections) if (ports.includes(pc.remotePort)) pc.cut();
  },

  /** Return what has happened to the running calls since `mark`. */
  presence() {
    const people = runningPeople();
    const bystanders = people.filter((person) => !person.marked.isHit && !(options.protocol === "livekit" && person.hasLostMediaNode));
    const connections = people.flatMap(({ marked }) => marked.connections).filter(({ cutAt }) => cutAt === null);
    return {
      people: people.length,
      away: people.filter(({ isPresent }) => !isPresent).length,
      seatsLost: people.filter(({ hasLostSeat }) => hasLostSeat).length,
      bystanders: bystanders.length,
      disconnected: bystanders.filter(({ marked }) => marked.socket?.readyState !== OPEN).length,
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
    const taken = { events, lag };
    [events, lag] = [{}, 0];
    return taken;
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, commandArguments] = JSON.parse(line);
  console.log(JSON.stringify((await commands[name](commandArguments)) ?? null));
}
process.exit(0);
