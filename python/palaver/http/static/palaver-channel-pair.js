/** A named channel to one peer: the own data channel and the peer's, on whichever connection the call has to that peer. */
import { ACKNOWLEDGEMENT, isNumbered, payloadSize, PIECE_BYTES, reasonOf, REFUSAL, refusalOf, StreamReceiver, StreamSender, WINDOW_BYTES, WINDOW_PIECES, } from "./palaver-channel-stream.js";
import { PalaverError } from "./palaver-errors.js";
/** Subprotocol of a channel's data channels, with the id of the stream. */
export const PROTOCOL = /^palaver\/1 [0-9a-f]{16}$/;
/** Longest delay of an acknowledgement, in ms. The first one after a pause leaves at once. */
const ACKNOWLEDGE_MS = 25;
/** Time after the end of a data channel within which its connection may turn out to be closing, or a refusal may arrive, in ms. */
const GRACE_MS = 250;
/** Longest pause before the next data channel to a peer that keeps closing them, in ms. */
const MAX_REOPEN_MS = 15_000;
/** Time for which an open pair waits for the data channels of a new connection, in ms. */
const REPLACEMENT_MS = 30_000;
/** Amount of buffered data from which an unreliable channel makes `send` wait, in bytes. */
const MAX_BUFFERED_BYTES = 256 * 1024;
/** Size of the parts in which a Blob is read, in bytes. A multiple of the size of a piece. */
const BLOB_PART_BYTES = 64 * PIECE_BYTES;
/** Text of the refusal with which a call hangs up. The end of a connection alone could be its replacement. */
const HANG_UP = "closed";
const bytesOf = ({ data }) => (data instanceof ArrayBuffer ? new Uint8Array(data) : new Uint8Array());
const newProtocol = () => `palaver/1 ${[...crypto.getRandomValues(new Uint8Array(8))].map((byte) => byte.toString(16).padStart(2, "0")).join("")}`;
/** Send a frame, and return whether the data channel has taken it. A data channel may close before its `readyState` says so. */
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
/** Data channel of a peer. Keeps at most one window of frames until a pair reads them. */
export class Incoming {
    channel;
    #early = [];
    #earlyBytes = 0;
    #listener;
    /** `obstacle` returns why the peer may not send now, if there is a reason. */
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
        const size = payloadSize(frame);
        if (this.#earlyBytes + size <= WINDOW_BYTES && this.#early.length < WINDOW_PIECES) {
            this.#early.push(frame);
            this.#earlyBytes += size;
        }
        else if (isNumbered(frame))
            this.close(`more than ${WINDOW_BYTES} bytes or ${WINDOW_PIECES} pieces are unacknowledged`);
    }
    /** Pass the kept frames and all later ones to `listener`. */
    listen(listener) {
        this.#listener = listener;
        for (const frame of this.#early.splice(0))
            this.#listener?.(frame);
    }
    /** Close the data channel, after telling the peer of a `refusal`. */
    close(refusal) {
        if (refusal)
            transmit(this.channel, refusalOf(refusal));
        [this.#listener, this.#early, this.channel.onmessage] = [undefined, [], null];
        this.channel.close();
    }
}
/** Message from a Blob, of which at most two parts are in memory. `onRead` is called after each read, with its error if it has failed. */
class BlobMessage {
    blob;
    onRead;
    isText = false;
    size;
    /** Parts by index; undefined while a part is being read. */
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
/** Promises that wait until a count of messages is reached. The counts must be added in ascending order. */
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
/**
 * Channel to one peer, which opens whenever both data channels are there, and again after each `close` event until `dispose`. The link
 * must call `update` after each change of the link.
 *
 * Two rules keep the sides from closing each other's streams for ever. A side opens its next data channel only when both previous ones
 * have closed. A new data channel of the peer that may have met the previous own one is closed, too.
 */
export class ChannelPair {
    owner;
    link;
    #session;
    #pc;
    #protocol = newProtocol();
    #own;
    /** The peer's data channel, once it has met the own one. Pieces are sent only then. */
    #partner;
    /** Number of own data channels in a row that the peer has closed before they met one of its own. */
    #failedOpenings = 0;
    #isDisposed = false;
    /** Cause of the last `close` event. */
    lastError;
    #graceTimer;
    #replacementTimer;
    #acknowledgeTimer;
    constructor(owner, link) {
        this.owner = owner;
        this.link = link;
    }
    /** Id under which the program knows the peer; undefined unless the pair is open. */
    get peer() {
        return this.#session?.peer;
    }
    /** Queue a message, and resolve when the window has taken all of it. The pair must be open. */
    send(message) {
        const session = this.#session;
        const onRead = (error) => {
            if (session !== this.#session)
                return;
            // A stream cannot leave out the rest of a message.
            if (error)
                this.end(new PalaverError(`a Blob cannot be read: ${error.message}`, "unreadable"));
            else
                this.#pump();
        };
        session.sender.put(message instanceof Blob ? new BlobMessage(message, onRead) : message);
        const taken = session.sends.add(session.sender.counts.queued);
        this.#pump();
        return taken;
    }
    /** Resolve when the peer has acknowledged all messages so far. */
    async flush() {
        const session = this.#session;
        if (session && session.sender.counts.done < session.sender.counts.queued)
            await session.flushes.add(session.sender.counts.queued);
    }
    /** Follow the link's connection, open the own data channel, and let it meet the peer's. */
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
    /** Note that the streams continue under the peer's current id, if the current connection has shown that they do. */
    confirmPeer() {
        if (this.#session && this.#partner?.channel.readyState === "open")
            this.#session.confirmedPeer = this.link.peer;
    }
    /** Close both data channels, and emit `close` if the pair is open. With `refusal`, tell the peer why. */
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
    /** End the pair for good. `isHangUp` means that the connection closes next, although the peer stays in the room. */
    dispose(error, isHangUp = false) {
        this.#isDisposed = true;
        this.end(error, isHangUp ? HANG_UP : undefined);
    }
    // ---- data channels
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
        const error = new PalaverError(`there has been no connection to the peer for ${REPLACEMENT_MS / 1000} s`, "unreachable");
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
            sender: new StreamSender(this.owner.channel.options.reliable), receiver: new StreamReceiver(this.owner.channel.options.maxMessageBytes),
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
        const error = new PalaverError("the peer has opened the channel anew", "restarted");
        // A reloaded page has got nothing of the own stream, which can therefore begin again.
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
                return this.end(new PalaverError("the peer has closed the channel", "closed"));
            // The call replaces a connection that has ended, or negotiates a data section that was lost.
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
        this.lastError = Object.assign(new PalaverError(error.message, error.reason), { peer });
        for (const waiters of [sends, flushes])
            waiters.fail(this.lastError);
        if (sender.isReliable && sender.counts.done < sender.counts.queued)
            this.owner.onLoss(this.lastError);
        const { reason, message } = error;
        this.owner.channel.emit("close", { peer, identity: this.link.identity, reason, message, unsentBytes: sender.unsentBytes });
    }
    // ---- frames
    /** Transmit what the window or the buffer has room for. Between two connections, an unreliable channel drops its messages. */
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
    /** Handle a frame that the peer has sent back on the own data channel. */
    #onReply(frame) {
        if (!this.#session)
            return;
        if (frame[0] === REFUSAL) {
            const reason = reasonOf(frame);
            this.end(reason === HANG_UP ? new PalaverError("the peer has closed its call", "closed") : new PalaverError(reason, "refused"));
        }
        else if (frame[0] === ACKNOWLEDGEMENT) {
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
            // The browser may also lack the memory for a message.
            return this.end(new PalaverError(error.message, error.reason ?? "too_large"), error.message);
        }
        if (!this.#acknowledgeTimer || receiver.isAcknowledgementUrgent)
            this.#acknowledge(receiver);
        if (data !== undefined)
            this.owner.channel.emit("message", { peer, identity: this.link.identity, data });
    }
    /** Send a due acknowledgement, and hold back the next ones for a moment. A full window never waits for the timer of a hidden tab. */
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
