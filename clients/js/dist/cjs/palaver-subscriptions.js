"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.fitsInOffer = exports.SubscriptionSelector = exports.VideoDemand = exports.MAX_PER_KIND = exports.DEFAULT_LIMITS = void 0;
exports.limitInRefusal = limitInRefusal;
exports.spareSections = spareSections;
exports.nextBatch = nextBatch;
exports.nextStep = nextStep;
exports.DEFAULT_LIMITS = { consumers: 1000, mediaTransports: 8, sdpBytes: 200 * 1024 };
function limitInRefusal({ data }, assumed) {
    if (!data?.limit)
        return;
    const { name, max } = data.limit;
    if (max < assumed[name])
        return { [name]: max };
    return name === "sdpBytes" ? { sdpBytes: Math.floor(assumed.sdpBytes * 0.75) } : undefined;
}
const DEFAULT_CAPACITY = { ...exports.DEFAULT_LIMITS, connections: exports.DEFAULT_LIMITS.mediaTransports - 1 };
const MAX_TRACKS = 32;
const MAX_SECTIONS = 48;
const PEERS_PER_OFFER = 3;
const OFFER_BYTES = { audio: 1500, video: 5500, rest: 3000 };
exports.MAX_PER_KIND = (DEFAULT_CAPACITY.connections * MAX_TRACKS) / 2;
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
    omitted = [];
    #demands = new Map();
    #lastSpoke = new Map();
    #reports = 0;
    constructor(onChange) {
        this.onChange = onChange;
    }
    get isOverLimit() {
        return this.omitted.some(({ kind }) => kind === "video");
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
        const perKind = this.policy === "all" ? Infinity : exports.MAX_PER_KIND;
        const [audio, videos] = [ofKind(producers, "audio"), ofKind(producers, "video")];
        const ranked = (candidates, rankOf) => candidates
            .map((producer) => ({ producer, rank: rankOf(producer, received.has(producer.id)), bonus: received.has(producer.id) ? 0.5 : 0 }))
            .filter(({ rank }) => rank > 0)
            .sort((one, other) => other.rank + other.bonus - one.rank - one.bonus);
        const heard = ranked(audio, ({ peer, source, paused }, isReceived) => {
            if (paused)
                return Number(isReceived || this.policy !== "shown" || audio.length <= FEW_AUDIO_TRACKS);
            return 2 + (source === "microphone" ? (this.#lastSpoke.get(peer) ?? 0) : this.#reports + 1);
        });
        const seen = ranked(videos, ({ id, source, paused }, isReceived) => {
            if (source !== "camera")
                return 4;
            if (this.policy === "all")
                return paused ? 1 : 3;
            const { isVisible, hasTile, isPending } = this.demandOf(id);
            if (isVisible)
                return 3;
            if (videos.length <= FEW_VIDEOS ? !hasTile || isPending : this.policy === "auto" && !hasTile && !isPending)
                return 2;
            return Number(isReceived && isPending);
        });
        this.omitted = [...heard.slice(perKind), ...seen.slice(perKind)].filter(({ rank }) => rank > 1).map(({ producer }) => producer);
        return [...heard.slice(0, URGENT_AUDIO_TRACKS), ...seen.slice(0, perKind), ...heard.slice(URGENT_AUDIO_TRACKS, perKind)]
            .map(({ producer }) => producer);
    }
}
exports.SubscriptionSelector = SubscriptionSelector;
const ofKind = (items, wanted) => items.filter(({ kind }) => kind === wanted);
const audioFirst = (producers) => [...ofKind(producers, "audio"), ...ofKind(producers, "video")];
const fitsInOffer = (items, { sdpBytes }) => items.length <= MAX_SECTIONS
    && items.reduce((bytes, { kind }) => bytes + OFFER_BYTES[kind === "audio" ? "audio" : "video"], OFFER_BYTES.rest) <= sdpBytes;
exports.fitsInOffer = fitsInOffer;
function spareSections({ producers, sections }, added, { sdpBytes }) {
    const peers = new Set(producers.map(({ peer }) => peer)).size;
    const kinds = [...new Set(added)];
    const spare = Array(PEERS_PER_OFFER - 1 - ((peers - 1) % PEERS_PER_OFFER)).fill(kinds).flat();
    return peers > 1 && sections.length + spare.length <= MAX_TRACKS && sdpBytes >= exports.DEFAULT_LIMITS.sdpBytes ? spare : [];
}
function hasRoom({ producers, sections }, added, capacity) {
    const isFree = ofKind(producers, added.kind).length < ofKind(sections, added.kind).length;
    return producers.length < MAX_TRACKS && (isFree || (0, exports.fitsInOffer)([...sections, added], capacity));
}
function nextBatch(wanted, loads, available, capacity = DEFAULT_CAPACITY) {
    const tracksOf = new Map();
    for (const producer of available)
        tracksOf.set(producer.peer, [...(tracksOf.get(producer.peer) ?? []), producer]);
    const planned = loads.slice(0, capacity.connections).map(({ producers, sections }) => ({ producers: [...producers], sections: [...sections] }));
    const indices = new Map();
    for (const added of audioFirst(wanted)) {
        const spare = planned.length < capacity.connections ? [{ producers: [], sections: [] }] : [];
        const open = [...planned, ...spare].filter((load) => hasRoom(load, added, capacity));
        const canReserve = ({ producers }) => {
            const reserved = [...new Set([added, ...producers].map(({ peer }) => peer))].flatMap((peer) => tracksOf.get(peer) ?? []);
            return producers.length === 0 || (reserved.length <= MAX_TRACKS && (0, exports.fitsInOffer)(reserved, capacity));
        };
        const chosen = open.find(({ producers }) => producers.some(({ peer }) => peer === added.peer)) ?? open.find(canReserve) ?? open[0];
        if (!chosen)
            continue;
        if (chosen === spare[0])
            planned.push(chosen);
        chosen.producers.push(added);
        if (ofKind(chosen.producers, added.kind).length > ofKind(chosen.sections, added.kind).length)
            chosen.sections.push(added);
        indices.set(added, planned.indexOf(chosen));
    }
    const index = wanted.map((producer) => indices.get(producer)).find((index) => index !== undefined) ?? -1;
    const [batch, unplaced] = [index, undefined].map((value) => audioFirst(wanted).filter((producer) => indices.get(producer) === value));
    return { index, batch: batch ?? [], unplaced: unplaced ?? [], planned };
}
function nextStep(selected, loads, available, capacity) {
    const count = Math.min(capacity.consumers, capacity.connections * MAX_TRACKS);
    const ranks = new Map(audioFirst(selected).slice(0, count).map(({ id }, rank) => [id, rank]));
    const rankOf = ({ id }) => ranks.get(id) ?? Infinity;
    const received = loads.flatMap(({ producers }) => producers).sort((one, other) => rankOf(other) - rankOf(one));
    const surplus = received.filter(({ id }) => !ranks.has(id));
    if (surplus.length > 0)
        return { type: "unsubscribe", producers: surplus };
    const receivedIds = new Set(received.map(({ id }) => id));
    const wanted = selected.filter(({ id }) => ranks.has(id) && !receivedIds.has(id));
    const { index, batch, unplaced, planned } = nextBatch(wanted, loads, available, capacity);
    for (const added of unplaced) {
        const displaced = received.find((other) => other.kind === added.kind && rankOf(other) > rankOf(added));
        if (displaced)
            return { type: "unsubscribe", producers: [displaced] };
        const index = planned.findIndex(({ producers }) => {
            const kept = [added, ...producers.filter((other) => rankOf(other) < rankOf(added))];
            return kept.length <= MAX_TRACKS && (0, exports.fitsInOffer)(kept, capacity);
        });
        if (index >= 0)
            return { type: "close", index };
    }
    if (batch.length > 0)
        return { type: "subscribe", index, producers: batch };
    const countLimit = count === capacity.consumers ? "consumers" : "mediaTransports";
    const missing = selected.filter(({ id }) => !receivedIds.has(id));
    return { type: "done", missing: new Map(missing.map((producer) => [producer, ranks.has(producer.id) ? "sdpBytes" : countLimit])) };
}
