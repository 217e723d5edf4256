/** A named channel to one peer: the own data channel and the peer's, on whichever connection the call has to that peer. */
import { type Bytes, type Outgoing } from "./palaver-channel-stream.js";
import type { Channel } from "./palaver-channel.js";
import { PalaverError } from "./palaver-errors.js";
/** Subprotocol of a channel's data channels, with the id of the stream. */
export declare const PROTOCOL: RegExp;
/** Data channel of a peer. Keeps at most one window of frames until a pair reads them. */
export declare class Incoming {
    #private;
    readonly channel: RTCDataChannel;
    /** `obstacle` returns why the peer may not send now, if there is a reason. */
    constructor(channel: RTCDataChannel, obstacle: () => PalaverError | undefined);
    /** Pass the kept frames and all later ones to `listener`. */
    listen(listener: (frame: Bytes) => void): void;
    /** Close the data channel, after telling the peer of a `refusal`. */
    close(refusal?: string): void;
}
/** Side of a link that a pair needs. */
export interface PairLink {
    /** Current id of the peer. */
    readonly peer: string;
    readonly identity: string;
    /** Current connection, or undefined if there is none or the grants forbid channels. */
    readonly pc: RTCPeerConnection | undefined;
    /** The peer's data channels on that connection, by label. */
    readonly incoming: Map<string, Incoming>;
    /** Close a data channel, and update the pairs when the peer has seen that. */
    close(channel: RTCDataChannel): void;
    /** Return whether a data channel with this label is still closing, also one of an earlier pair. */
    isClosing(label: string): boolean;
    /** Accept no further data channel of this stream, on which the peer would repeat pieces for a receiver that is gone. */
    retire(label: string, protocol: string): void;
}
/** Side of a channel that its pairs need. */
export interface PairOwner {
    readonly channel: Channel;
    /** Note that a pair has closed with unacknowledged messages. */
    onLoss(error: PalaverError): void;
}
/**
 * Channel to one peer, which opens whenever both data channels are there, and again after each `close` event until `dispose`. The link
 * must call `update` after each change of the link.
 *
 * Two rules keep the sides from closing each other's streams for ever. A side opens its next data channel only when both previous ones
 * have closed. A new data channel of the peer that may have met the previous own one is closed, too.
 */
export declare class ChannelPair {
    #private;
    private readonly owner;
    readonly link: PairLink;
    /** Cause of the last `close` event. */
    lastError: PalaverError | undefined;
    constructor(owner: PairOwner, link: PairLink);
    /** Id under which the program knows the peer; undefined unless the pair is open. */
    get peer(): string | undefined;
    /** Queue a message, and resolve when the window has taken all of it. The pair must be open. */
    send(message: Outgoing | Blob): Promise<void>;
    /** Resolve when the peer has acknowledged all messages so far. */
    flush(): Promise<void>;
    /** Follow the link's connection, open the own data channel, and let it meet the peer's. */
    update(): void;
    /** Note that the streams continue under the peer's current id, if the current connection has shown that they do. */
    confirmPeer(): void;
    /** Close both data channels, and emit `close` if the pair is open. With `refusal`, tell the peer why. */
    end(error: PalaverError, refusal?: string): void;
    /** End the pair for good. `isHangUp` means that the connection closes next, although the peer stays in the room. */
    dispose(error: PalaverError, isHangUp?: boolean): void;
}
