/** The data channels of a peer-to-peer call: one pair for each name and peer, as far as the grants allow. Loaded by the first `channel`. */
import type { Call } from "./palaver-call.js";
import { ChannelPair, Incoming, type PairLink, type PairOwner } from "./palaver-channel-pair.js";
import { type Channel, type ChannelData, type SendOptions } from "./palaver-channel.js";
import { PalaverError } from "./palaver-errors.js";
import type { RemotePeer } from "./palaver-remote-peer.js";
/** Everything that the channels have with one peer. */
declare class Link implements PairLink {
    #private;
    private readonly call;
    readonly remote: RemotePeer;
    pc: RTCPeerConnection | undefined;
    readonly incoming: Map<string, Incoming>;
    readonly pairs: Map<ChannelGroup, ChannelPair>;
    /** Reason for which the grants forbid channels with this peer. */
    obstacle: PalaverError | undefined;
    /** Whether there is a new reason to offer a data section, even if the peer or the node has rejected the previous one. */
    mayOfferAgain: boolean;
    constructor(call: Call, remote: RemotePeer);
    get peer(): string;
    get identity(): string;
    close(channel: RTCDataChannel): void;
    isClosing(label: string): boolean;
    retire(label: string, protocol: string): void;
    /** Follow the grants and the peer's connection. Return whether an obstacle has ended. */
    update(): boolean;
}
/** The pairs of one channel, which do the work of its methods. */
export declare class ChannelGroup implements PairOwner {
    #private;
    private readonly hub;
    readonly channel: Channel;
    constructor(hub: ChannelHub, channel: Channel);
    get peers(): string[];
    waitForPeer(): Promise<string>;
    /** Queue a message for all its receivers, or for none. Resolve when each of them has taken it, or reject then if one in `to` has closed. */
    send(data: ChannelData, options?: SendOptions): Promise<void>;
    onLoss(error: PalaverError): void;
    flush(): Promise<void>;
    close(): void;
}
/** All channels of a call. The call must report each change of a peer with `update`, and its end with `remove`. */
export declare class ChannelHub {
    #private;
    readonly call: Call;
    private readonly remotes;
    readonly groups: Map<string, ChannelGroup>;
    readonly links: Map<RemotePeer, Link>;
    /** `remotes` is the call's live table of peers. */
    constructor(call: Call, remotes: ReadonlyMap<string, RemotePeer>);
    /** Open a channel to all peers. */
    add(channel: Channel): ChannelGroup;
    /** Return whether there are channels that the grants allow with a peer. */
    isWanted(remote: RemotePeer): boolean;
    /** Create the data channels on a peer's connection. Return whether the connection lacks their section, which needs an offer. */
    addSection(remote: RemotePeer): boolean;
    update(remote: RemotePeer): Link;
    /** End the pairs with a peer who is gone. `reason` is that of `peerLeft`. */
    remove(remote: RemotePeer, reason?: string): void;
    close(): void;
}
export {};
