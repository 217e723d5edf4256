"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.SubscriptionSelector = exports.VideoDemand = exports.MAX_PER_KIND = void 0;
exports.nextBatch = nextBatch;
const MAX_TRACKS = 32;
const MAX_SECTIONS = 48;
const MAX_CONNECTIONS = 7;
exports.MAX_PER_KIND = (MAX_CONNECTIONS * MAX_TRACKS) / 2;
const FEW_VIDEOS = 9;
const FEW_AUDIO_TRACKS = 32;
const URGENT_AUDIO_TRACKS = 16;
const RENDER_MS = 500;
const LINGER_MS = 3000;
class VideoDemand {
    hasTile = false;
    isPending = true;
    #viewers = new Set();
    #onChange;
    #timer;
    constructor(onChange) {
        this.#onChange = onChange;
        this.#wait(RENDER_MS);
    }
    get isVisible() {
        return this.#viewers.size > 0;
    }
    report(viewer, isVisible) {
        if (this.hasTile && isVisible === this.#viewers.has(viewer))
            return;
        this.hasTile = true;
        if (isVisible)
            this.#viewers.add(viewer);
        else
            this.#viewers.delete(viewer);
        this.#wait(LINGER_MS);
        this.#onChange();
    }
    #wait(ms) {
        clearTimeout(this.#timer);
        this.isPending = true;
        this.#timer = setTimeout(() => {
            this.isPending = false;
            this.#onChange();
        }, ms);
    }
}
exports.VideoDemand = VideoDemand;
class SubscriptionSelector {
    onChange;
    policy = "all";
    isOverLimit = false;
    #demands = new Map();
    #lastSpoke = new Map();
    #reports = 0;
    constructor(onChange) {
        this.onChange = onChange;
    }
    demandOf(producer) {
        const demand = this.#demands.get(producer) ?? new VideoDemand(this.onChange);
        this.#demands.set(producer, demand);
        return demand;
    }
    recordSpeakers(peers) {
        this.#reports++;
        for (const peer of peers)
            this.#lastSpoke.set(peer, this.#reports);
    }
    forgetProducer(producer) {
        this.#demands.delete(producer);
    }
    forgetPeer(peer) {
        this.#lastSpoke.delete(peer);
    }
    select(producers, received) {
        if (this.policy === "all")
            return producers;
        const [audio, videos] = [ofKind(producers, "audio"), ofKind(producers, "video")];
        const ranked = (candidates, rankOf) => candidates
            .map((producer) => ({ producer, rank: rankOf(producer, received.has(producer.id)), bonus: received.has(producer.id) ? 0.5 : 0 }))
            .filter(({ rank }) => rank > 0)
            .sort((one, other) => other.rank + other.bonus - one.rank - one.bonus);
        const heard = ranked(audio, ({ peer, source, paused }, isReceived) => {
            if (paused)
                return Number(isReceived || this.policy === "auto" || audio.length <= FEW_AUDIO_TRACKS);
            return 2 + (source === "microphone" ? (this.#lastSpoke.get(peer) ?? 0) : this.#reports + 1);
        });
        const seen = ranked(videos, ({ id, source }, isReceived) => {
            if (source !== "camera")
                return 4;
            const { isVisible, hasTile, isPending } = this.demandOf(id);
            if (isVisible)
                return 3;
            if (videos.length <= FEW_VIDEOS ? !hasTile || isPending : this.policy === "auto" && !hasTile && !isPending)
                return 2;
            return Number(isReceived && isPending);
        });
        this.isOverLimit = (seen[exports.MAX_PER_KIND]?.rank ?? 0) > 1;
        return [...heard.slice(0, URGENT_AUDIO_TRACKS), ...seen.slice(0, exports.MAX_PER_KIND), ...heard.slice(URGENT_AUDIO_TRACKS, exports.MAX_PER_KIND)]
            .map(({ producer }) => producer);
    }
}
exports.SubscriptionSelector = SubscriptionSelector;
const ofKind = (items, wanted) => items.filter(({ kind }) => kind === wanted);
function nextBatch(wanted, loads, available) {
    const trackCounts = new Map();
    for (const { peer } of available)
        trackCounts.set(peer, (trackCounts.get(peer) ?? 0) + 1);
    const planned = loads.map(({ producers, sections }) => ({ producers: [...producers], sections }));
    const indexFor = ({ peer, kind }) => {
        const open = planned.filter(({ producers, sections }) => {
            const [used, existing] = [ofKind(producers, kind).length, ofKind(sections, kind).length];
            return producers.length < MAX_TRACKS && (used < existing || used + sections.length - existing < MAX_SECTIONS);
        });
        const reserved = ({ producers }) => [...new Set([peer, ...producers.map((other) => other.peer)])].reduce((sum, id) => sum + (trackCounts.get(id) ?? 0), 0);
        const chosen = open.find(({ producers }) => producers.some((other) => other.peer === peer))
            ?? open.find((load) => load.producers.length === 0 || reserved(load) <= MAX_TRACKS)
            ?? (planned.length < MAX_CONNECTIONS ? undefined : open[0]);
        return chosen ? planned.indexOf(chosen) : planned.length;
    };
    const index = indexFor(wanted[0]);
    const target = (planned[index] ??= { producers: [], sections: [] });
    const batch = wanted.filter((producer) => indexFor(producer) === index && target.producers.push(producer));
    return { index, batch };
}
