"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.LayerRequester = exports.MediaNodeCall = void 0;
const palaver_audio_js_1 = require("./palaver-audio.js");
const palaver_call_js_1 = require("./palaver-call.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const palaver_silence_watch_js_1 = require("./palaver-silence-watch.js");
const palaver_simulcast_js_1 = require("./palaver-simulcast.js");
const palaver_subscriptions_js_1 = require("./palaver-subscriptions.js");
const palaver_viewer_js_1 = require("./palaver-viewer.js");
const callCounts = new WeakMap();
const DIRECT_MS = 1500;
const BUILT_IN_TURN_USER = /^\d+:[0-9a-f]{8}:[0-9a-f]{24}:[0-9a-f]{24}$/;
const GATHER_MS = 50;
const SHARPNESS = { screen: 1.5 };
const SETTLE_MS = 200;
const HIDDEN_MS = 2000;
const SIZE_STEP = 64;
const originOf = ({ peer, source, kind, id: producer }) => ({ peer, source, kind, producer });
const kindsOf = (items) => items.map(({ kind }) => kind);
function subtract(items, removed) {
    const rest = [...items];
    for (const item of removed)
        if (rest.includes(item))
            rest.splice(rest.indexOf(item), 1);
    return rest;
}
function* sectionsFor(pc, locals) {
    const sections = pc.getTransceivers();
    const free = sections.filter(({ sender }) => !(0, palaver_call_js_1.assignedTrack)(sender));
    for (const local of locals) {
        const sendEncodings = (0, palaver_simulcast_js_1.encodingsOf)(local.source, local.track);
        let transceiver = sections.find(({ sender }) => (0, palaver_call_js_1.assignedTrack)(sender) === local.track);
        if (!transceiver) {
            transceiver = free.find(({ receiver, sender }) => receiver.track.kind === local.kind && (0, palaver_simulcast_js_1.canReuse)(sender, sendEncodings));
            if (transceiver) {
                free.splice(free.indexOf(transceiver), 1);
                void (0, palaver_call_js_1.assignTrack)(transceiver.sender, local.track);
                void (0, palaver_simulcast_js_1.setEncodings)(transceiver.sender, sendEncodings);
            }
        }
        yield { local, transceiver: transceiver ?? pc.addTransceiver(local.track, { direction: "sendonly", sendEncodings }) };
    }
}
const UNUSED_FORMATS = /\/red|fec|packetization-mode=0|(VP9|AV1).*profile(-id)?=[1-9]/;
function addReceiver(pc, kind) {
    const transceiver = pc.addTransceiver(kind, { direction: "recvonly" });
    transceiver.setHeaderExtensionsToNegotiate?.(transceiver.getHeaderExtensionsToNegotiate().map((extension) => extension.uri.includes("dependency-descriptor") ? { ...extension, direction: "sendrecv" } : extension));
    if (kind === "video")
        transceiver.setCodecPreferences?.(RTCRtpReceiver.getCapabilities(kind)?.codecs.filter(({ mimeType, sdpFmtpLine }) => !UNUSED_FORMATS.test(mimeType + sdpFmtpLine)) ?? []);
}
class MediaNodeCall extends palaver_call_js_1.Call {
    #nameSuffix = "";
    #generation = 0;
    #epoch = 0;
    #failures = 0;
    #lossyCarrier = null;
    #wasConnected = false;
    #needsTurn = false;
    #silenceWatch;
    #silenceCheck;
    #send = null;
    #recv = [];
    #refusedAt = {};
    #gathered = new Set();
    #consumers = new Map();
    #excluded = new Set();
    #isConsuming = false;
    #selector = new palaver_subscriptions_js_1.SubscriptionSelector(() => this.#consumeSoon());
    #consumeTimer;
    #publishing = Promise.resolve();
    #simulcast = new palaver_simulcast_js_1.SimulcastState(this.client);
    constructor(client) {
        super(client);
        const earlier = callCounts.get(client) ?? 0;
        callCounts.set(client, earlier + 1);
        if (earlier)
            this.#nameSuffix = `-${earlier}`;
    }
    get connections() {
        return this.#transports.map(({ pc }) => pc);
    }
    get #transports() {
        return [this.#send, ...this.#recv].filter((transport) => !!transport);
    }
    get #limits() {
        return { ...palaver_subscriptions_js_1.DEFAULT_LIMITS, ...this.client.limits, ...this.#refusedAt };
    }
    get #capacity() {
        const { mediaTransports, ...others } = this.#limits;
        const maySend = mediaTransports > 1 && this.client.you?.grants["canPublish"] !== false;
        return { ...others, connections: mediaTransports - Number(maySend || this.#send !== null) };
    }
    demandOf(producer) {
        return this.#selector.policy === "all" ? undefined : this.#selector.demandOf(producer);
    }
    start({ videos = "all" } = {}) {
        this.#selector.policy = videos;
        this.state.changed();
        this.watchMedia();
        this.watchRepairs();
        this.listen({
            snapshot: ({ fresh }) => fresh && this.#restart(true),
            producerAdded: ({ id }) => this.#gather(id),
            producerPaused: () => this.#consumeSoon(),
            producerResumed: () => this.#consume(),
            activeSpeakers: ({ peers }) => (this.#selector.recordSpeakers(peers), this.#consume()),
            peerLeft: ({ peer }) => this.#selector.forgetPeer(peer),
            state: () => this.#consumeSoon(),
            youSubscriptions: ({ subscribe = [], unsubscribe = [] }) => this.#changeSubscriptions(subscribe, unsubscribe),
            producerClosed: ({ id }) => {
                this.#excluded.delete(id);
                this.#selector.forgetProducer(id);
                this.#dropConsumer(id);
                this.closedByOther(id);
                this.#consumeSoon();
            },
            consumerClosed: ({ producer }) => this.#dropConsumer(producer),
            producerWanted: ({ id, layers }) => this.#limitLayers(id, layers),
            producerLayers: ({ id }) => this.#consumers.get(id)?.video?.requester.repeat(),
            consumerLayers: ({ id, spatial, reason, overloaded }) => {
                const consumer = [...this.#consumers.values()].find((consumer) => consumer.id === id);
                const layers = { spatial, reason: reason ?? "asked", ...(overloaded && { overloaded }) };
                if (consumer)
                    this.emit("layers", { ...originOf(consumer.producer), ...layers });
            },
            transportState: ({ transport, state }) => {
                const lost = this.#transports.find(({ name }) => name === transport);
                if (state === "failed" && lost?.isAnswered)
                    this.#restartLater(this.#failures === 0);
            },
        });
        if (this.client.state === "joined")
            void this.#consume();
    }
    publish(tracks) {
        this.take(tracks);
        const epoch = this.#epoch;
        return (this.#publishing = this.#publishing
            .then(() => this.#produce(epoch))
            .catch((error) => this.#onSendError(error, epoch)));
    }
    async replace(source, track) {
        await super.replace(source, track);
        const local = this.local.get(source);
        if (local)
            await this.#raiseResolution(local);
    }
    async #raiseResolution(local) {
        const sender = this.#senderOf(local.track);
        if (local.producer && sender)
            await this.#simulcast.raiseResolution(local, sender);
    }
    #senderOf(track) {
        return this.#send?.pc.getSenders().find((sender) => (0, palaver_call_js_1.assignedTrack)(sender) === track);
    }
    mutedChanged() {
        const tracks = [...this.local.values()].map(({ track }) => track);
        for (const sender of this.#send?.pc.getSenders() ?? []) {
            const track = (0, palaver_call_js_1.assignedTrack)(sender);
            if (track && !tracks.includes(track))
                void (0, palaver_call_js_1.assignTrack)(sender, null).catch(() => { });
        }
    }
    close() {
        super.close();
        this.#reset(false);
    }
    async restoreMedia() {
        if (this.connections.some(({ connectionState }) => connectionState === "failed"))
            return this.#restart(false);
        const failures = this.#failures;
        await this.#silenceCheck;
        if (this.#failures > failures)
            return;
        await Promise.all(this.#transports.map(async (transport) => {
            if (await transport.isPathLost(this.isSilent))
                this.#restartIce(transport);
        }));
    }
    #restartIce(transport) {
        transport.needsRestart = true;
        if (transport === this.#send)
            void this.publish({});
        else
            void this.#consume();
    }
    async #produce(epoch) {
        const unannounced = [...this.local.values()].filter(({ producer }) => !producer);
        const isDone = unannounced.length === 0 && (!this.#send || (this.#send.isAnswered && !this.#send.needsRestart));
        if (isDone || epoch !== this.#epoch || this.closed)
            return;
        const send = (this.#send ??= this.#createTransport(`send${this.#nameSuffix}`));
        const parts = [...sectionsFor(send.pc, unannounced)];
        const { sdp } = await this.#offer(send, "send");
        if (epoch !== this.#epoch)
            return;
        await send.accept({ type: "answer", sdp: this.#withStereoScreen(send, sdp) });
        this.checkBlocked();
        this.#simulcast.readAnswer(sdp);
        if (epoch !== this.#epoch)
            return;
        await Promise.all(parts.map(async ({ local, transceiver: { sender, mid } }) => {
            if (this.local.get(local.source) !== local)
                return;
            try {
                await this.produce(local, { transport: send.name, mid, encodings: this.#simulcast.encodingsToAnnounce(local, sender) });
            }
            catch (error) {
                if (!(error instanceof palaver_errors_js_1.RequestRefused && error.retry === "never"))
                    throw error;
                this.problem(error);
                this.mutedChanged();
            }
        }));
        for (const local of this.local.values())
            void this.#raiseResolution(local);
    }
    #withStereoScreen({ pc }, answer) {
        const track = this.local.get("screenAudio")?.track;
        const section = pc.getTransceivers().find(({ sender }) => track !== undefined && (0, palaver_call_js_1.assignedTrack)(sender) === track);
        return (0, palaver_audio_js_1.withStereo)(answer, (mid) => mid === section?.mid);
    }
    #limitLayers(producer, layers) {
        const local = this.localOf(producer);
        const sender = local && this.#senderOf(local.track);
        if (sender)
            (0, palaver_simulcast_js_1.sendUpTo)(sender, Math.max(...layers));
    }
    #receiver(index) {
        const name = `recv${index ? `+${index}` : ""}${this.#nameSuffix}`;
        return (this.#recv[index] ??= Object.assign(this.#createTransport(name), { generation: this.#generation }));
    }
    #closeReceiver(index) {
        const recv = this.#recv[index];
        if (!recv)
            return;
        for (const { id } of this.#loadOf(recv).producers)
            this.#closeConsumer(id);
        recv.close();
        this.#generation = Math.max(this.#generation, recv.generation);
        this.#recv[index] = undefined;
        if (this.#lossyCarrier === recv)
            this.#lossyCarrier = null;
    }
    #closeReceivers() {
        for (const index of this.#recv.keys())
            this.#closeReceiver(index);
    }
    #createTransport(name) {
        const servers = this.client.iceServers.filter(({ username = "" }) => this.#needsTurn || !BUILT_IN_TURN_USER.test(username));
        const transport = new palaver_call_js_1.Transport(this.client, name, undefined, { isStereo: () => name.startsWith("recv"), iceServers: servers });
        if (servers.length < this.client.iceServers.length)
            this.#fallBackToTurn(transport);
        this.#carryLossy(transport);
        transport.pc.onconnectionstatechange = () => {
            const states = this.#transports
                .filter((other) => this.#recv.indexOf(other) < 1 || !["new", "connecting"].includes(other.pc.connectionState))
                .map(({ pc }) => pc.connectionState);
            const worst = ["failed", "disconnected", "new", "connecting", "connected"].find((state) => states.includes(state));
            if (worst === "connected")
                [this.#failures, this.#wasConnected] = [0, true];
            this.checkBlocked();
            this.#emitState(worst);
            if (worst === "failed")
                this.#restartLater();
            else if (transport.pc.connectionState === "disconnected" && this.client.state === "joined")
                this.#restartIce(transport);
        };
        return transport;
    }
    #fallBackToTurn(transport) {
        const { pc } = transport;
        const onAnswer = () => {
            if (!transport.isAnswered)
                return;
            pc.removeEventListener("signalingstatechange", onAnswer);
            setTimeout(() => {
                if (!this.#transports.includes(transport) || ["connected", "completed", "closed"].includes(pc.iceConnectionState))
                    return;
                this.#needsTurn = true;
                this.#restartIce(transport);
            }, DIRECT_MS);
        };
        pc.addEventListener("signalingstatechange", onAnswer);
    }
    #carryLossy(transport) {
        if (!this.#lossyCarrier)
            this.client.carryLossy(transport.pc);
        this.#lossyCarrier ??= transport;
    }
    #emitState(state) {
        const isSettled = state === "connected" || state === "failed";
        this.emit("connection", { peer: null, state: this.#wasConnected && this.#failures > 0 && !isSettled ? "disconnected" : state });
    }
    #onSendError(error, epoch) {
        if (epoch !== this.#epoch || error.reason !== "limit" || !this.#learnLimit(error))
            return this.#onError(error, epoch);
        this.#closeReceivers();
        this.#restartLater();
    }
    #learnLimit(error) {
        const lower = (0, palaver_subscriptions_js_1.limitInRefusal)(error, this.#limits);
        Object.assign(this.#refusedAt, lower);
        return !!lower;
    }
    #onError(error, epoch) {
        if (epoch !== this.#epoch)
            return;
        this.problem(error);
        if (error.retry !== "never")
            this.#restartLater();
    }
    #restartLater(atOnce = false) {
        const epoch = this.#epoch;
        const delayMs = (0, palaver_call_js_1.retryMs)(this.#failures++);
        this.#emitState("connecting");
        setTimeout(() => epoch === this.#epoch && this.#restart(false), atOnce ? 0 : delayMs);
    }
    #restart(fresh) {
        if (this.closed || this.client.state === "closed")
            return;
        if (fresh)
            for (const local of this.local.values())
                local.producer = "";
        const send = this.#send && this.#createReplacement(this.#send);
        if (this.#transports.length > 0)
            this.#reset(fresh);
        this.#send = send;
        if (send)
            this.#carryLossy(send);
        void this.#consume();
        void this.publish({});
    }
    #createReplacement(old) {
        const transport = this.#createTransport(old.name);
        transport.generation = old.generation;
        const tracks = old.pc.getTransceivers().map(({ sender, receiver }) => ({ track: (0, palaver_call_js_1.assignedTrack)(sender) ?? receiver.track.kind, sendEncodings: sender.getParameters().encodings }));
        const dataIndex = [...old.sdp.matchAll(/^m=(\w+)/gm)].findIndex(([, kind]) => kind === "application");
        if (dataIndex >= 0 && dataIndex < tracks.length)
            tracks.splice(dataIndex, 0, { track: "audio", sendEncodings: [] });
        for (const { track, sendEncodings } of tracks)
            transport.pc.addTransceiver(track, { direction: "sendonly", sendEncodings });
        return transport;
    }
    #reset(fresh) {
        this.#epoch++;
        this.#isConsuming = false;
        for (const producer of [...this.#consumers.keys()]) {
            if (fresh)
                this.#dropConsumer(producer);
            else
                this.#closeConsumer(producer);
        }
        this.#closeReceivers();
        this.#send?.close();
        [this.#send, this.#recv, this.#lossyCarrier] = [null, [], null];
    }
    #gather(producer) {
        if (this.#consumers.has(producer))
            return;
        if (this.#gathered.size === 0)
            setTimeout(() => {
                this.#gathered.clear();
                if (this.client.state === "joined")
                    void this.#consume();
            }, this.#recv.length > 0 ? GATHER_MS : 0);
        this.#gathered.add(producer);
    }
    #consumeSoon() {
        this.#consumeTimer ??= setTimeout(() => {
            this.#consumeTimer = undefined;
            if (this.client.state === "joined")
                void this.#consume();
        });
    }
    async #consume() {
        if (this.#isConsuming || this.closed)
            return;
        this.#isConsuming = true;
        const epoch = this.#epoch;
        for (let isDone = false; !isDone && epoch === this.#epoch;) {
            try {
                const broken = this.#recv.find((recv) => recv?.needsRestart);
                const step = this.#nextStep();
                if (broken)
                    await this.#offerToReceive(broken, epoch);
                else if (step.type === "unsubscribe")
                    for (const { id } of step.producers)
                        this.#closeConsumer(id);
                else if (step.type === "close")
                    this.#closeReceiver(step.index);
                else if (step.type === "subscribe")
                    await this.#subscribe(step.producers, this.#receiver(step.index), epoch);
                else {
                    this.#reportMissing(step.missing);
                    isDone = true;
                }
            }
            catch (error) {
                isDone = epoch !== this.#epoch || !this.#learnLimit(error);
                if (isDone)
                    this.#onError(error, epoch);
                else
                    this.#closeReceivers();
            }
        }
        if (epoch === this.#epoch)
            this.#isConsuming = false;
    }
    get #available() {
        return [...this.client.producers.values()].filter(({ id, kind, label, encrypted }) => kind !== "data" && !encrypted && label !== palaver_call_js_1.P2P && !this.#excluded.has(id) && !this.#gathered.has(id));
    }
    #nextStep() {
        const [available, wasOverLimit] = [this.#available, this.#selector.isOverLimit];
        const selected = this.#selector.select(available, this.#consumers);
        if (this.#selector.isOverLimit && !wasOverLimit)
            this.problem(new palaver_errors_js_1.PalaverError(`only ${palaver_subscriptions_js_1.MAX_PER_KIND} videos are received at once: show fewer`, "too_many_videos"));
        for (const [id, { recv }] of this.#consumers)
            if (!recv && !selected.some((other) => other.id === id))
                this.#dropConsumer(id);
        const allowed = selected.filter(({ id }) => this.#consumers.get(id)?.recv !== null);
        return (0, palaver_subscriptions_js_1.nextStep)(allowed, Array.from(this.#recv, (recv) => this.#loadOf(recv)), available, this.#capacity);
    }
    #reportMissing(reasons) {
        for (const producer of this.#selector.omitted)
            reasons.set(producer, "client");
        const tracks = [...this.client.producers.values()].flatMap((producer) => {
            const reason = reasons.get(producer);
            return reason && !producer.paused ? [{ ...originOf(producer), reason }] : [];
        });
        if (JSON.stringify(tracks) === JSON.stringify(this.missing))
            return;
        this.missing = tracks;
        this.emit("missing", { tracks });
    }
    #changeSubscriptions(subscribe, unsubscribe) {
        for (const producer of subscribe)
            this.#excluded.delete(producer);
        for (const producer of unsubscribe.filter((id) => this.client.producers.has(id))) {
            this.#excluded.add(producer);
            this.#closeConsumer(producer);
        }
        void this.#consume();
    }
    #loadOf(recv) {
        return {
            producers: [...this.#consumers.values()].filter((consumer) => consumer.recv === recv).map(({ producer }) => producer),
            sections: recv?.pc.getTransceivers().map(({ receiver }) => receiver.track) ?? [],
        };
    }
    async #subscribe(producers, recv, epoch) {
        const [load, wasAnswered, capacity] = [this.#loadOf(recv), recv.isAnswered, this.#capacity];
        const missing = subtract(kindsOf([...load.producers, ...producers]), kindsOf(load.sections));
        const [sections, unclaimed] = [[...load.sections, ...missing.map((kind) => ({ kind }))], [...missing]];
        const claimSection = (producer) => unclaimed.includes(producer.kind)
            ? unclaimed.splice(unclaimed.indexOf(producer.kind), 1)
            : (0, palaver_subscriptions_js_1.fitsInOffer)([...sections, producer], capacity) && sections.push(producer);
        const items = producers.map((producer) => {
            const consumer = { id: (0, palaver_call_js_1.newId)(), producer, recv, isEmitted: false };
            this.#consumers.set(producer.id, consumer);
            const item = { id: consumer.id, producer: producer.id, transport: recv.name, paused: wasAnswered };
            return { ...item, ...(!claimSection(producer) && { sync: false }) };
        });
        const spare = (0, palaver_subscriptions_js_1.spareSections)({ ...this.#loadOf(recv), sections }, missing, capacity);
        for (const kind of [...missing, ...spare])
            addReceiver(recv.pc, kind);
        const [reply, offered] = await Promise.all([
            this.client.call("createConsumer", { items }), missing.length > 0 ? this.#offerToReceive(recv, epoch) : {},
        ]);
        if (epoch !== this.#epoch)
            return;
        const mids = new Map(Object.entries(offered));
        let needsOffer = false;
        const results = "items" in reply ? reply.items : [];
        const overLimit = results.find(({ error }) => error?.data?.reason === "limit")?.error;
        if (overLimit && this.#learnLimit(overLimit))
            return this.#closeReceivers();
        for (const [index, result] of results.entries()) {
            if (result.error)
                this.#onRefused(items[index]?.producer ?? "", result.error);
            else if (result.mid != null && wasAnswered)
                mids.set(result.id, result.mid);
            else if (!mids.has(result.id)) {
                addReceiver(recv.pc, result.kind);
                needsOffer = true;
            }
        }
        if (needsOffer) {
            const consumers = await this.#offerToReceive(recv, epoch);
            if (epoch !== this.#epoch)
                return;
            for (const [id, mid] of Object.entries(consumers))
                mids.set(id, mid);
        }
        const ids = [];
        for (const { producer } of items) {
            const consumer = this.#consumers.get(producer);
            const mid = consumer && mids.get(consumer.id);
            const transceiver = recv.pc.getTransceivers().find((transceiver) => transceiver.mid !== null && transceiver.mid === mid);
            if (!consumer || !transceiver)
                continue;
            consumer.isEmitted = true;
            ids.push(consumer.id);
            const { track } = transceiver.receiver;
            this.emit("track", { ...originOf(consumer.producer), track });
            if (track.kind === "audio")
                continue;
            const requester = new LayerRequester(this.client, consumer.id, SHARPNESS[consumer.producer.source]);
            consumer.video = { requester, track };
            (0, palaver_viewer_js_1.watchSize)(track, (size) => requester.setSize(size));
        }
        if (wasAnswered && ids.length > 0)
            await this.client.call("resumeConsumer", { ids });
    }
    async #offer(transport, direction) {
        const result = await transport.offer({ direction });
        if (result.canMove)
            this.#silenceWatch ??= (0, palaver_silence_watch_js_1.watchForSilence)(this, () => this.#epoch, (end) => (this.#silenceCheck = end));
        return result;
    }
    async #offerToReceive(recv, epoch) {
        const { sdp, consumers } = await this.#offer(recv, "recv");
        if (epoch !== this.#epoch)
            return {};
        await recv.accept({ type: "answer", sdp });
        this.checkBlocked();
        return consumers ?? {};
    }
    #onRefused(producer, error) {
        const consumer = this.#consumers.get(producer);
        if (consumer)
            consumer.recv = null;
        if (error.data?.reason !== "not_found")
            this.problem(new palaver_errors_js_1.RequestRefused("createConsumer", error));
    }
    #closeConsumer(producer) {
        const consumer = this.#consumers.get(producer);
        this.#dropConsumer(producer);
        if (consumer?.recv)
            this.client.call("closeConsumer", { id: consumer.id }).catch(() => { });
    }
    #dropConsumer(id) {
        const consumer = this.#consumers.get(id);
        this.#consumers.delete(id);
        if (consumer?.video)
            (consumer.video.requester.end(), (0, palaver_viewer_js_1.unwatchSize)(consumer.video.track));
        if (consumer?.isEmitted)
            this.emit("trackEnded", originOf(consumer.producer));
    }
}
exports.MediaNodeCall = MediaNodeCall;
class LayerRequester {
    client;
    id;
    sharpness;
    #requested = null;
    #isPaused = false;
    #isHidden = false;
    #timer;
    constructor(client, id, sharpness = 1) {
        this.client = client;
        this.id = id;
        this.sharpness = sharpness;
    }
    setSize(size) {
        if (!size && this.#isHidden)
            return;
        this.#isHidden = !size;
        clearTimeout(this.#timer);
        const settle = this.#requested && !this.#isPaused ? SETTLE_MS : 0;
        this.#timer = setTimeout(() => this.#apply(size), size ? settle : HIDDEN_MS);
    }
    repeat() {
        if (this.#requested)
            this.#sendRequest();
    }
    end() {
        clearTimeout(this.#timer);
    }
    #apply(size) {
        if (size) {
            const [width = 1, height = 1] = [size.width, size.height].map((side) => SIZE_STEP * Math.ceil((side * this.sharpness) / SIZE_STEP));
            const isNew = width !== this.#requested?.width || height !== this.#requested.height;
            this.#requested = { width, height };
            if (isNew)
                this.#sendRequest();
        }
        if (this.#isPaused === !size)
            return;
        this.#isPaused = !size;
        this.#call(size ? "resumeConsumer" : "pauseConsumer", {});
    }
    #sendRequest() {
        this.#call("preferredLayers", { ...this.#requested });
    }
    #call(method, params) {
        this.client.call(method, { id: this.id, ...params }).catch(() => { });
    }
}
exports.LayerRequester = LayerRequester;
