/** One RTCPeerConnection of a peer-to-peer call: its media sections, the tracks in them, and the watch for failure and silence. */
import { preferRedundancy } from "./palaver-audio.js";
import { BLOCKED_MS, assignTrack, Transport } from "./palaver-call.js";
/**
 * Time without any packet after which the connection to a peer is replaced, in ms (RFC 7675 § 5.1). A browser that wakes up sends before its
 * page can mute, so the connection must be gone by the time that counts as an absence.
 */
const PEER_SILENT_MS = 30_000;
const SILENCE_CHECK_MS = 1000;
export const isScreen = (source) => source === "screen" || source === "screenAudio";
const kindOf = (source) => (source === "microphone" || source === "screenAudio" ? "audio" : "video");
const midOf = (section) => /^a=mid:(\S+)/m.exec(section)?.[1] ?? "";
/** Split an SDP into its session part and its media sections. */
const partsOf = (sdp) => sdp.split(/^(?=m=)/m);
/** Return the media sections that are not rejected. Port 0 rejects a section, except with `a=bundle-only` (RFC 9143 § 6). */
const sectionsOf = (sdp) => partsOf(sdp).filter((part) => /^m=\w+ [1-9]|^a=bundle-only/m.test(part)).map((part) => ({ mid: midOf(part), isScreen: /^a=content:.*\bslides\b/m.test(part), receives: !/^a=(sendonly|inactive)/m.test(part) }));
/** Return whether all media sections of a description share one transport (RFC 9143). */
export function hasBundle(sdp) {
    const mids = /^a=group:BUNDLE (.+)/m.exec(sdp)?.[1]?.split(" ");
    return mids !== undefined && sectionsOf(sdp).every(({ mid }) => mids.includes(mid));
}
/** Ids of both peers when the node was told that their connection carries data. Outlives a replaced connection, as the node's record does. */
const reportedData = new WeakMap();
/** Connection to one peer. `RemotePeer` decides when to negotiate, and when to replace the connection. */
export class PeerConnection extends Transport {
    address;
    isBundled;
    /** Called when a received track gets or loses media, when the peer opens a data channel, and when the attempt to connect has failed. */
    onChange = () => { };
    /** Whether the peer labels its sections with `a=content`. Other peers would take a screen for a second camera. */
    supportsScreens = false;
    /** Data channels that the peer has opened, and that the call's channels have not taken over. */
    dataChannels = new Set();
    /** Received tracks, including those that carry no media yet. */
    #tracks = new Map();
    /** Sections of the latest remote description; undefined before the first one. */
    #remoteSections;
    /** Certificate fingerprint of the peer. Each connection has a certificate of its own (RFC 8827 § 6.5). */
    #fingerprint = "";
    /** Transceivers that this side has added, by source. One that the peer has declined stays here, so that it is not offered again. */
    #added = new Map();
    /** Added transceivers that no answer has covered yet. */
    #unanswered = new Set();
    /** Whether the peer has ever answered an offer of this connection. */
    #wasOfferAnswered = false;
    /** Whether the local description is an offer that this side has given up. */
    #isWithdrawn = false;
    /** Streams that group tracks for lip synchronisation: microphone with camera, and the audio of a screen with its video. */
    #streams = { person: new MediaStream(), screen: new MediaStream() };
    /** Outcome that was reported to the node last. */
    #reported;
    #failureTimer;
    #silenceTimer;
    /** With `isBundled`, the connection gathers candidates only once, but refuses descriptions without BUNDLE. */
    constructor(client, address, isBundled) {
        super(client, address.transport, address.to, { isStereo: (section) => section > 0, isBundled });
        this.address = address;
        this.isBundled = isBundled;
        this.pc.ontrack = ({ track, transceiver }) => {
            this.#tracks.set(transceiver, track);
            track.onmute = track.onunmute = () => this.onChange();
        };
        // `ondatachannel` is left to the program.
        this.pc.addEventListener?.("datachannel", ({ channel }) => {
            this.dataChannels.add(channel);
            channel.addEventListener("close", () => this.dataChannels.delete(channel));
            this.onChange();
        });
    }
    get isOffering() {
        return super.isOffering && !this.#isWithdrawn;
    }
    /** Whether the connection has a negotiated section, and so is meant to connect. */
    get isInUse() {
        return this.isAnswered && this.#remoteSections?.length !== 0;
    }
    get isConnected() {
        return this.pc.connectionState === "connected";
    }
    /** Whether the connection is in use, and has connected or is about to. */
    get isWorking() {
        return this.isInUse && !["disconnected", "failed"].includes(this.pc.connectionState) && !this.hasDtlsState("closed");
    }
    get hasFailed() {
        return this.#reported === "failed" || this.pc.connectionState === "failed";
    }
    /** Return whether the peer has closed DTLS, or the handshake has failed. No ICE restart repairs either. */
    hasDtlsState(state) {
        return this.isAnswered && [this.pc.sctp, ...this.pc.getReceivers()].some((user) => user?.transport?.state === state);
    }
    /** Return whether a remote description has a new fingerprint, which means that the peer has replaced its connection. */
    isReplacedBy(sdp) {
        return sdp.includes("a=fingerprint:") && !sdp.includes(this.#fingerprint);
    }
    /**
     * Return whether this connection is the one to answer an offer. A connection's first own offer is never rolled back: Chromium then
     * gathers no candidates for the answer, or stops playing the video that the connection has received so far.
     */
    canAnswer(sdp) {
        const needsFirstRollback = super.isOffering && !this.#wasOfferAnswered;
        return this.isAnswered && !needsFirstRollback && !this.isReplacedBy(sdp) && (!this.isBundled || hasBundle(sdp));
    }
    async setLocalDescription(description) {
        await super.setLocalDescription(description);
        this.#isWithdrawn = false;
    }
    /** Local description, with `a=content:slides` in the sections of a screen and `a=content:main` in the others, even in that for data. */
    get sdp() {
        return partsOf(super.sdp).map((part) => {
            const transceiver = this.#transceivers.find(({ mid }) => mid === midOf(part));
            const content = transceiver && isScreen(this.#sourceOf(transceiver)) ? "slides" : "main";
            return part.replace(/^m=.*\r?\n([ic]=.*\r?\n)*/, `$&a=content:${content}\r\n`);
        }).join("");
    }
    async accept(description) {
        await super.accept(description);
        const { type, sdp = "" } = description;
        this.#wasOfferAnswered ||= type === "answer";
        if (type === "answer")
            this.#unanswered.clear();
        else
            this.#removeUnansweredSections();
        this.#remoteSections = sectionsOf(sdp);
        this.supportsScreens = /^a=content:/m.test(sdp);
        this.#fingerprint = /^a=fingerprint:.*/m.exec(sdp)?.[0] ?? "";
        if (this.#remoteSections.length > 0)
            this.#failureTimer ??= setTimeout(() => (this.report("failed"), this.onChange()), BLOCKED_MS);
        if (type === "answer" && this.isConnected)
            this.report("connected");
    }
    /** Apply an offer in place of an open local one, and set the answer as local description. Reject if the connection closes. */
    async answer(sdp, tracks) {
        this.hold();
        this.updateIceServers();
        await this.accept({ type: "offer", sdp });
        this.assignTracks(tracks);
        preferRedundancy(this.pc);
        await this.whileOpen(this.pc.createAnswer().then((answer) => this.setLocalDescription(answer)));
        if (this.isConnected)
            this.report("connected");
    }
    /** Give up the open offer. The browser keeps that offer until the next description, because a rollback may stop the media. */
    withdrawOffer() {
        this.#isWithdrawn = true;
        this.#removeUnansweredSections();
    }
    /** Stop the transceivers of an offer that gets no answer, which would return in every further offer. */
    #removeUnansweredSections() {
        for (const [source, transceiver] of this.#added) {
            if (!this.#unanswered.delete(transceiver))
                continue;
            transceiver.stop();
            this.#added.delete(source);
        }
    }
    get #transceivers() {
        return this.pc.getTransceivers().filter(({ direction }) => direction !== "stopped");
    }
    #remoteSectionOf(transceiver) {
        return this.#remoteSections?.find(({ mid }) => mid === transceiver.mid);
    }
    /** Return the source that the peer sends in a section. */
    #remoteSourceOf(transceiver) {
        const isAudio = transceiver.receiver.track.kind === "audio";
        if (this.#remoteSectionOf(transceiver)?.isScreen)
            return isAudio ? "screenAudio" : "screen";
        return isAudio ? "microphone" : "camera";
    }
    /** Return the source that this side may send in a section. The side that has added the section decides. */
    #sourceOf(transceiver) {
        return [...this.#added].find(([, added]) => added === transceiver)?.[0] ?? this.#remoteSourceOf(transceiver);
    }
    /** Return the section in which to send a source: of those for that source, the first in which the peer accepts media, or else the first. */
    #transceiverFor(source) {
        const fitting = this.#transceivers.filter((transceiver) => this.#sourceOf(transceiver) === source);
        return fitting.find((transceiver) => this.#remoteSectionOf(transceiver)?.receives) ?? fitting[0];
    }
    /** Tracks that the peer may send, in the order of their arrival. */
    get receivedTracks() {
        return [...this.#tracks].filter(([transceiver]) => this.#remoteSectionOf(transceiver)).map(([transceiver, track]) => ({ source: this.#remoteSourceOf(transceiver), mid: transceiver.mid, track, receiver: transceiver.receiver }));
    }
    /** Add a section for each of these sources that has none. Return whether one was added, which needs an offer. */
    addSections(sources) {
        // A peer without support for screens gets the screen in the camera's section.
        const needed = new Set(sources.map((source) => (source === "screen" && !this.supportsScreens ? "camera" : source)));
        if (!this.supportsScreens)
            needed.delete("screenAudio");
        const missing = [...needed].filter((source) => !this.#added.has(source) && !this.#transceiverFor(source));
        for (const source of missing) {
            const transceiver = this.pc.addTransceiver(kindOf(source), { direction: "sendrecv" });
            this.#added.set(source, transceiver);
            this.#unanswered.add(transceiver);
        }
        return missing.length > 0;
    }
    /** Give each sender the track of its source, or none. */
    assignTracks(tracks) {
        for (const transceiver of this.#transceivers) {
            const source = this.#sourceOf(transceiver);
            const isSending = this.#transceiverFor(source) === transceiver;
            transceiver.direction = isSending ? "sendrecv" : "recvonly";
            transceiver.sender.setStreams?.(this.#streams[isScreen(source) ? "screen" : "person"]);
            const track = (source === "camera" && !this.supportsScreens && tracks.get("screen")) || tracks.get(source);
            void assignTrack(transceiver.sender, (isSending && track) || null).catch(() => { }); // closed in the meantime
        }
    }
    /** Tell the node the outcome of the attempt to connect, and whether the connection carries data. A success is final. */
    report(outcome) {
        const isNews = this.#reported !== outcome && this.#reported !== "connected";
        if (isNews)
            this.#reported = outcome;
        if (outcome === "connected")
            clearTimeout(this.#failureTimer);
        const { transport, to: peer } = this.address;
        const data = this.#hasData ? `${this.client.you?.peer} ${peer}` : "";
        const isDataNews = outcome === "connected" && data !== (reportedData.get(this.address) ?? "");
        if (isDataNews)
            reportedData.set(this.address, data);
        const report = { peer, ...(isNews && { connection: outcome }), ...(isDataNews && { transport, hasData: !!data }) };
        if (isNews || isDataNews)
            this.client.call("networkQuality", report).catch(() => { }); // the peer may have left
    }
    /** Whether the latest answer has accepted a section for data channels. */
    get #hasData() {
        const answer = [this.pc.currentLocalDescription, this.pc.currentRemoteDescription].find((description) => description?.type === "answer");
        return partsOf(answer?.sdp ?? "").some((part) => part.startsWith("m=application") && sectionsOf(part).length > 0);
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
            if (performance.now() - heardAt >= PEER_SILENT_MS && !this.isConnected)
                onSilence();
        };
        this.#silenceTimer ??= setInterval(() => check().catch(() => { }), SILENCE_CHECK_MS); // the connection has closed
    }
    close() {
        clearTimeout(this.#failureTimer);
        clearInterval(this.#silenceTimer);
        this.onChange = () => { };
        super.close();
    }
}
