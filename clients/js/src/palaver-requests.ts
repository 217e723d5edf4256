/**
 * Pending requests: their order, their repetition after a refusal or a resume, and their size.
 *
 * Requests whose order matters share a queue, and are pipelined within a window. When a node asks for the repetition of one, it refuses the
 * rest of that queue until a request restarts it. A request that a later one has overtaken nevertheless, as at a node before release 0.9,
 * fails instead of being repeated. `pending_requests.py` has the same rules.
 */

import { deadline } from "./palaver-deadline.js";
import { PalaverError, RequestRefused, type WireError } from "./palaver-errors.js";
import { byteLength, encodeRequest, toNodeJson } from "./palaver-text.js";
import type { SendMessage, Verbs } from "./protocol.js";

type Params<Verb> = Verb extends keyof Verbs ? Verbs[Verb]["params"] : object;
export type Result<Verb> = Verb extends keyof Verbs ? Verbs[Verb]["result"] : any;
export interface CallOptions {
  timeoutMs?: number | undefined;
}
/** Arguments of `Palaver.call` after the method name. `params` is optional for methods without required params. */
export type CallArguments<Verb> = {} extends Params<Verb>
  ? [params?: Params<Verb>, options?: CallOptions]
  : [params: Params<Verb>, options?: CallOptions];

/** Options of `Palaver.say`: the receivers (`to`), whether later participants get the message (`keep`), and `lossy` delivery. */
export interface Saying extends Pick<SendMessage, "to" | "keep" | "lossy"> {
  /** Topic of the message. The default is `chat`. */
  topic?: string | undefined;
}

export interface Reply {
  id: number | string;
  result?: unknown;
  error?: WireError;
}

/** Methods of each queue. Tracks have their own, so that a microphone is not paused behind a chat. */
const QUEUES = [
  /^(app\..*|sendMessage|deleteMessages|update(Peer|Room)|(un)?(lockRoom|mute)|kickUser|setRole|admit|(create|revoke)Invitation|(start|stop)Recording)$/,
  /^((pause|resume)(Producer|Consumer)|preferredLayers|replaceTrack|updateProducer|changeEncoding)$/,
];
/** Methods whose repetition the node recognizes by a unique request id. */
const APPLIED_ONCE = /^(app\..*|update(Peer|Room)|(un)?lockRoom)$/;
/** Maximum number of unanswered requests of a queue. A node recognizes as many repeated messages, and tolerates 100 refusals. */
const MAX_WINDOW = 64;
/** Maximum size of the unanswered requests of a queue, in bytes. Heartbeats and offers share the line with them. */
const WINDOW_BYTES = 128 * 1024;
const MAX_BACKLOG_REQUESTS = 10_000;
/** Maximum size of the requests of a queue, in bytes. The default rate limit passes them in half a minute. */
const MAX_BACKLOG_BYTES = 8 << 20;
/** Maximum size of the data of a message as JSON, in bytes. */
const MAX_DATA_BYTES = 16 * 1024;
/** Minimum pause of a queue after a refusal, in ms, in which other requests get their share of the rate limit. */
const MIN_PAUSE_MS = 50;
/** Delay before an offer is repeated that the media node has not answered in time, in ms. */
const OFFER_RETRY_MS = 1000;
/** Time for the reply to a request whose turn has come just before its timeout, in ms. */
const REPLY_MS = 2000;
/** Size up to which no request is blamed for the close code 1009, in bytes. */
const HARMLESS_BYTES = 1024;
/** End of a request that restarts its queue. */
const RESTART = ',"restart":true}';

interface Queue {
  /** Whether the node knows the queue. Every other one has a single request. */
  isShared: boolean;
  requests: PendingRequest[];
  bytes: number;
  window: number;
  mustRestart?: boolean;
  /** Called when the last request has left the queue. */
  onEmpty?: () => void;
  /** Time at which the oldest request has last succeeded. */
  advancedAt: number;
  /** Refusal that has caused the current backlog. */
  refusal?: RequestRefused | undefined;
}

