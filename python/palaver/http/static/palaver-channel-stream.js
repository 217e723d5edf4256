/**
 * One direction of a channel between two peers: its frames, windows and reassembly, as docs/writing-a-client.md defines them. Does no I/O.
 *
 * A reliable stream outlasts its data channel: the sender keeps each piece until it is acknowledged and repeats it on the next data
 * channel, and the receiver drops the pieces that it already has.
 */
import { PalaverError } from "./palaver-errors.js";
/** Maximum payload of one frame, in bytes. Every WebRTC implementation accepts messages of this size. */
export const PIECE_BYTES = 16_384;
/** Maximum payload, in bytes, and maximum number of the unacknowledged pieces of a reliable stream. */
export const [WINDOW_BYTES, WINDOW_PIECES] = [1 << 20, 1024];
/** Maximum number of unreliable messages whose pieces are kept until the others arrive. */
const MAX_INCOMPLETE = 16;
/** Maximum length of the reason in a refusal that reaches the program, in bytes. */
const MAX_REASON_BYTES = 500;
/** Kinds of frames, which are their first byte. */
export const [MORE, LAST_BYTES, LAST_TEXT, ACKNOWLEDGEMENT, LOSSY_BYTES, LOSSY_TEXT, REFUSAL] = [0, 1, 2, 3, 4, 5, 6];
/** Size of the header of a reliable and of an unreliable piece, in bytes. */
const [NUMBERED_HEADER, LOSSY_HEADER] = [5, 13];
const decoder = new TextDecoder("utf-8", { ignoreBOM: true }); // a leading U+FEFF is part of the message
const malformed = (message) => new PalaverError(message, "protocol_error");
const pieceCount = (size) => Math.max(1, Math.ceil(size / PIECE_BYTES));
function frameOf(kind, integers, payload = new Uint8Array()) {
    const frame = new Uint8Array(1 + 4 * integers.length + payload.length);
    const view = new DataView(frame.buffer);
    frame[0] = kind;
    integers.forEach((integer, index) => view.setUint32(1 + 4 * index, integer));
    frame.set(payload, 1 + 4 * integers.length);
    return frame;
}
const integerOf = (frame, index) => new DataView(frame.buffer, frame.byteOffset).getUint32(1 + 4 * index);
export const refusalOf = (reason) => frameOf(REFUSAL, [], new TextEncoder().encode(reason));
export const reasonOf = (refusal) => decoder.decode(refusal.subarray(1, 1 + MAX_REASON_BYTES));
/** Return whether a frame is a piece of a reliable message. */
export const isNumbered = (frame) => [MORE, LAST_BYTES, LAST_TEXT].includes(frame[0] ?? -1);
export const payloadSize = (frame) => Math.max(0, frame.length - (isNumbered(frame) ? NUMBERED_HEADER : LOSSY_HEADER));
/** Queue of whole messages, which leave as frames while the window has room. Messages are numbered from 0. */
export class StreamSender {
    isReliable;
    /** Number of messages that were queued, that have left the queue, and that are acknowledged or need no acknowledgement. */
    counts = { queued: 0, taken: 0, done: 0 };
    /** Payload that is queued or unacknowledged, in bytes. */
    unsentBytes = 0;
    /** Queued messages, by number. */
    #queue = new Map();
    /** Number of bytes of the first queued message that have left. */
    #offset = 0;
    /** Unacknowledged frames. */
    #window = [];
    #windowBytes = 0;
    /** Number of the first unacknowledged piece. */
    #firstPiece = 0;
    /** Number of frames of the window that the current data channel has got. */
    #transmitted = 0;
    constructor(isReliable) {
        this.isReliable = isReliable;
    }
    put(message) {
        this.#queue.set(this.counts.queued++, message);
        this.unsentBytes += message.size;
    }
    /** Return the next frame to transmit, or undefined if there is none or the window is full. */
    nextFrame() {
        if (this.#transmitted < this.#window.length)
            return this.#window[this.#transmitted++];
        const [number, start] = [this.counts.taken, this.#offset];
        const message = this.#queue.get(number);
        if (!message)
            return undefined;
        const end = Math.min(start + PIECE_BYTES, message.size);
        const hasRoom = this.#window.length < WINDOW_PIECES && this.#windowBytes + end - start <= WINDOW_BYTES;
        const piece = hasRoom && message.read(start, end);
        if (!piece)
            return undefined;
        const isLast = end === message.size;
        this.#offset = isLast ? 0 : end;
        if (isLast)
            this.#queue.delete(this.counts.taken++);
        if (!this.isReliable) {
            this.unsentBytes -= piece.length;
            this.counts.done = this.counts.taken;
            return frameOf(LOSSY_BYTES + +message.isText, [number, start / PIECE_BYTES, pieceCount(message.size)], piece);
        }
        const frame = frameOf(isLast ? LAST_BYTES + +message.isText : MORE, [this.#firstPiece + this.#window.length], piece);
        this.#transmitted = this.#window.push(frame);
        this.#windowBytes += piece.length;
        return frame;
    }
    /** Apply an acknowledgement. Ignore a malformed or outdated one, and one for pieces that never left. */
    acknowledge(acknowledgement) {
        if (acknowledgement.length < NUMBERED_HEADER)
            return;
        const count = (integerOf(acknowledgement, 0) - this.#firstPiece) >>> 0;
        if (count > this.#window.length)
            return;
        for (const frame of this.#window.splice(0, count)) {
            this.#windowBytes -= frame.length - NUMBERED_HEADER;
            this.unsentBytes -= frame.length - NUMBERED_HEADER;
            if (frame[0] !== MORE)
                this.counts.done++;
        }
        this.#firstPiece = (this.#firstPiece + count) >>> 0;
        this.#transmitted = Math.max(0, this.#transmitted - count);
    }
    /** Repeat the unacknowledged pieces, for a new data channel. */
    rewind() {
        this.#transmitted = 0;
    }
}
/** Bytes that arrive in pieces. Pieces are copied into blocks, so that tiny ones take no more memory than their payload. */
class Assembly {
    size = 0;
    #blocks = [];
    append(piece) {
        const used = this.size % PIECE_BYTES;
        const head = piece.subarray(0, used && PIECE_BYTES - used);
        const rest = piece.subarray(head.length);
        this.#blocks.at(-1)?.set(head, used);
        if (rest.length === PIECE_BYTES)
            this.#blocks.push(rest);
        else if (rest.length > 0)
            this.#blocks[this.#blocks.push(new Uint8Array(PIECE_BYTES)) - 1]?.set(rest);
        this.size += piece.length;
    }
    /** Return all bytes, followed by `last`. */
    finish(last) {
        const blocks = this.#blocks.map((block, index) => block.subarray(0, this.size - index * PIECE_BYTES));
        return concatenate([...blocks, last]);
    }
}
/** Return the pieces as one array that fills its buffer, so that a program may use `data.buffer`. */
function concatenate(pieces) {
    const whole = new Uint8Array(pieces.reduce((size, piece) => size + piece.length, 0));
    pieces.reduce((offset, piece) => (whole.set(piece, offset), offset + piece.length), 0);
    return whole;
}
/** Assembler of a peer's messages. */
export class StreamReceiver {
    maxMessageBytes;
    /** Payload, in bytes, and number of the reliable pieces since the last acknowledgement, including repeated ones. */
    #owed = { bytes: 0, pieces: 0 };
    #nextPiece = 0;
    /** Beginning of the current reliable message. */
    #partial = new Assembly();
    /** Unreliable messages that lack pieces, by number, the oldest first. */
    #incomplete = new Map();
    constructor(maxMessageBytes) {
        this.maxMessageBytes = maxMessageBytes;
    }
    get owesAcknowledgement() {
        return this.#owed.pieces > 0;
    }
    get isAcknowledgementUrgent() {
        return this.#owed.bytes >= WINDOW_BYTES / 4 || this.#owed.pieces >= WINDOW_PIECES / 4;
    }
    /** Return the frame that acknowledges all pieces so far, which opens the peer's window. */
    takeAcknowledgement() {
        this.#owed = { bytes: 0, pieces: 0 };
        return frameOf(ACKNOWLEDGEMENT, [this.#nextPiece]);
    }
    /** Return the message that a frame completes, if any. Ignore unknown kinds of frames. Throw `protocol_error` or `too_large`. */
    receive(frame) {
        const isLossy = frame[0] === LOSSY_BYTES || frame[0] === LOSSY_TEXT;
        if (!isLossy && !isNumbered(frame))
            return undefined;
        const header = isLossy ? LOSSY_HEADER : NUMBERED_HEADER;
        if (frame.length < header || frame.length > header + PIECE_BYTES)
            throw malformed(`a piece needs a header and at most ${PIECE_BYTES} bytes of payload`);
        const whole = isLossy ? this.#addLossy(frame, frame.subarray(header)) : this.#addReliable(frame, frame.subarray(header));
        return whole && (frame[0] === LAST_TEXT || frame[0] === LOSSY_TEXT) ? decoder.decode(whole) : whole;
    }
    #addReliable(frame, piece) {
        const number = integerOf(frame, 0);
        const behind = (this.#nextPiece - number) >>> 0;
        if (behind > WINDOW_PIECES)
            throw malformed(`piece ${number} has arrived in place of piece ${this.#nextPiece}`);
        this.#owed.bytes += piece.length;
        this.#owed.pieces++;
        if (behind > 0)
            return undefined;
        this.#checkSize(this.#partial.size + piece.length);
        this.#nextPiece = (number + 1) >>> 0;
        if (frame[0] === MORE)
            return void this.#partial.append(piece);
        const whole = this.#partial.finish(piece);
        this.#partial = new Assembly();
        return whole;
    }
    #addLossy(frame, piece) {
        const [number, index, count] = [integerOf(frame, 0), integerOf(frame, 1), integerOf(frame, 2)];
        this.#checkSize((count - 1) * PIECE_BYTES + (index === count - 1 ? piece.length : 1));
        const message = this.#incomplete.get(number) ?? { count, pieces: new Map() };
        if (index >= count || count !== message.count)
            throw malformed(`an unreliable message of ${message.count} pieces has no piece ${index} of ${count}`);
        if (message.pieces.set(index, piece).size === count) {
            this.#incomplete.delete(number);
            return concatenate([...message.pieces].sort(([one], [other]) => one - other).map(([, bytes]) => bytes));
        }
        this.#incomplete.set(number, message);
        this.#dropOldest();
        return undefined;
    }
    /** Drop incomplete messages until they are few, and together take no more memory than the largest message. */
    #dropOldest() {
        let held = [...this.#incomplete.values()].reduce((sum, { pieces }) => sum + pieces.size, 0);
        for (const [number, { pieces }] of this.#incomplete) {
            if (this.#incomplete.size <= MAX_INCOMPLETE && held <= pieceCount(Math.max(this.maxMessageBytes, WINDOW_BYTES)))
                return;
            this.#incomplete.delete(number);
            held -= pieces.size;
        }
    }
    #checkSize(size) {
        if (size > this.maxMessageBytes)
            throw new PalaverError(`a message exceeds the receiver's maxMessageBytes (${this.maxMessageBytes})`, "too_large");
    }
}
