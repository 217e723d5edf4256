/** JSON-RPC requests that wait for a reply. The client sends pending requests again after resuming a session on a new socket. */

import { deadline } from "./palaver-deadline.js";
import { PalaverError, RequestRefused, type WireError } from "./palaver-errors.js";
import { toJson } from "./palaver-text.js";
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

/** A request as JSON text, which may be sent more than once. */
export interface EncodedRequest {
  id: number | string;
  method: string;
  text: string;
}

export interface Reply {
  id: number | string;
  result?: unknown;
  error?: WireError;
}

interface PendingRequest {
  message: EncodedRequest;
  resolve: (result: unknown) => void;
  reject: (error: Error) => void;
  cancelTimeout: () => void;
}

/** Return a random id for a new producer, consumer or message. An id chosen by the client makes the creating request idempotent. */
export const newId = (): string =>
  [...crypto.getRandomValues(new Uint8Array(12))].map((byte) => byte.toString(16).padStart(2, "0")).join("");

export class PendingRequests {
  #pending = new Map<number | string, PendingRequest>();
  #lastId = 0;

  /** Pending requests in the order of their creation. */
  get messages(): EncodedRequest[] {
    return [...this.#pending.values()].map(({ message }) => message);
  }

  /**
   * Register a request, which the caller must send. `onResult` runs synchronously with the reply, because an event in the same batch may
   * refer to the result. Throw a TypeError for params that JSON cannot represent.
   */
  create<Result>(
    method: string, params: object, timeoutMs: number, onResult: (result: any) => Result, uniqueId = "",
  ): { message: EncodedRequest; reply: Promise<Result> } {
    const id = uniqueId || ++this.#lastId;
    const message = { id, method, text: toJson({ jsonrpc: "2.0", id, method, params }) };
    const reply = new Promise<Result>((resolve, reject) => {
      const cancelTimeout = deadline(timeoutMs, () => {
        this.#pending.delete(id);
        reject(new PalaverError(`${method}: no answer in ${timeoutMs / 1000} s`, "timeout"));
      });
      const take = (result: unknown) => {
        try {
          resolve(onResult(result));
        } catch (error) {
          reject(new PalaverError(`${method}: the answer breaks the protocol: ${error}`, "protocol_error"));
        }
      };
      this.#pending.set(id, { message, cancelTimeout, reject, resolve: take });
    });
    return { message, reply };
  }

  /** Resolve or reject the request that a reply belongs to. Ignore a reply to a request that is no longer pending. */
  settle({ id, result, error }: Reply): void {
    const request = this.#take(id);
    if (error) request?.reject(new RequestRefused(request.message.method, error));
    else request?.resolve(result);
  }

  fail(error: PalaverError, matches: (method: string) => boolean = () => true): void {
    for (const { id, method } of this.messages) if (matches(method)) this.#take(id)?.reject(error);
  }

  #take(id: number | string): PendingRequest | undefined {
    const request = this.#pending.get(id);
    this.#pending.delete(id);
    request?.cancelTimeout();
    return request;
  }
}
