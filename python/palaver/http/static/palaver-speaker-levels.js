/** Audio levels of the active speakers in a peer-to-peer call, which this page measures so that the node need not relay them. */
/** Interval between two measurements, in ms. The node sends its own updates no faster. */
const MEASURE_MS = 400;
/** Factor by which a level must change to be emitted again: 3 dB, as at the node. */
const LEVEL_CHANGE = 1.4;
/** Latest level of each local track that has a level meter, from 0 to 1. */
export const localLevels = new WeakMap();
const isSimilar = (level, other) => level <= LEVEL_CHANGE * other && other <= LEVEL_CHANGE * level;
/**
 * Source of `activeSpeakers` events between those of the node, which hears from a speaker only every five seconds.
 *
 * The node alone decides who speaks, and in which order. `levelOf` returns undefined for a peer that this page does not hear.
 */
export class SpeakerLevels {
    levelOf;
    emit;
    #timer;
    constructor(levelOf, emit) {
        this.levelOf = levelOf;
        this.emit = emit;
    }
    /** Schedule the next measurement. The caller must pass every `activeSpeakers` event, from the node or from `emit`. */
    follow({ peers, levels }) {
        this.stop();
        if (peers.length > 0 && levels?.length === peers.length)
            this.#timer = setTimeout(() => this.#measure(peers, levels), MEASURE_MS);
    }
    stop() {
        clearTimeout(this.#timer);
    }
    #measure(peers, before) {
        const levels = peers.map((peer, index) => Math.round(1000 * (this.levelOf(peer) ?? before[index] ?? 0)) / 1000);
        if (levels.every((level, index) => isSimilar(level, before[index] ?? 0)))
            this.follow({ peers, levels: before });
        else
            this.emit({ peers, levels });
    }
}
