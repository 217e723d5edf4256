"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.RepairDelay = exports.REPAIR_CHECK_MS = void 0;
exports.REPAIR_CHECK_MS = 1000;
const LATE_JITTER_MS = 12;
const [RISE_MS, FALL_MS, MAX_MS] = [200, 50, 400];
const [SLOW_FRAME_RATE, SLOW_RISE_MS] = [13, 50];
const CALM_INTERVALS = 5;
const LOSSY_SCORE = 4.5;
const lossesOf = ({ packetsLost = 0, nackCount = 0 } = {}) => packetsLost + nackCount;
class RepairDelay {
    #videos = new WeakMap();
    #targets = new WeakMap();
    async update(pc, contexts) {
        const receivers = pc.getReceivers().filter((receiver) => "jitterBufferTarget" in receiver);
        const videos = receivers.filter(({ track }) => contexts.has(track));
        const entries = videos.length > 0 ? [...(await pc.getStats()).values()] : [];
        const inbound = entries.filter(({ type }) => type === "inbound-rtp");
        const delays = new Map();
        for (const video of videos) {
            const context = contexts.get(video.track);
            const tracks = [video.track, context.audio];
            const group = receivers.filter(({ track }) => tracks.includes(track));
            const [stats, audioStats] = tracks.map((track) => track && inbound.find(({ trackIdentifier }) => trackIdentifier === track.id));
            if (!stats || !group.every((receiver) => this.#controls(receiver)))
                continue;
            const delayMs = this.#nextDelay(video, context, stats, lossesOf(stats) + lossesOf(audioStats));
            for (const receiver of group)
                delays.set(receiver, Math.max(delayMs, delays.get(receiver) ?? 0));
        }
        for (const receiver of receivers) {
            const target = delays.get(receiver) || null;
            if (!this.#controls(receiver) || receiver.jitterBufferTarget === target)
                continue;
            receiver.jitterBufferTarget = target;
            this.#targets.set(receiver, target);
        }
    }
    #controls(receiver) {
        return receiver.jitterBufferTarget === null || receiver.jitterBufferTarget === this.#targets.get(receiver);
    }
    #nextDelay(video, { senderScore, ownScore }, stats, losses) {
        const { jitter = 0, framesDropped = 0, freezeCount = 0, framesPerSecond = Infinity } = stats;
        const stutters = framesDropped + freezeCount;
        const state = this.#videos.get(video) ?? { losses, stutters, calmIntervals: 0, neededMs: 0, delayMs: 0 };
        const hasUpstreamLoss = senderScore < LOSSY_SCORE || (losses > state.losses && ownScore >= LOSSY_SCORE);
        const isLate = hasUpstreamLoss && 1000 * jitter >= LATE_JITTER_MS;
        state.calmIntervals = isLate ? 0 : state.calmIntervals + 1;
        if (isLate && stutters > state.stutters)
            state.neededMs = Math.min(MAX_MS, state.delayMs + RISE_MS);
        if (state.calmIntervals >= CALM_INTERVALS)
            state.neededMs = Math.max(0, state.delayMs - FALL_MS);
        state.delayMs = Math.min(state.neededMs, state.delayMs + (framesPerSecond < SLOW_FRAME_RATE ? SLOW_RISE_MS : RISE_MS));
        this.#videos.set(video, { ...state, losses, stutters });
        return state.delayMs;
    }
}
exports.RepairDelay = RepairDelay;
