/** A full-mesh call with one RTCPeerConnection per participant, including glare resolution and the recovery of failed connections. */
import { preferRedundancy } from "./palaver-audio.js";
import { BLOCKED_MS, Call, assignTrack, P2P, retryMs, Transport } from "./palaver-call.js";
import { RequestRefused } from "./palaver-errors.js";
import { localLevels, SpeakerLevels } from "./palaver-speaker-levels.js";
/** Number of the last offer exchanged with each peer, by client. A new call continues the count, because the node rejects lower numbers. */
const generations = new WeakMap();
/** Timeout of an `iceRestart` request, in ms. The node allows five a minute for each peer (protocol § 5), so a sixth has to wait. */
const RESTART_MS = 60_000;
/** Extra delay before the answerer restarts a failed connection, in ms, so that the offerer can restart the connection first. */
const ANSWERER_DELAY_MS = 5000;
/**
 * Time without any packet after which the connection to a peer is replaced, in ms (RFC 7675 § 5.1). A browser that wakes up sends before its
 * page can mute, so the connection must be gone by the time that counts as an absence.
 */
const PEER_SILENT_MS = 30_000;
const SILENCE_CHECK_MS = 1000;
/** Return the certificate fingerprint of a description. Each connection has a certificate of its own (RFC 8827 § 6.5). */
const fingerprintOf = (sdp) => /^a=fingerprint:.*/m.exec(sdp)?.[0] ?? "";
/**
 * Sources of the SDP media sections, by kind and in order. The sections for a shared screen are added at the first screen share.
 *
 * Clients signal support for this layout with `a=content` (RFC 4796). Clients without the attribute would take a second video for another
 * camera, so they are sent no second video.
 */
