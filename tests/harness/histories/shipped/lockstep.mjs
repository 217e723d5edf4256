// Virtual time of a Node process that runs in lockstep with the simulation. `testbed.py` describes the messages.

import { AsyncLocalStorage } from "node:async_hooks";
import { createInterface } from "node:readline";

/** Name of the person whose page runs the current code. */
export const person = new AsyncLocalStorage();
/** Handlers of the simulation's inputs, by name. */
export const inputs = {};
const WALL_OFFSET_MS = 1_700_000_000_000;
const timers = new Map();
let [nowMs, lastId, outputs] = [0, 0, []];

export const output = (...message) => void outputs.push(message);
export const see = (name, details = {}) => output("see", person.getStore() ?? "", name, details);
export const nextId = () => ++lastId;
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

function schedule(call, ms, args, repeats) {
  const delayMs = Math.max(1, Math.trunc(ms) || 0);
  timers.set(nextId(), { at: nowMs + delayMs, call: AsyncLocalStorage.bind(() => call(...args)), intervalMs: repeats && delayMs });
  return lastId;
}

globalThis.setTimeout = (call, ms, ...args) => schedule(call, ms, args, false);
globalThis.setInterval = (call, ms, ...args) => schedule(call, ms, args, true);
globalThis.clearTimeout = globalThis.clearInterval = (id) => void timers.delete(id);
globalThis.fetch = () => Promise.reject(new TypeError("fetch failed"));
performance.now = () => nowMs;
Date.now = () => Math.floor(WALL_OFFSET_MS + nowMs);
crypto.getRandomValues = (array) => array.fill(0).map(() => Math.random() * 256);
for (const level of ["debug", "log", "warn"]) console[level] = (...parts) => see("log", { text: parts.join(" ") });
const reportCrash = (...parts) => see("crash", { error: parts.map((part) => part?.stack ?? part).join(" ") });
globalThis.reportError = console.error = reportCrash;
for (const type of ["uncaughtException", "unhandledRejection"]) process.on(type, (error) => reportCrash(error));

inputs.begin = (seed) => {
  let state = seed;
  Math.random = () => { // Mulberry32
    state = (state + 0x6d2b79f5) | 0;
    let bits = Math.imul(state ^ (state >>> 15), 1 | state);
    bits ^= bits + Math.imul(bits ^ (bits >>> 7), 61 | bits);
    return ((bits ^ (bits >>> 14)) >>> 0) / 2 ** 32;
  };
  lastId = 0;
};
inputs.end = () => timers.clear();

/** Run one task of the event loop, and all its microtasks. */
function runTask(call) {
  try {
    call();
  } catch (error) {
    reportCrash(error);
  }
  return new Promise(setImmediate);
}

function earliestTimer() {
  let first;
  for (const entry of timers) if (!first || entry[1].at < first[1].at) first = entry;
  return first ?? [];
}

/** Run the simulation's steps until the standard input ends. */
export async function serve() {
  for await (const line of createInterface({ input: process.stdin })) {
    const [now, messages] = JSON.parse(line);
    nowMs = now * 1000;
    for (const [name, ...args] of messages) await runTask(() => inputs[name](...args));
    for (let [id, timer] = earliestTimer(); timer?.at <= nowMs; [id, timer] = earliestTimer()) {
      if (timer.intervalMs) timer.at += timer.intervalMs;
      else timers.delete(id);
      await runTask(timer.call);
    }
    const [, next] = earliestTimer();
    process.stdout.write(`${JSON.stringify([next ? next.at / 1000 : null, outputs])}\n`);
    outputs = [];
  }
}
