"use strict";
var __createBinding = (this && this.__createBinding) || (Object.create ? (function(o, m, k, k2) {
    if (k2 === undefined) k2 = k;
    var desc = Object.getOwnPropertyDescriptor(m, k);
    if (!desc || ("get" in desc ? !m.__esModule : desc.writable || desc.configurable)) {
      desc = { enumerable: true, get: function() { return m[k]; } };
    }
    Object.defineProperty(o, k2, desc);
}) : (function(o, m, k, k2) {
    if (k2 === undefined) k2 = k;
    o[k2] = m[k];
}));
var __setModuleDefault = (this && this.__setModuleDefault) || (Object.create ? (function(o, v) {
    Object.defineProperty(o, "default", { enumerable: true, value: v });
}) : function(o, v) {
    o["default"] = v;
});
var __importStar = (this && this.__importStar) || (function () {
    var ownKeys = function(o) {
        ownKeys = Object.getOwnPropertyNames || function (o) {
            var ar = [];
            for (var k in o) if (Object.prototype.hasOwnProperty.call(o, k)) ar[ar.length] = k;
            return ar;
        };
        return ownKeys(o);
    };
    return function (mod) {
        if (mod && mod.__esModule) return mod;
        var result = {};
        if (mod != null) for (var k = ownKeys(mod), i = 0; i < k.length; i++) if (k[i] !== "default") __createBinding(result, mod, k[i]);
        __setModuleDefault(result, mod);
        return result;
    };
})();
Object.defineProperty(exports, "__esModule", { value: true });
exports.PeerToPeerCall = void 0;
const palaver_call_js_1 = require("./palaver-call.js");
const palaver_channel_js_1 = require("./palaver-channel.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_remote_peer_js_1 = require("./palaver-remote-peer.js");
const palaver_speaker_levels_js_1 = require("./palaver-speaker-levels.js");
const NEWCOMER_MS = 2000;
const earlierCalls = new WeakMap();
class PeerToPeerCall extends palaver_call_js_1.Call {
    kind = palaver_call_js_1.P2P;
    #peers = new Map();
    #channels = new Map();
    #mesh = {
        isCutOff: () => this.isCutOff,
        checkBlocked: () => this.checkBlocked(),
        hasCall: (peer) => [...this.client.producers.values()].some((producer) => producer.peer === peer && producer.label === palaver_call_js_1.P2P),
        restoreMedia: () => void this.restoreMedia(),
    };
    #speakerLevels = new palaver_speaker_levels_js_1.SpeakerLevels((peer) => this.#levelOf(peer), (speakers) => this.client.emit("activeSpeakers", speakers));
    #failedAnnouncements = 0;
    #announceTimer;
    #stopKeepingPeers;
    get connections() {
        return [...this.#peers.values()].flatMap(({ connection }) => connection?.pc ?? []);
    }
    get isCutOff() {
        const isExpected = ([peer, { connection }]) => connection?.isInUse && !this.client.peers.get(peer)?.suspended;
        return super.isCutOff && [...this.#peers].some(isExpected);
    }
    #levelOf(peer) {
        if (peer === this.client.you?.peer) {
            const microphone = this.local.get("microphone");
            return microphone && palaver_speaker_levels_js_1.localLevels.get(microphone.track);
        }
        const levels = (this.#peers.get(peer)?.connection?.receivedTracks ?? []).filter(({ source }) => source === "microphone")
            .flatMap(({ receiver }) => receiver.getSynchronizationSources?.()[0]?.audioLevel ?? []);
        return levels.length > 0 ? Math.max(...levels) : undefined;
    }
    start(_options) {
        if (this.#stopKeepingPeers || this.closed)
            return;
        this.watchMedia();
        this.#stopKeepingPeers = this.client.keepPeers((peer) => this.#peers.get(peer)?.isConnected === true);
        this.listen({
            snapshot: ({ fresh }) => {
                this.#speakerLevels.stop();
                this.#connectAll(fresh);
            },
            peerJoined: ({ peer }) => {
                if (this.#peers.has(peer) || !this.client.peers.has(peer))
                    return;
                this.#remotePeer(peer).connectAfter(this.client.you?.unlisted ? 0 : NEWCOMER_MS);
            },
            peerLeft: ({ peer, reason }) => {
                this.#followIdentity(peer, reason);
                this.checkBlocked();
            },
            youRole: () => {
                for (const remote of this.#peers.values())
                    if (!remote.connection)
                        remote.connect();
            },
            changed: () => this.#update(),
            state: ({ state }) => (state === "closed" ? this.#hangUp() : this.#update()),
            producerClosed: ({ id }) => this.closedByOther(id),
            activeSpeakers: (speakers) => this.#speakerLevels.follow(speakers),
            transportOffer: (offer) => {
                if (this.client.peers.has(offer.from) && this.#owns(offer.from, offer.transport))
                    this.#remotePeer(offer.from).onOffer(offer);
            },
            transportAnswer: (answer) => this.#peers.get(answer.from)?.onAnswer(answer),
            transportIce: (ice) => this.#peers.get(ice.from)?.onCandidates(ice),
            transportRestart: (restart) => this.#peers.get(restart.from)?.onRestart(restart),
            transportRejected: (rejected) => this.#peers.get(rejected.from)?.onRejected(rejected),
        });
        if (this.client.state === "joined")
            this.#connectAll(true);
    }
    channel(name, options) {
        if (this.closed)
            throw new palaver_errors_js_1.PalaverError("the call is closed", "closed");
        const mesh = this.#mesh;
        return new palaver_channel_js_1.Channel(name, this.#channels, (channel) => {
            const loaded = Promise.resolve().then(() => __importStar(require("./palaver-channel-hub.js"))).then(({ ChannelHub }) => (mesh.channels ??= new ChannelHub(this, this.#peers)).add(channel));
            mesh.loading = loaded.catch((error) => this.problem(error));
            this.start();
            return loaded;
        }, options);
    }
    #owns(peer, transport) {
        return transport === palaver_call_js_1.P2P || transport === this.#peers.get(peer)?.address.transport || this.client.listenerCount("transportOffer") === 1;
    }
    async publish(tracks) {
        this.take(tracks);
        clearTimeout(this.#announceTimer);
        const unannounced = [...this.local.values()].filter(({ producer }) => !producer);
        await Promise.all(unannounced.map((local) => this.produce(local, { transport: palaver_call_js_1.P2P, label: palaver_call_js_1.P2P }).catch((error) => this.problem(error))));
        if (this.closed || this.client.state === "closed")
            return;
        if ([...this.local.values()].every(({ producer }) => producer))
            this.#failedAnnouncements = 0;
        else
            this.#announceTimer = setTimeout(() => this.publish({}), (0, palaver_call_js_1.retryMs)(this.#failedAnnouncements++));
        for (const remote of this.#peers.values())
            remote.publish();
    }
    mutedChanged() {
        for (const remote of this.#peers.values())
            remote.assignTracks();
    }
    async restoreMedia() {
        await Promise.all([...this.#peers.values()].map((remote) => remote.restore(this.isSilent)));
    }
    close() {
        super.close();
        this.#speakerLevels.stop();
        clearTimeout(this.#announceTimer);
        this.#mesh.channels?.close();
        this.#hangUp();
    }
    #hangUp() {
        for (const peer of [...this.#peers.keys()])
            this.#remove(peer);
        this.#mesh.channels?.close();
        this.#stopKeepingPeers?.();
    }
    #followIdentity(peer, reason = "timeout") {
        const remote = this.#peers.get(peer);
        const current = remote?.isConnected && [...this.client.peers.values()].find(({ identity }) => identity === remote.identity);
        if (!current)
            return this.#remove(peer, reason);
        this.#peers.delete(peer);
        this.#peers.set(current.id, remote);
        remote.continueWith(current.id);
        remote.connectAfter(NEWCOMER_MS);
    }
    #update() {
        for (const remote of this.#peers.values())
            remote.update();
        this.checkBlocked();
    }
    #connectAll(fresh) {
        const changed = [...this.#peers].filter(([peer]) => fresh || !this.client.peers.has(peer));
        for (const [peer] of changed)
            this.#followIdentity(peer);
        const returned = new Set(fresh ? [] : changed.map(([, remote]) => remote));
        for (const local of fresh ? this.local.values() : [])
            local.producer = "";
        for (const peer of this.client.peers.keys())
            if (!returned.has(this.#remotePeer(peer)))
                this.#remotePeer(peer).connect();
        if (fresh)
            void this.publish({});
    }
    #remotePeer(peer) {
        const { transport = palaver_call_js_1.P2P, generation = 0 } = earlierCalls.get(this.client)?.get(peer) ?? {};
        const remote = this.#peers.get(peer) ?? new palaver_remote_peer_js_1.RemotePeer(this, this.#mesh, { transport, to: peer }, generation);
        this.#peers.set(peer, remote);
        return remote;
    }
    #remove(peer, reason) {
        const remote = this.#peers.get(peer);
        if (!remote)
            return;
        this.#peers.delete(peer);
        remote.close();
        this.#mesh.channels?.remove(remote, reason);
        const byPeer = earlierCalls.get(this.client) ?? new Map();
        earlierCalls.set(this.client, byPeer);
        if (this.client.peers.has(peer))
            byPeer.set(peer, { transport: remote.address.transport, generation: remote.generation });
        else
            byPeer.delete(peer);
    }
}
exports.PeerToPeerCall = PeerToPeerCall;
