"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.StatsMeter = void 0;
exports.applyNodeRatings = applyNodeRatings;
exports.qualityReport = qualityReport;
const WEAK = [0.03, 300];
const BAD = [0.1, 800];
function qualityOf(loss, rttMs) {
    const isPast = ([maxLoss, maxRttMs]) => loss > maxLoss || (rttMs ?? 0) > maxRttMs;
    return isPast(BAD) ? "bad" : isPast(WEAK) ? "weak" : "good";
}
function applyNodeRatings({ you, peers }, participants) {
    for (const { peer, isYou, quality } of participants) {
        const line = isYou ? you : peers.get(peer);
        if (!line || !quality)
            continue;
        const isOwnRatingWorse = isYou && (line.quality === "bad" || quality === "good");
        if (!isOwnRatingWorse)
            line.quality = quality;
    }
}
function qualityReport({ you, peers }, reports) {
    const heard = [...peers.values()].filter(({ bitrate }) => bitrate > 0);
    const lossDown = heard.reduce((sum, { loss }) => sum + loss, 0) / (heard.length || 1);
    const relay = reports.map((report) => report.get(selectedPair(report)?.localCandidateId)?.relayProtocol).find(Boolean);
    const browser = /.*((?:Chrome|CriOS|Edg|Firefox|FxiOS|OPR|Version)\/\d{1,9})/.exec(globalThis.navigator?.userAgent)?.[1];
    return { rttMs: you.rttMs, lossUp: you.loss, lossDown, relay, browser: browser?.replace("Version", "Safari") };
}
const selectedPair = (report) => [...report.values()].find(({ type, state, nominated }) => type === "candidate-pair" && state === "succeeded" && nominated);
const zeroCounters = () => ({ packets: 0, lost: 0, bytes: 0, rttMs: null });
class StatsMeter {
    #last = new Map();
    #at = performance.now();
    read(reports, owners) {
        const [you, peers] = [zeroCounters(), new Map()];
        for (const peer of owners.values())
            peers.set(peer, zeroCounters());
        for (const report of reports)
            addReport(report, owners, you, peers);
        const seconds = Math.max(0.001, (performance.now() - this.#at) / 1000);
        const ratesOf = (key, now) => {
            const before = this.#last.get(key) ?? now;
            const since = (field) => Math.max(0, now[field] - before[field]);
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
exports.StatsMeter = StatsMeter;
function addReport(report, owners, you, peers) {
    const pair = selectedPair(report);
    const rttMs = pair?.currentRoundTripTime === undefined ? null : Math.round(1000 * pair.currentRoundTripTime);
    if (rttMs !== null)
        you.rttMs = Math.max(you.rttMs ?? 0, rttMs);
    for (const entry of report.values()) {
        const peer = peers.get(owners.get(entry.trackIdentifier) ?? "");
        if (entry.type === "inbound-rtp" && peer) {
            add(peer, entry.packetsReceived, entry.packetsLost, entry.bytesReceived);
            peer.rttMs = rttMs;
        }
        else if (entry.type === "outbound-rtp")
            add(you, entry.packetsSent, 0, entry.bytesSent);
        else if (entry.type === "remote-inbound-rtp")
            add(you, -(entry.packetsLost ?? 0), entry.packetsLost, 0);
    }
}
function add(to, packets = 0, lost = 0, bytes = 0) {
    to.packets += packets;
    to.lost += lost;
    to.bytes += bytes;
}
