"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.CallStateTracker = exports.tracksOf = exports.SOURCES = void 0;
exports.SOURCES = ["microphone", "camera", "screen", "screenAudio"];
const REDUCED_DELAY_MS = 5000;
const tracksOf = ({ tracks, more = [] }, source) => [
    ...(tracks[source] ? [tracks[source]] : []), ...more.filter((extra) => extra.source === source).map(({ track }) => track),
];
exports.tracksOf = tracksOf;
class CallStateTracker {
    speakers = [];
    #call;
    #tracks = new Map();
    #connections = new Map();
    #reduced = new Map();
    #isScheduled = false;
    #last;
    constructor(call) {
        this.#call = call;
        this.#last = { participants: [], speakers: [], recorded: false, audience: 0, changed: () => this.changed() };
        call.listen({
            changed: () => this.changed(),
            state: () => this.changed(),
            peerLeft: ({ peer }) => void this.#connections.delete(peer),
            activeSpeakers: ({ peers }) => void (this.speakers = peers),
        });
        call.on("track", ({ peer, source, producer, track }) => {
            const tracks = this.#tracks.get(peer) ?? new Map();
            this.#tracks.set(peer, tracks.set(producer ?? source, { source: source, producer, track }));
            this.changed();
            for (const type of ["mute", "unmute"])
                track.addEventListener(type, () => this.changed());
        });
        call.on("trackEnded", ({ peer, source, producer }) => {
            const tracks = this.#tracks.get(peer);
            tracks?.delete(producer ?? source);
            if (tracks?.size === 0)
                this.#tracks.delete(peer);
            this.#reduced.delete(producer ?? "");
            this.changed();
        });
        call.on("layers", ({ peer, source, producer, spatial, reason, overloaded }) => {
            const level = spatial < 0 ? "none" : "small";
            if (reason === "line")
                this.#reduce(producer ?? "", { peer, source, level, isReported: false, overloaded });
            else if (reason === "codec")
                this.#reduced.set(producer ?? "", { peer, source, level: "codec", isReported: true });
            else
                this.#reduced.delete(producer ?? "");
            this.changed();
        });
        call.on("missing", () => this.changed());
        call.on("connection", ({ peer, state }) => {
            this.#connections.set(peer, state);
            this.changed();
        });
    }
    changed() {
        if (this.#isScheduled)
            return;
        this.#isScheduled = true;
        queueMicrotask(() => {
            this.#isScheduled = false;
            if (!this.#call.closed)
                this.#call.emit("state", this.#snapshot());
        });
    }
    #snapshot() {
        const before = new Map(this.#last.participants.map((participant) => [participant.peer, participant]));
        const participants = this.participants.map((participant) => shareUnchanged(before.get(participant.peer), participant));
        const snapshot = { ...this.#last, participants, speakers: [...this.speakers], recorded: this.recorded, audience: this.audience };
        return (this.#last = shareUnchanged(this.#last, snapshot));
    }
    get recorded() {
        return this.#call.client.room?.recorded === true;
    }
    get audience() {
        return this.#call.client.room?.audience ?? 0;
    }
    get participants() {
        const { you, peers, producers } = this.#call.client;
        if (!you)
            return [];
        const byPeer = new Map([...peers.keys()].map((peer) => [peer, []]));
        for (const producer of producers.values())
            byPeer.get(producer.peer)?.push(producer);
        return [this.#localParticipant(you), ...Array.from(peers, ([id, peer]) => this.#remoteParticipant(peer, byPeer.get(id) ?? []))];
    }
    #reduce(producer, video) {
        const known = this.#reduced.get(producer);
        if (known)
            return void Object.assign(known, { level: video.level, overloaded: video.overloaded });
        this.#reduced.set(producer, video);
        setTimeout(() => {
            video.isReported = true;
            this.changed();
        }, REDUCED_DELAY_MS);
    }
    #mainTracks(received) {
        return new Map([...received, ...received.filter((entry) => this.#isLive(entry))].map((entry) => [entry.source, entry]));
    }
    #isLive({ producer, track }) {
        const { kind, client } = this.#call;
        return kind === "p2p" ? track.enabled && !track.muted : producer === null || client.producers.get(producer)?.paused === false;
    }
    #localParticipant({ peer, identity, name, role, attributes = {}, quality }) {
        const { local, kind } = this.#call;
        const isOn = (sent) => sent !== undefined && !sent.muted && !sent.held;
        return {
            id: peer, peer, identity, name: name || identity, role, attributes, isYou: true, suspended: false,
            speaks: this.speakers.includes(peer), sends: true, call: kind, connection: "connected", reduced: {},
            ...rated(quality),
            on: perSource((source) => isOn(local.get(source))),
            tracks: Object.fromEntries([...local].map(([source, { track }]) => [source, track])),
        };
    }
    #camerasOf(producers) {
        const all = producers.filter(({ source, kind }) => source === "camera" && kind === "video");
        const live = all.filter(({ paused }) => !paused);
        return (live.length > 0 ? live : all.slice(-1)).map(({ id, peer, label }) => {
            const [track, reduced] = [this.#tracks.get(peer)?.get(id)?.track, this.#reduced.get(id)];
            return { id, label: label ?? "", track, reduced: reduced?.isReported ? reduced.level : undefined, demand: this.#call.demandOf(id) };
        });
    }
    #receivedCameras(received) {
        const all = received.filter(({ source }) => source === "camera");
        const live = all.filter((entry) => this.#isLive(entry));
        return (live.length > 0 ? live : all.slice(-1)).map(({ producer, track }) => ({ id: producer ?? "camera", label: "", track, reduced: undefined, demand: undefined }));
    }
    #remoteParticipant({ peer, identity, name, role, attributes, suspended, quality }, producers) {
        const { kind } = this.#call;
        const received = [...(this.#tracks.get(peer)?.values() ?? [])];
        const main = this.#mainTracks(received);
        const tracks = Object.fromEntries([...main].map(([source, { track }]) => [source, track]));
        const more = received.filter((entry) => main.get(entry.source) !== entry).map(({ source, track }) => ({ source, track }));
        const isUnannounced = kind === "p2p" && producers.length === 0;
        const on = perSource((source) => isUnannounced
            ? tracks[source]?.muted === false && tracks[source].enabled
            : producers.some((producer) => producer.source === source && !producer.paused));
        const missing = this.#call.missing.filter((track) => track.peer === peer).map(({ source, reason }) => [source, reason]);
        const announcedKind = producers.some(({ label }) => label === "p2p") ? "p2p" : "node";
        return {
            id: peer, peer, identity, name: name || identity, role, attributes, suspended, on, tracks, more, isYou: false,
            speaks: this.speakers.includes(peer),
            sends: producers.length > 0 || Object.values(on).includes(true),
            call: attributes["call"] ?? (producers.length > 0 ? announcedKind : kind),
            connection: this.#connections.get(kind === "p2p" ? peer : null),
            ...rated(quality),
            cameras: kind === "node" ? this.#camerasOf(producers) : this.#receivedCameras(received),
            ...(producers.some(({ encrypted }) => encrypted) && { encrypted: true }),
            ...(missing.length > 0 && { missing: Object.fromEntries(missing) }),
            ...([...this.#reduced.values()].some((video) => video.peer === peer && video.isReported && video.overloaded) && { overloaded: true }),
            reduced: Object.fromEntries(exports.SOURCES.flatMap((source) => {
                const producer = main.get(source)?.producer;
                const reduced = [...this.#reduced].find(([id, video]) => video.peer === peer && video.source === source && (producer ?? id) === id)?.[1];
                return reduced?.isReported ? [[source, reduced.level]] : [];
            })),
        };
    }
}
exports.CallStateTracker = CallStateTracker;
const rated = (score) => score == null ? {} : { quality: score < 2.5 ? "bad" : score < 3.5 ? "weak" : "good" };
const perSource = (of) => Object.fromEntries(exports.SOURCES.map((source) => [source, of(source)]));
function shareUnchanged(before, now) {
    if (before === now || !isPlain(before) || !isPlain(now))
        return now;
    const parts = Object.entries(now).map(([name, part]) => [name, shareUnchanged(before[name], part)]);
    if (parts.length === Object.keys(before).length && parts.every(([name, part]) => before[name] === part))
        return before;
    return Array.isArray(now) ? now : Object.fromEntries(parts);
}
const isPlain = (value) => Array.isArray(value) || (typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype);