interface RequestOptions {
  timeoutMs: number;
  /** Whether the request is sent in any state of the client, and is not repeated after a refusal. */
  isDirect?: boolean;
  /** Whether the timeout starts again while earlier requests of the queue succeed. */
  isPatient?: boolean;
  /** Position in the queue, for the repetition of an acknowledged message. */
  repetition?: number;
}

interface PendingRequest extends RequestOptions {
  id: number | string;
  method: string;
  text: string;
  bytes: number;
  queue: Queue;
  expiresAt: number;
  /** Time of sending, while the request awaits its reply. */
  sentAt?: number | undefined;
  /** Whether a lost socket may have delivered the request. */
  isInDoubt?: boolean;
  isOvertaken?: boolean;
  /** Refusal after which the request waits for its repetition. */
  refusal?: RequestRefused | undefined;
  pause?: ReturnType<typeof setTimeout> | undefined;
  resolve: (result: unknown) => void;
  reject: (error: Error) => void;
  cancelTimeout?: () => void;
}

const newQueue = (isShared: boolean): Queue => ({ isShared, requests: [], bytes: 0, window: MAX_WINDOW, advancedAt: -Infinity });
const isSent = ({ sentAt }: PendingRequest) => sentAt !== undefined;
/** Return the time after which a request is not sent any more. */
const lastTurnAt = ({ expiresAt, isPatient, queue, timeoutMs }: PendingRequest) => Math.max(expiresAt, isPatient ? queue.advancedAt + timeoutMs : 0);
const timeoutOf = ({ method, timeoutMs }: PendingRequest) => new PalaverError(`${method}: no answer in ${timeoutMs / 1000} s`, "timeout");
const tooLarge = (method: string, message: string, data?: object) =>
  new RequestRefused(method, { code: -32015, message, data: { reason: "too_large", ...data } });

/** Return a random id for a new producer, consumer or message. An id chosen by the client makes the creating request idempotent. */
export const newId = (): string =>
  [...crypto.getRandomValues(new Uint8Array(12))].map((byte) => byte.toString(16).padStart(2, "0")).join("");

/** Requests that wait for their turn or their reply. The client must call `resume` whenever a socket has become usable. */
export class PendingRequests {
  /** Size above which the node closes the socket, in bytes. */
  maxBytes = Infinity;
  /** Whether the node stops a queue. Otherwise a backlog is sent one by one. */
  nodeHasQueues = false;
  #pending = new Map<number | string, PendingRequest>();
  #queues = [newQueue(true), newQueue(true)] as const;
  #lastId = 0;
  #send: (method: string, text: string) => void;
  #maySend: () => boolean;

