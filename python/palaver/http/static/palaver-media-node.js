/** A call through the media node (SFU), with one RTCPeerConnection for sending and one for every 32 received tracks. */
import { withStereo } from "./palaver-audio.js";
import { Call, assignTrack, newId, P2P, retryMs, assignedTrack, Transport, } from "./palaver-call.js";
import { PalaverError, RequestRefused } from "./palaver-errors.js";
import { watchForSilence } from "./palaver-silence-watch.js";
import { setEncodings, encodingsOf, sendUpTo, SimulcastState, canReuse } from "./palaver-simulcast.js";
import { DEFAULT_LIMITS, fitsInOffer, limitInRefusal, MAX_PER_KIND, nextStep, spareSections, SubscriptionSelector, } from "./palaver-subscriptions.js";
import { unwatchSize, watchSize } from "./palaver-viewer.js";
/** Number of calls that each client has created. The count makes transport names unique, since the node identifies transports by name. */
const callCounts = new WeakMap();
/** Time that ICE has to reach the SFU directly before the node's TURN server is used, in milliseconds. */
const DIRECT_MS = 1500;
/** Pattern of a user name for a node's built-in TURN server. */
const BUILT_IN_TURN_USER = /^\d+:[0-9a-f]{8}:[0-9a-f]{24}:[0-9a-f]{24}$/;
/** Time for which new producers are gathered, so that they share one offer, in ms. */
const GATHER_MS = 50;
/** Video pixels to request per displayed pixel, by source; the default is 1. Text on a shared screen has to be readable. */
const SHARPNESS = { screen: 1.5 };
/** Debounce time for a changed display size, in ms. Resizing a window causes many changes. */
const SETTLE_MS = 200;
/** Time that a video stays active after it became invisible, in ms. A user who scrolls away often scrolls back. */
const HIDDEN_MS = 2000;
/** Multiple to which the video width and height requested from the SFU are rounded up, in pixels, so that small resizes send no request. */
const SIZE_STEP = 64;
const originOf = ({ peer, source, kind, id: producer }) => ({ peer, source, kind, producer });
const kindsOf = (items) => items.map(({ kind }) => kind);
/** Return `items` without one occurrence of each element of `removed`. */
function subtract(items, removed) {
    const rest = [...items];
    for (const item of removed)
        if (rest.includes(item))
            rest.splice(rest.indexOf(item), 1);
    return rest;
}
/** Yield a transceiver for each local track: the transceiver that already sends the track, an idle one, or a new one. */
function* sectionsFor(pc, locals) {
    const sections = pc.getTransceivers();
    const free = sections.filter(({ sender }) => !assignedTrack(sender));
    for (const local of locals) {
        const sendEncodings = encodingsOf(local.source, local.track);
        let transceiver = sections.find(({ sender }) => assignedTrack(sender) === local.track);
        if (!transceiver) {
            transceiver = free.find(({ receiver, sender }) => receiver.track.kind === local.kind && canReuse(sender, sendEncodings));
            if (transceiver) {
                free.splice(free.indexOf(transceiver), 1);
                void assignTrack(transceiver.sender, local.track);
                void setEncodings(transceiver.sender, sendEncodings);
            }
        }
        yield { local, transceiver: transceiver ?? pc.addTransceiver(local.track, { direction: "sendonly", sendEncodings }) };
    }
}
/** Video formats that no media node accepts, by MIME type and parameters. They would be almost half of each receiving section. */
const UNUSED_FORMATS = /\/red|fec|packetization-mode=0|(VP9|AV1).*profile(-id)?=[1-9]/;
/** Add a receiving section. Offer the dependency descriptor, without which the node sends only the lowest spatial layer of AV1. */
function addReceiver(pc, kind) {
    const transceiver = pc.addTransceiver(kind, { direction: "recvonly" });
    transceiver.setHeaderExtensionsToNegotiate?.(transceiver.getHeaderExtensionsToNegotiate().map((extension) => extension.uri.includes("dependency-descriptor") ? { ...extension, direction: "sendrecv" } : extension));
    if (kind === "video")
        transceiver.setCodecPreferences?.(RTCRtpReceiver.getCapabilities(kind)?.codecs.filter(({ mimeType, sdpFmtpLine }) => !UNUSED_FORMATS.test(mimeType + sdpFmtpLine)) ?? []);
}
/** A call through the media node (SFU). Uploads each local track once, and subscribes to the tracks of the other participants. */
export class MediaNodeCall extends Call {
    #nameSuffix = "";
    /** Highest generation of the closed receiving connections, above which a new connection with the same name has to start. */
    #generation = 0;
    /** Number of times that all connections were replaced. Asynchronous work stops when the number has changed since the work began. */
    #epoch = 0;
    #failures = 0;
    /** Connection that has the data channel for lossy messages. */
    #lossyCarrier = null;
    /** Whether any connection of this call has ever succeeded. */
    #wasConnected = false;
    /** Whether a connection has failed to reach the SFU directly, so that new ones use the node's TURN server from their start. */
    #needsTurn = false;
    #silenceWatch;
    #silenceCheck;
    #send = null;
    /** Receiving connections. A closed one leaves a gap, because the index determines the name. */
    #recv = [];
    /** Limits that the node has named in refusals, because its settings have changed since the join. */
    #refusedAt = {};
    /** Ids of the new producers that wait for others to share their offer. */
    #gathered = new Set();
    /** Subscriptions by the id of their producer. */
    #consumers = new Map();
    /** Ids of the producers from which the application's server has unsubscribed you. */
    #excluded = new Set();
    #isConsuming = false;
    #selector = new SubscriptionSelector(() => this.#consumeSoon());
    #consumeTimer;
    #publishing = Promise.resolve();
    #simulcast = new SimulcastState(this.client);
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
        return { ...DEFAULT_LIMITS, ...this.client.limits, ...this.#refusedAt };
    }
    /** Limits on receiving. One connection is kept for your own tracks, unless the node allows only one or you may not publish. */
    get #capacity() {
        const { mediaTransports, ...others } = this.#limits;
        const maySend = mediaTransports > 1 && this.client.you?.grants["canPublish"] !== false;
        return { ...others, connections: mediaTransports - Number(maySend || this.#send !== null) };
    }
    demandOf(producer) {
        return this.#selector.policy === "all" ? undefined : this.#selector.demandOf(producer);
    }
    /** Subscribe to the tracks of the other participants, current and future. */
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
                this.#consumeSoon(); // another producer may have been left out for lack of space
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
            // The SFU has lost a connection, for example because the room has moved to another node.
            transportState: ({ transport, state }) => {
                const lost = this.#transports.find(({ name }) => name === transport);
                if (state === "failed" && lost?.isAnswered)
                    this.#restartLater(this.#failures === 0);
            },
        });
        if (this.client.state === "joined")
            void this.#consume();
    }
    /** Send tracks in addition to those already published. Never rejects: failures are emitted as `problem`. */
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
    /** Raise a published video to the highest resolution that the SFU can use. */
    async #raiseResolution(local) {
        const sender = this.#senderOf(local.track);
        if (local.producer && sender)
            await this.#simulcast.raiseResolution(local, sender);
    }
    #senderOf(track) {
        return this.#send?.pc.getSenders().find((sender) => assignedTrack(sender) === track);
    }
    mutedChanged() {
        const tracks = [...this.local.values()].map(({ track }) => track);
        for (const sender of this.#send?.pc.getSenders() ?? []) {
            const track = assignedTrack(sender);
            if (track && !tracks.includes(track))
                void assignTrack(sender, null).catch(() => { });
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
        await this.#silenceCheck; // an ICE restart would only delay a move to another node
        if (this.#failures > failures)
            return;
        await Promise.all(this.#transports.map(async (transport) => {
            if (await transport.isPathLost(this.isSilent))
                this.#restartIce(transport);
        }));
    }
    /** Restart ICE. The node keeps the connection with all its tracks, so other participants notice a short gap at most. */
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
        // All tracks are announced at once, so that each other participant needs only one offer for them.
        await Promise.all(parts.map(async ({ local, transceiver: { sender, mid } }) => {
            if (this.local.get(local.source) !== local)
                return; // unpublished in the meantime
            try {
                await this.produce(local, { transport: send.name, mid, encodings: this.#simulcast.encodingsToAnnounce(local, sender) });
            }
            catch (error) {
                if (!(error instanceof RequestRefused && error.retry === "never"))
                    throw error;
                this.problem(error); // the other tracks stay
                this.mutedChanged();
            }
        }));
        for (const local of this.local.values())
            void this.#raiseResolution(local); // also earlier tracks, because the SFU may have changed
    }
    /** Return the SFU's answer with stereo enabled for the audio of your shared screen, which the browser would otherwise send in mono. */
    #withStereoScreen({ pc }, answer) {
        const track = this.local.get("screenAudio")?.track;
        const section = pc.getTransceivers().find(({ sender }) => track !== undefined && assignedTrack(sender) === track);
        return withStereo(answer, (mid) => mid === section?.mid);
    }
    /** Limit the simulcast layers of a local track to the highest layer that has a subscriber. */
    #limitLayers(producer, layers) {
        const local = this.localOf(producer);
        const sender = local && this.#senderOf(local.track);
        if (sender)
            sendUpTo(sender, Math.max(...layers));
    }
    /**
     * Return the receiving connection with this index, and create the connection if needed. A replacement has the name of the old connection,
     * which would otherwise count towards the node's limit until it times out.
     */
    #receiver(index) {
        const name = `recv${index ? `+${index}` : ""}${this.#nameSuffix}`;
        return (this.#recv[index] ??= Object.assign(this.#createTransport(name), { generation: this.#generation }));
    }
    /** Close a receiving connection and end its subscriptions. */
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
        // Each allocation costs the node a TLS handshake, and most clients need none.
        const servers = this.client.iceServers.filter(({ username = "" }) => this.#needsTurn || !BUILT_IN_TURN_USER.test(username));
        // A receiving section may carry speech first and the audio of a screen later. Mono packets stay mono.
        const transport = new Transport(this.client, name, undefined, { isStereo: () => name.startsWith("recv"), iceServers: servers });
        if (servers.length < this.client.iceServers.length)
            this.#fallBackToTurn(transport);
        this.#carryLossy(transport);
        transport.pc.onconnectionstatechange = () => {
            // Scrolling opens further receiving connections, which must not make the whole call look as if it were connecting.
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
    /** Restart ICE with the node's TURN server if a connection has found no direct path within DIRECT_MS of its first answer. */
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
    /** Add the data channel for lossy messages to a connection, unless another connection of the call has the channel. */
    #carryLossy(transport) {
        if (!this.#lossyCarrier)
            this.client.carryLossy(transport.pc);
        this.#lossyCarrier ??= transport;
    }
    /** Emit the combined state of all connections. During recovery from a failure, emit `disconnected` in place of `connecting`. */
    #emitState(state) {
        const isSettled = state === "connected" || state === "failed";
        this.emit("connection", { peer: null, state: this.#wasConnected && this.#failures > 0 && !isSettled ? "disconnected" : state });
    }
    /** Handle a failure of publishing. If the receiving connections have used up an unknown limit, close them and start again. */
    #onSendError(error, epoch) {
        if (epoch !== this.#epoch || error.reason !== "limit" || !this.#learnLimit(error))
            return this.#onError(error, epoch);
        this.#closeReceivers();
        this.#restartLater();
    }
    /** Adopt the limit that a refusal names. Return whether that limit is lower than the call has assumed. */
    #learnLimit(error) {
        const lower = limitInRefusal(error, this.#limits);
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
        const delayMs = retryMs(this.#failures++);
        this.#emitState("connecting");
        setTimeout(() => epoch === this.#epoch && this.#restart(false), atOnce ? 0 : delayMs);
    }
    /** Replace all connections. Producers keep their ids, except in a new session (`fresh`), where the node has forgotten the ids. */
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
    /** Create a sending connection with the name and media sections of `old`, because the node identifies producers by name and `mid`. */
    #createReplacement(old) {
        const transport = this.#createTransport(old.name);
        transport.generation = old.generation;
        const tracks = old.pc.getTransceivers().map(({ sender, receiver }) => ({ track: assignedTrack(sender) ?? receiver.track.kind, sendEncodings: sender.getParameters().encodings }));
        const dataIndex = [...old.sdp.matchAll(/^m=(\w+)/gm)].findIndex(([, kind]) => kind === "application");
        // The new data section comes last, so an empty section takes its old place and keeps the following mids.
        if (dataIndex >= 0 && dataIndex < tracks.length)
            tracks.splice(dataIndex, 0, { track: "audio", sendEncodings: [] });
        for (const { track, sendEncodings } of tracks)
            transport.pc.addTransceiver(track, { direction: "sendonly", sendEncodings });
        return transport;
    }
    /** Close all connections to the SFU and drop all subscriptions. With `fresh` (a new session), the node has no consumers to close. */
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
    /** Hold a new producer back until `GATHER_MS` after the first such producer. The first receiving connection waits only for the next task. */
    #gather(producer) {
        if (this.#consumers.has(producer))
            return; // a new session subscribes before the events of its snapshot
        if (this.#gathered.size === 0)
            setTimeout(() => {
                this.#gathered.clear();
                if (this.client.state === "joined")
                    void this.#consume();
            }, this.#recv.length > 0 ? GATHER_MS : 0);
        this.#gathered.add(producer);
    }
    /** Update the subscriptions in a later task, so that all tiles that change in one frame share a request. */
    #consumeSoon() {
        this.#consumeTimer ??= setTimeout(() => {
            this.#consumeTimer = undefined;
            if (this.client.state === "joined")
                void this.#consume();
        });
    }
    /** Create and close consumers to match the selection, and restart ICE for connections that need it. Only one run is active at a time. */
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
    /** Producers that the call can receive. Encrypted media are left out, because they would play as noise. */
    get #available() {
        return [...this.client.producers.values()].filter(({ id, kind, label, encrypted }) => kind !== "data" && !encrypted && label !== P2P && !this.#excluded.has(id) && !this.#gathered.has(id));
    }
    /** Select the producers to receive, and return the next step towards that selection. */
    #nextStep() {
        const [available, wasOverLimit] = [this.#available, this.#selector.isOverLimit];
        const selected = this.#selector.select(available, this.#consumers);
        if (this.#selector.isOverLimit && !wasOverLimit)
            this.problem(new PalaverError(`only ${MAX_PER_KIND} videos are received at once: show fewer`, "too_many_videos"));
        // A refused subscription is tried again only after its producer has left the selection.
        for (const [id, { recv }] of this.#consumers)
            if (!recv && !selected.some((other) => other.id === id))
                this.#dropConsumer(id);
        const allowed = selected.filter(({ id }) => this.#consumers.get(id)?.recv !== null);
        return nextStep(allowed, Array.from(this.#recv, (recv) => this.#loadOf(recv)), available, this.#capacity);
    }
    /** Update `missing`, and emit the event if the tracks or their reasons have changed. Nobody misses a paused track. */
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
    /**
     * Subscribe to producers that fit on a connection. The offer with the new transceivers is sent together with `createConsumer`, which
     * saves a round trip. If the node needs more transceivers than expected, a second offer adds them. Consumers begin paused, so that no
     * frame precedes its track, except on a new connection, which carries nothing before the answer.
     */
    async #subscribe(producers, recv, epoch) {
        const [load, wasAnswered, capacity] = [this.#loadOf(recv), recv.isAnswered, this.#capacity];
        const missing = subtract(kindsOf([...load.producers, ...producers]), kindsOf(load.sections));
        // For lip sync, the node may decline a free section and need a new one. Without space for that, the track goes without lip sync.
        const [sections, unclaimed] = [[...load.sections, ...missing.map((kind) => ({ kind }))], [...missing]];
        const claimSection = (producer) => unclaimed.includes(producer.kind)
            ? unclaimed.splice(unclaimed.indexOf(producer.kind), 1)
            : fitsInOffer([...sections, producer], capacity) && sections.push(producer);
        const items = producers.map((producer) => {
            const consumer = { id: newId(), producer, recv, isEmitted: false };
            this.#consumers.set(producer.id, consumer);
            const item = { id: consumer.id, producer: producer.id, transport: recv.name, paused: wasAnswered };
            return { ...item, ...(!claimSection(producer) && { sync: false }) };
        });
        const spare = spareSections({ ...this.#loadOf(recv), sections }, missing, capacity);
        for (const kind of [...missing, ...spare])
            addReceiver(recv.pc, kind);
        const [reply, offered] = await Promise.all([
            this.client.call("createConsumer", { items }), missing.length > 0 ? this.#offerToReceive(recv, epoch) : {},
        ]);
        if (epoch !== this.#epoch)
            return;
        /** Media section (`mid`) by consumer id. */
        const mids = new Map(Object.entries(offered));
        let needsOffer = false;
        const results = "items" in reply ? reply.items : [];
        const overLimit = results.find(({ error }) => error?.data?.reason === "limit")?.error;
        if (overLimit && this.#learnLimit(overLimit))
            return this.#closeReceivers();
        for (const [index, result] of results.entries()) {
            // Before the first answer, a `mid` in the reply belongs to the previous connection with this name.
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
                continue; // closed in the meantime
            consumer.isEmitted = true;
            ids.push(consumer.id);
            const { track } = transceiver.receiver;
            this.emit("track", { ...originOf(consumer.producer), track });
            if (track.kind === "audio")
                continue;
            const requester = new LayerRequester(this.client, consumer.id, SHARPNESS[consumer.producer.source]);
            consumer.video = { requester, track };
            watchSize(track, (size) => requester.setSize(size));
        }
        if (wasAnswered && ids.length > 0)
            await this.client.call("resumeConsumer", { ids });
    }
    /** Send an offer. Start to watch for a silent media node once the reply says that there is another. */
    async #offer(transport, direction) {
        const result = await transport.offer({ direction });
        if (result.canMove)
            this.#silenceWatch ??= watchForSilence(this, () => this.#epoch, (end) => (this.#silenceCheck = end));
        return result;
    }
    /** Send an offer for a receiving connection and apply the answer. Return the section id (`mid`) of each consumer. */
    async #offerToReceive(recv, epoch) {
        const { sdp, consumers } = await this.#offer(recv, "recv");
        if (epoch !== this.#epoch)
            return {};
        await recv.accept({ type: "answer", sdp });
        this.checkBlocked();
        return consumers ?? {};
    }
    /** Record a refused subscription. Emit `problem` unless the producer no longer exists, in which case `producerClosed` follows. */
    #onRefused(producer, error) {
        const consumer = this.#consumers.get(producer);
        if (consumer)
            consumer.recv = null;
        if (error.data?.reason !== "not_found")
            this.problem(new RequestRefused("createConsumer", error));
    }
    /** End the subscription to a producer, here and at the node. */
    #closeConsumer(producer) {
        const consumer = this.#consumers.get(producer);
        this.#dropConsumer(producer);
        if (consumer?.recv)
            this.client.call("closeConsumer", { id: consumer.id }).catch(() => { }); // the producer has just ended
    }
    #dropConsumer(id) {
        const consumer = this.#consumers.get(id);
        this.#consumers.delete(id);
        if (consumer?.video)
            (consumer.video.requester.end(), unwatchSize(consumer.video.track));
        if (consumer?.isEmitted)
            this.emit("trackEnded", originOf(consumer.producer));
    }
}
/** Adaptive subscription of one video: requests the simulcast layer that fits the displayed size, and pauses an invisible video. */
export class LayerRequester {
    client;
    id;
    sharpness;
    #requested = null;
    #isPaused = false;
    #isHidden = false;
    #timer;
    /** `id` names a video consumer that is not paused. `sharpness` is the number of video pixels to request per displayed pixel. */
    constructor(client, id, sharpness = 1) {
        this.client = client;
        this.id = id;
        this.sharpness = sharpness;
    }
    setSize(size) {
        if (!size && this.#isHidden)
            return; // every redraw reports again, which must not postpone the pause
        this.#isHidden = !size;
        clearTimeout(this.#timer);
        const settle = this.#requested && !this.#isPaused ? SETTLE_MS : 0;
        this.#timer = setTimeout(() => this.#apply(size), size ? settle : HIDDEN_MS);
    }
    /** Send the last requested size again. Needed after the publisher's layers have changed, because another layer may fit now. */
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
        this.client.call(method, { id: this.id, ...params }).catch(() => { }); // the consumer was closed, or the whole call restarts
    }
}
