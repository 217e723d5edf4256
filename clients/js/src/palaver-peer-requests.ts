/**
 * Remote procedure calls between participants: one client calls a method at another client and receives the result.
 *
 * Requests and replies are room messages to one peer. The node delivers each message once, even if sockets or nodes fail in between, so no
 * request runs twice.
 */

import { deadline } from "./palaver-deadline.js";
import { PalaverError, PeerRefused, RequestRefused } from "./palaver-errors.js";
import { newId, type CallOptions } from "./palaver-requests.js";
import type { Peer } from "./palaver-room.js";
import type { SendMessage } from "./protocol.js";

/** Topics of the room messages that carry requests and replies. These messages are not emitted as `message` events. */
const REQUEST_TOPIC = "palaver.ask";
const REPLY_TOPIC = "palaver.answer";
/** Maximum number of handlers that run concurrently. Further requests are refused with the reason `limit`. */
const MAX_RUNNING = 100;

/** Handler for a method that other participants call with `ask`. Gets the params and the caller, and returns JSON or a promise of JSON. */
export type Answering = (params: any, from: Peer) => unknown;

interface PendingRequest {
  peer: string;
  method: string;
  resolve: (answer: unknown) => void;
  reject: (error: unknown) => void;
}

export class PeerRequests {
  /** Handlers by the name of the method that other participants may call. */
  readonly methods = new Map<string, Answering>();
  /** Sent requests that wait for a reply, by request id. */
  #pending = new Map<string, PendingRequest>();
  #running = new Set<unknown>();

  constructor(private readonly send: (message: SendMessage, options?: CallOptions) => Promise<unknown>) {}

  async ask(to: Peer | undefined, method: string, params: unknown, timeoutMs: number): Promise<any> {
    if (!to) throw new PeerRefused("gone", `${method}: there is no such peer in the room`);
    if (to.role === "observer") throw new PeerRefused("forbidden", `${method}: observers say nothing, so they cannot answer`);
    const [id, { peer }] = [newId(), to];
    let cancelTimeout = () => {};
    const answer = new Promise((resolve, reject) => {
      cancelTimeout = deadline(timeoutMs, () => reject(new PalaverError(`${method}: no answer in ${timeoutMs / 1000} s`, "timeout")));
      this.#pending.set(id, { peer, method, resolve, reject });
      this.#sendTo(peer, REQUEST_TOPIC, { id, method, params }, { timeoutMs }).catch((error) =>
        reject(error.reason === "not_found" ? new PeerRefused("gone", `${method}: the peer has left`) : withoutEnvelope(method, error)));
    });
    return answer.finally(() => (cancelTimeout(), this.#pending.delete(id)));
  }

  /** Handle a room event. Return true if the event carried a peer's request or reply, and so must not reach the application. */
  handleEvent(type: string, params: any, peers: Map<string, Peer>): boolean {
    if (type === "peerLeft") this.fail(new PeerRefused("gone", "the peer has left without an answer"), params.peer);
    if (type !== "message" || ![REQUEST_TOPIC, REPLY_TOPIC].includes(params.topic)) return false;
    const [peer, body] = [peers.get(params.from), Object(params.data)];
    if (peer && params.topic === REPLY_TOPIC) this.#settle(peer, body);
    else if (peer) void this.#runHandler(peer, body);
    return true;
  }

  /** Reject all pending requests, or only the requests to one peer. */
  fail(error: unknown, peer?: string): void {
    for (const request of this.#pending.values()) if (request.peer === (peer ?? request.peer)) request.reject(error);
  }

  #settle({ peer }: Peer, { id, result, error }: any): void {
    const request = this.#pending.get(id);
    if (request?.peer !== peer) return;
    if (!error) return request.resolve(result);
    request.reject(new PeerRefused(String(error.reason), `${request.method}: ${error.message || "refused"}`, error.data));
  }

  /** Send a room message to one peer. The unique id lets the node drop the duplicate if the client resends the message. */
  #sendTo(peer: string, topic: string, data: object, options?: CallOptions): Promise<unknown> {
    return this.send({ topic, data, to: [peer], id: newId() }, options);
  }

  async #runHandler(from: Peer, { id, method, params }: any): Promise<void> {
    const reply = (outcome: object) => this.#sendTo(from.peer, REPLY_TOPIC, { id, ...outcome });
    try {
      const handler = this.methods.get(method);
      if (!handler) throw new PeerRefused("method_not_found", "the peer has no handler for this method");
      if (this.#running.size >= MAX_RUNNING) throw new PeerRefused("limit", `the peer already runs ${MAX_RUNNING} handlers: await earlier answers`);
      await reply({ result: (await this.#count(() => handler(params, from))) ?? null });
    } catch (error) {
      const refuse = (cause: unknown) => reply({ error: errorReply(method, cause) });
      // The data of a refusal may be no JSON, or too large. Any other failure means that the caller has left.
      await refuse(error).catch((cause) => (cause instanceof TypeError || cause.reason === "too_large") && refuse(cause)).catch(() => {});
    }
  }

  /** Run a handler, and count it from the next turn: within a batch of events, not even an instant handler can finish. */
  async #count(run: () => unknown): Promise<unknown> {
    const timer = setTimeout(() => this.#running.add(run));
    try {
      return await run();
    } finally {
      clearTimeout(timer);
      this.#running.delete(run);
    }
  }
}

/** Name the caller's method in the error about a value, in place of the message that carries the value. */
function withoutEnvelope(method: string, error: unknown): unknown {
  const [, place] = error instanceof TypeError ? error.message.split("sendMessage: params.data.") : [];
  return place ? new TypeError(`${method}: ${place}`) : error;
}

/** Convert a handler's error into the reply for the caller. Unexpected errors are only logged, because their text may be private. */
function errorReply(method: string, error: unknown): object {
  if (error instanceof PeerRefused) return { reason: error.reason, message: error.message, data: error.data };
  if (error instanceof RequestRefused && error.reason === "too_large")
    return { reason: "too_large", message: "the answer is too large" };
  console.error(`the answer to ${method} failed`, withoutEnvelope(method, error));
  return { reason: "internal", message: "the answer failed" };
}
