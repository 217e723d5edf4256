"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Heartbeat = exports.MEDIA_STOPPED_MS = exports.NETWORK_CHANGED_MS = void 0;
const palaver_deadline_js_1 = require("./palaver-deadline.js");
const IDLE_MS = 2500;
const TIMEOUT_MS = 1500;
const TIMEOUT_LIMIT_MS = 6000;
const SLOW_LINE_RATE = 2;
exports.NETWORK_CHANGED_MS = 500;
exports.MEDIA_STOPPED_MS = 700;
const GRACE_MS = 100;
class Heartbeat {
    wasMissed = false;
    #timer;
    #probe = (_timeoutMs) => { };
    #receivedAt = 0;
    #cancelTimeout = null;
    start(intervalMs, send, onTimeout, rttMs) {
        this.stop();
        let sentAt = performance.now();
        this.#probe = (timeoutMs = TIMEOUT_MS) => {
            sentAt = performance.now();
            const uploadMs = send(timeoutMs >= TIMEOUT_MS) / SLOW_LINE_RATE;
            if (timeoutMs < TIMEOUT_MS)
                this.#cancelTimeout?.();
            else if (this.#cancelTimeout)
                return;
            const expire = () => {
                this.#cancelTimeout = null;
                this.wasMissed = true;
                onTimeout(timeoutMs);
            };
            const usualMs = Math.min(Math.max(timeoutMs, 4 * rttMs(), timeoutMs < TIMEOUT_MS ? 0 : uploadMs), TIMEOUT_LIMIT_MS);
            const waitMs = usualMs + (this.wasMissed ? uploadMs : 0);
            this.#cancelTimeout = (0, palaver_deadline_js_1.deadline)(waitMs, () => (this.#cancelTimeout = (0, palaver_deadline_js_1.deadline)(GRACE_MS, expire)));
        };
        const dueAt = () => Math.min(Math.max(this.#receivedAt, sentAt) + Math.min(IDLE_MS, intervalMs), sentAt + intervalMs);
        const schedule = () => {
            this.#timer = setTimeout(() => {
                if (dueAt() <= performance.now())
                    this.#probe();
                schedule();
            }, Math.max(0, Math.ceil(dueAt() - performance.now())));
        };
        schedule();
    }
    onMessage() {
        this.#receivedAt = performance.now();
        this.#cancelTimeout?.();
        this.#cancelTimeout = null;
    }
    probe(timeoutMs) {
        this.#probe(timeoutMs);
    }
    stop() {
        clearTimeout(this.#timer);
        this.#probe = () => { };
        this.onMessage();
    }
}
exports.Heartbeat = Heartbeat;
