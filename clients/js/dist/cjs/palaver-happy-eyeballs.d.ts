/** Connection attempts to several WebSocket addresses, of which the first to answer wins (as in RFC 8305 § 5, "Happy Eyeballs"). */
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
/**
 * Open a WebSocket to the first of `urls` that answers. The next attempt starts when one fails, or after `STAGGER_MS` without an answer.
 * Reject with the last error if all attempts fail. Aborting `race` cancels all attempts; the winner aborts `race` to cancel the others.
 *
 * `urls` must not be empty. The caller must set the listeners of the socket at once. `room` is added to each address as a hint.
 */
export declare function openFirst(urls: Iterator<string, unknown>, race: AbortController, Socket?: SocketClass, room?: string): Promise<OpenSocket>;
