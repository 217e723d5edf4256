"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Call = exports.Transport = exports.retryMs = exports.newestPacketTime = exports.BLOCKED_MS = exports.assignedTrack = exports.P2P = exports.newId = void 0;
exports.assignTrack = assignTrack;
exports.prepareConnections = prepareConnections;
const palaver_absence_js_1 = require("./palaver-absence.js");
const palaver_audio_js_1 = require("./palaver-audio.js");
const palaver_call_state_js_1 = require("./palaver-call-state.js");
const palaver_emitter_js_1 = require("./palaver-emitter.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_requests_js_1 = require("./palaver-requests.js");
Object.defineProperty(exports, "newId", { enumerable: true, get: function () { return palaver_requests_js_1.newId; } });
const palaver_repair_delay_js_1 = require("./palaver-repair-delay.js");
const palaver_stats_js_1 = require("./palaver-stats.js");
exports.P2P = "p2p";
const UNTIL_ANSWERED = { timeoutMs: Infinity };
const MAX_CANDIDATES = 32;
const BURST_MS = 20;
const assignedTracks = new WeakMap();
const assignedTrack = (sender) => assignedTracks.has(sender) ? (assignedTracks.get(sender) ?? null) : sender.track;
exports.assignedTrack = assignedTrack;
function assignTrack(sender, track) {
    assignedTracks.set(sender, track);
    return sender.replaceTrack(track);
}
const SILENT_MS = 200;
const MEDIA_CHECK_MS = 200;
const IDLE_CHECKS = 2;
const PROBE_INTERVAL_MS = 5000;
const [MEASURE_MS, REPEAT_MS] = [4000, 60_000];
exports.BLOCKED_MS = 12_000;
const newestPacketTime = (connections) => Math.max(0, ...connections
    .flatMap((pc) => pc.getReceivers()).flatMap((receiver) => receiver.getSynchronizationSources?.() ?? []).map(({ timestamp }) => timestamp));
exports.newestPacketTime = newestPacketTime;
let isPrepared = false;
function prepareConnections() {
    if (isPrepared || !globalThis.RTCPeerConnection)
        return;
    isPrepared = true;
    const pc = new RTCPeerConnection();
    for (const kind of ["audio", "video"])
        pc.addTransceiver(kind, { direction: "recvonly" });
    (0, palaver_audio_js_1.preferRedundancy)(pc);
    pc.createOffer().catch(() => { }).finally(() => pc.close());
}
const retryMs = (attempt) => Math.min(15_000, 1000 * 2 ** attempt);
exports.retryMs = retryMs;
function toCandidateInit(wire) {
    const init = typeof wire === "string" ? { candidate: wire } : (wire ?? {});
    const sdpMLineIndex = init.sdpMLineIndex ?? (init.sdpMid == null ? 0 : null);
    return { ...init, sdpMLineIndex, candidate: (init.candidate ?? "").trim() };
}
class Transport {
    client;
    name;
    address;
    pc;
    generation = 0;
    needsRestart = false;
    #localCandidates = [];
    #timer;
    #isHolding = true;
    #isGathered = false;
    #remoteCandidates = [];
    #rejectClosed = () => { };
    #closed = new Promise((_, reject) => (this.#rejectClosed = reject));
    #isStereo;
    constructor(client, name, to, { isStereo = () => false, iceServers = client.iceServers, isBundled = true } = {}) {
        this.client = client;
        this.name = name;
        this.#isStereo = isStereo;
        this.#closed.catch(() => { });
        this.address = to ? { transport: name, to } : { transport: name };
        this.pc = new RTCPeerConnection({ iceServers, bundlePolicy: isBundled ? "max-bundle" : "max-compat" });
        this.pc.onicecandidate = ({ candidate }) => {
            if (candidate?.candidate)
                this.#localCandidates.push(candidate.toJSON());
            else if (!candidate)
                this.#isGathered = true;
            this.#timer ??= setTimeout(() => this.#flush(), BURST_MS);
        };
    }
    updateIceServers() {
        this.pc.setConfiguration?.({ ...this.pc.getConfiguration(), iceServers: this.client.iceServers });
    }
    offer(params, options) {
        return this.whileOpen(this.#offer(params, options));
    }
    async #offer(params, options) {
        this.hold();
        const iceRestart = this.needsRestart || options?.iceRestart === true;
        this.needsRestart = false;
        if (iceRestart)
            this.updateIceServers();
        if (iceRestart || !this.address.to || !this.isOffering) {
            (0, palaver_audio_js_1.preferRedundancy)(this.pc);
            await this.setLocalDescription(await this.pc.createOffer({ ...options, iceRestart }));
        }
        const generation = ++this.generation;
        const sdp = this.address.to ? this.sdp : (0, palaver_audio_js_1.withAudioNack)(this.sdp);
        const reply = this.client.call("sdpOffer", { ...this.address, ...params, sdp, generation });
        if (this.address.to)
            this.release();
        try {
            const result = (await reply);
            if (!this.address.to && !result.sdp.includes("a=ice-lite"))
                this.release();
            return result;
        }
        catch (error) {
            this.hold();
            if (!this.address.to && this.isOffering)
                await this.pc.setLocalDescription({ type: "rollback" });
            throw error;
        }
    }
    async setLocalDescription({ type, sdp = "" }) {
        const marked = (0, palaver_audio_js_1.withStereo)(sdp, (_, index) => this.#isStereo(index));
        const refused = marked === sdp || (await this.pc.setLocalDescription({ type, sdp: marked }).then(() => false, () => true));
        if (refused)
            await this.pc.setLocalDescription({ type, sdp });
    }
    whileOpen(work) {
        return Promise.race([work, this.#closed]);
    }
    get sdp() {
        return this.pc.localDescription?.sdp ?? "";
    }
    hold() {
        this.#isHolding = true;
        this.#localCandidates = [];
    }
    release() {
        this.#isHolding = false;
        this.#timer ??= setTimeout(() => this.#flush(), BURST_MS);
    }
    #flush() {
        this.#timer = undefined;
        if (this.#isHolding || this.pc.signalingState === "closed")
            return;
        while (this.#localCandidates.length > 0 || this.#isGathered) {
            const candidates = this.#localCandidates.splice(0, MAX_CANDIDATES);
            const end = this.#isGathered && this.#localCandidates.length === 0;
            if (end)
                this.#isGathered = false;
            const params = { ...this.address, generation: this.generation, candidates, ...(end && { end }) };
            this.client.call("iceCandidate", params).catch(() => { });
        }
    }
    accept(description) {
        return this.whileOpen(this.#accept(description));
    }
    async #accept(description) {
        await this.pc.setRemoteDescription(description);
        for (const candidate of this.#remoteCandidates.splice(0))
            await this.#addCandidate(candidate);
    }
    async addCandidates(candidates) {
        for (const candidate of candidates.map(toCandidateInit)) {
            if (this.pc.remoteDescription)
                await this.#addCandidate(candidate);
            else
                this.#remoteCandidates.push(candidate);
        }
    }
    #addCandidate(candidate) {
        return this.whileOpen(this.pc.addIceCandidate(candidate)).catch((error) => console.debug("candidate refused", error));
    }
    get isOffering() {
        return this.pc.signalingState === "have-local-offer";
    }
    get isAnswered() {
        return this.pc.currentRemoteDescription !== null;
    }
    async isPathLost(isSilent) {
        if (!this.isAnswered || this.isOffering)
            return false;
        if (isSilent || this.pc.connectionState !== "connected")
            return true;
        const before = await this.received(["bytesReceived"]);
        await new Promise((done) => setTimeout(done, SILENT_MS));
        return this.pc.connectionState !== "connected" || (await this.received(["bytesReceived"])) === before;
    }
    async received(counters) {
        const pairs = [...(await this.pc.getStats()).values()].filter(({ type }) => type === "candidate-pair");
        return pairs.flatMap((pair) => counters.map((counter) => pair[counter] ?? 0)).reduce((sum, count) => sum + count, 0);
    }
    close() {
        clearTimeout(this.#timer);
        this.pc.onicecandidate = this.pc.onconnectionstatechange = this.pc.ontrack = null;
        this.pc.close();
        this.#rejectClosed(new palaver_errors_js_1.PalaverError("the connection was closed", "closed"));
    }
}
exports.Transport = Transport;
class Call extends palaver_emitter_js_1.Emitter {
    client;
    kind = "node";
    state;
    local = new Map();
    closed = false;
    isBlocked = false;
    missing = [];
    #cleanups = [];
    #mutedByAbsence = new WeakSet();
    #meter = new palaver_stats_js_1.StatsMeter();
    #reported = "";
    #blockedTimer;
    #received = { newest: 0, idleChecks: 0, probedAt: -Infinity };
    constructor(client) {
        super();
        this.client = client;
        this.state = new palaver_call_state_js_1.CallStateTracker(this);
        this.#cleanups.push((0, palaver_absence_js_1.watchAbsence)(client, (reason) => this.#onAbsence(reason)));
        this.listen({
            youMuted: ({ producers }) => this.#setModeratorMute(producers, true),
            producerResumed: ({ id }) => this.#setModeratorMute([id], false),
            snapshot: () => this.#readModeratorMutes(),
            state: ({ state, resumed }) => {
                this.checkBlocked();
                if (state === "joined" && resumed)
                    void this.restoreMedia();
            },
        });
        this.#cleanups.push(() => clearTimeout(this.#blockedTimer));
        const restore = () => this.client.state === "joined" && void this.restoreMedia();
        for (const [network, change] of [[globalThis, "online"], [globalThis.navigator?.connection, "change"]]) {
            network?.addEventListener?.(change, restore);
            this.#cleanups.push(() => network?.removeEventListener?.(change, restore));
        }
    }
    #onAbsence(reason) {
        const sources = [];
        for (const source of palaver_call_state_js_1.SOURCES) {
            const local = this.local.get(source);
            if (!local || local.muted)
                continue;
            const wasSent = local.track.enabled && !local.held;
            this.setMuted(source, true).catch(() => { });
            if (!wasSent)
                continue;
            sources.push(source);
            this.#mutedByAbsence.add(local);
        }
        if (sources.length > 0)
            this.emit("absence", { reason, sources });
    }
    async resumeSending() {
        const muted = [...this.local.values()].filter((local) => this.#mutedByAbsence.has(local));
        await Promise.all(muted.map(({ source }) => this.setMuted(source, false).catch((error) => this.problem(error))));
    }
    watchMedia() {
        const meter = new palaver_stats_js_1.StatsMeter();
        const report = () => this.#reportQuality(meter).catch(() => { });
        for (const timer of [setInterval(() => this.#checkMedia(), MEDIA_CHECK_MS), setInterval(report, MEASURE_MS)])
            this.#cleanups.push(() => clearInterval(timer));
    }
    watchRepairs() {
        const delay = new palaver_repair_delay_js_1.RepairDelay();
        const timer = setInterval(() => {
            const contexts = new Map();
            for (const sender of this.state.participants) {
                const scores = { senderScore: this.client.peers.get(sender.peer)?.quality ?? 5, ownScore: this.client.you?.quality ?? 5 };
                for (const track of (0, palaver_call_state_js_1.tracksOf)(sender, "camera"))
                    contexts.set(track, { audio: sender.tracks.microphone, ...scores });
                for (const track of (0, palaver_call_state_js_1.tracksOf)(sender, "screen"))
                    contexts.set(track, { audio: sender.tracks.screenAudio, ...scores });
            }
            for (const pc of this.connections)
                delay.update(pc, contexts).catch(() => { });
        }, palaver_repair_delay_js_1.REPAIR_CHECK_MS);
        this.#cleanups.push(() => clearInterval(timer));
    }
    async #reportQuality(meter) {
        const withMedia = this.connections.filter((pc) => pc.getTransceivers().length > 0);
        const reports = await Promise.all(withMedia.map((pc) => pc.getStats()));
        const report = (0, palaver_stats_js_1.qualityReport)(meter.read(reports, this.#trackOwners()), reports);
        const steps = [report.lossUp * 50, report.lossDown * 50, (report.rttMs ?? 0) / 100, performance.now() / REPEAT_MS].map(Math.round);
        const coarse = [this.client.you?.peer, report.relay, steps].join();
        if (coarse === this.#reported || reports.length === 0 || this.isCutOff || this.client.state !== "joined")
            return;
        await this.client.call("networkQuality", report);
        this.#reported = coarse;
    }
    get isSilent() {
        return this.#received.newest > 0 && this.#received.idleChecks >= IDLE_CHECKS;
    }
    #checkMedia() {
        const { newest, idleChecks, probedAt } = this.#received;
        const latest = (0, exports.newestPacketTime)(this.connections);
        this.#received = { newest: latest, idleChecks: latest === newest ? idleChecks + 1 : 0, probedAt };
        if (this.isSilent && performance.now() - probedAt >= PROBE_INTERVAL_MS)
            this.checkSocket();
    }
    checkSocket(timeoutMs) {
        this.#received.probedAt = performance.now();
        this.client.checkSocket(timeoutMs);
    }
    get isCutOff() {
        return this.connections.length > 0 && this.connections.every(({ connectionState }) => connectionState !== "connected");
    }
    checkBlocked() {
        if (this.isBlocked && !this.isCutOff) {
            this.isBlocked = false;
            this.state.changed();
        }
        if (this.closed || !this.isCutOff || this.client.state !== "joined") {
            clearTimeout(this.#blockedTimer);
            this.#blockedTimer = undefined;
        }
        else if (this.connections.some((pc) => pc.currentRemoteDescription))
            this.#blockedTimer ??= setTimeout(() => this.#reportBlocked(), exports.BLOCKED_MS);
    }
    #reportBlocked() {
        this.#blockedTimer = undefined;
        if (this.isBlocked || !this.isCutOff)
            return;
        this.isBlocked = true;
        this.state.changed();
        const target = this.kind === exports.P2P ? "any peer: the node may offer no TURN server" : "the media node: its port may be closed";
        this.problem(new palaver_errors_js_1.PalaverError(`nothing gets through to ${target}, or a firewall may be in the way`, "media_blocked"));
    }
    async restoreMedia() { }
    get connections() {
        return [];
    }
    demandOf(_producer) {
        return undefined;
    }
    take(tracks) {
        for (const source of palaver_call_state_js_1.SOURCES) {
            const track = tracks[source];
            if (!track || track === this.local.get(source)?.track)
                continue;
            void this.unpublish(source);
            this.local.set(source, { source, kind: track.kind === "audio" ? "audio" : "video", track,
                muted: !track.enabled, held: false, producer: "" });
        }
        this.state.changed();
    }
    publish(_tracks) {
        return Promise.resolve();
    }
    channel(_name, _options) {
        throw new palaver_errors_js_1.PalaverError('channels need a room that was opened with call: "p2p"', "wrong_state");
    }
    async replace(source, track) {
        const local = this.local.get(source);
        if (!local)
            return this.publish({ [source]: track });
        const old = local.track;
        local.track = track;
        track.enabled = !local.muted;
        this.state.changed();
        const senders = this.connections.flatMap((pc) => pc.getSenders()).filter((sender) => (0, exports.assignedTrack)(sender) === old);
        await Promise.all(senders.map((sender) => assignTrack(sender, track)));
    }
    async unpublish(source) {
        const local = this.local.get(source);
        if (!local)
            return;
        this.#removeLocal(local);
        const id = local.producer;
        if (!id)
            return;
        const closed = this.client.call("closeProducer", { id }, UNTIL_ANSWERED).catch((error) => error.reason !== "not_found" && this.problem(error));
        if (this.client.state !== "reconnecting")
            await closed;
    }
    async stats() {
        const stats = this.#meter.read(await Promise.all(this.connections.map((pc) => pc.getStats())), this.#trackOwners());
        if (this.kind !== exports.P2P)
            (0, palaver_stats_js_1.applyNodeRatings)(stats, this.state.participants);
        return stats;
    }
    #trackOwners() {
        const owners = new Map();
        for (const participant of this.state.participants.filter(({ isYou }) => !isYou))
            for (const track of palaver_call_state_js_1.SOURCES.flatMap((source) => (0, palaver_call_state_js_1.tracksOf)(participant, source)))
                owners.set(track.id, participant.peer);
        return owners;
    }
    #setModeratorMute(producers, held) {
        for (const local of this.local.values())
            if (producers.includes(local.producer))
                local.held = held;
        this.#localChanged();
    }
    #readModeratorMutes() {
        for (const { id, paused, pausedBy } of this.client.you?.producers ?? []) {
            const local = this.localOf(id);
            if (local)
                local.held = pausedBy.moderator || (paused && (local.held || !local.muted));
        }
        this.#localChanged();
    }
    #localChanged() {
        this.mutedChanged();
        this.state.changed();
    }
    #removeLocal(local) {
        this.local.delete(local.source);
        this.#localChanged();
    }
    listen(listeners) {
        for (const [type, listener] of Object.entries(listeners)) {
            this.#cleanups.push(this.client.on(type, (params) => this.closed || listener(params)));
        }
    }
    async produce(local, params) {
        if (this.closed)
            return;
        if (local.held)
            [local.muted, local.track.enabled] = [true, false];
        local.producer = (0, palaver_requests_js_1.newId)();
        const { source, kind, muted: paused, producer: id } = local;
        try {
            const created = await this.client.call("createProducer", { id, kind, source, paused, ...params });
            local.held = created.paused && !paused;
            this.state.changed();
        }
        catch (error) {
            if (local.producer === id)
                local.producer = "";
            if (error instanceof palaver_errors_js_1.RequestRefused)
                this.#removeLocal(local);
            throw error;
        }
    }
    async setMuted(source, muted) {
        const local = this.local.get(source);
        if (!local)
            return false;
        this.#mutedByAbsence.delete(local);
        local.muted = muted;
        local.track.enabled = !muted;
        this.#localChanged();
        if (!local.producer)
            return !muted;
        const announced = this.#announceMute(local);
        if (this.client.state !== "reconnecting")
            return announced;
        announced.catch((error) => this.client.state !== "closed" && this.problem(error));
        return !muted && !local.held;
    }
    async #announceMute(local) {
        const { muted, producer: id } = local;
        const reply = await this.client.call(muted ? "pauseProducer" : "resumeProducer", { id }, UNTIL_ANSWERED).catch((error) => {
            if (local.producer === id)
                throw error;
        });
        if (!reply)
            return !muted;
        const { paused } = reply;
        local.held = paused.moderator;
        this.#localChanged();
        return !(paused.self || paused.moderator);
    }
    mutedChanged() { }
    localOf(producer) {
        return [...this.local.values()].find((local) => local.producer === producer);
    }
    closedByOther(producer) {
        const local = this.localOf(producer);
        if (!local)
            return;
        this.#removeLocal(local);
        this.emit("unpublished", { source: local.source });
    }
    problem(error) {
        if (!this.closed && error?.reason !== "rejoined")
            this.emit("problem", { error });
    }
    close() {
        if (this.closed)
            return;
        this.closed = true;
        for (const cleanup of this.#cleanups)
            cleanup();
        for (const { producer: id } of this.local.values())
            if (id)
                this.client.call("closeProducer", { id }).catch(() => { });
    }
}
exports.Call = Call;