const SECTIONS = { audio: ["microphone", "screenAudio"], video: ["camera", "screen"] };
const CONTENT_LABELS = ["main", "slides"];
/** Index, among the audio sections, of the section for the audio of a shared screen. */
const SCREEN_AUDIO = 1;
const kindOf = (source) => (SECTIONS["audio"]?.includes(source) ? "audio" : "video");
const isScreen = (source) => source === "screen" || source === "screenAudio";
/** Map each track source, such as camera or screen, to its transceiver, by kind and order. Stopped transceivers are skipped. */
function transceiversBySource(transceivers) {
    const sections = new Map();
    for (const transceiver of transceivers) {
        if (transceiver.direction === "stopped")
            continue;
        const source = SECTIONS[transceiver.receiver.track.kind]?.find((source) => !sections.has(source));
        if (source)
            sections.set(source, transceiver);
    }
    return sections;
}
/** Return the SDP with `a=content:main` in the first section of each kind, and `a=content:slides` in the second. */
function withContentLabels(sdp) {
    const count = {};
    return sdp.replace(/^m=(\w+) .*\r?\n(?:[ic]=.*\r?\n)*/gm, (header, kind) => {
        const content = CONTENT_LABELS[(count[kind] = (count[kind] ?? -1) + 1)];
        return content ? `${header}a=content:${content}\r\n` : header;
    });
}
/** Connection to one peer, with the tracks received from that peer. */
class PeerConnection extends Transport {
    isOfferer;
    failures = 0;
    /** Received tracks, including those that carry no media yet. */
    tracks = new Map();
    /** Sources for which the event `track` was emitted, and `trackEnded` not yet. */
    emitted = new Set();
    /** Whether the peer supports separate media sections for a shared screen. */
    supportsScreens = false;
    /** Sequence number (generation) of the last local offer that the node delivered to the peer. Used to resolve glare. */
    deliveredGeneration = 0;
    #fingerprint = "";
    /** Outcome that was reported to the node last. */
    #reported;
    #failureTimer;
    #silenceTimer;
    /** Create the connection to `peer`. `isOfferer` is whether this side sends, or has sent, the latest SDP offer. */
    constructor(client, peer, isOfferer) {
        super(client, P2P, peer, (section) => section === SCREEN_AUDIO);
        this.isOfferer = isOfferer;
    }
    get sdp() {
        return withContentLabels(super.sdp);
    }
    accept(description) {
        this.supportsScreens = /^a=content:main/m.test(description.sdp ?? "");
        this.#fingerprint = fingerprintOf(description.sdp ?? "");
        this.#failureTimer ??= setTimeout(() => this.report("failed"), BLOCKED_MS);
        return super.accept(description);
    }
    /** Send the outcome of the attempt to connect to the node, for its metrics and health. A success is final. */
    report(outcome) {
        if (this.#reported === outcome || this.#reported === "connected")
            return;
        this.#reported = outcome;
        if (outcome === "connected")
            clearTimeout(this.#failureTimer);
        this.client.call("networkQuality", { peer: this.address.to ?? "", connection: outcome }).catch(() => { }); // the peer may have left
    }
    /** Call `onSilence` once the peer has sent neither media nor ICE checks for `PEER_SILENT_MS`. Further calls have no effect. */
    watchForSilence(onSilence) {
        let [previous, heardAt] = [0, performance.now()];
        const check = async () => {
            const received = await this.whileOpen(this.received(["bytesReceived", "requestsReceived", "responsesReceived"]));
            if (received > previous)
                heardAt = performance.now();
            previous = received; // the sum falls when the browser discards a candidate pair
            // Some browsers do not count ICE checks, which may be all that a muted peer sends.
            if (performance.now() - heardAt >= PEER_SILENT_MS && this.pc.connectionState !== "connected")
                onSilence();
        };
        this.#silenceTimer ??= setInterval(() => check().catch(() => { }), SILENCE_CHECK_MS); // the connection has closed
    }
    /** Whether the peer has closed its end of the connection, which no ICE restart repairs. */
    get isClosedByPeer() {
        return this.isAnswered && this.pc.getReceivers().some(({ transport }) => transport?.state === "closed");
    }
    close() {
        clearTimeout(this.#failureTimer);
        clearInterval(this.#silenceTimer);
        super.close();
    }
    /** Create the answer to the current remote offer and set it as local description. Reject if the connection closes. */
    answer() {
        return this.whileOpen(this.pc.createAnswer().then((answer) => this.setLocalDescription(answer)));
    }
    /** Return whether a remote description has a new DTLS fingerprint, which means that the peer has replaced its connection. */
    isReplacedBy(sdp) {
        return this.#fingerprint !== "" && this.#fingerprint !== fingerprintOf(sdp);
    }
}
/** A call without a media node. Uploads each local track once per participant, and so suits small rooms. */
export class PeerToPeerCall extends Call {
    kind = P2P;
    #connections = new Map();
    /** Latest SDP offer received from each peer that this side has not answered yet, by peer id. */
    #offers = new Map();
    /** Promise chain by peer id that runs the signaling steps with one peer (offers, answers, candidates) one at a time. */
    #queues = new Map();
    /** Streams that group tracks for lip synchronisation: microphone with camera, and the audio of a screen with its video. */
    #streams;
    /** Sources for which each peer has ever had a producer, by peer id. Such a source plays only while it has an unpaused producer. */
    #announced = new Map();
    #speakerLevels = new SpeakerLevels((peer) => this.#levelOf(peer), (speakers) => this.client.emit("activeSpeakers", speakers));
    get connections() {
        return [...this.#connections.values()].map(({ pc }) => pc);
    }
    /** A peer that never answers, such as a chat bot, or that has lost its own socket says nothing about this side's network. */
    get isCutOff() {
        const isExpected = ([peer, { isAnswered }]) => isAnswered && !this.client.peers.get(peer)?.suspended;
        return super.isCutOff && [...this.#connections].some(isExpected);
    }
    /** Return the current level of a participant's microphone, from 0 to 1, or undefined if this page does not hear it. */
    #levelOf(peer) {
        if (peer === this.client.you?.peer) {
            const microphone = this.local.get("microphone");
            return microphone && localLevels.get(microphone.track);
        }
        const connection = this.#connections.get(peer);
        if (!connection?.emitted.has("microphone"))
            return undefined;
        const receiver = transceiversBySource(connection.pc.getTransceivers()).get("microphone")?.receiver;
        return receiver?.getSynchronizationSources?.()[0]?.audioLevel;
    }
    /** Connect to all other participants, current and future. */
    start(_options) {
        this.watchMedia();
        this.listen({
            snapshot: ({ fresh }) => {
                this.#speakerLevels.stop(); // the node names the current speakers again
                return this.#connectAll(fresh);
            },
            // Newcomers make the offers, but they do not see the audience.
            peerJoined: ({ peer }) => this.client.you?.unlisted && !this.#connections.has(peer) && this.#offerUnlessConnected(peer),
            peerLeft: ({ peer }) => {
                this.#disconnect(peer);
                for (const byPeer of [this.#offers, this.#queues, this.#announced])
                    byPeer.delete(peer);
                this.checkBlocked();
            },
            changed: () => {
                for (const peer of [...this.#connections.keys()])
                    this.#emitTracks(peer);
                this.checkBlocked();
            },
            producerClosed: ({ id }) => this.closedByOther(id),
            activeSpeakers: (speakers) => this.#speakerLevels.follow(speakers),
            transportOffer: (offer) => {
                if (offer.transport === P2P)
                    this.#offers.set(offer.from, offer);
                void this.#enqueue(offer.from, offer.transport, (connection) => this.#answer(offer.from, connection));
            },
            transportAnswer: (answer) => this.#enqueue(answer.from, answer.transport, async (connection) => {
                if (answer.generation !== connection.generation || connection.pc.signalingState !== "have-local-offer")
                    return;
                if (connection.isClosedByPeer)
                    return this.#offer(answer.from, this.#reconnect(answer.from, true));
                await connection.accept({ type: "answer", sdp: answer.sdp });
                await this.#addMissingSections(answer.from, connection);
            }),
            transportIce: (ice) => this.#enqueue(ice.from, ice.transport, async (connection) => {
                if (ice.generation >= connection.generation)
                    await connection.addCandidates(ice.candidates ?? []);
            }),
            transportRestart: ({ from, transport }) => this.#enqueue(from, transport, async (connection) => {
                // The peer started its call after the pending offer was sent, and has missed that offer.
                if (connection.pc.signalingState === "have-local-offer")
                    await this.#offer(from, this.#reconnect(from, true));
            }),
        });
        if (this.client.state === "joined")
            this.#connectAll(true);
    }
    /** Send tracks in addition to those already published. Never rejects: failures are emitted as `problem`. */
    async publish(tracks) {
        this.take(tracks);
        for (const local of [...this.local.values()]) {
            if (local.producer)
                continue;
            try {
                await this.produce(local, { transport: P2P, label: P2P });
            }
            catch (error) {
                this.problem(error);
            }
        }
        for (const [peer, connection] of this.#connections) {
            this.#assignTracks(connection);
            void this.#enqueue(peer, P2P, () => this.#addMissingSections(peer, connection));
        }
    }
    close() {
        super.close();
        this.#speakerLevels.stop();
        for (const peer of [...this.#connections.keys()])
            this.#disconnect(peer);
    }
    async restoreMedia() {
        await Promise.all([...this.#connections].map(async ([peer, connection]) => {
            const { generation } = connection;
            // A connection that has replaced a silent one while the client had no socket is not offered yet.
            const owesOffer = connection.isOfferer && !connection.isAnswered && connection.pc.signalingState === "stable";
            if (!owesOffer && !(await connection.isPathLost(this.isSilent)))
                return;
            await this.#enqueue(peer, P2P, async () => {
                if (connection.generation !== generation)
                    return; // the other peer has restarted ICE since
                connection.needsRestart = !owesOffer;
                await this.#offer(peer, connection);
            });
        }));
    }
    /** Send an offer to each peer without a working connection. In a new session (`fresh`), replace all connections first. */
    #connectAll(fresh) {
        if (fresh) {
            for (const peer of [...this.#connections.keys()])
                this.#disconnect(peer);
            for (const local of this.local.values())
                local.producer = "";
        }
        for (const peer of this.client.peers.keys())
            this.#offerUnlessConnected(peer);
        if (fresh)
            void this.publish({});
    }
    #offerUnlessConnected(peer) {
        const connection = this.#connections.get(peer) ?? this.#connect(peer, true);
        if (connection.pc.connectionState !== "connected")
            void this.#enqueue(peer, P2P, () => this.#offer(peer, connection));
    }
    /** Run a signaling step after all earlier steps with the same peer. */
    async #enqueue(peer, transport, step) {
        if (transport !== P2P)
            return;
        const done = (this.#queues.get(peer) ?? Promise.resolve()).then(async () => {
            if (this.closed || !this.client.peers.has(peer))
                return;
            const connection = this.#connections.get(peer) ?? this.#connect(peer, false);
            await step(connection).catch((error) => {
                if (error.reason !== "closed")
                    this.problem(error); // closed by another step or by the page
            });
            this.checkBlocked();
        });
        this.#queues.set(peer, done);
        await done;
    }
    #connect(peer, isOfferer) {
        const connection = new PeerConnection(this.client, peer, isOfferer);
        connection.generation = generations.get(this.client)?.get(peer) ?? 0;
        this.#connections.set(peer, connection);
        if (isOfferer) {
            // Sections for both kinds from the start: turning on a device later needs no new offer.
            for (const kind of ["audio", "video"])
                connection.pc.addTransceiver(kind, { direction: "sendrecv" });
            this.#assignTracks(connection);
        }
        connection.pc.ontrack = ({ track, transceiver }) => {
            // Transceivers without a `mid` belong to a local offer that was rolled back after glare.
            const negotiated = transceiversBySource(connection.pc.getTransceivers().filter(({ mid }) => mid !== null));
            const assigned = [...negotiated].find(([, section]) => section === transceiver)?.[0];
            const source = connection.supportsScreens && assigned ? assigned : track.kind === "audio" ? "microphone" : "camera";
            connection.tracks.set(source, track);
            connection.emitted.delete(source);
            this.#emitTracks(peer);
        };
        connection.pc.onconnectionstatechange = () => {
            const state = connection.pc.connectionState;
            this.checkBlocked();
            this.emit("connection", { peer, state });
            if (state === "connected" || state === "failed")
                connection.report(state);
            if (state === "connected") {
                connection.failures = 0;
                connection.watchForSilence(() => this.#replaceSilent(peer));
            }
            if (state === "disconnected" && connection.isOfferer && this.client.state === "joined")
                void this.restoreMedia();
            if (state !== "failed")
                return;
            // The answerer restarts, too, because after the node has asked both sides for offers, neither side may be the offerer.
            const isFailed = () => connection.isOfferer || connection.pc.connectionState === "failed";
            const delayMs = retryMs(connection.failures++) + (connection.isOfferer ? 0 : ANSWERER_DELAY_MS);
            setTimeout(() => this.#enqueue(peer, P2P, async () => (isFailed() ? this.#offer(peer, connection) : undefined)), delayMs);
        };
        return connection;
    }
    /** Close the connection to a silent peer, and offer a new one, which only the peer's page can answer. */
    #replaceSilent(peer) {
        this.#reconnect(peer, true);
        this.checkBlocked();
        if (this.client.state === "joined")
            this.#offerUnlessConnected(peer);
    }
    #disconnect(peer) {
        const connection = this.#connections.get(peer);
        if (!connection)
            return;
        this.#connections.delete(peer);
        connection.close();
        this.#saveGeneration(peer, connection.generation);
        for (const source of connection.emitted)
            this.emit("trackEnded", { peer, source, producer: null });
    }
    #saveGeneration(peer, generation) {
        const byPeer = generations.get(this.client) ?? new Map();
        generations.set(this.client, byPeer);
        if (this.client.peers.has(peer))
            byPeer.set(peer, generation);
        else
            byPeer.delete(peer);
    }
    /** Close the connection to a peer and create a new one. */
    #reconnect(peer, isOfferer) {
        this.#disconnect(peer);
        return this.#connect(peer, isOfferer);
    }
    /** Return whether to play a peer's source. With no SFU, receivers enforce mutes: an announced source needs an unpaused producer. */
    #shouldPlay(peer, source) {
        const participant = this.client.peers.get(peer);
        if (!participant || participant.role === "observer")
            return false;
        const producers = [...this.client.producers.values()].filter((producer) => producer.peer === peer && producer.source === source);
        const announced = this.#announced.get(peer) ?? new Set();
        if (producers.length > 0)
            this.#announced.set(peer, announced.add(source));
        return announced.has(source) ? producers.some(({ paused }) => !paused) : !participant.muted.includes(source);
    }
    /** Emit `track` and `trackEnded` for a peer. A screen track follows its producer, because the transceiver outlives the screen share. */
    #emitTracks(peer) {
        const connection = this.#connections.get(peer);
        if (!connection)
            return;
        const producers = [...this.client.producers.values()].filter((producer) => producer.peer === peer);
        for (const [source, track] of connection.tracks) {
            track.enabled = this.#shouldPlay(peer, source); // a disabled track is black or silent
            const isSent = source === "microphone" || source === "camera" || producers.some((producer) => producer.source === source);
            if (isSent === connection.emitted.has(source))
                continue;
            if (isSent) {
                connection.emitted.add(source);
                this.emit("track", { peer, source, kind: track.kind, producer: null, track });
            }
            else {
                connection.emitted.delete(source);
                this.emit("trackEnded", { peer, source, producer: null });
            }
        }
    }
    /** Assign the local tracks to the senders of a connection. Sources that are muted or not announced send nothing. */
    #assignTracks(connection) {
        const sending = (source) => {
            const local = this.local.get(source);
            return local?.producer && !local.muted && !local.held ? local.track : null;
        };
        const streams = (this.#streams ??= { person: new MediaStream(), screen: new MediaStream() });
        for (const [source, transceiver] of transceiversBySource(connection.pc.getTransceivers())) {
            transceiver.direction = "sendrecv";
            transceiver.sender.setStreams?.(streams[isScreen(source) ? "screen" : "person"]);
            // Clients without support for a second video see the screen in place of the camera.
            const track = (source === "camera" && !connection.supportsScreens && sending("screen")) || sending(source);
            void assignTrack(transceiver.sender, track).catch(() => { }); // closed in the meantime
        }
    }
    mutedChanged() {
        for (const connection of this.#connections.values())
            this.#assignTracks(connection);
    }
    /** Add transceivers for local sources that have none yet, such as a shared screen, and renegotiate. */
    async #addMissingSections(peer, connection) {
        if (!connection.supportsScreens || connection.pc.signalingState !== "stable")
            return;
        const sections = transceiversBySource(connection.pc.getTransceivers());
        const missing = [...this.local.keys()].filter((source) => !sections.has(source));
        if (missing.length === 0)
            return;
        for (const source of missing)
            connection.pc.addTransceiver(kindOf(source), { direction: "sendrecv" });
        this.#assignTracks(connection);
        await this.#offer(peer, connection);
    }
    async #offer(peer, connection) {
        if (this.#connections.get(peer) !== connection || connection.pc.signalingState !== "stable")
            return;
        connection.isOfferer = true;
        try {
            await connection.offer({ direction: P2P }, { iceRestart: connection.isAnswered && connection.pc.connectionState !== "connected" });
            connection.deliveredGeneration = connection.generation;
        }
        catch (error) {
            if (!(error instanceof RequestRefused))
                throw error;
            connection.isOfferer = false;
            await this.#recoverOffer(peer, connection, error);
        }
    }
    /** Recover from an offer that the node refused because of glare or an outdated generation. Rethrow any other refusal. */
    async #recoverOffer(peer, connection, refused) {
        if (refused.reason === "not_found")
            return; // `peerLeft` is on its way
        if (!["conflict", "stale_generation"].includes(refused.reason))
            throw refused;
        if (this.#offers.has(peer))
            return; // the offer of the peer wins and is handled next
        // The peer sent an offer before this call was started.
        if (refused.reason === "stale_generation") {
            connection.generation = Number(refused.data["generation"]);
            await this.#offer(peer, connection);
        }
        else
            void this.client.call("iceRestart", connection.address, { timeoutMs: RESTART_MS }).catch((error) => this.problem(error));
    }
    async #answer(peer, connection) {
        const offer = this.#offers.get(peer);
        this.#offers.delete(peer);
        if (!offer)
            return; // an earlier step has answered the newest offer
        const { sdp, generation } = offer;
        // Glare: both sides sent an offer. The offer of the larger peer id wins.
        if (generation <= connection.deliveredGeneration && (this.client.you?.peer ?? "") > peer)
            return;
        // After the rollback of a connection's first offer, Chromium sometimes gathers no candidates for the answer.
        const isFirstGlare = !connection.isAnswered && connection.pc.getTransceivers().length > 0;
        if (isFirstGlare || connection.isReplacedBy(sdp))
            connection = this.#reconnect(peer, false);
        connection.hold();
        connection.updateIceServers();
        await connection.accept({ type: "offer", sdp }); // implicitly rolls back a pending local offer
        // Stop the transceivers of a rolled-back offer, which would duplicate those of the remote offer.
        for (const transceiver of connection.pc.getTransceivers())
            if (transceiver.mid === null)
                transceiver.stop();
        connection.generation = generation;
        connection.isOfferer = false;
        this.#assignTracks(connection);
        preferRedundancy(connection.pc);
        await connection.answer();
        const answer = this.client.call("sdpAnswer", { ...connection.address, sdp: connection.sdp, generation });
        connection.release();
        await answer.catch((error) => {
            if (!this.#offers.has(peer))
                throw error; // the peer has sent a newer offer since
        });
        await this.#addMissingSections(peer, connection);
    }
}
