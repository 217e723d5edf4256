"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.PeerConnection = exports.isScreen = void 0;
exports.hasBundle = hasBundle;
const palaver_audio_js_1 = require("./palaver-audio.js");
const palaver_call_js_1 = require("./palaver-call.js");
const PEER_SILENT_MS = 30_000;
const SILENCE_CHECK_MS = 1000;
const isScreen = (source) => source === "screen" || source === "screenAudio";
exports.isScreen = isScreen;
const kindOf = (source) => (source === "microphone" || source === "screenAudio" ? "audio" : "video");
const midOf = (section) => /^a=mid:(\S+)/m.exec(section)?.[1] ?? "";
const partsOf = (sdp) => sdp.split(/^(?=m=)/m);
const sectionsOf = (sdp) => partsOf(sdp).filter((part) => /^m=\w+ [1-9]|^a=bundle-only/m.test(part)).map((part) => ({ mid: midOf(part), isScreen: /^a=content:.*\bslides\b/m.test(part), receives: !/^a=(sendonly|inactive)/m.test(part) }));
function hasBundle(sdp) {
    const mids = /^a=group:BUNDLE (.+)/m.exec(sdp)?.[1]?.split(" ");
    return mids !== undefined && sectionsOf(sdp).every(({ mid }) => mids.includes(mid));
}
const reportedData = new WeakMap();
class PeerConnection extends palaver_call_js_1.Transport {
    address;
    isBundled;
    onChange = () => { };
    supportsScreens = false;
    dataChannels = new Set();
    #tracks = new Map();
    #remoteSections;
    #fingerprint = "";
    #added = new Map();
    #unanswered = new Set();
    #wasOfferAnswered = false;
    #isWithdrawn = false;
    #streams = { person: new MediaStream(), screen: new MediaStream() };
    #reported;
    #failureTimer;
    #silenceTimer;
    constructor(client, address, isBundled) {
        super(client, address.transport, address.to, { isStereo: (section) => section > 0, isBundled });
        this.address = address;
        this.isBundled = isBundled;
        this.pc.ontrack = ({ track, transceiver }) => {
            this.#tracks.set(transceiver, track);
            track.onmute = track.onunmute = () => this.onChange();
        };
        this.pc.addEventListener?.("datachannel", ({ channel }) => {
            this.dataChannels.add(channel);
            channel.addEventListener("close", () => this.dataChannels.delete(channel));
            this.onChange();
        });
    }
    get isOffering() {
        return super.isOffering && !this.#isWithdrawn;
    }
    get isInUse() {
        return this.isAnswered && this.#remoteSections?.length !== 0;
    }
    get isConnected() {
        return this.pc.connectionState === "connected";
    }
    get isWorking() {
        return this.isInUse && !["disconnected", "failed"].includes(this.pc.connectionState) && !this.hasDtlsState("closed");
    }
    get hasFailed() {
        return this.#reported === "failed" || this.pc.connectionState === "failed";
    }
    hasDtlsState(state) {
        return this.isAnswered && [this.pc.sctp, ...this.pc.getReceivers()].some((user) => user?.transport?.state === state);
    }
    isReplacedBy(sdp) {
        return sdp.includes("a=fingerprint:") && !sdp.includes(this.#fingerprint);
    }
    canAnswer(sdp) {
        const needsFirstRollback = super.isOffering && !this.#wasOfferAnswered;
        return this.isAnswered && !needsFirstRollback && !this.isReplacedBy(sdp) && (!this.isBundled || hasBundle(sdp));
    }
    async setLocalDescription(description) {
        await super.setLocalDescription(description);
        this.#isWithdrawn = false;
    }
    get sdp() {
        return partsOf(super.sdp).map((part) => {
            const transceiver = this.#transceivers.find(({ mid }) => mid === midOf(part));
            const content = transceiver && (0, exports.isScreen)(this.#sourceOf(transceiver)) ? "slides" : "main";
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
            this.#failureTimer ??= setTimeout(() => (this.report("failed"), this.onChange()), palaver_call_js_1.BLOCKED_MS);
        if (type === "answer" && this.isConnected)
            this.report("connected");
    }
    async answer(sdp, tracks) {
        this.hold();
        this.updateIceServers();
        await this.accept({ type: "offer", sdp });
        this.assignTracks(tracks);
        (0, palaver_audio_js_1.preferRedundancy)(this.pc);
        await this.whileOpen(this.pc.createAnswer().then((answer) => this.setLocalDescription(answer)));
        if (this.isConnected)
            this.report("connected");
    }
    withdrawOffer() {
        this.#isWithdrawn = true;
        this.#removeUnansweredSections();
    }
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
    #remoteSourceOf(transceiver) {
        const isAudio = transceiver.receiver.track.kind === "audio";
        if (this.#remoteSectionOf(transceiver)?.isScreen)
            return isAudio ? "screenAudio" : "screen";
        return isAudio ? "microphone" : "camera";
    }
    #sourceOf(transceiver) {
        return [...this.#added].find(([, added]) => added === transceiver)?.[0] ?? this.#remoteSourceOf(transceiver);
    }
    #transceiverFor(source) {
        const fitting = this.#transceivers.filter((transceiver) => this.#sourceOf(transceiver) === source);
        return fitting.find((transceiver) => this.#remoteSectionOf(transceiver)?.receives) ?? fitting[0];
    }
    get receivedTracks() {
        return [...this.#tracks].filter(([transceiver]) => this.#remoteSectionOf(transceiver)).map(([transceiver, track]) => ({ source: this.#remoteSourceOf(transceiver), mid: transceiver.mid, track, receiver: transceiver.receiver }));
    }
    addSections(sources) {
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
    assignTracks(tracks) {
        for (const transceiver of this.#transceivers) {
            const source = this.#sourceOf(transceiver);
            const isSending = this.#transceiverFor(source) === transceiver;
            transceiver.direction = isSending ? "sendrecv" : "recvonly";
            transceiver.sender.setStreams?.(this.#streams[(0, exports.isScreen)(source) ? "screen" : "person"]);
            const track = (source === "camera" && !this.supportsScreens && tracks.get("screen")) || tracks.get(source);
            void (0, palaver_call_js_1.assignTrack)(transceiver.sender, (isSending && track) || null).catch(() => { });
        }
    }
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
            this.client.call("networkQuality", report).catch(() => { });
    }
    get #hasData() {
        const answer = [this.pc.currentLocalDescription, this.pc.currentRemoteDescription].find((description) => description?.type === "answer");
        return partsOf(answer?.sdp ?? "").some((part) => part.startsWith("m=application") && sectionsOf(part).length > 0);
    }
    watchForSilence(onSilence) {
        let [previous, heardAt] = [0, performance.now()];
        const check = async () => {
            const received = await this.whileOpen(this.received(["bytesReceived", "requestsReceived", "responsesReceived"]));
            if (received > previous)
                heardAt = performance.now();
            previous = received;
            if (performance.now() - heardAt >= PEER_SILENT_MS && !this.isConnected)
                onSilence();
        };
        this.#silenceTimer ??= setInterval(() => check().catch(() => { }), SILENCE_CHECK_MS);
    }
    close() {
        clearTimeout(this.#failureTimer);
        clearInterval(this.#silenceTimer);
        this.onChange = () => { };
        super.close();
    }
}
exports.PeerConnection = PeerConnection;
