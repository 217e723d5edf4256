// @ts-check
/** Live events of rooms: server-sent events (HTML Standard § 9.2) read by fetch, because an EventSource cannot send a token. */

import { ApiError } from "./console-api.js";

/** @typedef {{id: string, event: string, data: any}} StreamEvent */

const TIMEOUT_MS = 25_000; // timeout of a silent stream: two and a half heartbeats
const MAX_RESUME_MS = 60_000; // after a longer disconnection, a full refresh is cheaper than the missed events

/** Incremental parser for server-sent events. */
class EventParser {
  #rest = "";
  last = "";

  /** @param {string} text @returns {StreamEvent[]} the complete events */
  take(text) {
    const blocks = (this.#rest + text).split("\n\n");
    this.#rest = blocks.pop() ?? "";
    const events = [];
    for (const block of blocks) {
      /** @type {Record<string, string>} */
      const fields = {};
      for (const line of block.split("\n")) {
        const colon = line.indexOf(": ");
        if (colon > 0) fields[line.slice(0, colon)] = line.slice(colon + 2);
      }
      this.last = fields.id ?? this.last;
      if (fields.data) events.push({ id: this.last, event: fields.event ?? "message", data: JSON.parse(fields.data) });
    }
    return events;
  }
}

/**
 * Read the event stream of the cluster until `signal` aborts. After a lost connection, resume behind the last received event.
 * @param {import("./console-api.js").Api} api @param {AbortSignal} signal
 * @param {(event: StreamEvent) => void} onEvent @param {(state: "live" | "away", error?: any) => void} onState
 */
export async function follow(api, signal, onEvent, onState) {
  const position = { last: "", at: Date.now() };
  for (let backoffMs = 500; !signal.aborted; backoffMs = Math.min(backoffMs * 2, 10_000)) {
    try {
      if (position.last && Date.now() - position.at > MAX_RESUME_MS) {
        position.last = "";
        onEvent({ id: "", event: "missed", data: {} });
      }
      await read(api, signal, position, onEvent, () => {
        backoffMs = 500;
        onState("live");
      });
      if (!signal.aborted) onState("away");
    } catch (error) {
      if (signal.aborted) return;
      onState("away", error);
      if (error instanceof ApiError && error.status === 401) return;
      if (error instanceof ApiError && error.status === 400) position.last = ""; // a node of another release does not know this event id
    }
    await new Promise((done) => setTimeout(done, backoffMs * (0.5 + Math.random() / 2)));
  }
}

/** @param {import("./console-api.js").Api} api @param {AbortSignal} signal @param {{last: string, at: number}} position @param {(event: StreamEvent) => void} onEvent @param {() => void} onOpen */
async function read(api, signal, position, onEvent, onOpen) {
  const silence = new AbortController();
  const stop = () => silence.abort();
  signal.addEventListener("abort", stop, { once: true });
  let timer = setTimeout(stop, TIMEOUT_MS);
  try {
    const headers = position.last ? { "Last-Event-ID": position.last } : undefined;
    const response = await api.request("events/stream?cluster=true", { headers, signal: silence.signal });
    const reader = /** @type {ReadableStream<Uint8Array>} */ (response.body).getReader();
    const decoder = new TextDecoder();
    const parser = new EventParser();
    parser.last = position.last;
    onOpen();
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      clearTimeout(timer);
      timer = setTimeout(stop, TIMEOUT_MS);
      for (const event of parser.take(decoder.decode(value, { stream: true }))) onEvent(event);
      [position.last, position.at] = [parser.last, Date.now()];
    }
  } finally {
    clearTimeout(timer);
    signal.removeEventListener("abort", stop);
    silence.abort();
  }
}
