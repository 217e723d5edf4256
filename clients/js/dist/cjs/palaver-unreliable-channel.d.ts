/** Data channel to the media node for unreliable, unordered messages. */
import type { SendMessage } from "./protocol.js";
export declare class UnreliableChannel {
    #private;
    private readonly onEvent;
    /** `onEvent` receives the name and params of each event that arrives on the channel. */
    constructor(onEvent: (type: string, params: any) => void);
    /** Create the data channel on a connection to the SFU, before its next offer. The new channel replaces the previous one. */
    open(pc: RTCPeerConnection): void;
    /** Send two binary messages, which the node ignores, but SCTP acknowledges at once (RFC 9260 § 6.2). Return whether the channel is open. */
    probe(): boolean;
    /** Send a message, or drop it if the buffer is full. Return false if the message must take the WebSocket instead. */
    send(params: SendMessage): boolean;
}
