/** A full-mesh call with one RTCPeerConnection per participant. */
import { Call, type Tracks, type ReceiveOptions } from "./palaver-call.js";
import { Channel, type ChannelOptions } from "./palaver-channel.js";
/** A call without a media node. Uploads each local track once per participant, and so suits small rooms. */
export declare class PeerToPeerCall extends Call {
    #private;
    readonly kind = "p2p";
    get connections(): RTCPeerConnection[];
    /** A peer that never answers, such as a chat bot, or that has lost its own socket says nothing about this side's network. */
    protected get isCutOff(): boolean;
    /** Connect to all other participants, current and future. Further calls have no effect. */
    start(_options?: ReceiveOptions): void;
    channel(name: string, options?: ChannelOptions): Channel;
    /** Send tracks in addition to those already published. Never rejects: failures are emitted as `problem`. */
    publish(tracks: Tracks): Promise<void>;
    mutedChanged(): void;
    restoreMedia(): Promise<void>;
    close(): void;
}
