/** Retry timing of the client: backoff for reconnecting after a lost WebSocket, and delays for repeating a refused join. */
import { ConnectionLost, RequestRefused } from "./palaver-errors.js";
import { openFirst, RECONNECT_MS } from "./palaver-happy-eyeballs.js";
/** Maximum random delay of the first attempt, in ms. Many clients may have lost the same node. */
const INITIAL_JITTER_MS = 100;
/** Initial backoff after all nodes were tried, in ms; doubles up to `BACKOFF_LIMIT_MS`. Full jitter spreads the reconnecting clients. */
const BACKOFF_MS = 500;
const BACKOFF_LIMIT_MS = 10_000;
/** Delay before the addresses that have failed are tried again while attempts at others are still open, in ms. */
const REDIAL_MS = 2000;
/** Interval at which a guest asks to be admitted to a locked room, in ms. */
const KNOCK_MS = 900;
/** Base delay before a join is repeated after a transient error, in ms. The node may ask for more, up to `RETRY_LIMIT_MS`. */
const RETRY_MS = 3000;
const RETRY_LIMIT_MS = 10_000;
/** Maximum delay that the header `Retry-After` can impose, in ms. */
const RETRY_AFTER_LIMIT_MS = 60_000;
/** HTTP statuses below 500 after which a handshake may succeed. A working gateway answers the request of `diagnoseHandshake` with 426. */
const TRANSIENT_STATUSES = [408, 426, 429];
/** Refusals that end even a waiting join, although they may not last: the user has to learn of them at once. */
const REPORTED_AT_ONCE = ["banned", "room_full"];
/** Return the delay before a client with `wait: true` repeats a failed join, in ms, or null if the error is permanent. */
export function joinRetryMs(error) {
    const { reason, status = 500, data, retryAfterMs = 0 } = error;
    if (reason === "room_locked")
        return data.mode === "knock" ? KNOCK_MS : null;
    if (data?.busy && error.waitMs !== null)
        return Math.min(error.waitMs, RETRY_LIMIT_MS); // the node has added jitter
    let isTransient = reason === "timeout" || reason === "token_unavailable";
    if (error instanceof RequestRefused)
        isTransient = error.retry !== "never" && !REPORTED_AT_ONCE.includes(reason);
    if (error instanceof ConnectionLost)
        isTransient = !error.final && (status >= 500 || TRANSIENT_STATUSES.includes(status));
    if (!isTransient)
        return null;
    const jitterMs = (Math.random() * RETRY_MS) / 2;
    if (retryAfterMs > 0)
        return Math.min(retryAfterMs, RETRY_AFTER_LIMIT_MS) + jitterMs;
    return Math.min(Math.max(data?.afterMs ?? 0, RETRY_MS - jitterMs), RETRY_LIMIT_MS);
}
/**
 * Sequence of reconnection attempts after one lost WebSocket. Call `open` until the session resumes. The backoff applies once per pass over
 * all nodes, not per node.
 */
export class Reconnector {
    route;
    onAttempt;
    /** End the current pause early, as after a network change. */
    wake = () => { };
    #attempt = 0;
    #round = 0;
    /** With `isSilent`, the current node has stopped answering, so other nodes come first. */
    constructor(loss, route, onAttempt, isSilent = false) {
        this.route = route;
        this.onAttempt = onAttempt;
        route.lost(loss, isSilent);
    }
    /** Wait for `ms`, by default for the next backoff, or until `wake` is called. */
    pause(ms = this.#nextBackoffMs()) {
        return new Promise((resolve) => {
            const timer = setTimeout(resolve, ms);
            this.wake = () => (clearTimeout(timer), resolve());
        });
    }
    /**
     * Open a WebSocket to the next node that answers, after a backoff if all nodes were tried. `cause` is the error of the previous attempt.
     * Aborting `race` cancels the connection attempts. `Socket` replaces the global WebSocket class. `prepare` gets a token after
     * the backoff, and returns the hint for each address.
     */
    async open(cause, race, Socket, prepare) {
        if (cause.reason === "token_unavailable")
            this.route.untried = []; // no node is to blame
        const isNewRound = !this.route.untried.length;
        const waitMs = isNewRound ? this.#nextBackoffMs() : 0;
        const url = this.#next(cause, waitMs);
        const afterMs = cause instanceof RequestRefused && cause.retry !== "same" ? cause.data.afterMs ?? 0 : 0;
        if (isNewRound && !race.signal.aborted)
            await this.pause(waitMs + afterMs);
        const pending = new Set();
        return openFirst(this.#steps(url, cause, pending), race, Socket, await prepare(), RECONNECT_MS, pending);
    }
    #nextBackoffMs() {
        const longest = this.#round ? Math.min(BACKOFF_LIMIT_MS, BACKOFF_MS * 2 ** (this.#round - 1)) : INITIAL_JITTER_MS;
        this.#round++;
        return Math.random() * longest;
    }
    #next(error, waitMs) {
        const url = this.route.next();
        this.onAttempt({ attempt: this.#attempt++, waitMs, error, url });
        return url;
    }
    /** Yield the addresses of this round. While attempts are `pending`, yield further rounds of the other addresses, each after a pause. */
    *#steps(first, cause, pending) {
        yield first;
        do {
            while (this.route.untried.length)
                yield this.#next(cause, 0);
            if (pending.size)
                yield REDIAL_MS;
            if (pending.size)
                this.route.beginRound(pending);
        } while (pending.size);
    }
}
