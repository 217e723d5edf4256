"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.StreamReceiver = exports.StreamSender = exports.payloadSize = exports.isNumbered = exports.reasonOf = exports.refusalOf = exports.REFUSAL = exports.LOSSY_TEXT = exports.LOSSY_BYTES = exports.ACKNOWLEDGEMENT = exports.LAST_TEXT = exports.LAST_BYTES = exports.MORE = exports.WINDOW_PIECES = exports.WINDOW_BYTES = exports.PIECE_BYTES = void 0;
const palaver_errors_js_1 = require("./palaver-errors.js");
exports.PIECE_BYTES = 16_384;
[exports.WINDOW_BYTES, exports.WINDOW_PIECES] = [1 << 20, 1024];
const MAX_INCOMPLETE = 16;
const MAX_REASON_BYTES = 500;
[exports.MORE, exports.LAST_BYTES, exports.LAST_TEXT, exports.ACKNOWLEDGEMENT, exports.LOSSY_BYTES, exports.LOSSY_TEXT, exports.REFUSAL] = [0, 1, 2, 3, 4, 5, 6];
const [NUMBERED_HEADER, LOSSY_HEADER] = [5, 13];
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
const malformed = (message) => new palaver_errors_js_1.PalaverError(message, "protocol_error");
const pieceCount = (size) => Math.max(1, Math.ceil(size / exports.PIECE_BYTES));
function frameOf(kind, integers, payload = new Uint8Array()) {
    const frame = new Uint8Array(1 + 4 * integers.length + payload.length);
    const view = new DataView(frame.buffer);
    frame[0] = kind;
    integers.forEach((integer, index) => view.setUint32(1 + 4 * index, integer));
    frame.set(payload, 1 + 4 * integers.length);
    return frame;
}
const integerOf = (frame, index) => new DataView(frame.buffer, frame.byteOffset).getUint32(1 + 4 * index);
const refusalOf = (reason) => frameOf(exports.REFUSAL, [], new TextEncoder().encode(reason));
exports.refusalOf = refusalOf;
const reasonOf = (refusal) => decoder.decode(refusal.subarray(1, 1 + MAX_REASON_BYTES));
exports.reasonOf = reasonOf;
const isNumbered = (frame) => [exports.MORE, exports.LAST_BYTES, exports.LAST_TEXT].includes(frame[0] ?? -1);
exports.isNumbered = isNumbered;
const payloadSize = (frame) => Math.max(0, frame.length - ((0, exports.isNumbered)(frame) ? NUMBERED_HEADER : LOSSY_HEADER));
exports.payloadSize = payloadSize;
class StreamSender {
    isReliable;
    counts = { queued: 0, taken: 0, done: 0 };
    unsentBytes = 0;
    #queue = new Map();
    #offset = 0;
    #window = [];
    #windowBytes = 0;
    #firstPiece = 0;
    #transmitted = 0;
    constructor(isReliable) {
        this.isReliable = isReliable;
    }
    put(message) {
        this.#queue.set(this.counts.queued++, message);
        this.unsentBytes += message.size;
    }
    nextFrame() {
        if (this.#transmitted < this.#window.length)
            return this.#window[this.#transmitted++];
        const [number, start] = [this.counts.taken, this.#offset];
        const message = this.#queue.get(number);
        if (!message)
            return undefined;
        const end = Math.min(start + exports.PIECE_BYTES, message.size);
        const hasRoom = this.#window.length < exports.WINDOW_PIECES && this.#windowBytes + end - start <= exports.WINDOW_BYTES;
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
            return frameOf(exports.LOSSY_BYTES + +message.isText, [number, start / exports.PIECE_BYTES, pieceCount(message.size)], piece);
        }
        const frame = frameOf(isLast ? exports.LAST_BYTES + +message.isText : exports.MORE, [this.#firstPiece + this.#window.length], piece);
        this.#transmitted = this.#window.push(frame);
        this.#windowBytes += piece.length;
        return frame;
    }
    acknowledge(acknowledgement) {
        if (acknowledgement.length < NUMBERED_HEADER)
            return;
        const count = (integerOf(acknowledgement, 0) - this.#firstPiece) >>> 0;
        if (count > this.#window.length)
            return;
        for (const frame of this.#window.splice(0, count)) {
            this.#windowBytes -= frame.length - NUMBERED_HEADER;
            this.unsentBytes -= frame.length - NUMBERED_HEADER;
            if (frame[0] !== exports.MORE)
                this.counts.done++;
        }
        this.#firstPiece = (this.#firstPiece + count) >>> 0;
        this.#transmitted = Math.max(0, this.#transmitted - count);
    }
    rewind() {
        this.#transmitted = 0;
    }
}
exports.StreamSender = StreamSender;
class Assembly {
    size = 0;
    #blocks = [];
    append(piece) {
        const used = this.size % exports.PIECE_BYTES;
        const head = piece.subarray(0, used && exports.PIECE_BYTES - used);
        const rest = piece.subarray(head.length);
        this.#blocks.at(-1)?.set(head, used);
        if (rest.length === exports.PIECE_BYTES)
            this.#blocks.push(rest);
        else if (rest.length > 0)
            this.#blocks[this.#blocks.push(new Uint8Array(exports.PIECE_BYTES)) - 1]?.set(rest);
        this.size += piece.length;
    }
    finish(last) {
        const blocks = this.#blocks.map((block, index) => block.subarray(0, this.size - index * exports.PIECE_BYTES));
        return concatenate([...blocks, last]);
    }
}
function concatenate(pieces) {
    const whole = new Uint8Array(pieces.reduce((size, piece) => size + piece.length, 0));
    pieces.reduce((offset, piece) => (whole.set(piece, offset), offset + piece.length), 0);
    return whole;
}
class StreamReceiver {
    maxMessageBytes;
    #owed = { bytes: 0, pieces: 0 };
    #nextPiece = 0;
    #partial = new Assembly();
    #incomplete = new Map();
    constructor(maxMessageBytes) {
        this.maxMessageBytes = maxMessageBytes;
    }
    get owesAcknowledgement() {
        return this.#owed.pieces > 0;
    }
    get isAcknowledgementUrgent() {
        return this.#owed.bytes >= exports.WINDOW_BYTES / 4 || this.#owed.pieces >= exports.WINDOW_PIECES / 4;
    }
    takeAcknowledgement() {
        this.#owed = { bytes: 0, pieces: 0 };
        return frameOf(exports.ACKNOWLEDGEMENT, [this.#nextPiece]);
    }
    receive(frame) {
        const isLossy = frame[0] === exports.LOSSY_BYTES || frame[0] === exports.LOSSY_TEXT;
        if (!isLossy && !(0, exports.isNumbered)(frame))
            return undefined;
        const header = isLossy ? LOSSY_HEADER : NUMBERED_HEADER;
        if (frame.length < header || frame.length > header + exports.PIECE_BYTES)
            throw malformed(`a piece needs a header and at most ${exports.PIECE_BYTES} bytes of payload`);
        const whole = isLossy ? this.#addLossy(frame, frame.subarray(header)) : this.#addReliable(frame, frame.subarray(header));
        return whole && (frame[0] === exports.LAST_TEXT || frame[0] === exports.LOSSY_TEXT) ? decoder.decode(whole) : whole;
    }
    #addReliable(frame, piece) {
        const number = integerOf(frame, 0);
        const behind = (this.#nextPiece - number) >>> 0;
        if (behind > exports.WINDOW_PIECES)
            throw malformed(`piece ${number} has arrived in place of piece ${this.#nextPiece}`);
        this.#owed.bytes += piece.length;
        this.#owed.pieces++;
        if (behind > 0)
            return undefined;
        this.#checkSize(this.#partial.size + piece.length);
        this.#nextPiece = (number + 1) >>> 0;
        if (frame[0] === exports.MORE)
            return void this.#partial.append(piece);
        const whole = this.#partial.finish(piece);
        this.#partial = new Assembly();
        return whole;
    }
    #addLossy(frame, piece) {
        const [number, index, count] = [integerOf(frame, 0), integerOf(frame, 1), integerOf(frame, 2)];
        this.#checkSize((count - 1) * exports.PIECE_BYTES + (index === count - 1 ? piece.length : 1));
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
    #dropOldest() {
        let held = [...this.#incomplete.values()].reduce((sum, { pieces }) => sum + pieces.size, 0);
        for (const [number, { pieces }] of this.#incomplete) {
            if (this.#incomplete.size <= MAX_INCOMPLETE && held <= pieceCount(Math.max(this.maxMessageBytes, exports.WINDOW_BYTES)))
                return;
            this.#incomplete.delete(number);
            held -= pieces.size;
        }
    }
    #checkSize(size) {
        if (size > this.maxMessageBytes)
            throw new palaver_errors_js_1.PalaverError(`a message exceeds the receiver's maxMessageBytes (${this.maxMessageBytes})`, "too_large");
    }
}
exports.StreamReceiver = StreamReceiver;
