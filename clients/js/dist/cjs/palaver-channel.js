"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Channel = exports.MAX_CHANNELS = void 0;
exports.checkOptions = checkOptions;
const palaver_emitter_js_1 = require("./palaver-emitter.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
exports.MAX_CHANNELS = 256;
const MAX_NAME_BYTES = 255;
const DEFAULT_MAX_MESSAGE_BYTES = 256 << 20;
function checkOptions(method, options, known) {
    const isPlain = Object.prototype.toString.call(options) === "[object Object]";
    const unknown = isPlain ? Object.keys(options).find((name) => !known.includes(name)) : undefined;
    if (isPlain && unknown === undefined)
        return;
    const cause = isPlain ? `has no option "${unknown}"` : "takes its options as an object";
    throw new palaver_errors_js_1.PalaverError(`${method} ${cause}: use { ${known.join(", ")} }`, "invalid_params");
}
class Channel extends palaver_emitter_js_1.Emitter {
    name;
    options;
    #group;
    #loaded;
    #siblings;
    constructor(name, siblings, load, options = {}) {
        super();
        this.name = name;
        if (typeof name !== "string" || !name || /\p{Surrogate}/u.test(name) || new TextEncoder().encode(name).length > MAX_NAME_BYTES)
            throw new palaver_errors_js_1.PalaverError(`the name of a channel is a text of 1 to ${MAX_NAME_BYTES} bytes`, "invalid_params");
        checkOptions("channel", options, ["reliable", "maxMessageBytes"]);
        const { reliable = true, maxMessageBytes = DEFAULT_MAX_MESSAGE_BYTES } = options;
        if (typeof reliable !== "boolean" || typeof maxMessageBytes !== "number" || !(maxMessageBytes >= 0))
            throw new palaver_errors_js_1.PalaverError("`reliable` is true or false, and `maxMessageBytes` a number of bytes", "invalid_params");
        if (siblings.has(name))
            throw new palaver_errors_js_1.PalaverError(`the call already has the channel "${name}"`, "conflict");
        if (siblings.size >= exports.MAX_CHANNELS)
            throw new palaver_errors_js_1.PalaverError(`a call can have at most ${exports.MAX_CHANNELS} channels`, "limit");
        this.options = { reliable, maxMessageBytes };
        this.#siblings = siblings.set(name, this);
        this.#loaded = load(this);
        this.#loaded.then((group) => (this.#group = group), () => { });
    }
    get peers() {
        return this.#group?.peers ?? [];
    }
    async waitForPeer() {
        return (await this.#loaded).waitForPeer();
    }
    async send(data, options) {
        return (this.#group ?? (await this.#loaded)).send(data, options);
    }
    async flush() {
        return this.#group?.flush();
    }
    close() {
        if (this.#siblings.get(this.name) === this)
            this.#siblings.delete(this.name);
        if (this.#group)
            this.#group.close();
        else
            this.#loaded.then((group) => group.close(), () => { });
    }
}
exports.Channel = Channel;
