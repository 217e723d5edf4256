/** A full-mesh call with one RTCPeerConnection per participant. */
import { Call, P2P, retryMs } from "./palaver-call.js";
import { Channel } from "./palaver-channel.js";
import { PalaverError } from "./palaver-errors.js";
import { RemotePeer } from "./palaver-remote-peer.js";
import { localLevels, SpeakerLevels } from "./palaver-speaker-levels.js";
/** Time that a newcomer has for its offer, in ms. A newcomer that only answers is called then. */
const NEWCOMER_MS = 2000;
/** Transport id and last generation for each peer, by client. A new call continues with them, because the node rejects lower numbers. */
const earlierCalls = new WeakMap();
/** A call without a media node. Uploads each local track once per participant, and so suits small rooms. */
export class PeerToPeerCall extends Call {
    kind = P2P;
    #peers = new Map();
    #channels = new Map();
    #mesh = {
        isCutOff: () => this.isCutOff,
        checkBlocked: () => this.checkBlocked(),
        hasCall: (peer) => [...this.client.producers.values()].some((producer) => producer.peer === peer && producer.label === P2P),
        restoreMedia: () => void this.restoreMedia(),
    };
    #speakerLevels = new SpeakerLevels((peer) => this.#levelOf(peer), (speakers) => this.client.emit("activeSpeakers", speakers));
    /** Number of times in a row that a local track could not be announced. */
    #failedAnnouncements = 0;
    #announceTimer;
    /** Undefined until the call has started. */
    #stopKeepingPeers;
    get connections() {
        return [...this.#peers.values()].flatMap(({ connection }) => connection?.pc ?? []);
    }
    /** A peer that never answers, such as a chat bot, or that has lost its own socket says nothing about this side's network. */
    get isCutOff() {
        const isExpected = ([peer, { connection }]) => connection?.isInUse && !this.client.peers.get(peer)?.suspended;
        return super.isCutOff && [...this.#peers].some(isExpected);
    }
    /** Return the current level of a participant's microphones, from 0 to 1, or undefined if this page hears none. */
    #levelOf(peer) {
        if (peer === this.client.you?.peer) {
            const microphone = this.local.get("microphone");
            return microphone && localLevels.get(microphone.track);
        }
        const levels = (this.#peers.get(peer)?.connection?.receivedTracks ?? []).filter(({ source }) => source === "microphone")
            .flatMap(({ receiver }) => receiver.getSynchronizationSources?.()[0]?.audioLevel ?? []);
        return levels.length > 0 ? Math.max(...levels) : undefined;
    }
    /** Connect to all other participants, current and future. Further calls have no effect. */
    start(_options) {
        if (this.#stopKeepingPeers || this.closed)
            return;
        this.watchMedia();
        this.#stopKeepingPeers = this.client.keepPeers((peer) => this.#peers.get(peer)?.isConnected === true);
        this.listen({
            snapshot: ({ fresh }) => {
                this.#speakerLevels.stop(); // the node names the current speakers again
                this.#connectAll(fresh);
            },
            peerJoined: ({ peer }) => {
                if (this.#peers.has(peer) || !this.client.peers.has(peer))
                    return;
                // Newcomers make the offers, but they do not see the audience.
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
            throw new PalaverError("the call is closed", "closed");
        const mesh = this.#mesh;
        return new Channel(name, this.#channels, (channel) => {
            const loaded = import("./palaver-channel-hub.js")
                .then(({ ChannelHub }) => (mesh.channels ??= new ChannelHub(this, this.#peers)).add(channel));
            mesh.loading = loaded.catch((error) => this.problem(error));
            this.start();
            return loaded;
        }, options);
    }
    /** Return whether the call answers offers with this transport id. A program that listens to offers itself gets the other ids. */
    #owns(peer, transport) {
        return transport === P2P || transport === this.#peers.get(peer)?.address.transport || this.client.listenerCount("transportOffer") === 1;
    }
    /** Send tracks in addition to those already published. Never rejects: failures are emitted as `problem`. */
    async publish(tracks) {
        this.take(tracks);
        clearTimeout(this.#announceTimer);
        // All at once, because a track without a producer is taken off its connections.
        const unannounced = [...this.local.values()].filter(({ producer }) => !producer);
        await Promise.all(unannounced.map((local) => this.produce(local, { transport: P2P, label: P2P }).catch((error) => this.problem(error))));
        if (this.closed || this.client.state === "closed")
            return;
        // The node has not answered in time. A track that the node refuses is no longer among the local ones.
        if ([...this.local.values()].every(({ producer }) => producer))
            this.#failedAnnouncements = 0;
        else
            this.#announceTimer = setTimeout(() => this.publish({}), retryMs(this.#failedAnnouncements++));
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
    /** Close all connections. Peers who cannot hear of the session's end from a node notice it only by this. */
    #hangUp() {
        for (const peer of [...this.#peers.keys()])
            this.#remove(peer);
        this.#mesh.channels?.close();
        this.#stopKeepingPeers?.();
    }
    /** Continue a working connection with the current session of a peer's identity, and close any other connection. */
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
    /** Send an offer to each peer without a working connection. In a new session (`fresh`), renegotiate the working ones, too. */
    #connectAll(fresh) {
        const changed = [...this.#peers].filter(([peer]) => fresh || !this.client.peers.has(peer));
        for (const [peer] of changed)
            this.#followIdentity(peer);
        // If only the peer has a new session, that peer offers. A glare could cost the connection.
        const returned = new Set(fresh ? [] : changed.map(([, remote]) => remote));
        for (const local of fresh ? this.local.values() : [])
            local.producer = "";
        for (const peer of this.client.peers.keys())
            if (!returned.has(this.#remotePeer(peer)))
                this.#remotePeer(peer).connect();
        if (fresh)
            void this.publish({});
    }
    /** Return the state of a peer, and create that state if needed. */
    #remotePeer(peer) {
        const { transport = P2P, generation = 0 } = earlierCalls.get(this.client)?.get(peer) ?? {};
        const remote = this.#peers.get(peer) ?? new RemotePeer(this, this.#mesh, { transport, to: peer }, generation);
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
