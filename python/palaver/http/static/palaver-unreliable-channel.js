/** Data channel to the media node for unreliable, unordered messages. */
import { byteLength, encodeRequest } from "./palaver-text.js";
const LABEL = "lossy";
/** Maximum size of a message on the data channel, in bytes. Longer messages use the WebSocket, where the node can refuse them. */
const MAX_BYTES = 16 * 1024;
/** Maximum number of bytes in the send buffer. Further messages are dropped. */
const MAX_BUFFERED = 64 * 1024;
export class UnreliableChannel {
    onEvent;
    #channel;
    /** `onEvent` receives the name and params of each event that arrives on the channel. */
    constructor(onEvent) {
        this.onEvent = onEvent;
    }
    /** Create the data channel on a connection to the SFU, before its next offer. The new channel replaces the previous one. */
    open(pc) {
        this.#channel = pc.createDataChannel(LABEL, { ordered: false, maxRetransmits: 0 });
        this.#channel.onmessage = ({ data }) => {
            const { method, params } = JSON.parse(data);
            this.onEvent(method, params);
        };
    }
    /** Send two binary messages, which the node ignores, but SCTP acknowledges at once (RFC 9260 § 6.2). Return whether the channel is open. */
    probe() {
        if (this.#channel?.readyState !== "open")
            return false;
        if (this.#channel.bufferedAmount <= MAX_BUFFERED)
            for (const byte of [0, 1])
                this.#channel.send(Uint8Array.of(byte));
        return true;
    }
    /** Send a message, or drop it if the buffer is full. Return false if the message must take the WebSocket instead. */
    send(params) {
        const channel = this.#channel;
        if (channel?.readyState !== "open")
            return false;
        const text = encodeRequest("sendMessage", params);
        if (byteLength(text) > MAX_BYTES)
            return false;
        if (channel.bufferedAmount <= MAX_BUFFERED)
            channel.send(text);
        return true;
    }
}
