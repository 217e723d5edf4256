/** Waiting room: the guests who ask to join a locked room, until a moderator admits them. */
import { Emitter } from "./palaver-emitter.js";
/** Time without a `peerKnocking` event after which a guest is removed from the list, in ms. The node repeats the event every 10 s. */
const EXPIRY_MS = 15_000;
/** List of the guests who wait for admission, empty unless you moderate. Emits `change` for each change, and `knock` for a new guest. */
export class WaitingGuests extends Emitter {
    /** Waiting guests in the order of arrival. Each change replaces the array. */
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
    /** Let a guest into the room. Rejects if the node refuses. */
    async admit(identity) {
        await this.#client.call("admit", { identity });
        this.#remove(identity);
    }
    /** Hide a guest from the list without admitting or refusing the guest, who continues to wait. */
    dismiss(identity) {
        this.#dismissed.add(identity);
        this.#remove(identity);
    }
    /** Undo all `dismiss` calls. Hidden guests who still wait for admission reappear with the next `peerKnocking` event. */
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
