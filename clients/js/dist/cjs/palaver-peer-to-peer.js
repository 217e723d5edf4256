"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.PeerToPeerCall = void 0;
const palaver_audio_js_1 = require("./palaver-audio.js");
const palaver_call_js_1 = require("./palaver-call.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_speaker_levels_js_1 = require("./palaver-speaker-levels.js");
const generations = new WeakMap();
const RESTART_MS = 60_000;
const ANSWERER_DELAY_MS = 5000;
const PEER_SILENT_MS = 30_000;
const SILENCE_CHECK_MS = 1000;
const fingerprintOf = (sdp) => /^a=fingerprint:.*/m.exec(sdp)?.[0] ?? "";
const SECTIONS = { audio: ["microphone", "screenAudio"], video: ["camera", "screen"] };
const CONTENT_LABELS = ["main", "slides"];
const SCREEN_AUDIO = 1;
const kindOf = (source) => (SECTIONS["audio"]?.includes(source) ? "audio" : "video");
const isScreen = (source) => source === "screen" || source === "screenAudio";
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
function withContentLabels(sdp) {
    const count = {};
    return sdp.replace(/^m=(\w+) .*\r?\n(?:[ic]=.*\r?\n)*/gm, (header, kind) => {
        const content = CONTENT_LABELS[(count[kind] = (count[kind] ?? -1) + 1)];
        return content ? `${header}a=content:${content}\r\n` : header;
    });
}
class PeerConnection extends palaver_call_js_1.Transport {
    isOfferer;
    failures = 0;
    tracks = new Map();
    emitted = new Set();
    supportsScreens = false;
    deliveredGeneration = 0;
    #fingerprint = "";
    #reported;
    #failureTimer;
    #silenceTimer;
    constructor(client, peer, isOfferer) {
        super(client, palaver_call_js_1.P2P, peer, (section) => section === SCREEN_AUDIO);
        this.isOfferer = isOfferer;
    }
    get sdp() {
        return withContentLabels(super.sdp);
    }
    accept(description) {
        this.supportsScreens = /^a=content:main/m.test(description.sdp ?? "");
        this.#fingerprint = fingerprintOf(description.sdp ?? "");
        this.#failureTimer ??= setTimeout(() => this.report("failed"), palaver_call_js_1.BLOCKED_MS);
        return super.accept(description);
    }
    report(outcome) {
        if (this.#reported === outcome || this.#reported === "connected")
            return;
        this.#reported = outcome;
        if (outcome === "connected")
            clearTimeout(this.#failureTimer);
        this.client.call("networkQuality", { peer: this.address.to ?? "", connection: outcome }).catch(() => { });
    }
    watchForSilence(onSilence) {
        let [previous, heardAt] = [0, performance.now()];
        const check = async () => {
            const received = await this.whileOpen(this.received(["bytesReceived", "requestsReceived", "responsesReceived"]));
            if (received > previous)
                heardAt = performance.now();
            previous = received;
            if (performance.now() - heardAt >= PEER_SILENT_MS && this.pc.connectionState !== "connected")
                onSilence();
        };
        this.#silenceTimer ??= setInterval(() => check().catch(() => { }), SILENCE_CHECK_MS);
    }
    get isClosedByPeer() {
        return this.isAnswered && this.pc.getReceivers().some(({ transport }) => transport?.state === "closed");
    }
    close() {
        clearTimeout(this.#failureTimer);
        clearInterval(this.#silenceTimer);
        super.close();
    }
    answer() {
        return this.whileOpen(this.pc.createAnswer().then((answer) => this.setLocalDescription(answer)));
    }
    isReplacedBy(sdp) {
        return this.#fingerprint !== "" && this.#fingerprint !== fingerprintOf(sdp);
    }
}
class PeerToPeerCall extends palaver_call_js_1.Call {
    kind = palaver_call_js_1.P2P;
    #connections = new Map();
    #offers = new Map();
    #queues = new Map();
    #streams;
    #announced = new Map();
    #speakerLevels = new palaver_speaker_levels_js_1.SpeakerLevels((peer) => this.#levelOf(peer), (speakers) => this.client.emit("activeSpeakers", speakers));
    get connections() {
        return [...this.#connections.values()].map(({ pc }) => pc);
    }
    get isCutOff() {
        const isExpected = ([peer, { isAnswered }]) => isAnswered && !this.client.peers.get(peer)?.suspended;
        return super.isCutOff && [...this.#connections].some(isExpected);
    }
    #levelOf(peer) {
        if (peer === this.client.you?.peer) {
            const microphone = this.local.get("microphone");
            return microphone && palaver_speaker_levels_js_1.localLevels.get(microphone.track);
        }
        const connection = this.#connections.get(peer);
        if (!connection?.emitted.has("microphone"))
            return undefined;
        const receiver = transceiversBySource(connection.pc.getTransceivers()).get("microphone")?.receiver;
        return receiver?.getSynchronizationSources?.()[0]?.audioLevel;
    }
    start(_options) {
        this.watchMedia();
        this.listen({
            snapshot: ({ fresh }) => {
                this.#speakerLevels.stop();
                return this.#connectAll(fresh);
            },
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
                if (offer.transport === palaver_call_js_1.P2P)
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
                if (connection.pc.signalingState === "have-local-offer")
                    await this.#offer(from, this.#reconnect(from, true));
            }),
        });
        if (this.client.state === "joined")
            this.#connectAll(true);
    }
    async publish(tracks) {
        this.take(tracks);
        for (const local of [...this.local.values()]) {
            if (local.producer)
                continue;
            try {
                await this.produce(local, { transport: palaver_call_js_1.P2P, label: palaver_call_js_1.P2P });
            }
            catch (error) {
                this.problem(error);
            }
        }
        for (const [peer, connection] of this.#connections) {
            this.#assignTracks(connection);
            void this.#enqueue(peer, palaver_call_js_1.P2P, () => this.#addMissingSections(peer, connection));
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
            const owesOffer = connection.isOfferer && !connection.isAnswered && connection.pc.signalingState === "stable";
            if (!owesOffer && !(await connection.isPathLost(this.isSilent)))
                return;
            await this.#enqueue(peer, palaver_call_js_1.P2P, async () => {
                if (connection.generation !== generation)
                    return;
                connection.needsRestart = !owesOffer;
                await this.#offer(peer, connection);
            });
        }));
    }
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
            void this.#enqueue(peer, palaver_call_js_1.P2P, () => this.#offer(peer, connection));
    }
    async #enqueue(peer, transport, step) {
        if (transport !== palaver_call_js_1.P2P)
            return;
        const done = (this.#queues.get(peer) ?? Promise.resolve()).then(async () => {
            if (this.closed || !this.client.peers.has(peer))
                return;
            const connection = this.#connections.get(peer) ?? this.#connect(peer, false);
            await step(connection).catch((error) => {
                if (error.reason !== "closed")
                    this.problem(error);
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
            for (const kind of ["audio", "video"])
                connection.pc.addTransceiver(kind, { direction: "sendrecv" });
            this.#assignTracks(connection);
        }
        connection.pc.ontrack = ({ track, transceiver }) => {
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
            const isFailed = () => connection.isOfferer || connection.pc.connectionState === "failed";
            const delayMs = (0, palaver_call_js_1.retryMs)(connection.failures++) + (connection.isOfferer ? 0 : ANSWERER_DELAY_MS);
            setTimeout(() => this.#enqueue(peer, palaver_call_js_1.P2P, async () => (isFailed() ? this.#offer(peer, connection) : undefined)), delayMs);
        };
        return connection;
    }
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
    #reconnect(peer, isOfferer) {
        this.#disconnect(peer);
        return this.#connect(peer, isOfferer);
    }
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
    #emitTracks(peer) {
        const connection = this.#connections.get(peer);
        if (!connection)
            return;
        const producers = [...this.client.producers.values()].filter((producer) => producer.peer === peer);
        for (const [source, track] of connection.tracks) {
            track.enabled = this.#shouldPlay(peer, source);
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
    #assignTracks(connection) {
        const sending = (source) => {
            const local = this.local.get(source);
            return local?.producer && !local.muted && !local.held ? local.track : null;
        };
        const streams = (this.#streams ??= { person: new MediaStream(), screen: new MediaStream() });
        for (const [source, transceiver] of transceiversBySource(connection.pc.getTransceivers())) {
            transceiver.direction = "sendrecv";
            transceiver.sender.setStreams?.(streams[isScreen(source) ? "screen" : "person"]);
            const track = (source === "camera" && !connection.supportsScreens && sending("screen")) || sending(source);
            void (0, palaver_call_js_1.assignTrack)(transceiver.sender, track).catch(() => { });
        }
    }
    mutedChanged() {
        for (const connection of this.#connections.values())
            this.#assignTracks(connection);
    }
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
            await connection.offer({ direction: palaver_call_js_1.P2P }, { iceRestart: connection.isAnswered && connection.pc.connectionState !== "connected" });
            connection.deliveredGeneration = connection.generation;
        }
        catch (error) {
            if (!(error instanceof palaver_errors_js_1.RequestRefused))
                throw error;
            connection.isOfferer = false;
            await this.#recoverOffer(peer, connection, error);
        }
    }
    async #recoverOffer(peer, connection, refused) {
        if (refused.reason === "not_found")
            return;
        if (!["conflict", "stale_generation"].includes(refused.reason))
            throw refused;
        if (this.#offers.has(peer))
            return;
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
            return;
        const { sdp, generation } = offer;
        if (generation <= connection.deliveredGeneration && (this.client.you?.peer ?? "") > peer)
            return;
        const isFirstGlare = !connection.isAnswered && connection.pc.getTransceivers().length > 0;
        if (isFirstGlare || connection.isReplacedBy(sdp))
            connection = this.#reconnect(peer, false);
        connection.hold();
        connection.updateIceServers();
        await connection.accept({ type: "offer", sdp });
        for (const transceiver of connection.pc.getTransceivers())
            if (transceiver.mid === null)
                transceiver.stop();
        connection.generation = generation;
        connection.isOfferer = false;
        this.#assignTracks(connection);
        (0, palaver_audio_js_1.preferRedundancy)(connection.pc);
        await connection.answer();
        const answer = this.client.call("sdpAnswer", { ...connection.address, sdp: connection.sdp, generation });
        connection.release();
        await answer.catch((error) => {
            if (!this.#offers.has(peer))
                throw error;
        });
        await this.#addMissingSections(peer, connection);
    }
}
exports.PeerToPeerCall = PeerToPeerCall;
