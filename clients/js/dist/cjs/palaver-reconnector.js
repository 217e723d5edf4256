"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Reconnector = void 0;
exports.joinRetryMs = joinRetryMs;
const palaver_deadline_js_1 = require("./palaver-deadline.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_happy_eyeballs_js_1 = require("./palaver-happy-eyeballs.js");
const INITIAL_JITTER_MS = 100;
const BACKOFF_MS = 500;
const BACKOFF_LIMIT_MS = 10_000;
const REDIAL_MS = 2000;
const SEAT_RETRY_MS = 1000;
const GRACE_EXTENSION_MS = 60_000;
const LAST_CHANCE_MS = 1900;
const ENDING_MS = 3000;
const TOLERATED_FAILURES = { Chrome: 12, Firefox: 4 };
const VIOLATION_MS = 20;
const KNOCK_MS = 900;
const RETRY_MS = 3000;
const RETRY_LIMIT_MS = 10_000;
const RETRY_AFTER_LIMIT_MS = 60_000;
const TRANSIENT_STATUSES = [408, 426, 429];
const REPORTED_AT_ONCE = ["banned", "room_full"];
function joinRetryMs(error) {
    const { reason, status = 500, data, retryAfterMs = 0 } = error;
    if (reason === "room_locked")
        return data.mode === "knock" ? KNOCK_MS : null;
    if (data?.busy && error.waitMs !== null)
        return Math.min(error.waitMs, RETRY_LIMIT_MS);
    let isTransient = reason === "timeout" || reason === "token_unavailable";
    if (error instanceof palaver_errors_js_1.RequestRefused)
        isTransient = error.retry !== "never" && !REPORTED_AT_ONCE.includes(reason);
    if (error instanceof palaver_errors_js_1.ConnectionLost)
        isTransient = !error.final && (status >= 500 || TRANSIENT_STATUSES.includes(status));
    if (!isTransient)
        return null;
    const jitterMs = (Math.random() * RETRY_MS) / 2;
    if (retryAfterMs > 0)
        return Math.min(retryAfterMs, RETRY_AFTER_LIMIT_MS) + jitterMs;
    return Math.min(Math.max(data?.afterMs ?? 0, RETRY_MS - jitterMs), RETRY_LIMIT_MS);
}
class Reconnector {
    route;
    onAttempt;
    seat;
    wake = () => { };
    #attempt = 0;
    #round = 0;
    #lostUrl;
    #sinceLossMs = (0, palaver_deadline_js_1.stopwatch)();
    #sinceRoundMs = () => 0;
    #throttle = new ThrottleGuard();
    constructor(loss, route, onAttempt, isSilent = false, seat = null) {
        this.route = route;
        this.onAttempt = onAttempt;
        this.seat = seat;
        this.#lostUrl = route.current;
        route.lost(loss, isSilent);
    }
    get #mayHaveSeat() {
        return this.seat !== null && this.#sinceLossMs() < 2.5 * this.seat.pingMs + this.seat.graceMs + GRACE_EXTENSION_MS;
    }
    get #graceMs() {
        return (this.seat?.graceMs ?? 0) - this.#sinceLossMs();
    }
    pauseOnSocket({ reason, waitMs }) {
        return this.pause(reason === "rate_limited" && waitMs !== null ? waitMs : this.#limit(waitMs ?? this.#nextBackoffMs()));
    }
    pause(ms) {
        return new Promise((resolve) => {
            const timer = setTimeout(resolve, ms);
            this.wake = () => (clearTimeout(timer), resolve());
        });
    }
    async open(cause, race, Socket, prepare) {
        if (cause.reason === "token_unavailable")
            this.route.untried = [];
        const isNewRound = !this.route.untried.length;
        const afterMs = cause instanceof palaver_errors_js_1.RequestRefused && cause.retry !== "same" ? cause.data.afterMs ?? 0 : 0;
        const waitMs = isNewRound ? this.#limit(this.#nextBackoffMs() + afterMs, this.#sinceRoundMs()) : 0;
        const url = this.#next(cause, waitMs);
        if (isNewRound && !race.signal.aborted)
            await this.pause(waitMs);
        if (isNewRound)
            this.#sinceRoundMs = (0, palaver_deadline_js_1.stopwatch)();
        const pending = new Set();
        return (0, palaver_happy_eyeballs_js_1.openFirst)(this.#steps(url, cause, pending), race, Socket, await prepare(), {
            timeoutMs: (url) => this.#timeoutMs(url),
            check: (...attempt) => (this.#mayHaveSeat && !Socket ? this.#throttle.check(...attempt) : null),
            pending,
        });
    }
    #limit(ms, spentMs = 0) {
        const meanMs = this.#graceMs > 0 && this.#graceMs < ENDING_MS ? SEAT_RETRY_MS / 2 : SEAT_RETRY_MS;
        return this.#mayHaveSeat ? Math.min(ms, Math.max(0, meanMs * (0.75 + Math.random() / 2) - spentMs)) : ms;
    }
    #timeoutMs(url) {
        const restMs = this.#graceMs - LAST_CHANCE_MS;
        return url === this.#lostUrl && restMs > REDIAL_MS ? Math.min(restMs, palaver_happy_eyeballs_js_1.RECONNECT_MS) : palaver_happy_eyeballs_js_1.RECONNECT_MS;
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
exports.Reconnector = Reconnector;
class ThrottleGuard {
    #remaining = TOLERATED_FAILURES[/Chrome|Firefox/.exec(globalThis.navigator?.userAgent)?.[0] ?? ""] ?? Infinity;
    #elapsedMs = (0, palaver_deadline_js_1.stopwatch)();
    #uncheckedAtMs = BACKOFF_LIMIT_MS;
    check(url, signal, timeoutMs) {
        if (this.#remaining-- > 0 || globalThis.crossOriginIsolated)
            return null;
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
        const isWorthDialing = response ? response.status < 500 : isForbidden;
        if (signal.aborted || !isWorthDialing)
            throw new palaver_errors_js_1.ConnectionLost(1006);
    }
}
