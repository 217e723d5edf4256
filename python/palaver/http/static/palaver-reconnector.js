/** Retry timing of the client: backoff for reconnecting after a lost WebSocket, and delays for repeating a refused join. */
import { stopwatch } from "./palaver-deadline.js";
import { ConnectionLost, RequestRefused } from "./palaver-errors.js";
import { openFirst, RECONNECT_MS } from "./palaver-happy-eyeballs.js";
/** Maximum random delay of the first attempt, in ms. Many clients may have lost the same node. */
const INITIAL_JITTER_MS = 100;
/** Initial backoff after all nodes were tried, in ms; doubles up to `BACKOFF_LIMIT_MS`. Full jitter spreads the reconnecting clients. */
const BACKOFF_MS = 500;
const BACKOFF_LIMIT_MS = 10_000;
/** Delay before the addresses that have failed are tried again while attempts at others are still open, in ms. */
const REDIAL_MS = 2000;
/** Mean of the longest interval between two attempts at an address while a node may have the seat, in ms. Varies by a quarter. */
const SEAT_RETRY_MS = 1000;
/** Time by which a takeover or an overload can prolong a grace period, in ms. */
const GRACE_EXTENSION_MS = 60_000;
/** Time before the end of the grace period at which an unanswered attempt at the lost address starts again, in ms. */
const LAST_CHANCE_MS = 1900;
/** Last part of the grace period, in ms. Attempts are twice as frequent then, which leaves time for the resumes of a crowd. */
const ENDING_MS = 3000;
/**
 * Number of failed WebSockets after which a browser delays the next one by more than a second, by its name in the user agent. Chromium
 * counts per process (websocket_throttler.cc), and Firefox per address (RFC 6455 § 7.2.3).
 */
const TOLERATED_FAILURES = { Chrome: 12, Firefox: 4 };
/** Time in which a browser reports that the Content-Security-Policy has blocked a request, in ms. */
const VIOLATION_MS = 20;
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
 * all nodes, not per node. While a node may have the seat, no delay is much longer than a second.
 */
export class Reconnector {
    route;
    onAttempt;
    seat;
    /** End the current pause early, as after a network change. */
    wake = () => { };
    #attempt = 0;
    #round = 0;
    #lostUrl;
    #sinceLossMs = stopwatch();
    #sinceRoundMs = () => 0;
    #throttle = new ThrottleGuard();
    /**
     * With `isSilent`, the current node has stopped answering, so other nodes come first. `seat` has the timers of the lost session; the
     * caller must clear it when a node reports that the session is gone.
     */
    constructor(loss, route, onAttempt, isSilent = false, seat = null) {
        this.route = route;
        this.onAttempt = onAttempt;
        this.seat = seat;
        this.#lostUrl = route.current;
        route.lost(loss, isSilent);
    }
    /** Whether the grace period may still run. It starts when a node notices the loss, which can take 2.5 ping intervals. */
    get #mayHaveSeat() {
        return this.seat !== null && this.#sinceLossMs() < 2.5 * this.seat.pingMs + this.seat.graceMs + GRACE_EXTENSION_MS;
    }
    /** Rest of a grace period that has begun with the loss, in ms. */
    get #graceMs() {
        return (this.seat?.graceMs ?? 0) - this.#sinceLossMs();
    }
    /** Wait before a refused join is repeated on its socket. An earlier repetition would only meet a rate limit again. */
    pauseOnSocket({ reason, waitMs }) {
        return this.pause(reason === "rate_limited" && waitMs !== null ? waitMs : this.#limit(waitMs ?? this.#nextBackoffMs()));
    }
    /** Wait for `ms`, or until `wake` is called. */
    pause(ms) {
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
        const afterMs = cause instanceof RequestRefused && cause.retry !== "same" ? cause.data.afterMs ?? 0 : 0;
        const waitMs = isNewRound ? this.#limit(this.#nextBackoffMs() + afterMs, this.#sinceRoundMs()) : 0;
        const url = this.#next(cause, waitMs);
        if (isNewRound && !race.signal.aborted)
            await this.pause(waitMs);
        if (isNewRound)
            this.#sinceRoundMs = stopwatch();
        const pending = new Set();
        return openFirst(this.#steps(url, cause, pending), race, Socket, await prepare(), {
            timeoutMs: (url) => this.#timeoutMs(url),
            check: (...attempt) => (this.#mayHaveSeat && !Socket ? this.#throttle.check(...attempt) : null),
            pending,
        });
    }
    /** Shorten a delay that could cost the seat. `spentMs` has passed since the previous attempt began. */
    #limit(ms, spentMs = 0) {
        const meanMs = this.#graceMs > 0 && this.#graceMs < ENDING_MS ? SEAT_RETRY_MS / 2 : SEAT_RETRY_MS;
        return this.#mayHaveSeat ? Math.min(ms, Math.max(0, meanMs * (0.75 + Math.random() / 2) - spentMs)) : ms;
    }
    /**
     * Return the timeout of an attempt. A handshake that a failed proxy has swallowed looks like one in a busy node's queue, so only the
     * lost address gets a new one, once, while there is still time to resume.
     */
    #timeoutMs(url) {
        const restMs = this.#graceMs - LAST_CHANCE_MS;
        return url === this.#lostUrl && restMs > REDIAL_MS ? Math.min(restMs, RECONNECT_MS) : RECONNECT_MS;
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
                yield this.#mayHaveSeat ? SEAT_RETRY_MS : REDIAL_MS;
            if (pending.size)
                this.route.beginRound(pending);
        } while (pending.size);
    }
}
/** Guard against the delays that browsers impose after failed WebSockets. HTTP requests, which they do not count, find the server first. */
class ThrottleGuard {
    #remaining = TOLERATED_FAILURES[/Chrome|Firefox/.exec(globalThis.navigator?.userAgent)?.[0] ?? ""] ?? Infinity;
    #elapsedMs = stopwatch();
    /** Time of the next WebSocket without a request before it, in ms. Something may block the requests unnoticed. */
    #uncheckedAtMs = BACKOFF_LIMIT_MS;
    /** Return null if a WebSocket may be created now. Otherwise return a promise that rejects with ConnectionLost if no server answers. */
    check(url, signal, timeoutMs) {
        if (this.#remaining-- > 0 || globalThis.crossOriginIsolated)
            return null; // an isolated page gets no opaque responses
        if (this.#elapsedMs() < this.#uncheckedAtMs)
            return this.#probe(url, signal, timeoutMs);
        this.#uncheckedAtMs = 3 * this.#elapsedMs();
        return null;
    }
    async #probe(url, signal, timeoutMs) {
        const { origin, pathname } = new URL(url.replace(/^ws/, "http"), globalThis.location?.href);
        let isForbidden = false;
        const onViolation = () => (isForbidden = true);
        addEventListener("securitypolicyviolation", onViolation);
        const options = { mode: "no-cors", cache: "no-store", signal: AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)]) };
        const response = await fetch(origin + pathname, options).catch(() => new Promise((done) => setTimeout(done, VIOLATION_MS, null)));
        removeEventListener("securitypolicyviolation", onViolation);
        const isWorthDialing = response ? response.status < 500 : isForbidden; // another origin's status reads as 0
        if (signal.aborted || !isWorthDialing)
            throw new ConnectionLost(1006);
    }
}
