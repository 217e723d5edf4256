/** The program's handle of a named data channel. The code that does the work loads on demand, so that a page without channels stays small. */
import { Emitter } from "./palaver-emitter.js";
import { PalaverError } from "./palaver-errors.js";
/** Maximum number of a call's channels, and of the data channels that are kept for one peer. */
export const MAX_CHANNELS = 256;
/** Maximum length of a name, in bytes of UTF-8. */
const MAX_NAME_BYTES = 255;
const DEFAULT_MAX_MESSAGE_BYTES = 256 << 20;
/** Throw `invalid_params` unless `options` is a plain object that has only the `known` names. */
export function checkOptions(method, options, known) {
    const isPlain = Object.prototype.toString.call(options) === "[object Object]";
    const unknown = isPlain ? Object.keys(options).find((name) => !known.includes(name)) : undefined;
    if (isPlain && unknown === undefined)
        return;
    const cause = isPlain ? `has no option "${unknown}"` : "takes its options as an object";
    throw new PalaverError(`${method} ${cause}: use { ${known.join(", ")} }`, "invalid_params");
}
/** Named channel to every present and later peer that asks for the same name. Created by `call.channel`. */
export class Channel extends Emitter {
    name;
    options;
    #group;
    #loaded;
    #siblings;
    /** `siblings` is the call's table of open channels, in which this one stays until `close`. Throw `invalid_params`, `conflict` or `limit`. */
    constructor(name, siblings, load, options = {}) {
        super();
        this.name = name;
        if (typeof name !== "string" || !name || /\p{Surrogate}/u.test(name) || new TextEncoder().encode(name).length > MAX_NAME_BYTES)
            throw new PalaverError(`the name of a channel is a text of 1 to ${MAX_NAME_BYTES} bytes`, "invalid_params");
        checkOptions("channel", options, ["reliable", "maxMessageBytes"]);
        const { reliable = true, maxMessageBytes = DEFAULT_MAX_MESSAGE_BYTES } = options;
        if (typeof reliable !== "boolean" || typeof maxMessageBytes !== "number" || !(maxMessageBytes >= 0))
            throw new PalaverError("`reliable` is true or false, and `maxMessageBytes` a number of bytes", "invalid_params");
        if (siblings.has(name))
            throw new PalaverError(`the call already has the channel "${name}"`, "conflict");
        if (siblings.size >= MAX_CHANNELS)
            throw new PalaverError(`a call can have at most ${MAX_CHANNELS} channels`, "limit");
        this.options = { reliable, maxMessageBytes };
        this.#siblings = siblings.set(name, this);
        this.#loaded = load(this);
        this.#loaded.then((group) => (this.#group = group), () => { }); // the call reports the failure
    }
    /** Ids of the peers to which the channel is open. */
    get peers() {
        return this.#group?.peers ?? [];
    }
    /** Resolve with the first of `peers`, as soon as there is one. Reject if the channel closes first. */
    async waitForPeer() {
        return (await this.#loaded).waitForPeer();
    }
    /**
     * Send a message, and resolve when there is room for more. Reject if a peer in `to` is not open, or closes first, and without `to` if a
     * reliable channel is open to nobody. Bytes beyond 64 KiB are not copied, and must not change until then.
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
        if (this.#siblings.get(this.name) === this)
            this.#siblings.delete(this.name);
        if (this.#group)
            this.#group.close();
        else
            this.#loaded.then((group) => group.close(), () => { });
    }
}
