// @ts-check
/** Live events of rooms: server-sent events (HTML Standard § 9.2) read by fetch, because an EventSource cannot send a token. */

import { ApiError } from "./console-api.js";

/** @typedef {{event: string, data: any}} StreamEvent */

const TIMEOUT_MS = 25_000; // timeout of a silent stream: two and a half heartbeats
const MAX_RESUME_MS = 60_000; // after a longer disconnection, a full refresh is cheaper than the missed events

/** Return the fields of one server-sent event by name. @param {string} block */
function parseFields(block) {
  /** @type {Record<string, string>} */
  const fields = {};
  for (const line of block.split("\n")) {
    const colon = line.indexOf(": ");
    if (colon > 0) fields[line.slice(0, colon)] = line.slice(colon + 2);
  }
  return fields;
}

/**
 * Read the event stream of the cluster until `signal` aborts. After a lost connection, resume behind the last received event.
 * @param {import("./console-api.js").Api} api @param {AbortSignal} signal
 * @param {(event: StreamEvent) => void} onEvent @param {(state: "live" | "away", error?: any) => void} onState
 */
export async function followEvents(api, signal, onEvent, onState) {
  const position = { lastId: "", at: Date.now() };
  for (let backoffMs = 500; !signal.aborted; backoffMs = Math.min(backoffMs * 2, 10_000)) {
    try {
      if (position.lastId && Date.now() - position.at > MAX_RESUME_MS) {
        position.lastId = "";
        onEvent({ event: "missed", data: {} });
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
      if (error instanceof ApiError && error.status === 400) position.lastId = ""; // a node of another release does not know this event id
    }
    await new Promise((done) => setTimeout(done, backoffMs * (0.5 + Math.random() / 2)));
  }
}

/** Read one connection's events until the stream ends or stays silent, and advance `position`.
 * @param {import("./console-api.js").Api} api @param {AbortSignal} signal @param {{lastId: string, at: number}} position
 * @param {(event: StreamEvent) => void} onEvent @param {() => void} onOpen */
async function read(api, signal, position, onEvent, onOpen) {
  const silence = new AbortController();
  const stop = () => silence.abort();
  signal.addEventListener("abort", stop, { once: true });
  let timer = setTimeout(stop, TIMEOUT_MS);
  try {
    const headers = position.lastId ? { "Last-Event-ID": position.lastId } : undefined;
    const response = await api.request("events/stream?cluster=true", { headers, signal: silence.signal });
    const reader = /** @type {ReadableStream<Uint8Array>} */ (response.body).getReader();
    const decoder = new TextDecoder();
    let incomplete = "";
    onOpen();
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      clearTimeout(timer);
      timer = setTimeout(stop, TIMEOUT_MS);
      const blocks = (incomplete + decoder.decode(value, { stream: true })).split("\n\n");
      incomplete = blocks.pop() ?? "";
      const events = blocks.map(parseFields);
      for (const { event = "message", data } of events) if (data) onEvent({ event, data: JSON.parse(data) });
      for (const { id } of events) position.lastId = id ?? position.lastId;
      position.at = Date.now();
    }
  } finally {
    clearTimeout(timer);
    signal.removeEventListener("abort", stop);
    silence.abort();
  }
}
