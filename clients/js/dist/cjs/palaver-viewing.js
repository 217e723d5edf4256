"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Viewer = void 0;
exports.told = told;
exports.forget = forget;
const palaver_speaker_js_1 = require("./palaver-speaker.js");
const places = new WeakMap();
const listeners = new WeakMap();
const areaOf = (shown) => (shown ? shown.width * shown.height : 0);
function tell(track) {
    const shown = places.get(track)?.values();
    if (shown)
        listeners.get(track)?.([...shown].reduce((one, other) => (areaOf(other) > areaOf(one) ? other : one), null));
}
function told(track, listener) {
    listeners.set(track, listener);
    tell(track);
}
function forget(track) {
    listeners.delete(track);
    places.delete(track);
}
class Viewer {
    #video;
    #track;
    #isOnScreen = true;
    #size = new ResizeObserver(() => this.look());
    #place = new IntersectionObserver((entries) => {
        this.#isOnScreen = entries.at(-1)?.isIntersecting ?? true;
        this.look();
    });
    constructor(video) {
        this.#video = video;
        this.#size.observe(video);
        this.#place.observe(video);
        for (const type of ["enterpictureinpicture", "leavepictureinpicture"])
            video.addEventListener(type, () => this.look());
    }
    put(tracks) {
        const stream = (this.#video.srcObject ??= new MediaStream());
        const old = stream.getTracks();
        for (const track of old)
            if (!tracks.includes(track))
                stream.removeTrack(track);
        const fresh = tracks.flatMap((track) => (track && !old.includes(track) ? [track] : []));
        const addsAudio = fresh.some(({ kind }) => kind === "audio");
        const later = addsAudio ? stream.getAudioTracks() : [];
        for (const track of later)
            stream.removeTrack(track);
        for (const track of [...fresh, ...later])
            stream.addTrack(track);
        if (addsAudio)
            (0, palaver_speaker_js_1.restoreSpeaker)(this.#video);
        this.look();
        return fresh.length > 0;
    }
    look() {
        const { srcObject, clientWidth, clientHeight, ownerDocument } = this.#video;
        const track = srcObject instanceof MediaStream ? srcObject.getVideoTracks()[0] : undefined;
        if (track !== this.#track)
            this.#leave();
        this.#track = track;
        if (!track)
            return;
        const density = ownerDocument.defaultView?.devicePixelRatio ?? 1;
        const isApart = ownerDocument !== document;
        const isSeen = (clientWidth > 0 && (this.#isOnScreen || isApart)) || ownerDocument.pictureInPictureElement === this.#video;
        if (!places.has(track))
            places.set(track, new Map());
        places.get(track)?.set(this, isSeen ? { width: clientWidth * density, height: clientHeight * density } : null);
        tell(track);
    }
    end() {
        this.#size.disconnect();
        this.#place.disconnect();
        this.#leave();
    }
    #leave() {
        if (this.#track)
            (places.get(this.#track)?.delete(this), tell(this.#track));
        this.#track = undefined;
    }
}
exports.Viewer = Viewer;
