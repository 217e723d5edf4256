/**
 * Base classes of SFU calls and peer-to-peer calls. `Transport` wraps one RTCPeerConnection and does its signaling. `Call` manages the
 * local tracks and announces them in the room as producers.
 */
import { watchAbsence } from "./palaver-absence.js";
import { preferRedundancy, withAudioNack, withStereo } from "./palaver-audio.js";
import { CallStateTracker, SOURCES, tracksOf } from "./palaver-call-state.js";
import { Emitter } from "./palaver-emitter.js";
import { PalaverError, RequestRefused } from "./palaver-errors.js";
import { newId } from "./palaver-requests.js";
import { RepairDelay, REPAIR_CHECK_MS } from "./palaver-repair-delay.js";
import { applyNodeRatings, qualityReport, StatsMeter } from "./palaver-stats.js";
export { newId };
/** Label of producers in a peer-to-peer call, whose media do not pass through the media node. */
export const P2P = "p2p";
/** Options of a request that the room must get however long the session is suspended. The session's end fails the request. */
const UNTIL_ANSWERED = { timeoutMs: Infinity };
/** Maximum number of ICE candidates in one message, a limit of the protocol. */
const MAX_CANDIDATES = 32;
/** Time to collect ICE candidates for one message, in ms. Browsers find several candidates at once. */
const BURST_MS = 20;
/** Last track given to each sender. `RTCRtpSender.track` changes only after `replaceTrack` has resolved. */
const assignedTracks = new WeakMap();
/** Return the track that a sender sends, or will send once a pending `replaceTrack` has resolved. */
export const assignedTrack = (sender) => assignedTracks.has(sender) ? (assignedTracks.get(sender) ?? null) : sender.track;
/** Replace the track of a sender, and record the new track for `assignedTrack`. */
export function assignTrack(sender, track) {
    assignedTracks.set(sender, track);
    return sender.replaceTrack(track);
}
/** Time without received bytes after which an ICE path counts as lost, in ms. A working path gets audio or RTCP more often. */
const SILENT_MS = 200;
/** Interval of the check for new RTP packets, in ms. `IDLE_CHECKS` checks in a row without a packet trigger a WebSocket heartbeat. */
const MEDIA_CHECK_MS = 200;
const IDLE_CHECKS = 2;
/** Minimum interval of heartbeats triggered by missing RTP, in ms. Static screens and muted participants send no RTP either. */
const PROBE_INTERVAL_MS = 5000;
/** Interval at which the connection's quality is measured, and at which an unchanged report is repeated for a room's next owner, in ms. */
const [MEASURE_MS, REPEAT_MS] = [4000, 60_000];
/** Time after an SDP answer, or after the loss of the last working connection, within which a connection must succeed, in ms. */
export const BLOCKED_MS = 12_000;
/** Return the time of the newest RTP packet that any of the connections has played, or 0. */
export const newestPacketTime = (connections) => Math.max(0, ...connections
    .flatMap((pc) => pc.getReceivers()).flatMap((receiver) => receiver.getSynchronizationSources?.() ?? []).map(({ timestamp }) => timestamp));
let isPrepared = false;
/** Warm up the browser's WebRTC stack with a throwaway connection, because the first RTCPeerConnection takes up to half a second. */
export function prepareConnections() {
    if (isPrepared || !globalThis.RTCPeerConnection)
        return;
    isPrepared = true;
    const pc = new RTCPeerConnection();
    for (const kind of ["audio", "video"])
        pc.addTransceiver(kind, { direction: "recvonly" });
    preferRedundancy(pc);
    pc.createOffer().catch(() => { }).finally(() => pc.close());
}
/** Return the delay before a failed connection is replaced, in ms: 1 s, 2 s, 4 s … 15 s. */
export const retryMs = (attempt) => Math.min(15_000, 1000 * 2 ** attempt);
/**
 * Convert a peer's ICE candidate (an object, an SDP line, or null or empty for end-of-candidates) for `addIceCandidate`. A candidate
 * without `sdpMid` and index is assigned to the first media section, which carries all media (BUNDLE).
 */
