/**
 * Pending requests: their order, their repetition after a refusal or a resume, and their size.
 *
 * Requests whose order matters share a queue, and are pipelined within a window. When a node asks for the repetition of one, it refuses the
 * rest of that queue until a request restarts it. A request that a later one has overtaken nevertheless, as at a node before release 0.9,
 * fails instead of being repeated. `pending_requests.py` has the same rules.
 */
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
export interface Reply {
    id: number | string;
    result?: unknown;
    error?: WireError;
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
/** Return a random id for a new producer, consumer or message. An id chosen by the client makes the creating request idempotent. */
export declare const newId: () => string;
/** Requests that wait for their turn or their reply. The client must call `resume` whenever a socket has become usable. */
export declare class PendingRequests {
    #private;
    /** Size above which the node closes the socket, in bytes. */
    maxBytes: number;
    /** Whether the node stops a queue. Otherwise a backlog is sent one by one. */
    nodeHasQueues: boolean;
    constructor(send: (method: string, text: string) => void, maySend: () => boolean);
    /** Requests that await their replies. */
    get sent(): {
        method: string;
        bytes: number;
    }[];
    /**
     * Send a request in its turn. `onResult` runs synchronously with the reply, because an event in the same batch may refer to the result.
     * Reject with a TypeError for params that are not JSON.
     */
    run<Result>(method: string, params: object, options: RequestOptions, onResult: (result: any, text: string) => Result): Promise<Result>;
    /** Return a promise for the end of the calls to the room, or null if none waits for its turn. */
    drain(): Promise<void> | null;
    /** Put the repetitions of acknowledged messages ahead of all waiting requests. */
    repeatMessages(repetitions: Iterable<SendMessage>, timeoutMs: number): void;
    /** Send the repetitions of messages, and then the pending requests in the order of their calls. */
    resume(repetitions?: Iterable<SendMessage>, timeoutMs?: number): void;
    /** Resolve, repeat or reject the request that a reply belongs to. Ignore a reply to a request that is no longer pending. */
    settle({ id, result, error }: Reply): void;
    fail(error: PalaverError, matches?: (method: string) => boolean): void;
    /** Reject the requests that are too large for the other side, which has closed the socket without naming its limit. */
    failLargest(cause: string): void;
}
export {};
