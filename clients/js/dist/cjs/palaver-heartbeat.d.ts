/** Liveness check of the WebSocket: regular heartbeats, and an earlier one when nothing arrives. */
/** Heartbeat timeout after a network change, in ms. The socket is probably dead, and a needless resume costs little. */
export declare const NETWORK_CHANGED_MS = 500;
/** Heartbeat timeout after incoming RTP has stopped, in ms. Longer than `NETWORK_CHANGED_MS`, because the server may only have stalled. */
export declare const MEDIA_STOPPED_MS = 700;
export declare class Heartbeat {
    #private;
    /** Whether a heartbeat has been missed, and none answered since. If a resume succeeds meanwhile, the line may only be slow. */
    wasMissed: boolean;
    /**
     * Call `send` every `intervalMs`, and earlier on a quiet socket; it returns the number of bytes that may be ahead of the heartbeat. Call
     * `onTimeout` whenever no message follows a heartbeat in time.
     */
    start(intervalMs: number, send: (mayWait: boolean) => number, onTimeout: (timeoutMs: number) => void, rttMs: () => number): void;
    onMessage(): void;
    /** Send a heartbeat now, as after a network change, and wait `timeoutMs` for any message from the node. */
    probe(timeoutMs?: number): void;
    stop(): void;
}