function toCandidateInit(wire) {
    const init = typeof wire === "string" ? { candidate: wire } : (wire ?? {});
    const sdpMLineIndex = init.sdpMLineIndex ?? (init.sdpMid == null ? 0 : null);
    return { ...init, sdpMLineIndex, candidate: (init.candidate ?? "").trim() };
}
/**
 * Wrapper of one RTCPeerConnection that sends offers and trickles ICE candidates through the node. `name` identifies the connection in the
 * protocol.
 */
export class Transport {
    client;
    name;
    address;
    pc;
    /** Number of the latest offer. Answers and candidates carry this number, so that outdated ones can be dropped. */
    generation = 0;
    /** Whether the next offer must restart ICE, because the connection has lost its path. */
    needsRestart = false;
    #localCandidates = [];
    #timer;
    #isHolding = true;
    #isGathered = false;
    /** Remote candidates that arrived before the remote description. */
    #remoteCandidates = [];
    #rejectClosed = () => { };
    /** Rejects when the connection is closed. */
    #closed = new Promise((_, reject) => (this.#rejectClosed = reject));
    #isStereo;
    /** `to` is the remote peer in a peer-to-peer call. */
    constructor(client, name, to, { isStereo = () => false, iceServers = client.iceServers, isBundled = true } = {}) {
        this.client = client;
        this.name = name;
        this.#isStereo = isStereo;
        this.#closed.catch(() => { }); // avoids an unhandled rejection when no operation is pending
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
    /** Apply the client's current STUN and TURN servers to the connection, for the next ICE gathering. */
    updateIceServers() {
        this.pc.setConfiguration?.({ ...this.pc.getConfiguration(), iceServers: this.client.iceServers });
    }
    /**
     * Create and send an offer, and return the node's reply. Reject if the connection closes. An offer to the media node is rolled back if the
     * request fails. An offer to a peer stays open, and the next call repeats that offer with the candidates gathered since, unless ICE restarts.
     */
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
            preferRedundancy(this.pc);
            await this.setLocalDescription(await this.pc.createOffer({ ...options, iceRestart }));
        }
        const generation = ++this.generation;
        const sdp = this.address.to ? this.sdp : withAudioNack(this.sdp);
        const reply = this.client.call("sdpOffer", { ...this.address, ...params, sdp, generation });
        if (this.address.to)
            this.release();
        try {
            const result = (await reply); // a peer-to-peer offer has no SdpOfferResult, and its caller ignores the value
            // An ICE-lite media node only answers connectivity checks, so it needs no candidates (RFC 8445 § 2.5).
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
    /** Set the local description, with stereo requested in the audio sections that `isStereo` selects. */
    async setLocalDescription({ type, sdp = "" }) {
        const marked = withStereo(sdp, (_, index) => this.#isStereo(index));
        // A browser may reject munged SDP. The call then continues in mono.
        const refused = marked === sdp || (await this.pc.setLocalDescription({ type, sdp: marked }).then(() => false, () => true));
        if (refused)
            await this.pc.setLocalDescription({ type, sdp });
    }
    /** Await an RTCPeerConnection operation, but reject when the connection closes: browsers never settle it (webrtc-pc § 4.4.1.2). */
    whileOpen(work) {
        return Promise.race([work, this.#closed]);
    }
    /** SDP of the local description, in the form that is sent to the remote side. */
    get sdp() {
        return this.pc.localDescription?.sdp ?? "";
    }
    /** Buffer new local ICE candidates until `release`. Discard unsent ones, which are outdated or part of the next description. */
    hold() {
        this.#isHolding = true;
        this.#localCandidates = [];
    }
    /** Start sending local ICE candidates again after `hold`. Must be called after their offer or answer was sent. */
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
            this.client.call("iceCandidate", params).catch(() => { }); // the generation is outdated, or the session has ended
        }
    }
    /** Set the remote description, then add the buffered remote candidates. Reject if the connection closes. */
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
    /** Whether a local offer awaits its answer. */
    get isOffering() {
        return this.pc.signalingState === "have-local-offer";
    }
    get isAnswered() {
        return this.pc.currentRemoteDescription !== null;
    }
    /**
     * Return whether the ICE path is lost, which the browser reports only after seconds. `isSilent` means that incoming RTP has already
     * stopped. Return false while an offer is pending, because a pending offer either restarts ICE or sets up a new connection.
     */
    async isPathLost(isSilent) {
        if (!this.isAnswered || this.isOffering)
            return false;
        if (isSilent || this.pc.connectionState !== "connected")
            return true;
        const before = await this.received(["bytesReceived"]);
        await new Promise((done) => setTimeout(done, SILENT_MS));
        return this.pc.connectionState !== "connected" || (await this.received(["bytesReceived"])) === before;
    }
    /** Return the sum of these counters over all ICE candidate pairs. */
    async received(counters) {
        const pairs = [...(await this.pc.getStats()).values()].filter(({ type }) => type === "candidate-pair");
        return pairs.flatMap((pair) => counters.map((counter) => pair[counter] ?? 0)).reduce((sum, count) => sum + count, 0);
    }
    close() {
        clearTimeout(this.#timer);
        this.pc.onicecandidate = this.pc.onconnectionstatechange = this.pc.ontrack = null;
        this.pc.close();
        this.#rejectClosed(new PalaverError("the connection was closed", "closed"));
    }
}
/** Base class of calls, which manages the local tracks and their producers. The subclasses connect to the SFU or to each peer. */
export class Call extends Emitter {
    client;
    kind = "node";
    /** Live view of the participants and their tracks, for rendering. */
    state;
    local = new Map();
    closed = false;
    /** Whether no connection has worked since the problem `media_blocked` was emitted. */
    isBlocked = false;
    /** Remote tracks that do not fit within the limits. The call receives each of them as soon as there is room. */
    missing = [];
    #cleanups = [];
    /** Local tracks that an absence has muted, and that nobody has muted or unmuted since. */
    #mutedByAbsence = new WeakSet();
    #meter = new StatsMeter();
    /** Rounded values of the last quality report that the node has accepted. */
    #reported = "";
    #blockedTimer;
    /** State for detecting that incoming RTP has stopped: newest packet timestamp, checks since then, and time of the last heartbeat probe. */
    #received = { newest: 0, idleChecks: 0, probedAt: -Infinity };
    constructor(client) {
        super();
        this.client = client;
        this.state = new CallStateTracker(this);
        this.#cleanups.push(watchAbsence(client, (reason) => this.#onAbsence(reason))); // ahead of the listeners that restore media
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
    /** Mute all local tracks, also those that a moderator holds and could release. Report the tracks that others could receive. */
    #onAbsence(reason) {
        const sources = [];
        for (const source of SOURCES) {
            const local = this.local.get(source);
            if (!local || local.muted)
                continue;
            const wasSent = local.track.enabled && !local.held;
            this.setMuted(source, true).catch(() => { }); // the track is disabled even if the node cannot be told
            if (!wasSent)
                continue;
            sources.push(source);
            this.#mutedByAbsence.add(local);
        }
        if (sources.length > 0)
            this.emit("absence", { reason, sources });
    }
    /** Unmute the tracks that an absence has muted. Never rejects: failures are emitted as `problem`. */
    async resumeSending() {
        const muted = [...this.local.values()].filter((local) => this.#mutedByAbsence.has(local));
        await Promise.all(muted.map(({ source }) => this.setMuted(source, false).catch((error) => this.problem(error))));
    }
    /** Start the periodic check for incoming RTP, which detects a lost network early, and the quality reports. */
    watchMedia() {
        const meter = new StatsMeter();
        const report = () => this.#reportQuality(meter).catch(() => { }); // a busy node refuses reports
        for (const timer of [setInterval(() => this.#checkMedia(), MEDIA_CHECK_MS), setInterval(report, MEASURE_MS)])
            this.#cleanups.push(() => clearInterval(timer));
    }
    /** Start to adapt the receive buffers to repairs on the publishers' links. */
    watchRepairs() {
        const delay = new RepairDelay();
        const timer = setInterval(() => {
            const contexts = new Map();
            for (const sender of this.state.participants) {
                const scores = { senderScore: this.client.peers.get(sender.peer)?.quality ?? 5, ownScore: this.client.you?.quality ?? 5 };
                for (const track of tracksOf(sender, "camera"))
                    contexts.set(track, { audio: sender.tracks.microphone, ...scores });
                for (const track of tracksOf(sender, "screen"))
                    contexts.set(track, { audio: sender.tracks.screenAudio, ...scores });
            }
            for (const pc of this.connections)
                delay.update(pc, contexts).catch(() => { }); // the connection has closed
        }, REPAIR_CHECK_MS);
        this.#cleanups.push(() => clearInterval(timer));
    }
    /** Report the quality to the node after a noticeable change. A large audience must not send a request for each measurement. */
    async #reportQuality(meter) {
        const withMedia = this.connections.filter((pc) => pc.getTransceivers().length > 0); // data channels have no statistics of loss
        const reports = await Promise.all(withMedia.map((pc) => pc.getStats()));
        const report = qualityReport(meter.read(reports, this.#trackOwners()), reports);
        const steps = [report.lossUp * 50, report.lossDown * 50, (report.rttMs ?? 0) / 100, performance.now() / REPEAT_MS].map(Math.round);
        const coarse = [this.client.you?.peer, report.relay, steps].join();
        if (coarse === this.#reported || reports.length === 0 || this.isCutOff || this.client.state !== "joined")
            return;
        await this.client.call("networkQuality", report);
        this.#reported = coarse;
    }
    /** Whether incoming RTP has stopped after flowing earlier. */
    get isSilent() {
        return this.#received.newest > 0 && this.#received.idleChecks >= IDLE_CHECKS;
    }
    /** Probe the WebSocket if incoming RTP has stopped, which in some browsers is the only early sign of a network change. */
    #checkMedia() {
        const { newest, idleChecks, probedAt } = this.#received;
        const latest = newestPacketTime(this.connections);
        this.#received = { newest: latest, idleChecks: latest === newest ? idleChecks + 1 : 0, probedAt };
        if (this.isSilent && performance.now() - probedAt >= PROBE_INTERVAL_MS)
            this.checkSocket();
    }
    /** Probe the WebSocket, and keep missing RTP from doing so again for a while. */
    checkSocket(timeoutMs) {
        this.#received.probedAt = performance.now();
        this.client.checkSocket(timeoutMs);
    }
    /** Whether the call needs a connection, and none works. */
    get isCutOff() {
        return this.connections.length > 0 && this.connections.every(({ connectionState }) => connectionState !== "connected");
    }
    /** Start or stop the timer of the problem `media_blocked`. Must be called after each negotiation and each change of a connection. */
    checkBlocked() {
        if (this.isBlocked && !this.isCutOff) {
            this.isBlocked = false;
            this.state.changed();
        }
        // Without a socket the whole network is down, and not only media.
        if (this.closed || !this.isCutOff || this.client.state !== "joined") {
            clearTimeout(this.#blockedTimer);
            this.#blockedTimer = undefined;
        }
        else if (this.connections.some((pc) => pc.currentRemoteDescription))
            this.#blockedTimer ??= setTimeout(() => this.#reportBlocked(), BLOCKED_MS);
    }
    #reportBlocked() {
        this.#blockedTimer = undefined;
        if (this.isBlocked || !this.isCutOff)
            return;
        this.isBlocked = true;
        this.state.changed();
        const target = this.kind === P2P ? "any peer: the node may offer no TURN server" : "the media node: its port may be closed";
        this.problem(new PalaverError(`nothing gets through to ${target}, or a firewall may be in the way`, "media_blocked"));
    }
    /** Restart ICE for each connection that has lost its path. Runs after a session resume and after a network change. */
    async restoreMedia() { }
    get connections() {
        return [];
    }
    /** Return the object to which tiles report the visibility of a camera, or undefined if the call receives all cameras. */
    demandOf(_producer) {
        return undefined;
    }
    /** Register tracks as the call's local tracks without sending them yet. A new track unpublishes the previous track of the same source. */
    take(tracks) {
        for (const source of SOURCES) {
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
    /** Return a named data channel to all present and later peers, and start the call if needed. Throw unless the call is peer-to-peer. */
    channel(_name, _options) {
        throw new PalaverError('channels need a room that was opened with call: "p2p"', "wrong_state");
    }
    /** Replace the track of a source without a new offer, for example after a change of camera. The caller must stop the old track. */
    async replace(source, track) {
        const local = this.local.get(source);
        if (!local)
            return this.publish({ [source]: track });
        const old = local.track;
        local.track = track;
        track.enabled = !local.muted;
        this.state.changed();
        const senders = this.connections.flatMap((pc) => pc.getSenders()).filter((sender) => assignedTrack(sender) === old);
        await Promise.all(senders.map((sender) => assignTrack(sender, track)));
    }
    /** Stop sending a source. The caller must stop the track. Never rejects. */
    async unpublish(source) {
        const local = this.local.get(source);
        if (!local)
            return;
        this.#removeLocal(local);
        const id = local.producer; // unknown to the node if the session is new
        if (!id)
            return;
        const closed = this.client.call("closeProducer", { id }, UNTIL_ANSWERED).catch((error) => error.reason !== "not_found" && this.problem(error));
        if (this.client.state !== "reconnecting")
            await closed;
    }
    /** Return round-trip time, loss and bitrate of sent media and of each peer's media, measured since the previous `stats()`. */
    async stats() {
        const stats = this.#meter.read(await Promise.all(this.connections.map((pc) => pc.getStats())), this.#trackOwners());
        if (this.kind !== P2P)
            applyNodeRatings(stats, this.state.participants);
        return stats;
    }
    /** Return the peer of each received track, by track id. */
    #trackOwners() {
        const owners = new Map();
        for (const participant of this.state.participants.filter(({ isYou }) => !isYou))
            for (const track of SOURCES.flatMap((source) => tracksOf(participant, source)))
                owners.set(track.id, participant.peer);
        return owners;
    }
    #setModeratorMute(producers, held) {
        for (const local of this.local.values())
            if (producers.includes(local.producer))
                local.held = held;
        this.#localChanged();
    }
    /** Take the mutes from a snapshot, which replaces their events. A microphone or camera stays paused after the end of a moderator's mute. */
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
    /** Add listeners to the client, and remove them when the call closes. */
    listen(listeners) {
        for (const [type, listener] of Object.entries(listeners)) {
            // An earlier listener of the same event may have closed the call.
            this.#cleanups.push(this.client.on(type, (params) => this.closed || listener(params)));
        }
    }
    /** Announce a local track as a producer in the room. If the node refuses, the track is removed from the call. */
    async produce(local, params) {
        if (this.closed)
            return;
        if (local.held)
            [local.muted, local.track.enabled] = [true, false]; // the end of a session must not undo a moderator's mute
        local.producer = newId();
        const { source, kind, muted: paused, producer: id } = local;
        try {
            const created = await this.client.call("createProducer", { id, kind, source, paused, ...params });
            local.held = created.paused && !paused;
            this.state.changed();
        }
        catch (error) {
            if (local.producer === id)
                local.producer = "";
            if (error instanceof RequestRefused)
                this.#removeLocal(local);
            throw error;
        }
    }
    /**
     * Mute or unmute a local track. Return whether other participants receive the track now, which a moderator's mute prevents. Without a
     * socket, return at once: the room learns of the change with the resume.
     */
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
            return !muted; // a new session has announced the track again, in its current state
        const { paused } = reply;
        local.held = paused.moderator;
        this.#localChanged();
        return !(paused.self || paused.moderator);
    }
    /** Update the RTP senders after a local track was muted, unmuted or removed. Subclasses override this hook. */
    mutedChanged() { }
    localOf(producer) {
        return [...this.local.values()].find((local) => local.producer === producer);
    }
    /** Remove a local track whose producer was closed by a moderator, or because you lost the right to send it. */
    closedByOther(producer) {
        const local = this.localOf(producer);
        if (!local)
            return;
        this.#removeLocal(local);
        this.emit("unpublished", { source: local.source });
    }
    /** Emit an error as a `problem` event, unless the call is closed. */
    problem(error) {
        // After a lost session the call publishes everything again, so the failed requests of the old session need no report.
        if (!this.closed && error?.reason !== "rejoined")
            this.emit("problem", { error });
    }
    /** Close all connections and your producers. The caller must stop the local tracks. */
    close() {
        if (this.closed)
            return;
        this.closed = true;
        for (const cleanup of this.#cleanups)
            cleanup();
        for (const { producer: id } of this.local.values())
            if (id)
                this.client.call("closeProducer", { id }).catch(() => { }); // fails only after you have left the room
    }
}
