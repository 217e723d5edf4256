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
    #isOnScreen = true;
    #resizeObserver = new ResizeObserver(() => this.look());
    #intersectionObserver = new IntersectionObserver((entries) => {
        this.#isOnScreen = entries.at(-1)?.isIntersecting ?? true;
        this.look();
    });
    constructor(video) {
        this.#video = video;
        this.#resizeObserver.observe(video);
        this.#intersectionObserver.observe(video);
        for (const type of ["enterpictureinpicture", "leavepictureinpicture"])
            video.addEventListener(type, () => this.look());
    }
    put(tracks) {
        const stream = (this.#video.srcObject ??= new MediaStream());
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
        const { srcObject, clientWidth, clientHeight, ownerDocument } = this.#video;
        const track = srcObject instanceof MediaStream ? srcObject.getVideoTracks()[0] : undefined;
        if (track !== this.#track)
            this.#detach();
        this.#track = track;
        if (!track)
            return;
        const density = ownerDocument.defaultView?.devicePixelRatio ?? 1;
        const isInOtherWindow = ownerDocument !== document;
        const isVisible = (clientWidth > 0 && (this.#isOnScreen || isInOtherWindow)) || ownerDocument.pictureInPictureElement === this.#video;
        if (!sizes.has(track))
            sizes.set(track, new Map());
        sizes.get(track)?.set(this, isVisible ? { width: clientWidth * density, height: clientHeight * density } : null);
        notify(track);
    }
    end() {
        this.#resizeObserver.disconnect();
        this.#intersectionObserver.disconnect();
        this.#detach();
    }
    #detach() {
        if (this.#track)
            (sizes.get(this.#track)?.delete(this), notify(this.#track));
        this.#track = undefined;
    }
}
exports.Viewer = Viewer;
