"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.PeerTracks = void 0;
const palaver_peer_connection_js_1 = require("./palaver-peer-connection.js");
function maySendUnannounced({ muted, grants }, source) {
    if (!(0, palaver_peer_connection_js_1.isScreen)(source))
        return !muted.includes(source);
    const allowed = grants["canPublishSources"];
    const isGranted = !Array.isArray(allowed) || allowed.length === 0 || allowed.includes(source);
    return isGranted && !muted.includes(source) && !muted.includes(source === "screen" ? "camera" : "microphone");
}
class PeerTracks {
    call;
    address;
    #announced = new Set();
    #emitted = new Map();
    constructor(call, address) {
        this.call = call;
        this.address = address;
    }
    update(received) {
        const { peers, producers: all } = this.call.client;
        const participant = peers.get(this.address.to);
        const producers = [...all.values()].filter(({ peer }) => peer === this.address.to);
        for (const { source } of producers)
            this.#announced.add(source);
        for (const entry of received) {
            const isEnabled = participant !== undefined && this.#shouldPlay(participant, producers, entry);
            if (entry.track.enabled !== isEnabled)
                this.call.state.changed();
            entry.track.enabled = isEnabled;
        }
        const sent = received.filter((entry) => this.#isSent(producers, entry));
        for (const [track, origin] of this.#emitted) {
            if (sent.some((entry) => entry.track === track && entry.source === origin.source))
                continue;
            this.#emitted.delete(track);
            this.call.emit("trackEnded", origin);
        }
        for (const entry of sent)
            if (!this.#emitted.has(entry.track) && !this.call.closed)
                this.#emit(entry);
    }
    #shouldPlay(participant, producers, { source, mid }) {
        if (participant.role === "observer")
            return false;
        if (!this.#announced.has(source))
            return maySendUnannounced(participant, source);
        const ofSource = producers.filter((producer) => producer.source === source);
        const ofSection = ofSource.filter((producer) => producer.mid === mid);
        return (ofSection.length > 0 ? ofSection : ofSource).some(({ paused }) => !paused);
    }
    #isSent(producers, { source, track }) {
        if (!(0, palaver_peer_connection_js_1.isScreen)(source))
            return true;
        return this.#announced.size > 0 ? producers.some((producer) => producer.source === source) : track.muted === false;
    }
    #emit({ source, mid, track }) {
        const peer = this.address.to;
        const isFurther = [...this.#emitted.values()].some((origin) => origin.source === source && origin.producer === null);
        const origin = { peer, source, producer: isFurther ? `${peer}/${mid}` : null };
        this.#emitted.set(track, origin);
        this.call.emit("track", { ...origin, kind: track.kind, track });
    }
}
exports.PeerTracks = PeerTracks;
