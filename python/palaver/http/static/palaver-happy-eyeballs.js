/** Connection attempts to several WebSocket addresses, of which the first to answer wins (as in RFC 8305 § 5, "Happy Eyeballs"). */
import { deadline } from "./palaver-deadline.js";
import { ConnectionLost, PalaverError } from "./palaver-errors.js";
import { withRoomHint } from "./palaver-route.js";
/** The protocol, and the offer to resume on the open socket after the notification `socketReset`. */
const SUBPROTOCOLS = ["palaver.v1", "palaver.reset"];
const CONNECT_MS = 10_000;
/** Timeout of a repeated connection attempt, in ms. Starting again would put the client at the end of a busy node's queue. */
export const RECONNECT_MS = 20_000;
/** Delay before the next connection attempt starts in parallel, in ms. A reachable server usually answers sooner. */
const STAGGER_MS = 300;
/** Return the delay before a further attempt while `count` are open, in ms. Three silent nodes are more often busy than dead. */
const staggerMs = (count) => STAGGER_MS * (count < 3 ? 1 : 5 * (count - 2));
/** Create a WebSocket. Throw PalaverError for an invalid or forbidden address, such as `ws:` on a page from `https:`. */
function createSocket(url, Socket, hint) {
    try {
        return new Socket(withRoomHint(url, hint), SUBPROTOCOLS);
    }
    catch (error) {
        throw new PalaverError(`${url} cannot be opened: ${error.message}`, "invalid_params");
    }
}
/** Open one WebSocket. `signal` aborts the attempt, but has no effect on an open socket. */
function open(url, signal, Socket, timeoutMs, hint) {
    return new Promise((resolve, reject) => {
        const socket = createSocket(url, Socket, hint);
        const settle = () => {
            cancelTimeout();
            signal.removeEventListener("abort", abort);
            socket.onopen = socket.onclose = null;
            socket.onerror = () => { }; // the `ws` package ends the process if an error has no listener
        };
        const fail = (code, text, detail = {}) => {
            settle();
            socket.close();
            reject(Object.assign(new ConnectionLost(code, text), detail));
        };
        const abort = () => fail(1006, "given up");
        const cancelTimeout = deadline(timeoutMs, () => fail(1006, `nobody answers at ${url} in time`, { isSlow: true }));
        signal.addEventListener("abort", abort);
        socket.onerror = () => fail(1006, ""); // not every WebSocket class sends `close` after a refused handshake
        socket.onopen = () => (settle(), resolve({ url, socket }));
        socket.onclose = ({ code, reason }) => fail(code, reason);
    });
}
/**
 * Open a WebSocket to the first address in `steps` that answers. The next attempt starts when one fails, or after `staggerMs` without an
 * answer. A number in `steps` is a pause in ms, which ends early if all attempts have failed. Reject with the last error if all attempts
 * fail. Aborting `race` cancels all attempts; the winner aborts `race` to cancel the others.
 *
 * `steps` must start with an address. The caller must set the listeners of the socket at once. `hint` is added to each address.
 */
export function openFirst(steps, race, Socket = WebSocket, hint, { timeoutMs = () => CONNECT_MS, check, pending = new Set() } = {}) {
    return new Promise((resolve, reject) => {
        let timer;
        let isPaused = false;
        const next = (failure) => {
            clearTimeout(timer);
            const step = race.signal.aborted ? null : steps.next();
            if (!step || step.done) {
                if (!pending.size)
                    reject(failure);
                return;
            }
            const { value } = step;
            isPaused = typeof value === "number";
            if (typeof value === "number")
                return void (timer = setTimeout(next, value, failure));
            timer = setTimeout(next, staggerMs(pending.add(value).size), failure);
            const dial = () => open(value, race.signal, Socket, timeoutMs(value), hint);
            (check?.(value, race.signal, timeoutMs(value))?.then(dial) ?? dial()).then((first) => {
                clearTimeout(timer);
                resolve(first);
                race.abort();
            }, (error) => {
                pending.delete(value);
                if (!isPaused || !pending.size)
                    next(error);
            });
        };
        next(new ConnectionLost(1006, "given up"));
    });
}
