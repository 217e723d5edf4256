/** Liveness check of the WebSocket: regular heartbeats, and an earlier one when nothing arrives. */
import { deadline } from "./palaver-deadline.js";
/** Time without a received message after which a heartbeat is sent early, in ms. TCP does not detect a frozen server. */
const IDLE_MS = 2500;
/** Minimum timeout for the reply to a heartbeat, in ms. On a slow network the timeout is four times the last round-trip time. */
const TIMEOUT_MS = 1500;
/** Maximum timeout for the reply to a heartbeat, in ms. The last round trip may have included a stall of the node. */
const TIMEOUT_LIMIT_MS = 6000;
/** Upload rate of the slowest supported line, in bytes per ms (16 kbit/s). Kernel buffers hide the real rate from `bufferedAmount`. */
const SLOW_LINE_RATE = 2;
/** Heartbeat timeout after a network change, in ms. The socket is probably dead, and a needless resume costs little. */
export const NETWORK_CHANGED_MS = 500;
/** Heartbeat timeout after incoming RTP has stopped, in ms. Longer than `NETWORK_CHANGED_MS`, because the server may only have stalled. */
export const MEDIA_STOPPED_MS = 700;
/** Grace period after a heartbeat timeout, in ms, in which a busy page can read the messages that have already arrived. */
const GRACE_MS = 100;
export class Heartbeat {
    /** Whether a heartbeat has been missed, and none answered since. If a resume succeeds meanwhile, the line may only be slow. */
    wasMissed = false;
    #timer;
    #probe = (_timeoutMs) => { };
    #receivedAt = 0;
    #cancelTimeout = null;
    /**
     * Call `send` every `intervalMs`, and earlier on a quiet socket; it returns the number of bytes that may be ahead of the heartbeat. Call
     * `onTimeout` whenever no message follows a heartbeat in time.
     */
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
            // A short timeout has other evidence of a dead socket. After a miss, yet another socket would only start the upload again.
            const usualMs = Math.min(Math.max(timeoutMs, 4 * rttMs(), timeoutMs < TIMEOUT_MS ? 0 : uploadMs), TIMEOUT_LIMIT_MS);
            const waitMs = usualMs + (this.wasMissed ? uploadMs : 0);
            this.#cancelTimeout = deadline(waitMs, () => (this.#cancelTimeout = deadline(GRACE_MS, expire)));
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
    /** Send a heartbeat now, as after a network change, and wait `timeoutMs` for any message from the node. */
    probe(timeoutMs) {
        this.#probe(timeoutMs);
    }
    stop() {
        clearTimeout(this.#timer);
        this.#probe = () => { };
        this.onMessage();
    }
}
