/** The program's handle of a named data channel. The code that does the work loads on demand, so that a page without channels stays small. */
import { Emitter } from "./palaver-emitter.js";
/** Named channel to every present and later peer that asks for the same name. Created by `call.channel`. */
export class Channel extends Emitter {
    name;
    #group;
    #loaded;
    constructor(name, load) {
        super();
        this.name = name;
        this.#loaded = load(this);
        this.#loaded.then((group) => (this.#group = group), () => { }); // the call reports the failure
    }
    /** Ids of the peers to which the channel is open. */
    get peers() {
        return this.#group?.peers ?? [];
    }
    /**
     * Send a message, and resolve when there is room for more. Reject if a peer in `to` is not open, or closes first. Bytes beyond 64 KiB are not
     * copied, and must not change until then.
     */
    async send(data, options) {
        return (this.#group ?? (await this.#loaded)).send(data, options);
    }
    /** Resolve when the receivers have acknowledged everything sent so far. Reject if messages were lost, also before this call. */
    async flush() {
        return this.#group?.flush();
    }
    /** Close the channel to all peers at once. Await `flush` first, or the last messages may be lost. */
    close() {
        if (this.#group)
            this.#group.close();
        else
            this.#loaded.then((group) => group.close(), () => { });
    }
}
