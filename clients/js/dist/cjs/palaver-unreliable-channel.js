"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.UnreliableChannel = void 0;
const palaver_text_js_1 = require("./palaver-text.js");
const LABEL = "lossy";
const MAX_BYTES = 16 * 1024;
const MAX_BUFFERED = 64 * 1024;
class UnreliableChannel {
    onEvent;
    #channel;
    constructor(onEvent) {
        this.onEvent = onEvent;
    }
    open(pc) {
        this.#channel = pc.createDataChannel(LABEL, { ordered: false, maxRetransmits: 0 });
        this.#channel.onmessage = ({ data }) => {
            const { method, params } = JSON.parse(data);
            this.onEvent(method, params);
        };
    }
    probe() {
        if (this.#channel?.readyState !== "open")
            return false;
        if (this.#channel.bufferedAmount <= MAX_BUFFERED)
            for (const byte of [0, 1])
                this.#channel.send(Uint8Array.of(byte));
        return true;
    }
    send(params) {
        const channel = this.#channel;
        if (channel?.readyState !== "open")
            return false;
        const text = (0, palaver_text_js_1.encodeRequest)("sendMessage", params);
        if ((0, palaver_text_js_1.byteLength)(text) > MAX_BYTES)
            return false;
        if (channel.bufferedAmount <= MAX_BUFFERED)
            channel.send(text);
        return true;
    }
}
exports.UnreliableChannel = UnreliableChannel;
