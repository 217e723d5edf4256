/**
 * Displayed size of remote videos, so that the SFU sends no more pixels than are visible. A `Viewer` measures a video element, and the call
 * subscribes to the sizes of a track with `watchSize`.
 */

import { restoreSpeaker } from "./palaver-playback.js";

/** Displayed size of a video in device pixels, or null while the video is not visible. */
export type DisplaySize = { width: number; height: number } | null;

/** Displayed size of each track in each of its viewers. */
const sizes = new WeakMap<MediaStreamTrack, Map<Viewer, DisplaySize>>();
const listeners = new WeakMap<MediaStreamTrack, (size: DisplaySize) => void>();

const areaOf = (size: DisplaySize): number => (size ? size.width * size.height : 0);

/** Pass the largest displayed size of a track to its listener. Do nothing for a track that never had a `Viewer`. */
function notify(track: MediaStreamTrack): void {
  const all = sizes.get(track)?.values();
  if (all) listeners.get(track)?.([...all].reduce((largest, size) => (areaOf(size) > areaOf(largest) ? size : largest), null));
}

/** Call `listener` with the displayed size of a track, now if the size is known, and after each change. Replace any earlier listener. */
export function watchSize(track: MediaStreamTrack, listener: (size: DisplaySize) => void): void {
  listeners.set(track, listener);
  notify(track);
}

/** Remove the listener and sizes of an ended track, because the browser may reuse the track object for another participant. */
export function unwatchSize(track: MediaStreamTrack): void {
  listeners.delete(track);
  sizes.delete(track);
}

/**
 * Observer of a video element's size and visibility, by which an SFU call selects the simulcast layer of the track in that element. Call
 * `put` or `look` when the element plays another track, and `end` when the element is removed.
 */
export class Viewer {
  readonly #video: HTMLVideoElement;
  #track: MediaStreamTrack | undefined;
  #isOnScreen = true;
  readonly #resizeObserver = new ResizeObserver(() => this.look());
  readonly #intersectionObserver = new IntersectionObserver((entries) => {
    this.#isOnScreen = entries.at(-1)?.isIntersecting ?? true;
    this.look();
  });

  constructor(video: HTMLVideoElement) {
    this.#video = video;
    this.#resizeObserver.observe(video);
    this.#intersectionObserver.observe(video);
    for (const type of ["enterpictureinpicture", "leavepictureinpicture"]) video.addEventListener(type, () => this.look());
  }

  /** Make the element play exactly these tracks. Return whether a track was added. */
  put(tracks: (MediaStreamTrack | undefined)[]): boolean {
    const stream = (this.#video.srcObject ??= new MediaStream()) as MediaStream;
    const old = stream.getTracks();
    for (const track of old) if (!tracks.includes(track)) stream.removeTrack(track);
    const added = tracks.flatMap((track) => (track && !old.includes(track) ? [track] : []));
    const addsAudio = added.some(({ kind }) => kind === "audio");
    // Chromium plays an audio track that is added beside another one only if the new one comes first.
    const readded = addsAudio ? stream.getAudioTracks() : [];
    for (const track of readded) stream.removeTrack(track);
    for (const track of [...added, ...readded]) stream.addTrack(track);
    if (addsAudio) restoreSpeaker(this.#video);
    this.look();
    return added.length > 0;
  }

  /** Measure the element and report its size for the video track that it plays now. */
  look(): void {
    const { srcObject, clientWidth, clientHeight, ownerDocument } = this.#video;
    const track = srcObject instanceof MediaStream ? srcObject.getVideoTracks()[0] : undefined;
    if (track !== this.#track) this.#detach();
    this.#track = track;
    if (!track) return;
    const density = ownerDocument.defaultView?.devicePixelRatio ?? 1;
    const isInOtherWindow = ownerDocument !== document; // a picture-in-picture window, which the observer does not cover
    const isVisible = (clientWidth > 0 && (this.#isOnScreen || isInOtherWindow)) || ownerDocument.pictureInPictureElement === this.#video;
    if (!sizes.has(track)) sizes.set(track, new Map());
    sizes.get(track)?.set(this, isVisible ? { width: clientWidth * density, height: clientHeight * density } : null);
    notify(track);
  }

  end(): void {
    this.#resizeObserver.disconnect();
    this.#intersectionObserver.disconnect();
    this.#detach();
  }

  #detach(): void {
    if (this.#track) (sizes.get(this.#track)?.delete(this), notify(this.#track));
    this.#track = undefined;
  }
}