  constructor(send: (method: string, text: string) => void, maySend: () => boolean) {
    [this.#send, this.#maySend] = [send, maySend];
  }

  /** Requests that await their replies. */
  get sent(): { method: string; bytes: number }[] {
    return [...this.#pending.values()].filter(isSent);
  }

  /**
   * Send a request in its turn. `onResult` runs synchronously with the reply, because an event in the same batch may refer to the result.
   * Reject with a TypeError for params that are not JSON.
   */
  run<Result>(method: string, params: object, options: RequestOptions, onResult: (result: any, text: string) => Result): Promise<Result> {
    return new Promise((resolve, reject) => {
      const id = APPLIED_ONCE.test(method) ? newId() : ++this.#lastId;
      const number = QUEUES.findIndex((methods) => methods.test(method));
      const queue = this.#queues[number] ?? newQueue(false);
      const text = encodeRequest(method, params, { id, queue: queue.isShared ? number : undefined });
      const take = (result: unknown) => {
        try {
          resolve(onResult(result, text));
        } catch (error) {
          reject(new PalaverError(`${method}: the answer breaks the protocol: ${error}`, "protocol_error"));
        }
      };
      const expiresAt = performance.now() + options.timeoutMs;
      const request: PendingRequest = { ...options, id, method, text, bytes: byteLength(text), queue, expiresAt, resolve: take, reject };
      const error = this.#checkSize(request);
      if (error) throw error;
      const max = MAX_DATA_BYTES;
      if (method === "sendMessage" && request.bytes > max && byteLength(toNodeJson([(params as SendMessage).data])) - "[]".length > max)
        throw tooLarge(method, `a message can have at most ${max} bytes as JSON`, { path: "$.data", limit: { name: "dataBytes", max } });
      const isFull = queue.requests.length >= MAX_BACKLOG_REQUESTS || (queue.bytes && queue.bytes + request.bytes > MAX_BACKLOG_BYTES);
      if (isFull && options.repetition === undefined) {
        const message = `at most ${MAX_BACKLOG_REQUESTS} requests of 8 MiB in all can wait: await earlier ones`;
        throw new RequestRefused(method, { code: -32014, message, data: { reason: "limit", retry: "same" } });
      }
      this.#pending.set(id, request);
      queue.requests.splice(options.repetition ?? Infinity, 0, request);
      queue.bytes += request.bytes;
      request.cancelTimeout = deadline(options.timeoutMs, () => this.#expire(request, expiresAt));
      this.#advance(queue, request);
    });
  }

  /** Return a promise for the end of the calls to the room, or null if none waits for its turn. */
  drain(): Promise<void> | null {
    const [queue] = this.#queues;
    return queue.requests.every(isSent) ? null : new Promise((resolve) => (queue.onEmpty = resolve));
  }

  /** Put the repetitions of acknowledged messages ahead of all waiting requests. */
  repeatMessages(repetitions: Iterable<SendMessage>, timeoutMs: number): void {
    let repetition = 0;
    for (const params of repetitions) this.run("sendMessage", params, { timeoutMs, isPatient: true, repetition: repetition++ }, () => {}).catch(() => {});
  }

  /** Send the repetitions of messages, and then the pending requests in the order of their calls. */
  resume(repetitions: Iterable<SendMessage> = [], timeoutMs = 0): void {
    for (const request of this.#pending.values()) {
      request.isInDoubt ||= isSent(request);
      request.sentAt = undefined;
      if (request.repetition !== undefined) this.#remove(request);
    }
    this.repeatMessages(repetitions, timeoutMs);
    for (const request of this.#pending.values()) this.#advance(request.queue, request);
  }

  /** Resolve, repeat or reject the request that a reply belongs to. Ignore a reply to a request that is no longer pending. */
  settle({ id, result, error }: Reply): void {
    const request = this.#pending.get(id);
    if (!request) return;
    if (error) this.#onRefusal(request, new RequestRefused(request.method, error));
    else this.#onResult(request, result);
    this.#advance(request.queue);
  }

  fail(error: PalaverError, matches: (method: string) => boolean = () => true): void {
    for (const request of this.#pending.values()) if (matches(request.method)) this.#remove(request).reject(error);
  }

  /** Reject the requests that are too large for the other side, which has closed the socket without naming its limit. */
  failLargest(cause: string): void {
    const bytes = Math.max(0, ...this.sent.map((request) => request.bytes));
    for (const request of this.#pending.values())
      if (request.bytes >= bytes && bytes > HARMLESS_BYTES)
        this.#remove(request).reject(tooLarge(request.method, `a request of ${bytes} bytes has closed the connection: ${cause}`));
  }

  #checkSize({ method, bytes, queue }: PendingRequest): RequestRefused | undefined {
    const [size, max] = [bytes + (queue.isShared ? RESTART.length - 1 : 0), this.maxBytes];
    if (size <= max || method === "auth" || method === "join") return undefined;
    return tooLarge(method, `the request has ${size} bytes, but the node takes at most ${max}`, { limit: { name: "messageBytes", max } });
  }

  #remove(request: PendingRequest): PendingRequest {
    const { queue } = request;
    this.#pending.delete(request.id);
    queue.requests.splice(queue.requests.indexOf(request), 1);
    queue.bytes -= request.bytes;
    if (queue.requests.length === 0) [queue.window, queue.refusal] = [MAX_WINDOW, undefined];
    if (queue.requests.length === 0) queue.onEmpty?.();
    request.cancelTimeout?.();
    clearTimeout(request.pause);
    return request;
  }

  /** Send the requests of a queue that fit into its window, up to `last`. */
  #advance(queue: Queue, last?: PendingRequest): void {
    for (let index = 0, bytes = 0, request; index < queue.window && (request = queue.requests[index]); index++) {
      bytes += request.bytes;
      if (!isSent(request)) {
        if (request.pause || (index && bytes > WINDOW_BYTES) || !(request.isDirect || this.#maySend())) return;
        // Only the replies to later requests tell whether those have overtaken this one.
        if (queue.mustRestart && queue.requests.slice(index).some(isSent)) return;
        const error = this.#checkSize(request);
        if (error) {
          this.#remove(request).reject(error);
          return this.#advance(queue);
        }
        const text = queue.mustRestart ? request.text.slice(0, -1) + RESTART : request.text;
        [request.sentAt, request.refusal, queue.mustRestart] = [performance.now(), undefined, false];
        this.#send(request.method, text);
      }
      if (request === last) return;
    }
  }

  #onResult(request: PendingRequest, result: unknown): void {
    const { queue } = request;
    const overtaken = queue.requests.slice(0, queue.requests.indexOf(request));
    for (const earlier of overtaken) {
      earlier.isOvertaken = true;
      if (earlier.refusal) this.#remove(earlier).reject(earlier.refusal);
    }
    if (overtaken.length === 0) queue.advancedAt = performance.now();
    if (this.nodeHasQueues && queue.window < MAX_WINDOW) queue.window++;
    this.#remove(request).resolve(result);
  }

  #onRefusal(request: PendingRequest, refusal: RequestRefused): void {
    const { queue } = request;
    let waitMs = refusal.waitMs ?? (request.method === "sdpOffer" && refusal.reason === "timeout" ? OFFER_RETRY_MS : null);
    if (waitMs !== null && queue.isShared) {
      [queue.mustRestart, queue.window] = [true, Math.min(queue.window, queue.requests.indexOf(request) + 1)];
      if (waitMs || !queue.refusal) queue.refusal = refusal;
      waitMs = Math.max(waitMs, MIN_PAUSE_MS);
    }
    if (waitMs === null || request.isDirect || request.isOvertaken) return this.#remove(request).reject(refusal);
    if (performance.now() + waitMs > lastTurnAt(request)) return this.#remove(request).reject(request.isInDoubt ? timeoutOf(request) : refusal);
    [request.sentAt, request.refusal] = [undefined, refusal];
    request.pause = setTimeout(() => ((request.pause = undefined), this.#advance(queue)), waitMs);
  }

  /** Reject a request whose time is over at `now`. A request that has waited for its turn gets more time. */
  #expire(request: PendingRequest, now: number): void {
    const { queue, sentAt, method } = request;
    let dueAt = lastTurnAt(request);
    if (sentAt !== undefined && queue.isShared) dueAt = Math.max(dueAt, Math.min(sentAt, dueAt) + Math.min(request.timeoutMs, REPLY_MS));
    if (dueAt > now + 1) return void (request.cancelTimeout = deadline(dueAt - now, () => this.#expire(request, dueAt)));
    const cause = isSent(request) || request.isInDoubt ? undefined : queue.refusal;
    this.#remove(request).reject(cause ? new RequestRefused(method, cause) : timeoutOf(request));
    if (queue.isShared) setTimeout(() => this.#advance(queue)); // after the timeouts of the same moment
  }
}
