/** The program's handle of a named data channel. The code that does the work loads on demand, so that a page without channels stays small. */
import type { ChannelGroup } from "./palaver-channel-hub.js";
import { Emitter } from "./palaver-emitter.js";
/** Maximum number of a call's channels, and of the data channels that are kept for one peer. */
export declare const MAX_CHANNELS = 256;
export interface ChannelOptions {
    /** Whether each message arrives, and in order. The default is true. With false, messages may be lost or overtake each other. */
    reliable?: boolean | undefined;
    /** Size of the largest message that a peer may send, in bytes. The default is 256 MiB. */
    maxMessageBytes?: number | undefined;
}
export type ChannelData = string | ArrayBufferLike | ArrayBufferView | Blob;
export interface SendOptions {
    /** Ids of the receivers, from `peers` or from `client.peers`. The default is all of `peers`. */
    to?: readonly string[] | undefined;
}
/** Peer of a channel's event. */
export interface ChannelPeer {
    /** Id that the peer had at `open`. Stays until `close`, even if the peer gets a new session, as after a restart of the node. */
    peer: string;
    identity: string;
}
export interface ChannelEvents {
    /** The peer has asked for the same name, and messages can flow both ways. */
    open: ChannelPeer;
    message: ChannelPeer & {
        data: string | Uint8Array<ArrayBuffer>;
    };
    /** `reason` is meant for programs, and `message` for people. The peer has not acknowledged `unsentBytes`, and may lack them. */
    close: ChannelPeer & {
        reason: string;
        message: string;
        unsentBytes: number;
    };
}
/** Throw `invalid_params` unless `options` is a plain object that has only the `known` names. */
export declare function checkOptions(method: string, options: unknown, known: string[]): void;
/** Named channel to every present and later peer that asks for the same name. Created by `call.channel`. */
export declare class Channel extends Emitter<ChannelEvents> {
    #private;
    readonly name: string;
    readonly options: Readonly<{
        reliable: boolean;
        maxMessageBytes: number;
    }>;
    /** `siblings` is the call's table of open channels, in which this one stays until `close`. Throw `invalid_params`, `conflict` or `limit`. */
    constructor(name: string, siblings: Map<string, Channel>, load: (channel: Channel) => Promise<ChannelGroup>, options?: ChannelOptions);
    /** Ids of the peers to which the channel is open. */
    get peers(): string[];
    /** Resolve with the first of `peers`, as soon as there is one. Reject if the channel closes first. */
    waitForPeer(): Promise<string>;
    /**
     * Send a message, and resolve when there is room for more. Reject if a peer in `to` is not open, or closes first, and without `to` if a
     * reliable channel is open to nobody. Bytes beyond 64 KiB are not copied, and must not change until then.
     */
    send(data: ChannelData, options?: SendOptions): Promise<void>;
    /** Resolve when the receivers have acknowledged everything sent so far. Reject if messages were lost, also before this call. */
    flush(): Promise<void>;
    /** Close the channel to all peers at once. Await `flush` first, or the last messages may be lost. */
    close(): void;
}
