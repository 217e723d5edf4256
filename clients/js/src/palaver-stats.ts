/** Connection quality of a call, from WebRTC statistics (W3C webrtc-stats). */

import type { Participant } from "./palaver-call-state.js";
import type { NetworkQualityParams } from "./protocol.js";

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

/** Cumulative RTP counters of a media path, and its latest round-trip time in ms. */
interface Counters {
  packets: number;
  lost: number;
  bytes: number;
  rttMs: number | null;
}

/** Packet loss (0 to 1) and round-trip time (ms) above which a connection is rated `weak`. */
const WEAK = [0.03, 300] as const;
/** Packet loss (0 to 1) and round-trip time (ms) above which a connection is rated `bad`. */
const BAD = [0.1, 800] as const;

function qualityOf(loss: number, rttMs: number | null): Quality {
  const isPast = ([maxLoss, maxRttMs]: readonly [number, number]) => loss > maxLoss || (rttMs ?? 0) > maxRttMs;
  return isPast(BAD) ? "bad" : isPast(WEAK) ? "weak" : "good";
}

/**
 * Rate each participant of a call through the media node by their own link. Received media have crossed the sender's link and yours,
 * and only the node can tell where a packet was lost.
 */
export function applyNodeRatings({ you, peers }: CallStats, participants: readonly Participant[]): void {
  for (const { peer, isYou, quality } of participants) {
    const line = isYou ? you : peers.get(peer);
    if (!line || !quality) continue;
    const isOwnRatingWorse = isYou && (line.quality === "bad" || quality === "good");
    if (!isOwnRatingWorse) line.quality = quality;
  }
}

/** Return the report for the node: the loss in both directions, the round-trip time, the protocol to the TURN server, and the browser. */
export function qualityReport({ you, peers }: CallStats, reports: RTCStatsReport[]) {
  const heard = [...peers.values()].filter(({ bitrate }) => bitrate > 0);
  const lossDown = heard.reduce((sum, { loss }) => sum + loss, 0) / (heard.length || 1);
  const relay = reports.map((report) => report.get(selectedPair(report)?.localCandidateId)?.relayProtocol).find(Boolean);
  // The last of these products is the most specific one. Safari calls itself Version.
  const browser = /.*((?:Chrome|CriOS|Edg|Firefox|FxiOS|OPR|Version)\/\d{1,9})/.exec(globalThis.navigator?.userAgent)?.[1];
  return { rttMs: you.rttMs, lossUp: you.loss, lossDown, relay, browser: browser?.replace("Version", "Safari") } satisfies NetworkQualityParams;
}

const selectedPair = (report: RTCStatsReport): any =>
  [...report.values()].find(({ type, state, nominated }) => type === "candidate-pair" && state === "succeeded" && nominated);

const zeroCounters = (): Counters => ({ packets: 0, lost: 0, bytes: 0, rttMs: null });

/** Converter from the cumulative counters of `getStats` to rates between two readings. */
export class StatsMeter {
  #last = new Map<string, Counters>();
  #at = performance.now();

  /** Return the statistics since the previous call. `owners` maps the id of each received track to its peer. */
  read(reports: RTCStatsReport[], owners: Map<string, string>): CallStats {
    const [you, peers] = [zeroCounters(), new Map<string, Counters>()];
    for (const peer of owners.values()) peers.set(peer, zeroCounters());
    for (const report of reports) addReport(report, owners, you, peers);
    const seconds = Math.max(0.001, (performance.now() - this.#at) / 1000);
    const ratesOf = (key: string, now: Counters): Line => {
      const before = this.#last.get(key) ?? now;
      const since = (field: "packets" | "lost" | "bytes") => Math.max(0, now[field] - before[field]);
      const sent = since("packets") + since("lost");
      const loss = sent > 0 ? since("lost") / sent : 0;
      return { rttMs: now.rttMs, loss, bitrate: Math.round((8 * since("bytes")) / seconds), quality: qualityOf(loss, now.rttMs) };
    };
    const stats = { you: ratesOf("", you), peers: new Map([...peers].map(([peer, counters]) => [peer, ratesOf(peer, counters)])) };
    this.#last = new Map([["", you], ...peers]);
    this.#at = performance.now();
    return stats;
  }
}

function addReport(report: RTCStatsReport, owners: Map<string, string>, you: Counters, peers: Map<string, Counters>): void {
  const pair = selectedPair(report);
  const rttMs = pair?.currentRoundTripTime === undefined ? null : Math.round(1000 * pair.currentRoundTripTime);
  if (rttMs !== null) you.rttMs = Math.max(you.rttMs ?? 0, rttMs);
  for (const entry of report.values()) {
    const peer = peers.get(owners.get(entry.trackIdentifier) ?? "");
    if (entry.type === "inbound-rtp" && peer) {
      add(peer, entry.packetsReceived, entry.packetsLost, entry.bytesReceived);
      peer.rttMs = rttMs;
    } else if (entry.type === "outbound-rtp") add(you, entry.packetsSent, 0, entry.bytesSent);
    // `packetsSent` includes the packets that the receiver reports as lost.
    else if (entry.type === "remote-inbound-rtp") add(you, -(entry.packetsLost ?? 0), entry.packetsLost, 0);
  }
}

function add(to: Counters, packets = 0, lost = 0, bytes = 0): void {
  to.packets += packets;
  to.lost += lost;
  to.bytes += bytes;
}
