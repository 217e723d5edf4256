"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Heartbeat = exports.MEDIA_STOPPED_MS = exports.NETWORK_CHANGED_MS = void 0;
const palaver_deadline_js_1 = require("./palaver-deadline.js");
const IDLE_MS = 2500;
const TIMEOUT_MS = 1500;
const TIMEOUT_LIMIT_MS = 6000;
exports.NETWORK_CHANGED_MS = 500;
exports.MEDIA_STOPPED_MS = 700;
const GRACE_MS = 100;
class Heartbeat {
    #timer;
    #probe = (_timeoutMs) => { };
    #receivedAt = 0;
    #cancelTimeout = null;
    start(intervalMs, send, onTimeout, rttMs) {
        this.stop();
        let sentAt = Date.now();
        this.#probe = (timeoutMs = TIMEOUT_MS) => {
            sentAt = Date.now();
            send();
            if (timeoutMs < TIMEOUT_MS)
                this.#cancelTimeout?.();
            else if (this.#cancelTimeout)
                return;
            const expire = () => {
                this.#cancelTimeout = null;
                onTimeout(timeoutMs);
            };
            const waitMs = Math.min(Math.max(timeoutMs, 4 * rttMs()), TIMEOUT_LIMIT_MS);
            this.#cancelTimeout = (0, palaver_deadline_js_1.deadline)(waitMs, () => (this.#cancelTimeout = (0, palaver_deadline_js_1.deadline)(GRACE_MS, expire)));
        };
        const leftMs = () => Math.min(Math.max(this.#receivedAt, sentAt) + Math.min(IDLE_MS, intervalMs), sentAt + intervalMs) - Date.now();
        const schedule = () => {
            this.#timer = setTimeout(() => {
                if (leftMs() <= 0)
                    this.#probe();
                schedule();
            }, Math.min(Math.max(leftMs(), 0), intervalMs));
        };
        schedule();
    }
    onMessage() {
        this.#receivedAt = Date.now();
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
