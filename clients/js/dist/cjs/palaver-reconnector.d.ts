/** Retry timing of the client: backoff for reconnecting after a lost WebSocket, and delays for repeating a refused join. */
import { ConnectionLost, type PalaverError, RequestRefused } from "./palaver-errors.js";
import { type OpenSocket, type SocketClass } from "./palaver-happy-eyeballs.js";
import type { RoomHint, Route } from "./palaver-route.js";
import type { SessionInfo } from "./protocol.js";
/** Return the delay before a client with `wait: true` repeats a failed join, in ms, or null if the error is permanent. */
export declare function joinRetryMs(error: any): number | null;
/** An attempt to reconnect: its number, the delay before it, the error that caused it, and the address. */
export interface ReconnectAttempt {
    attempt: number;
    waitMs: number;
    error: Error;
    url: string;
}
/**
 * Sequence of reconnection attempts after one lost WebSocket. Call `open` until the session resumes. The backoff applies once per pass over
 * all nodes, not per node. While a node may have the seat, no delay is much longer than a second.
 */
export declare class Reconnector {
    #private;
    private readonly route;
    private readonly onAttempt;
    seat: SessionInfo | null;
    /** End the current pause early, as after a network change. */
    wake: () => void;
    /**
     * With `isSilent`, the current node has stopped answering, so other nodes come first. `seat` has the timers of the lost session; the
     * caller must clear it when a node reports that the session is gone.
     */
    constructor(loss: ConnectionLost, route: Route, onAttempt: (attempt: ReconnectAttempt) => void, isSilent?: boolean, seat?: SessionInfo | null);
    /** Wait before a refused join is repeated on its socket. An earlier repetition would only meet a rate limit again. */
    pauseOnSocket({ reason, waitMs }: RequestRefused): Promise<void>;
    /** Wait for `ms`, or until `wake` is called. */
    pause(ms: number): Promise<void>;
    /**
     * Open a WebSocket to the next node that answers, after a backoff if all nodes were tried. `cause` is the error of the previous attempt.
     * Aborting `race` cancels the connection attempts. `Socket` replaces the global WebSocket class. `prepare` gets a token after
     * the backoff, and returns the hint for each address.
     */
    open(cause: PalaverError, race: AbortController, Socket: SocketClass | undefined, prepare: () => Promise<RoomHint>): Promise<OpenSocket>;
}
