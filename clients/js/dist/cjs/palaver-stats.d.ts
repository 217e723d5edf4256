/** Connection quality of a call, from WebRTC statistics (W3C webrtc-stats). */
/** Rating of a connection: `weak` is noticeable, `bad` makes conversation difficult. */
export type Quality = "good" | "weak" | "bad";
/** Round-trip time, packet loss, bitrate and rating of a media path, measured since the previous `call.stats()`. */
export interface Line {
    /** Round-trip time in milliseconds; null before the first measurement. */
    rttMs: number | null;
    /** Share of lost packets, from 0 to 1. */
    loss: number;
    /** Bitrate in bits per second. */
    bitrate: number;
    quality: Quality;
}
export interface CallStats {
    /** Statistics of the media that you send. */
    you: Line;
    /** Statistics of the received media, by peer id. */
    peers: Map<string, Line>;
}
/** Return the report for the node: the loss in both directions, the round-trip time, the protocol to the TURN server, and the browser. */
export declare function qualityReport({ you, peers }: CallStats, reports: RTCStatsReport[]): {
    rttMs: number | null;
    lossUp: number;
    lossDown: number;
    relay: any;
    browser: string | undefined;
};
/** Converter from the cumulative counters of `getStats` to rates between two readings. */
export declare class StatsMeter {
    #private;
    /** Return the statistics since the previous call. `owners` maps the id of each received track to its peer. */
    read(reports: RTCStatsReport[], owners: Map<string, string>): CallStats;
}
