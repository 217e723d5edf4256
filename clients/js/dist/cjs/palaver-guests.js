"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.WaitingGuests = void 0;
const palaver_emitter_js_1 = require("./palaver-emitter.js");
const EXPIRY_MS = 15_000;
class WaitingGuests extends palaver_emitter_js_1.Emitter {
    list = [];
    #client;
    #timers = new Map();
    #dismissed = new Set();
    constructor(client) {
        super();
        this.#client = client;
        client.on("peerKnocking", ({ identity, name }) => this.#onKnock({ identity, name: name || identity }));
        client.on("peerJoined", ({ identity }) => this.#remove(identity));
        client.on("state", ({ state }) => state === "closed" && this.#clear());
    }
    async admit(identity) {
        await this.#client.call("admit", { identity });
        this.#remove(identity);
    }
    dismiss(identity) {
        this.#dismissed.add(identity);
        this.#remove(identity);
    }
    recall() {
        this.#dismissed.clear();
    }
    #onKnock(guest) {
        const { identity } = guest;
        if (this.#dismissed.has(identity))
            return;
        const isNew = !this.#timers.has(identity);
        clearTimeout(this.#timers.get(identity));
        this.#timers.set(identity, setTimeout(() => this.#remove(identity), EXPIRY_MS));
        if (!isNew)
            return;
        this.#setList([...this.list, guest]);
        this.emit("knock", guest);
    }
    #remove(identity) {
        clearTimeout(this.#timers.get(identity));
        if (this.#timers.delete(identity))
            this.#setList(this.list.filter((guest) => guest.identity !== identity));
    }
    #clear() {
        for (const timer of this.#timers.values())
            clearTimeout(timer);
        this.#timers.clear();
        this.#setList([]);
    }
    #setList(list) {
        this.list = list;
        this.emit("change", list);
    }
}
exports.WaitingGuests = WaitingGuests;
