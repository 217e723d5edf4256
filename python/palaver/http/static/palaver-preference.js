/** Adaptive subscription of one video: requests the simulcast layer that fits the displayed size, and pauses an invisible video. */
/** Debounce time for a changed display size, in ms. Resizing a window causes many changes. */
const SETTLE_MS = 200;
/** Time that a video stays active after it became invisible, in ms. A user who scrolls away often scrolls back. */
const HIDDEN_MS = 2000;
/** Multiple to which the video width and height requested from the SFU are rounded up, in pixels, so that small resizes send no request. */
const STEP = 64;
export class LayerRequester {
    client;
    id;
    sharpness;
    #requested = null;
    #isPaused = false;
    #timer;
    /** `id` names a video consumer that is not paused. `sharpness` is the number of video pixels to request per displayed pixel. */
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
    /** Send the last requested size again. Needed after the publisher's layers have changed, because another layer may fit now. */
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
        this.client.call(method, { id: this.id, ...params }).catch(() => { }); // the consumer was closed, or the whole call restarts
    }
}
