/** Connection quality of a call, from WebRTC statistics (W3C webrtc-stats). */
import type { Participant } from "./palaver-call-state.js";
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
    /** Through the media node, the rating of the participant's own link; peer to peer, that of the path. */
    quality: Quality;
}
export interface CallStats {
    /** Statistics of the media that you send. */
    you: Line;
    /** Statistics of the received media, by peer id. */
    peers: Map<string, Line>;
}
/**
 * Rate each participant of a call through the media node by their own link. Received media have crossed the sender's link and yours,
 * and only the node can tell where a packet was lost.
 */
export declare function applyNodeRatings({ you, peers }: CallStats, participants: readonly Participant[]): void;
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
