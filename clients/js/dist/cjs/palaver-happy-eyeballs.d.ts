/** Connection attempts to several WebSocket addresses, of which the first to answer wins (as in RFC 8305 § 5, "Happy Eyeballs"). */
import { type RoomHint } from "./palaver-route.js";
/** Timeout of a repeated connection attempt, in ms. Starting again would put the client at the end of a busy node's queue. */
export declare const RECONNECT_MS = 20000;
/** The part of the WebSocket interface that the client uses. */
export interface Socket {
    readonly readyState: number;
    onopen: ((event: any) => void) | null;
    onmessage: ((event: any) => void) | null;
    onclose: ((event: any) => void) | null;
    onerror: ((event: any) => void) | null;
    send(data: string): void;
    close(code?: number, reason?: string): void;
}
/** The browser's `WebSocket`, or a class with the same interface. */
export type SocketClass = new (url: string, protocols: string[]) => Socket;
export interface OpenSocket {
    url: string;
    socket: Socket;
}
export interface RaceOptions {
    /** Return the timeout of an attempt at an address, in ms. */
    timeoutMs?: ((url: string) => number) | undefined;
    /** Return a check that must succeed before a WebSocket to an address is created, or null for none. */
    check?: (url: string, signal: AbortSignal, timeoutMs: number) => Promise<void> | null;
    /** Set that receives the addresses of the open attempts. */
    pending?: Set<string>;
}
/**
 * Open a WebSocket to the first address in `steps` that answers. The next attempt starts when one fails, or after `staggerMs` without an
 * answer. A number in `steps` is a pause in ms, which ends early if all attempts have failed. Reject with the last error if all attempts
 * fail. Aborting `race` cancels all attempts; the winner aborts `race` to cancel the others.
 *
 * `steps` must start with an address. The caller must set the listeners of the socket at once. `hint` is added to each address.
 */
export declare function openFirst(steps: Iterator<string | number, unknown>, race: AbortController, Socket?: SocketClass, hint?: RoomHint, { timeoutMs, check, pending }?: RaceOptions): Promise<OpenSocket>;
