/** Rules of an SFU call for the producers that it subscribes to, and for the connection that carries each of them. Does no I/O. */
/** Limits of a node that announces none. */
export const DEFAULT_LIMITS = { consumers: 1000, mediaTransports: 8, sdpBytes: 200 * 1024 };
/** Return the limit that a refusal names, if that limit is lower than assumed. */
export function limitInRefusal({ data }, assumed) {
    if (!data?.limit)
        return;
    const { name, max } = data.limit;
    if (max < assumed[name])
        return { [name]: max };
    // An offer above a known limit means that this browser writes larger sections than planned.
    return name === "sdpBytes" ? { sdpBytes: Math.floor(assumed.sdpBytes * 0.75) } : undefined;
}
const DEFAULT_CAPACITY = { ...DEFAULT_LIMITS, connections: DEFAULT_LIMITS.mediaTransports - 1 };
/** Maximum number of tracks on one receiving connection. Each change repeats the connection's whole offer, so small ones are cheaper. */
const MAX_TRACKS = 32;
/** Number of media sections, used or not, at which a connection stops growing. From this number on, the node reuses any free section. */
const MAX_SECTIONS = 48;
/** Number of participants for whom a receiving connection gets media sections at once. */
const PEERS_PER_OFFER = 3;
/** Space to plan in an offer for each audio and video section, and for everything else, in bytes. Chromium's offers are the largest. */
const OFFER_BYTES = { audio: 1500, video: 5500, rest: 3000 };
/** Maximum number of received audio tracks, and of received videos, unless the policy is `all`. */
export const MAX_PER_KIND = (DEFAULT_CAPACITY.connections * MAX_TRACKS) / 2;
/** Number of videos up to which a call subscribes before the tiles are laid out, so that one offer covers audio and video. */
const FEW_VIDEOS = 9;
/** Number of audio tracks up to which the policy `shown` also subscribes to muted ones. */
const FEW_AUDIO_TRACKS = 32;
/** Number of audio tracks that are subscribed to before the videos. The node reports at most as many active speakers. */
const URGENT_AUDIO_TRACKS = 16;
/** Time that the policy `auto` waits for the tile of a new camera, in ms. */
const RENDER_MS = 500;
/**
 * Time that a hidden camera keeps its consumer, in ms. The consumer is paused a second earlier, so that no late frame appears in the tile
 * that reuses the media section.
 */
const LINGER_MS = 3000;
/** Visibility of one remote camera in all its tiles. Each `Viewer` of the camera reports here, also while the camera has no track. */
export class VideoDemand {
    /** Whether a tile has ever reported for the camera. */
    hasTile = false;
    /** Whether the camera is new or has just been hidden, so that a tile may show it in a moment. */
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
/** Selector of the producers that a call receives, by the visibility of cameras and by who has spoken. */
export class SubscriptionSelector {
    onChange;
    policy = "all";
    /** Producers that the latest `select` left out because of `MAX_PER_KIND`, although they are needed. */
    omitted = [];
    #demands = new Map();
    /** Number of the latest report of active speakers that named each peer. */
    #lastSpoke = new Map();
    #reports = 0;
    /** `onChange` is called when the visibility of a camera may change the result of `select`. */
    constructor(onChange) {
        this.onChange = onChange;
    }
    /** Whether the latest `select` left out a video that is needed. */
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
    /** Return the producers to receive, the most urgent first. `received` has the ids of the producers that have a consumer now. */
    select(producers, received) {
        const perKind = this.policy === "all" ? Infinity : MAX_PER_KIND;
        const [audio, videos] = [ofKind(producers, "audio"), ofKind(producers, "video")];
        // Among equals, a received producer wins, so that the selection is stable. A rank of 0 means that the producer is not needed.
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
const ofKind = (items, wanted) => items.filter(({ kind }) => kind === wanted);
const audioFirst = (producers) => [...ofKind(producers, "audio"), ...ofKind(producers, "video")];
/** Return whether one connection can have a media section for each of `items`. */
export const fitsInOffer = (items, { sdpBytes }) => items.length <= MAX_SECTIONS
    && items.reduce((bytes, { kind }) => bytes + OFFER_BYTES[kind === "audio" ? "audio" : "video"], OFFER_BYTES.rest) <= sdpBytes;
/**
 * Return the kinds of the spare media sections for an offer that adds sections of the kinds `added` to a connection, so that the next
 * participants need no offer. `load` includes the additions. A call of two has no spare sections, and neither has a node with small offers.
 */
export function spareSections({ producers, sections }, added, { sdpBytes }) {
    const peers = new Set(producers.map(({ peer }) => peer)).size;
    const kinds = [...new Set(added)];
    const spare = Array(PEERS_PER_OFFER - 1 - ((peers - 1) % PEERS_PER_OFFER)).fill(kinds).flat();
    return peers > 1 && sections.length + spare.length <= MAX_TRACKS && sdpBytes >= DEFAULT_LIMITS.sdpBytes ? spare : [];
}
/** Return whether a connection can carry one more producer, in a free media section or in a new one. */
function hasRoom({ producers, sections }, added, capacity) {
    const isFree = ofKind(producers, added.kind).length < ofKind(sections, added.kind).length;
    return producers.length < MAX_TRACKS && (isFree || fitsInOffer([...sections, added], capacity));
}
/**
 * Distribute `wanted` over the connections, audio first. Return the index of the connection for the first of `wanted` that fits, the
 * producers that belong on that connection, the producers that fit nowhere, and the loads afterwards. An index after the last of `loads`
 * stands for a new connection. `available` has all producers that the call could receive.
 *
 * Browsers play tracks in sync only within one connection. So a connection reserves space for all tracks of its participants, until no
 * further connection is allowed.
 */
export function nextBatch(wanted, loads, available, capacity = DEFAULT_CAPACITY) {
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
            return producers.length === 0 || (reserved.length <= MAX_TRACKS && fitsInOffer(reserved, capacity));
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
/**
 * Return the next step towards receiving as much of `selected` as fits: audio before video, and otherwise in the given order.
 *
 * A media section keeps its kind. If a track fits only in place of sections of the other kind, the connection is closed and set up again,
 * which interrupts its other tracks for a moment.
 */
export function nextStep(selected, loads, available, capacity) {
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
            return kept.length <= MAX_TRACKS && fitsInOffer(kept, capacity);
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
