/** The tracks that a page receives from one peer. With no SFU in between, the receiver enforces mutes. */
import type { Call } from "./palaver-call.js";
import { type PeerAddress, type PeerConnection } from "./palaver-peer-connection.js";
type Received = PeerConnection["receivedTracks"][number];
/** Emitter of the events `track` and `trackEnded` for one peer, across all connections to that peer. */
export declare class PeerTracks {
    #private;
    private readonly call;
    private readonly address;
    constructor(call: Call, address: PeerAddress);
    /** Mute and unmute the tracks that the peer's connection has now, and emit the changes. */
    update(received: Received[]): void;
}
export {};
