"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Reconnector = void 0;
exports.joinRetryMs = joinRetryMs;
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_happy_eyeballs_js_1 = require("./palaver-happy-eyeballs.js");
const INITIAL_JITTER_MS = 100;
const BACKOFF_MS = 500;
const BACKOFF_LIMIT_MS = 10_000;
const REDIAL_MS = 2000;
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
    wake = () => { };
    #attempt = 0;
    #round = 0;
    constructor(loss, route, onAttempt, isSilent = false) {
        this.route = route;
        this.onAttempt = onAttempt;
        route.lost(loss, isSilent);
    }
    pause(ms = this.#nextBackoffMs()) {
        return new Promise((resolve) => {
            const timer = setTimeout(resolve, ms);
            this.wake = () => (clearTimeout(timer), resolve());
        });
    }
    async open(cause, race, Socket, prepare) {
        if (cause.reason === "token_unavailable")
            this.route.untried = [];
        const isNewRound = !this.route.untried.length;
        const waitMs = isNewRound ? this.#nextBackoffMs() : 0;
        const url = this.#next(cause, waitMs);
        const afterMs = cause instanceof palaver_errors_js_1.RequestRefused && cause.retry !== "same" ? cause.data.afterMs ?? 0 : 0;
        if (isNewRound && !race.signal.aborted)
            await this.pause(waitMs + afterMs);
        const pending = new Set();
        return (0, palaver_happy_eyeballs_js_1.openFirst)(this.#steps(url, cause, pending), race, Socket, await prepare(), palaver_happy_eyeballs_js_1.RECONNECT_MS, pending);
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
                yield REDIAL_MS;
            if (pending.size)
                this.route.beginRound(pending);
        } while (pending.size);
    }
}
exports.Reconnector = Reconnector;
