"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.RemotePeer = void 0;
const palaver_call_js_1 = require("./palaver-call.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_peer_connection_js_1 = require("./palaver-peer-connection.js");
const palaver_peer_tracks_js_1 = require("./palaver-peer-tracks.js");
const [REPEAT_MS, MAX_REPEAT_MS] = [5000, 60_000];
const SILENT_OFFERS = 2;
const CONNECT_MS = 15_000;
const ANSWERER_DELAY_MS = 5000;
const MAX_CAUSE_LENGTH = 500;
const OUTDATED = ["stale_generation", "wrong_state"];
function mayCall(you) {
    const { hidden, canPublish, canSubscribe } = you?.grants ?? {};
    return !hidden && (canSubscribe !== false || (canPublish !== false && you?.role !== "observer"));
}
class RemotePeer {
    call;
    mesh;
    address;
    connection;
    identity;
    #client;
    #tracks;
    #queue = Promise.resolve();
    #deadline;
    #isClosed = false;
    #owesOffer = false;
    #isRejected = false;
    #isOfferer = false;
    #isBundled = true;
    #supportsScreens = false;
    #hasNegotiated = false;
    #generation;
    #firstGeneration = 0;
    #deliveredGeneration = 0;
    #requestedGeneration = 0;
    #waitingOffer;
    #failedOffers = 0;
    #hasOfferFailed = false;
    #failedConnections = 0;
    #problems = new Set();
    constructor(call, mesh, address, generation) {
        this.call = call;
        this.mesh = mesh;
        this.address = address;
        this.#client = call.client;
        this.identity = call.client.peers.get(address.to)?.identity;
        this.#tracks = new palaver_peer_tracks_js_1.PeerTracks(call, address);
        this.#generation = generation;
    }
    get generation() {
        return this.connection?.generation ?? this.#generation;
    }
    get isConnected() {
        return this.connection !== undefined && this.connection.isConnected && this.connection.isWorking;
    }
    get isSettled() {
        const { connection } = this;
        return !this.#owesOffer && !connection?.isOffering && !(connection?.isInUse && !connection.isConnected);
    }
    get #sentTracks() {
        const sent = [...this.call.local.values()].filter(({ producer, muted, held }) => producer && !muted && !held);
        return new Map(sent.map(({ source, track }) => [source, track]));
    }
    get #isDataOnly() {
        const { mesh, call, address, connection } = this;
        return !!mesh.channels && call.local.size === 0 && !mesh.hasCall(address.to) && !connection?.receivedTracks.length;
    }
    get #name() {
        const participant = this.#client.peers.get(this.address.to);
        return participant?.name || (participant?.identity ?? this.address.to);
    }
    connect() {
        void this.#enqueue(() => (this.connection && this.isSettled ? this.#offerMissing() : this.#offerAgain()));
    }
    connectAfter(delayMs) {
        this.#owesOffer = true;
        this.#setDeadline(delayMs);
        this.update();
    }
    continueWith(peer) {
        this.#tracks?.update([]);
        [this.#tracks, this.address.to, this.#owesOffer] = [undefined, peer, true];
        this.#firstGeneration = this.#deliveredGeneration = this.#requestedGeneration = this.#failedOffers = 0;
        queueMicrotask(() => {
            if (this.#isClosed)
                return;
            this.#tracks ??= new palaver_peer_tracks_js_1.PeerTracks(this.call, this.address);
            this.update();
            this.call.emit("connection", { peer: this.address.to, state: this.connection?.pc.connectionState });
        });
    }
    publish() {
        this.assignTracks();
        void this.#enqueue(() => (this.connection || this.#owesOffer ? this.#offerMissing() : this.#offer()));
    }
    assignTracks() {
        this.connection?.assignTracks(this.#sentTracks);
    }
    async restore(isSilent) {
        const { connection, generation } = this;
        const isLost = connection?.isInUse && (await connection.isPathLost(isSilent).catch(() => false));
        await this.#enqueue(async () => {
            if (this.generation !== generation)
                return;
            if (isLost)
                connection.needsRestart = true;
            await (isLost || !this.connection || this.#owesOffer ? this.#offer() : this.#offerMissing());
        });
    }
    update() {
        if (this.#isClosed)
            return;
        const { connection } = this;
        const isReachable = this.#client.state === "joined" && !this.#client.peers.get(this.address.to)?.suspended;
        if (!isReachable || this.isSettled)
            this.#clearDeadline();
        else if (!this.#deadline && (this.#owesOffer || connection?.isOffering))
            this.#setDeadline(Math.min(MAX_REPEAT_MS, REPEAT_MS * 2 ** this.#failedOffers));
        else if (!this.#deadline)
            this.#setRestartDeadline(CONNECT_MS);
        if (isReachable && connection?.hasFailed && !this.mesh.isCutOff())
            this.#report("peer_unreachable", `nothing gets through to ${this.#name}: the node may offer no TURN server, or a firewall may be in the way`);
        this.#tracks?.update(this.connection?.receivedTracks ?? []);
        if (!this.#isClosed)
            this.mesh.channels?.update(this);
    }
    close() {
        this.#isClosed = true;
        this.#clearDeadline();
        this.#disconnect();
    }
    onOffer(offer) {
        this.#waitingOffer = offer;
        void this.#enqueue(async () => {
            const newest = this.#waitingOffer;
            if (newest === offer)
                this.#waitingOffer = undefined;
            else if (newest?.transport === offer.transport)
                return;
            await this.#answer(offer);
        });
    }
    onAnswer(answer) {
        this.#handle(answer, async () => {
            const { connection } = this;
            if (connection?.isOffering && answer.generation === connection.generation)
                await this.#accept(connection, answer);
        });
    }
    onCandidates(ice) {
        this.#handle(ice, async () => {
            if (ice.generation >= this.#firstGeneration)
                await this.connection?.addCandidates(ice.candidates ?? []);
        });
    }
    onRestart(restart) {
        this.#handle(restart, async () => {
            if (this.connection?.isOffering)
                await this.#offer();
            else if (restart.reason !== "lost" || !this.connection?.isAnswered)
                this.#owesOffer = true;
        });
    }
    onRejected(rejected) {
        this.#handle(rejected, async () => {
            if (rejected.generation >= this.#firstGeneration) {
                this.#isRejected = true;
                this.#abandon();
            }
            this.#report("sdp_rejected", `${this.#name} cannot use the description of this side: ${rejected.message}`);
        });
    }
    #handle({ transport }, step) {
        void this.#enqueue(async () => (transport === this.address.transport ? step() : undefined));
    }
    #enqueue(step) {
        return (this.#queue = this.#queue.then(async () => {
            if (this.mesh.loading)
                await this.mesh.loading;
            if (this.#isClosed)
                return;
            await step().catch((error) => this.#reportError(error));
            this.update();
            this.mesh.checkBlocked();
        }));
    }
    #setDeadline(delayMs) {
        this.#clearDeadline();
        const deadline = setTimeout(() => this.#enqueue(async () => (this.#deadline === deadline ? this.#onDeadline() : undefined)), delayMs);
        this.#deadline = deadline;
    }
    #setRestartDeadline(delayMs) {
        this.#setDeadline(delayMs + (this.#isOfferer ? 0 : ANSWERER_DELAY_MS));
    }
    #clearDeadline() {
        clearTimeout(this.#deadline);
        this.#deadline = undefined;
    }
    async #onDeadline() {
        this.#clearDeadline();
        if (this.#hasOfferFailed || this.connection?.isOffering)
            this.#failedOffers++;
        const hasCall = this.#hasNegotiated || this.mesh.hasCall(this.address.to);
        if (hasCall && !this.#hasOfferFailed && this.#failedOffers >= SILENT_OFFERS)
            this.#report("peer_silent", `${this.#name} does not answer offers`);
        await this.#offerAgain();
    }
    #offerAgain() {
        if (this.connection?.isInUse && !this.connection.isConnected)
            this.connection.needsRestart = true;
        return this.#offer();
    }
    async #offerMissing() {
        const { connection } = this;
        if (!connection || connection.isOffering)
            return;
        const lacksData = this.mesh.channels?.addSection(this);
        if (!connection.addSections([...this.call.local.keys()]) && !lacksData && !this.#isRejected)
            return;
        this.assignTracks();
        await this.#offer();
    }
    async #offer() {
        if (this.#isClosed)
            return;
        this.#owesOffer = !this.#isDataOnly || this.mesh.channels?.isWanted(this) === true;
        if (!this.#owesOffer)
            return this.#disconnect();
        if (this.#client.state !== "joined" || this.#client.peers.get(this.address.to)?.seatlessMs !== undefined)
            return;
        this.#hasOfferFailed = false;
        try {
            if (!mayCall(this.#client.you))
                throw new palaver_errors_js_1.PalaverError("you may neither send nor receive in a peer-to-peer call", "forbidden");
            const connection = this.#connectionToOffer();
            if (!connection.isOffering || connection.needsRestart)
                this.#firstGeneration = connection.generation + 1;
            this.#isOfferer = true;
            await connection.offer({ direction: "p2p" });
            [this.#deliveredGeneration, this.#owesOffer] = [connection.generation, false];
        }
        catch (error) {
            await this.#onOfferFailed(error);
        }
        finally {
            this.#clearDeadline();
        }
    }
    #connectionToOffer() {
        const hasHungUp = this.connection?.hasDtlsState("closed");
        if (hasHungUp)
            this.#hasNegotiated = false;
        if (this.connection && !hasHungUp && !this.connection.hasDtlsState("failed"))
            return this.connection;
        const connection = this.#use(new palaver_peer_connection_js_1.PeerConnection(this.#client, this.address, this.#isBundled));
        connection.supportsScreens = this.#supportsScreens;
        if (!this.#isDataOnly)
            connection.addSections(["microphone", "camera", ...this.call.local.keys()]);
        this.mesh.channels?.addSection(this);
        this.assignTracks();
        return connection;
    }
    async #onOfferFailed(error) {
        const { connection } = this;
        if (error.reason === "conflict") {
            [this.#deliveredGeneration, this.#isOfferer] = [0, false];
            if (!this.#waitingOffer)
                this.#requestOffer().catch(() => { });
        }
        else if (error.reason === "stale_generation" && connection) {
            connection.generation = Number(error.data.generation);
            if (!this.#waitingOffer)
                await this.#offer();
        }
        else {
            this.#hasOfferFailed = true;
            if (!(error instanceof palaver_errors_js_1.PalaverError) && (!connection?.isWorking || this.#failedOffers > 0))
                this.#disconnect();
            throw error;
        }
    }
    async #requestOffer() {
        const generation = (await this.#client.call("iceRestart", this.address, { timeoutMs: REPEAT_MS })).generation - 1;
        const wasIgnored = generation === this.#requestedGeneration && this.connection?.isOffering && !this.#waitingOffer;
        this.#requestedGeneration = generation;
        if (wasIgnored)
            await this.#client.call("sdpReject", { ...this.address, generation, message: "the offer was missed, and not repeated" });
    }
    async #accept(connection, answer) {
        const lacksBundle = connection.isBundled && !connection.isAnswered && !(0, palaver_peer_connection_js_1.hasBundle)(answer.sdp);
        if (lacksBundle)
            this.#isBundled = false;
        if (lacksBundle || connection.hasDtlsState("closed") || connection.isReplacedBy(answer.sdp)) {
            this.#disconnect();
            return this.#offer();
        }
        try {
            await connection.accept({ type: "answer", sdp: answer.sdp });
        }
        catch (error) {
            if (error.reason === "closed")
                return;
            this.#abandon();
            return this.#reject(answer, "answer", error.message);
        }
        this.#onNegotiated();
        if (!connection.isInUse)
            this.#report("sdp_rejected", `${this.#name} accepts none of the offered media`);
        await this.#offerMissing();
    }
    async #answer(offer) {
        const { connection } = this;
        if (offer.transport !== this.address.transport && connection?.isWorking)
            return this.#reject(offer, "offer", `there is already a connection with the transport id "${this.address.transport}"`);
        if (this.#isOvertaken(offer))
            return;
        const wasOffering = connection?.isOffering;
        try {
            const answering = await this.#applyOffer(offer);
            this.#onNegotiated();
            const reply = this.#client.call("sdpAnswer", { ...this.address, sdp: answering.sdp, generation: offer.generation });
            answering.release();
            this.update();
            await reply;
        }
        catch (error) {
            this.#clearDeadline();
            this.#owesOffer ||= wasOffering === true;
            return this.#onAnswerFailed(offer, error);
        }
        await this.#offerMissing();
    }
    #isOvertaken({ transport, generation }) {
        if (transport !== this.address.transport || !this.connection?.isOffering)
            return false;
        const wins = (this.#client.you?.peer ?? "") > this.address.to;
        return wins ? generation <= this.#deliveredGeneration : generation < this.#deliveredGeneration;
    }
    async #applyOffer({ sdp, transport, generation }) {
        const old = transport === this.address.transport && this.connection?.canAnswer(sdp) ? this.connection : undefined;
        const isApplied = await old?.answer(sdp, this.#sentTracks).then(() => true, () => false);
        const connection = old && isApplied ? old : this.#use(await this.#answerWithNewConnection(sdp));
        this.assignTracks();
        connection.generation = this.#firstGeneration = generation;
        [this.address.transport, this.#isBundled, this.#isOfferer, this.#deliveredGeneration] = [transport, connection.isBundled, false, 0];
        return connection;
    }
    async #answerWithNewConnection(sdp) {
        const connection = new palaver_peer_connection_js_1.PeerConnection(this.#client, this.address, (0, palaver_peer_connection_js_1.hasBundle)(sdp));
        try {
            if (!this.#isClosed)
                await connection.answer(sdp, this.#sentTracks);
            if (this.#isClosed)
                throw new palaver_errors_js_1.PalaverError("the connection was closed", "closed");
            return connection;
        }
        catch (error) {
            connection.close();
            throw error;
        }
    }
    #onAnswerFailed(offer, error) {
        const isOutdated = OUTDATED.includes(error.reason);
        const isFinal = error instanceof palaver_errors_js_1.RequestRefused ? error.retry === "never" && error.reason !== "not_found" : !(error instanceof palaver_errors_js_1.PalaverError);
        if (isFinal && !isOutdated)
            return this.#reject(offer, "offer", error.message);
        this.#owesOffer = true;
        if (!isOutdated)
            this.#reportError(error);
    }
    #onNegotiated() {
        [this.#hasNegotiated, this.#failedOffers] = [true, 0];
        this.#owesOffer = this.#hasOfferFailed = this.#isRejected = false;
        if (this.connection?.isConnected)
            this.#problems.clear();
        this.#clearDeadline();
    }
    #reject({ transport, generation }, type, cause) {
        const message = [...(cause || "unusable")].slice(0, MAX_CAUSE_LENGTH).join("");
        this.#client.call("sdpReject", { transport, to: this.address.to, generation, message }).catch(() => { });
        this.#owesOffer ||= !this.connection && !this.#problems.has("sdp_rejected");
        this.#report("sdp_rejected", `the ${type} of ${this.#name} cannot be used: ${cause}`);
    }
    #abandon() {
        const { connection } = this;
        this.#owesOffer = false;
        this.#clearDeadline();
        if (connection?.isConnected || (connection?.isOffering && connection.isWorking))
            connection.withdrawOffer();
        else
            this.#disconnect();
    }
    #report(reason, message) {
        this.#reportError(new palaver_errors_js_1.PalaverError(message, reason));
    }
    #reportError(error) {
        const reason = error.reason ?? error.name;
        if (this.#isClosed || ["closed", "not_found"].includes(reason) || this.#problems.has(reason))
            return;
        this.#problems.add(reason);
        this.call.problem(Object.assign(error, { peer: this.address.to }));
    }
    #use(connection) {
        this.#disconnect();
        this.connection = connection;
        connection.generation = this.#generation;
        connection.onChange = () => this.update();
        connection.pc.onconnectionstatechange = () => this.#onConnectionState(connection);
        return connection;
    }
    #disconnect() {
        this.#generation = this.generation;
        this.#supportsScreens = this.connection?.supportsScreens ?? this.#supportsScreens;
        this.connection?.close();
        this.connection = undefined;
        this.#tracks?.update([]);
    }
    #onConnectionState(connection) {
        const state = connection.pc.connectionState;
        if (state === "connected" || state === "failed")
            connection.report(state);
        if (state === "connected") {
            this.#failedConnections = 0;
            this.#problems.clear();
            connection.watchForSilence(() => this.#replaceSilent());
        }
        if (state === "failed") {
            this.#owesOffer = true;
            this.#setRestartDeadline((0, palaver_call_js_1.retryMs)(this.#failedConnections++));
        }
        if (state === "disconnected" && this.#isOfferer && this.#client.state === "joined")
            this.mesh.restoreMedia();
        this.update();
        this.mesh.checkBlocked();
        this.call.emit("connection", { peer: this.address.to, state });
    }
    #replaceSilent() {
        this.#disconnect();
        this.mesh.checkBlocked();
        this.connect();
    }
}
exports.RemotePeer = RemotePeer;
