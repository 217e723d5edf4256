/** JSON-RPC requests that wait for a reply. The client sends pending requests again after resuming a session on a new socket. */
import { PalaverError, type WireError } from "./palaver-errors.js";
import type { SendMessage, Verbs } from "./protocol.js";
type Params<Verb> = Verb extends keyof Verbs ? Verbs[Verb]["params"] : object;
export type Result<Verb> = Verb extends keyof Verbs ? Verbs[Verb]["result"] : any;
export interface CallOptions {
    timeoutMs?: number | undefined;
}
/** Arguments of `Palaver.call` after the method name. `params` is optional for methods without required params. */
export type CallArguments<Verb> = {} extends Params<Verb> ? [params?: Params<Verb>, options?: CallOptions] : [params: Params<Verb>, options?: CallOptions];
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
/** Return a random id for a new producer, consumer or message. An id chosen by the client makes the creating request idempotent. */
export declare const newId: () => string;
export declare class PendingRequests {
    #private;
    /** Pending requests in the order of their creation. */
    get messages(): EncodedRequest[];
    /**
     * Register a request, which the caller must send. `onResult` runs synchronously with the reply, because an event in the same batch may
     * refer to the result. Throw a TypeError for params that JSON cannot represent.
     */
    create<Result>(method: string, params: object, timeoutMs: number, onResult: (result: any) => Result, uniqueId?: string): {
        message: EncodedRequest;
        reply: Promise<Result>;
    };
    /** Resolve or reject the request that a reply belongs to. Ignore a reply to a request that is no longer pending. */
    settle({ id, result, error }: Reply): void;
    fail(error: PalaverError, matches?: (method: string) => boolean): void;
}
export {};
