"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Channel = void 0;
const palaver_emitter_js_1 = require("./palaver-emitter.js");
class Channel extends palaver_emitter_js_1.Emitter {
    name;
    #group;
    #loaded;
    constructor(name, load) {
        super();
        this.name = name;
        this.#loaded = load(this);
        this.#loaded.then((group) => (this.#group = group), () => { });
    }
    get peers() {
        return this.#group?.peers ?? [];
    }
    async send(data, options) {
        return (this.#group ?? (await this.#loaded)).send(data, options);
    }
    async flush() {
        return this.#group?.flush();
    }
    close() {
        if (this.#group)
            this.#group.close();
        else
            this.#loaded.then((group) => group.close(), () => { });
    }
}
exports.Channel = Channel;
