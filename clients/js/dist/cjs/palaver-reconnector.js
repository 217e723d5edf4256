"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Reconnector = void 0;
exports.joinRetryMs = joinRetryMs;
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_happy_eyeballs_js_1 = require("./palaver-happy-eyeballs.js");
const INITIAL_JITTER_MS = 100;
const BACKOFF_MS = 500;
const BACKOFF_LIMIT_MS = 10_000;
const KNOCK_MS = 900;
const RETRY_MS = 3000;
const RETRY_LIMIT_MS = 10_000;
const TRANSIENT = ["timeout", "unreachable", "unavailable", "node_draining", "shutdown", "room_not_open"];
function joinRetryMs({ reason, status, data }) {
    if (reason === "room_locked")
        return data?.mode === "knock" ? KNOCK_MS : null;
    if (!TRANSIENT.includes(reason) || status)
        return null;
    return Math.min(Math.max(data?.afterMs ?? 0, RETRY_MS * (1 - Math.random() / 2)), RETRY_LIMIT_MS);
}
class Reconnector {
    route;
    onAttempt;
    wake = () => { };
    #attempt = 0;
    #round = 0;
    constructor(loss, route, onAttempt) {
        this.route = route;
        this.onAttempt = onAttempt;
        route.lost(loss);
    }
    async open(cause, race, Socket, room) {
        const isNewRound = !this.route.untried.length;
        const waitMs = isNewRound ? this.#nextBackoffMs() : 0;
        const url = this.#next(cause, waitMs);
        if (isNewRound) {
            const afterMs = cause instanceof palaver_errors_js_1.RequestRefused ? cause.data.afterMs ?? 0 : 0;
            await new Promise((resolve) => {
                const timer = setTimeout(resolve, waitMs + afterMs);
                this.wake = () => (clearTimeout(timer), resolve());
            });
        }
        return (0, palaver_happy_eyeballs_js_1.openFirst)(this.#urls(url, cause), race, Socket, room);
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
    *#urls(first, cause) {
        yield first;
        while (this.route.untried.length)
            yield this.#next(cause, 0);
    }
}
exports.Reconnector = Reconnector;
