/**
 * One direction of a channel between two peers: its frames, windows and reassembly, as docs/writing-a-client.md defines them. Does no I/O.
 *
 * A reliable stream outlasts its data channel: the sender keeps each piece until it is acknowledged and repeats it on the next data
 * channel, and the receiver drops the pieces that it already has.
 */
export type Bytes = Uint8Array<ArrayBuffer>;
/** Maximum payload of one frame, in bytes. Every WebRTC implementation accepts messages of this size. */
export declare const PIECE_BYTES = 16384;
/** Maximum payload, in bytes, and maximum number of the unacknowledged pieces of a reliable stream. */
export declare const [WINDOW_BYTES, WINDOW_PIECES]: [number, number];
/** Kinds of frames, which are their first byte. */
export declare const [MORE, LAST_BYTES, LAST_TEXT, ACKNOWLEDGEMENT, LOSSY_BYTES, LOSSY_TEXT, REFUSAL]: [number, number, number, number, number, number, number];
export declare const refusalOf: (reason: string) => Bytes;
export declare const reasonOf: (refusal: Bytes) => string;
/** Return whether a frame is a piece of a reliable message. */
export declare const isNumbered: (frame: Bytes) => boolean;
export declare const payloadSize: (frame: Bytes) => number;
/** Message on its way into a stream. */
export interface Outgoing {
    readonly size: number;
    readonly isText: boolean;
    /** Return the bytes from `start` to `end`, or undefined while they are being read. */
    read(start: number, end: number): Uint8Array | undefined;
}
/** Queue of whole messages, which leave as frames while the window has room. Messages are numbered from 0. */
export declare class StreamSender {
    #private;
    readonly isReliable: boolean;
    /** Number of messages that were queued, that have left the queue, and that are acknowledged or need no acknowledgement. */
    readonly counts: {
        queued: number;
        taken: number;
        done: number;
    };
    /** Payload that is queued or unacknowledged, in bytes. */
    unsentBytes: number;
    constructor(isReliable: boolean);
    put(message: Outgoing): void;
    /** Return the next frame to transmit, or undefined if there is none or the window is full. */
    nextFrame(): Bytes | undefined;
    /** Apply an acknowledgement. Ignore a malformed or outdated one, and one for pieces that never left. */
    acknowledge(acknowledgement: Bytes): void;
    /** Repeat the unacknowledged pieces, for a new data channel. */
    rewind(): void;
}
/** Assembler of a peer's messages. */
export declare class StreamReceiver {
    #private;
    private readonly maxMessageBytes;
    constructor(maxMessageBytes: number);
    get owesAcknowledgement(): boolean;
    get isAcknowledgementUrgent(): boolean;
    /** Return the frame that acknowledges all pieces so far, which opens the peer's window. */
    takeAcknowledgement(): Bytes;
    /** Return the message that a frame completes, if any. Ignore unknown kinds of frames. Throw `protocol_error` or `too_large`. */
    receive(frame: Bytes): string | Bytes | undefined;
}
