"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Viewer = void 0;
exports.watchSize = watchSize;
exports.unwatchSize = unwatchSize;
const palaver_playback_js_1 = require("./palaver-playback.js");
const sizes = new WeakMap();
const listeners = new WeakMap();
const areaOf = (size) => (size ? size.width * size.height : 0);
function notify(track) {
    const all = sizes.get(track)?.values();
    if (all)
        listeners.get(track)?.([...all].reduce((largest, size) => (areaOf(size) > areaOf(largest) ? size : largest), null));
}
function watchSize(track, listener) {
    listeners.set(track, listener);
    notify(track);
}
function unwatchSize(track) {
    listeners.delete(track);
    sizes.delete(track);
}
class Viewer {
    #video;
    #track;
    #demand;
    #isOnScreen;
    #window;
    #observers = [];
    constructor(video) {
        this.#video = video;
        this.#observe();
        for (const type of ["enterpictureinpicture", "leavepictureinpicture"])
            video.addEventListener(type, () => this.look());
    }
    put(tracks, camera) {
        if (camera?.demand !== this.#demand)
            this.#demand?.report(this, false);
        this.#demand = camera?.demand;
        const stream = (this.#video.srcObject ?? new MediaStream());
        if (tracks.some(Boolean))
            this.#video.srcObject ??= stream;
        const old = stream.getTracks();
        for (const track of old)
            if (!tracks.includes(track))
                stream.removeTrack(track);
        const added = tracks.flatMap((track) => (track && !old.includes(track) ? [track] : []));
        const addsAudio = added.some(({ kind }) => kind === "audio");
        const readded = addsAudio ? stream.getAudioTracks() : [];
        for (const track of readded)
            stream.removeTrack(track);
        for (const track of [...added, ...readded])
            stream.addTrack(track);
        if (addsAudio)
            (0, palaver_playback_js_1.restoreSpeaker)(this.#video);
        this.look();
        return added.length > 0;
    }
    look() {
        this.#observe();
        const video = this.#video;
        const track = video.srcObject instanceof MediaStream ? video.srcObject.getVideoTracks()[0] : undefined;
        if (track !== this.#track)
            this.#detach();
        this.#track = track;
        const isVisible = ((this.#isOnScreen ?? track !== undefined) && video.clientWidth > 0)
            || video.ownerDocument.pictureInPictureElement === video;
        this.#demand?.report(this, isVisible);
        if (!track)
            return;
        const density = this.#window?.devicePixelRatio ?? 1;
        if (!sizes.has(track))
            sizes.set(track, new Map());
        sizes.get(track)?.set(this, isVisible ? { width: video.clientWidth * density, height: video.clientHeight * density } : null);
        notify(track);
    }
    end() {
        for (const observer of this.#observers)
            observer.disconnect();
        this.#demand?.report(this, false);
        this.#demand = undefined;
        this.#detach();
    }
    #observe() {
        const window = this.#video.ownerDocument.defaultView ?? globalThis;
        if (window === this.#window)
            return;
        [this.#window, this.#isOnScreen] = [window, undefined];
        for (const observer of this.#observers)
            observer.disconnect();
        this.#observers = [
            new window.ResizeObserver(() => this.look()),
            new window.IntersectionObserver((entries) => {
                this.#isOnScreen = entries.at(-1)?.isIntersecting;
                this.look();
            }),
        ];
        for (const observer of this.#observers)
            observer.observe(this.#video);
    }
    #detach() {
        if (this.#track)
            (sizes.get(this.#track)?.delete(this), notify(this.#track));
        this.#track = undefined;
    }
}
exports.Viewer = Viewer;
