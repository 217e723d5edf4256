"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.SpeakerLevels = exports.localLevels = void 0;
const MEASURE_MS = 400;
const LEVEL_CHANGE = 1.4;
exports.localLevels = new WeakMap();
const isSimilar = (level, other) => level <= LEVEL_CHANGE * other && other <= LEVEL_CHANGE * level;
class SpeakerLevels {
    levelOf;
    emit;
    #timer;
    constructor(levelOf, emit) {
        this.levelOf = levelOf;
        this.emit = emit;
    }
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
exports.SpeakerLevels = SpeakerLevels;
