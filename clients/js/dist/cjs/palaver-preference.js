"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.LayerRequester = void 0;
const SETTLE_MS = 200;
const HIDDEN_MS = 2000;
const STEP = 64;
class LayerRequester {
    client;
    id;
    sharpness;
    #requested = null;
    #isPaused = false;
    #timer;
    constructor(client, id, sharpness = 1) {
        this.client = client;
        this.id = id;
        this.sharpness = sharpness;
    }
    setSize(size) {
        clearTimeout(this.#timer);
        const settle = this.#requested && !this.#isPaused ? SETTLE_MS : 0;
        this.#timer = setTimeout(() => this.#apply(size), size ? settle : HIDDEN_MS);
    }
    repeat() {
        if (this.#requested)
            this.#prefer();
    }
    end() {
        clearTimeout(this.#timer);
    }
    #apply(size) {
        if (size) {
            const [width = 1, height = 1] = [size.width, size.height].map((side) => STEP * Math.ceil((side * this.sharpness) / STEP));
            const isNew = width !== this.#requested?.width || height !== this.#requested.height;
            this.#requested = { width, height };
            if (isNew)
                this.#prefer();
        }
        if (this.#isPaused === !size)
            return;
        this.#isPaused = !size;
        this.#call(size ? "resumeConsumer" : "pauseConsumer", {});
    }
    #prefer() {
        this.#call("preferredLayers", { ...this.#requested });
    }
    #call(method, params) {
        this.client.call(method, { id: this.id, ...params }).catch(() => { });
    }
}
exports.LayerRequester = LayerRequester;
