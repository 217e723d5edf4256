"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Chat = exports.LINK = void 0;
const palaver_emitter_js_1 = require("./palaver-emitter.js");
const palaver_requests_js_1 = require("./palaver-requests.js");
const TOPIC = "chat";
const MAX_MESSAGES = 1000;
exports.LINK = /(https?:\/\/[^\s<>"]*[^\s<>".,;:!?)\]}'])/;
class Chat extends palaver_emitter_js_1.Emitter {
    messages = [];
    #client;
    constructor(client) {
        super();
        this.#client = client;
        client.on("message", ({ topic, id, from, identity, data, at, name }) => {
            if (topic === TOPIC)
                this.#add(id, from, identity, data, at, name);
        });
        client.on("messagesDeleted", ({ identity, until, id }) => {
            const isDeleted = (message) => message.identity === identity && message.at <= until && (!id || message.id === id);
            const deleted = this.messages.filter(isDeleted);
            if (deleted.length === 0)
                return;
            this.messages = this.messages.filter((message) => !isDeleted(message));
            this.emit("deleted", deleted);
        });
    }
    async say(text) {
        const id = (0, palaver_requests_js_1.newId)();
        const { at } = await this.#client.call("sendMessage", { topic: TOPIC, data: text, keep: true, id });
        const { peer = "", identity = "" } = this.#client.you ?? {};
        this.#add(id, peer, identity, text, at);
    }
    #add(id, from, identity, data, at, sender = "") {
        const { you, peers } = this.#client;
        const isYou = from === you?.peer || identity === you?.identity;
        const name = (isYou ? you?.name : peers.get(from)?.name || sender) || identity;
        const message = { id, identity, name, text: typeof data === "string" ? data : JSON.stringify(data), at, isYou };
        this.messages = [...this.messages, message].slice(-MAX_MESSAGES);
        this.emit("message", message);
    }
}
exports.Chat = Chat;
