/** Connection attempts to several WebSocket addresses, of which the first to answer wins (as in RFC 8305 § 5, "Happy Eyeballs"). */

import { deadline } from "./palaver-deadline.js";
import { ConnectionLost, PalaverError } from "./palaver-errors.js";
import { withRoomHint } from "./palaver-route.js";

const SUBPROTOCOL = "palaver.v1";
const CONNECT_MS = 10_000;
/** Delay before the next connection attempt starts in parallel, in ms. A reachable server usually answers sooner. */
const STAGGER_MS = 300;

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

/** Create a WebSocket. Throw PalaverError for an invalid or forbidden address, such as `ws:` on a page from `https:`. */
function createSocket(url: string, Socket: SocketClass, room?: string): Socket {
  try {
    return new Socket(withRoomHint(url, room), [SUBPROTOCOL]);
  } catch (error: any) {
    throw new PalaverError(`${url} cannot be opened: ${error.message}`, "invalid_params");
  }
}

/** Open one WebSocket. `signal` aborts the attempt, but has no effect on an open socket. */
function open(url: string, signal: AbortSignal, Socket: SocketClass, room?: string): Promise<OpenSocket> {
  return new Promise((resolve, reject) => {
    const socket = createSocket(url, Socket, room);
    const settle = () => {
      cancelTimeout();
      signal.removeEventListener("abort", abort);
      socket.onopen = socket.onclose = null;
      socket.onerror = () => {}; // the `ws` package ends the process if an error has no listener
    };
    const fail = (code: number, text: string, detail = {}) => {
      settle();
      socket.close();
      reject(Object.assign(new ConnectionLost(code, text), detail));
    };
    const abort = () => fail(1006, "given up");
    const cancelTimeout = deadline(CONNECT_MS, () => fail(1006, `nobody answers at ${url} in time`, { isSlow: true }));
    signal.addEventListener("abort", abort);
    socket.onerror = () => fail(1006, ""); // Node 20 sends no `close` after a refused handshake
    socket.onopen = () => (settle(), resolve({ url, socket }));
    socket.onclose = ({ code, reason }) => fail(code, reason);
  });
}

/**
 * Open a WebSocket to the first of `urls` that answers. The next attempt starts when one fails, or after `STAGGER_MS` without an answer.
 * Reject with the last error if all attempts fail. Aborting `race` cancels all attempts; the winner aborts `race` to cancel the others.
 *
 * `urls` must not be empty. The caller must set the listeners of the socket at once. `room` is added to each address as a hint.
 */
export function openFirst(
  urls: Iterator<string, unknown>, race: AbortController, Socket: SocketClass = WebSocket, room?: string,
): Promise<OpenSocket> {
  return new Promise((resolve, reject) => {
    let running = 0;
    let timer: ReturnType<typeof setTimeout> | undefined;
    const next = (failure: unknown): void => {
      clearTimeout(timer);
      const step = race.signal.aborted ? null : urls.next();
      if (!step || step.done) {
        if (!running) reject(failure);
        return;
      }
      running++;
      timer = setTimeout(next, STAGGER_MS, failure);
      open(step.value, race.signal, Socket, room).then(
        (first) => {
          clearTimeout(timer);
          resolve(first);
          race.abort();
        },
        (error: unknown) => {
          running--;
          next(error);
        },
      );
    };
    next(new ConnectionLost(1006, "given up"));
  });
}
