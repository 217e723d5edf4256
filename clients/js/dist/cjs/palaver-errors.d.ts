/** Errors of the client, and the WebSocket close codes after which it does not reconnect. */
import type { ExceededLimit } from "./protocol.js";
/** The `error` member of a JSON-RPC reply. */
export interface WireError {
    code: number;
    message: string;
    data?: ErrorData;
}
/** The node's advice on retrying a failed request: never, later on the same connection, after a reconnect, or at another node. */
export type Retry = "never" | "same" | "reconnect" | "elsewhere";
export interface ErrorData {
    reason?: string;
    retry?: Retry;
    /** Delay after which the same request may succeed, in ms; null if the node does not know. */
    afterMs?: number | null;
    /** Limit that the request exceeds. */
    limit?: ExceededLimit;
    [more: string]: unknown;
}
/** Base class of all errors of this package. `reason` is stable and meant for programs, `message` is for people. */
export declare class PalaverError extends Error {
    readonly reason: string;
    constructor(message: string, reason: string);
}
/** Error reply of the node to a request. */
export declare class RequestRefused extends PalaverError {
    readonly method: string;
    readonly code: number;
    readonly data: ErrorData;
    readonly retry: Retry;
    constructor(method: string, error: WireError);
    /** Delay after which the same request may succeed, in ms; null if the node named none. */
    get waitMs(): number | null;
}
/**
 * Error of `Palaver.ask`: the called participant has refused the request, has left, or is not allowed to reply.
 *
 * A handler given to `answer` throws this error to send `reason`, `message` and `data` to the caller. For any other error, the caller only
 * gets the reason `internal`.
 */
export declare class PeerRefused extends PalaverError {
    readonly data?: unknown;
    constructor(reason: string, message?: string, data?: unknown);
}
/** Error for a WebSocket that closed or did not open. If `final` is true, reconnecting with the same token is useless. */
export declare class ConnectionLost extends PalaverError {
    readonly code: number;
    readonly final: boolean;
    /** HTTP status of a server that refused the WebSocket handshake. 403 means that the origin of the page is not allowed. */
    status: number | undefined;
    /** Delay that the header `Retry-After` of that refusal asks for, in ms. */
    retryAfterMs: number | undefined;
    /** Whether the handshake has timed out. */
    isSlow: boolean;
    constructor(code: number, text?: string);
}
/** Find out why a WebSocket did not open, which browsers hide, by a plain HTTP request to `url`. Return an error with the cause. */
export declare function diagnoseHandshake(lost: ConnectionLost, url: string): Promise<ConnectionLost>;
