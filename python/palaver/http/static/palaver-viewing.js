/**
 * Displayed size of remote videos, so that the media node sends no more pixels than are visible. A `Viewer` measures the element that plays
 * a track, and `told` reports the size to the call.
 */
import { restoreSpeaker } from "./palaver-speaker.js";
/** Viewers of each track, with the size in which each one shows it. */
const places = new WeakMap();
const listeners = new WeakMap();
const areaOf = (shown) => (shown ? shown.width * shown.height : 0);
/** Report the largest size of a track. Tracks without any `Viewer` are not reported, because their size is unknown. */
function tell(track) {
    const shown = places.get(track)?.values();
    if (shown)
        listeners.get(track)?.([...shown].reduce((one, other) => (areaOf(other) > areaOf(one) ? other : one), null));
}
/** Call `listener` with the displayed size of a track, at once if it is known, and after each change. A track has one listener, the latest. */
export function told(track, listener) {
    listeners.set(track, listener);
    tell(track);
}
/** Forget an ended track. The browser may reuse its object for the video of another participant. */
export function forget(track) {
    listeners.delete(track);
    places.delete(track);
}
/** Measures the displayed size of a video element. Call `put` or `look` when it plays another track, and `end` when the element is removed. */
export class Viewer {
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
    /** Make the element play exactly these tracks. Return whether one of them is new. */
    put(tracks) {
        const stream = (this.#video.srcObject ??= new MediaStream());
        const old = stream.getTracks();
        for (const track of old)
            if (!tracks.includes(track))
                stream.removeTrack(track);
        const fresh = tracks.flatMap((track) => (track && !old.includes(track) ? [track] : []));
        const addsAudio = fresh.some(({ kind }) => kind === "audio");
        // Chromium plays an audio track that is added beside another one only if the new one comes first.
        const later = addsAudio ? stream.getAudioTracks() : [];
        for (const track of later)
            stream.removeTrack(track);
        for (const track of [...fresh, ...later])
            stream.addTrack(track);
        if (addsAudio)
            restoreSpeaker(this.#video);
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
        const isApart = ownerDocument !== document; // a picture-in-picture window, which the observer does not cover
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
