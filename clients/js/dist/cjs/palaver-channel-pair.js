"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.ChannelPair = exports.Incoming = exports.PROTOCOL = void 0;
const palaver_channel_stream_js_1 = require("./palaver-channel-stream.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
exports.PROTOCOL = /^palaver\/1 [0-9a-f]{16}$/;
const ACKNOWLEDGE_MS = 25;
const GRACE_MS = 250;
const MAX_REOPEN_MS = 15_000;
const REPLACEMENT_MS = 30_000;
const MAX_BUFFERED_BYTES = 256 * 1024;
const BLOB_PART_BYTES = 64 * palaver_channel_stream_js_1.PIECE_BYTES;
const HANG_UP = "closed";
const bytesOf = ({ data }) => (data instanceof ArrayBuffer ? new Uint8Array(data) : new Uint8Array());
const newProtocol = () => `palaver/1 ${[...crypto.getRandomValues(new Uint8Array(8))].map((byte) => byte.toString(16).padStart(2, "0")).join("")}`;
function transmit(channel, frame) {
    try {
        if (channel?.readyState !== "open")
            return false;
        channel.send(frame);
        return true;
    }
    catch {
        return false;
    }
}
class Incoming {
    channel;
    #early = [];
    #earlyBytes = 0;
    #listener;
    constructor(channel, obstacle) {
        this.channel = channel;
        channel.binaryType = "arraybuffer";
        channel.onmessage = (event) => {
            if (this.#listener)
                return this.#listener(bytesOf(event));
            const error = obstacle();
            if (error)
                this.close(error.message);
            else
                this.#keep(bytesOf(event));
        };
    }
    #keep(frame) {
        const size = (0, palaver_channel_stream_js_1.payloadSize)(frame);
        if (this.#earlyBytes + size <= palaver_channel_stream_js_1.WINDOW_BYTES && this.#early.length < palaver_channel_stream_js_1.WINDOW_PIECES) {
            this.#early.push(frame);
            this.#earlyBytes += size;
        }
        else if ((0, palaver_channel_stream_js_1.isNumbered)(frame))
            this.close(`more than ${palaver_channel_stream_js_1.WINDOW_BYTES} bytes or ${palaver_channel_stream_js_1.WINDOW_PIECES} pieces are unacknowledged`);
    }
    listen(listener) {
        this.#listener = listener;
        for (const frame of this.#early.splice(0))
            this.#listener?.(frame);
    }
    close(refusal) {
        if (refusal)
            transmit(this.channel, (0, palaver_channel_stream_js_1.refusalOf)(refusal));
        [this.#listener, this.#early, this.channel.onmessage] = [undefined, [], null];
        this.channel.close();
    }
}
exports.Incoming = Incoming;
class BlobMessage {
    blob;
    onRead;
    isText = false;
    size;
    #parts = new Map();
    constructor(blob, onRead) {
        this.blob = blob;
        this.onRead = onRead;
        this.size = blob.size;
    }
    read(start, end) {
        const index = Math.floor(start / BLOB_PART_BYTES);
        const offset = index * BLOB_PART_BYTES;
        this.#parts.delete(index - 1);
        this.#load(index);
        if (offset + BLOB_PART_BYTES < this.size)
            this.#load(index + 1);
        return this.#parts.get(index)?.subarray(start - offset, end - offset);
    }
    #load(index) {
        if (this.#parts.has(index))
            return;
        this.#parts.set(index, undefined);
        this.blob.slice(index * BLOB_PART_BYTES, (index + 1) * BLOB_PART_BYTES).arrayBuffer().then((buffer) => {
            this.#parts.set(index, new Uint8Array(buffer));
            this.onRead();
        }, this.onRead);
    }
}
class Waiters {
    #waiting = new Set();
    add(count) {
        return new Promise((resolve, reject) => this.#waiting.add({ count, resolve, reject }));
    }
    reach(count) {
        for (const waiter of this.#waiting) {
            if (waiter.count > count)
                return;
            this.#waiting.delete(waiter);
            waiter.resolve();
        }
    }
    fail(error) {
        for (const { reject } of this.#waiting)
            reject(error);
    }
}
class ChannelPair {
    owner;
    link;
    #session;
    #pc;
    #protocol = newProtocol();
    #own;
    #partner;
    #failedOpenings = 0;
    #isDisposed = false;
    lastError;
    #graceTimer;
    #replacementTimer;
    #acknowledgeTimer;
    constructor(owner, link) {
        this.owner = owner;
        this.link = link;
    }
    get peer() {
        return this.#session?.peer;
    }
    send(message) {
        const session = this.#session;
        const onRead = (error) => {
            if (session !== this.#session)
                return;
            if (error)
                this.end(new palaver_errors_js_1.PalaverError(`a Blob cannot be read: ${error.message}`, "unreadable"));
            else
                this.#pump();
        };
        session.sender.put(message instanceof Blob ? new BlobMessage(message, onRead) : message);
        const taken = session.sends.add(session.sender.counts.queued);
        this.#pump();
        return taken;
    }
    async flush() {
        const session = this.#session;
        if (session && session.sender.counts.done < session.sender.counts.queued)
            await session.flushes.add(session.sender.counts.queued);
    }
    update() {
        if (this.#isDisposed)
            return;
        if (this.#pc !== this.link.pc)
            this.#leaveConnection();
        const incoming = this.link.incoming.get(this.owner.channel.name);
        const session = this.#session;
        if (session && incoming?.channel.readyState === "open" && incoming.channel.protocol !== session.protocol)
            this.#onNewStream(session, incoming);
        if (!this.#own && !this.#isDisposed && !this.link.isClosing(this.owner.channel.name))
            this.#openOwn();
        if (incoming !== this.#partner && incoming?.channel.readyState === "open" && this.#own?.readyState === "open")
            this.#meet(incoming);
    }
    confirmPeer() {
        if (this.#session && this.#partner?.channel.readyState === "open")
            this.#session.confirmedPeer = this.link.peer;
    }
    end(error, refusal) {
        const [own, partner] = [this.#own, this.#partner];
        if (this.#session?.receiver.owesAcknowledgement)
            transmit(partner?.channel, this.#session.receiver.takeAcknowledgement());
        this.#detach();
        this.#protocol = newProtocol();
        partner?.close(refusal);
        for (const channel of [own, partner?.channel])
            if (channel)
                this.link.close(channel);
        this.#endSession(error);
        queueMicrotask(() => this.update());
    }
    dispose(error, isHangUp = false) {
        this.#isDisposed = true;
        this.end(error, isHangUp ? HANG_UP : undefined);
    }
    #detach() {
        clearTimeout(this.#graceTimer);
        this.#own = this.#partner = this.#graceTimer = undefined;
    }
    #leaveConnection() {
        this.#detach();
        if (this.#pc !== this.link.pc)
            this.#failedOpenings = 0;
        this.#pc = this.link.pc;
        this.#awaitReplacement();
        this.#pump();
    }
    #awaitReplacement() {
        if (!this.#session)
            return;
        const error = new palaver_errors_js_1.PalaverError(`there has been no connection to the peer for ${REPLACEMENT_MS / 1000} s`, "unreachable");
        this.#replacementTimer ??= setTimeout(() => this.end(error), REPLACEMENT_MS);
    }
    #openOwn() {
        const pc = this.#pc;
        if (!pc || pc.signalingState === "closed" || pc.sctp?.state === "closed")
            return;
        const lossy = this.owner.channel.options.reliable ? {} : { ordered: false, maxRetransmits: 0 };
        const own = (this.#own = pc.createDataChannel(this.owner.channel.name, { protocol: this.#protocol, ...lossy }));
        own.binaryType = "arraybuffer";
        own.bufferedAmountLowThreshold = MAX_BUFFERED_BYTES / 2;
        own.onopen = () => this.update();
        own.onclose = () => this.#onClosed(own);
        own.onmessage = (event) => own === this.#own && this.#onReply(bytesOf(event));
        if (!this.owner.channel.options.reliable)
            own.onbufferedamountlow = () => this.#pump();
    }
    #meet(incoming) {
        const { channel } = incoming;
        const { peer, identity } = this.link;
        const isNew = !this.#session;
        const session = (this.#session ??= {
            peer, confirmedPeer: peer, protocol: channel.protocol, sends: new Waiters(), flushes: new Waiters(),
            sender: new palaver_channel_stream_js_1.StreamSender(this.owner.channel.options.reliable), receiver: new palaver_channel_stream_js_1.StreamReceiver(this.owner.channel.options.maxMessageBytes),
        });
        if (!this.#partner)
            session.sender.rewind();
        clearTimeout(this.#replacementTimer);
        [this.#partner, this.#replacementTimer, this.#failedOpenings] = [incoming, undefined, 0];
        channel.addEventListener("close", () => this.#onClosed(channel));
        this.confirmPeer();
        if (isNew)
            this.owner.channel.emit("open", { peer, identity });
        if (incoming === this.#partner)
            incoming.listen((frame) => incoming === this.#partner && this.#onPiece(session, frame));
        this.#pump();
    }
    #onNewStream({ confirmedPeer }, incoming) {
        const error = new palaver_errors_js_1.PalaverError("the peer has opened the channel anew", "restarted");
        if (!this.#partner && confirmedPeer !== this.link.peer)
            return this.#endSession(error);
        if (this.#own?.readyState === "open" || this.#own?.readyState === "connecting")
            this.link.close(incoming.channel);
        this.end(error);
    }
    #onClosed(channel) {
        if (channel !== this.#own && channel !== this.#partner?.channel)
            return;
        const delayMs = this.#session ? GRACE_MS : Math.min(MAX_REOPEN_MS, GRACE_MS * 2 ** this.#failedOpenings++);
        this.#graceTimer ??= setTimeout(() => {
            const { sctp } = this.#pc ?? {};
            const isAlive = sctp?.state === "connected" && sctp.transport.state === "connected";
            if (isAlive)
                return this.end(new palaver_errors_js_1.PalaverError("the peer has closed the channel", "closed"));
            this.#leaveConnection();
            this.update();
        }, delayMs);
    }
    #endSession(error) {
        const session = this.#session;
        clearTimeout(this.#replacementTimer);
        clearTimeout(this.#acknowledgeTimer);
        this.#session = this.#replacementTimer = this.#acknowledgeTimer = undefined;
        if (!session)
            return;
        const { peer, protocol, sender, sends, flushes } = session;
        this.link.retire(this.owner.channel.name, protocol);
        this.lastError = Object.assign(new palaver_errors_js_1.PalaverError(error.message, error.reason), { peer });
        for (const waiters of [sends, flushes])
            waiters.fail(this.lastError);
        if (sender.isReliable && sender.counts.done < sender.counts.queued)
            this.owner.onLoss(this.lastError);
        const { reason, message } = error;
        this.owner.channel.emit("close", { peer, identity: this.link.identity, reason, message, unsentBytes: sender.unsentBytes });
    }
    #pump() {
        if (!this.#session)
            return;
        const { sender, sends, flushes } = this.#session;
        const own = this.#partner && this.#own;
        const hasRoom = () => (sender.isReliable ? own?.readyState === "open" : !own || own.bufferedAmount < MAX_BUFFERED_BYTES);
        for (let frame; hasRoom() && (frame = sender.nextFrame());)
            if (!transmit(own, frame) && sender.isReliable)
                break;
        sends.reach(sender.counts.taken);
        flushes.reach(sender.counts.done);
    }
    #onReply(frame) {
        if (!this.#session)
            return;
        if (frame[0] === palaver_channel_stream_js_1.REFUSAL) {
            const reason = (0, palaver_channel_stream_js_1.reasonOf)(frame);
            this.end(reason === HANG_UP ? new palaver_errors_js_1.PalaverError("the peer has closed its call", "closed") : new palaver_errors_js_1.PalaverError(reason, "refused"));
        }
        else if (frame[0] === palaver_channel_stream_js_1.ACKNOWLEDGEMENT) {
            this.#session.sender.acknowledge(frame);
            this.#pump();
        }
    }
    #onPiece({ receiver, peer }, frame) {
        let data;
        try {
            data = receiver.receive(frame);
        }
        catch (error) {
            return this.end(new palaver_errors_js_1.PalaverError(error.message, error.reason ?? "too_large"), error.message);
        }
        if (!this.#acknowledgeTimer || receiver.isAcknowledgementUrgent)
            this.#acknowledge(receiver);
        if (data !== undefined)
            this.owner.channel.emit("message", { peer, identity: this.link.identity, data });
    }
    #acknowledge(receiver) {
        if (!receiver.owesAcknowledgement)
            return;
        transmit(this.#partner?.channel, receiver.takeAcknowledgement());
        this.#acknowledgeTimer ??= setTimeout(() => {
            this.#acknowledgeTimer = undefined;
            this.#acknowledge(receiver);
        }, ACKNOWLEDGE_MS);
    }
}
exports.ChannelPair = ChannelPair;
