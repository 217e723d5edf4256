"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.AbsentPeers = void 0;
const KEEP_MS = 2000;
const SEATLESS_MS = 120_000;
const MAX_PEERS = 100;
class AbsentPeers {
    room;
    host;
    #isConnected = null;
    #refused = new Set();
    constructor(room, host) {
        this.room = room;
        this.host = host;
        room.mayStay = (peer) => !this.#refused.has(peer) && this.#isConnected?.(peer) === true;
    }
    keep(isConnected) {
        this.#isConnected = isConnected;
        const timer = setInterval(() => (this.#expire(), this.report()), KEEP_MS);
        return () => {
            clearInterval(timer);
            if (this.#isConnected !== isConnected)
                return;
            this.#isConnected = null;
            for (const peer of this.room.seatless)
                this.#release(peer, "timeout");
        };
    }
    followReturn(identity) {
        for (const peer of this.room.seatless)
            if (peer.identity === identity)
                this.#release(peer, "timeout");
    }
    report() {
        if (this.host.isJoined())
            this.#askNode().catch(() => { });
    }
    #expire() {
        const { room, host } = this;
        for (const peer of room.seatless) {
            peer.seatlessMs = (peer.seatlessMs ?? 0) + (host.isJoined() ? KEEP_MS : 0);
            if (peer.seatlessMs > SEATLESS_MS || !room.mayStay(peer.id))
                this.#release(peer, "timeout");
        }
    }
    async #askNode() {
        const { room, host } = this;
        const absent = [...room.peers.values()].filter(({ peer, suspended }) => suspended && this.#isConnected?.(peer)).slice(0, MAX_PEERS);
        const peers = absent.map(({ peer, identity, joinedAt = 0 }) => ({ peer, identity, joinedAt }));
        const { kept } = peers.length > 0 ? await host.keepPeers({ peers }, KEEP_MS) : { kept: {} };
        this.#refused = new Set(peers.map(({ peer }) => peer).filter((peer) => !kept[peer]));
        for (const peer of room.seatless) {
            if (this.#refused.has(peer.id))
                this.#release(peer, "kicked");
            else
                this.#mute(peer, kept[peer.id] ?? []);
        }
    }
    #mute({ peer, muted: known }, muted) {
        const sources = muted.filter((source) => !known.includes(source));
        if (sources.length === 0)
            return;
        const producers = [...this.room.producers.values()].filter((producer) => producer.peer === peer && sources.includes(producer.source));
        for (const { id } of producers)
            this.host.handleEvent("producerPaused", { id, peer, by: "hidden" });
        this.host.handleEvent("mediaMuted", { peer, producers: producers.map(({ id }) => id), by: "hidden", sources });
    }
    #release({ peer, identity }, reason) {
        this.host.handleEvent("peerLeft", { peer, reason, identity });
    }
}
exports.AbsentPeers = AbsentPeers;
