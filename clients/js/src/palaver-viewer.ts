/**
 * Displayed size of remote videos, so that the SFU sends no more pixels than are visible. A `Viewer` measures a video element, and the call
 * subscribes to the sizes of a track with `watchSize`.
 */

import type { Camera } from "./palaver-call-state.js";
import { restoreSpeaker } from "./palaver-playback.js";
import type { VideoDemand } from "./palaver-subscriptions.js";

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
 * Observer of a video element's size and visibility, by which an SFU call decides whether to receive a camera, and selects the simulcast
 * layer. Call `put` or `look` when the element plays another track, and `end` when the element is removed.
 */
export class Viewer {
  readonly #video: HTMLVideoElement;
  #track: MediaStreamTrack | undefined;
  #demand: VideoDemand | undefined;
  /** Whether the element is in the viewport; undefined until the browser has reported that. */
  #isOnScreen: boolean | undefined;
  #window: typeof globalThis | undefined;
  #observers: (ResizeObserver | IntersectionObserver)[] = [];

  constructor(video: HTMLVideoElement) {
    this.#video = video;
    this.#observe();
    for (const type of ["enterpictureinpicture", "leavepictureinpicture"]) video.addEventListener(type, () => this.look());
  }

  /**
   * Make the element play exactly these tracks. Return whether a track was added. `camera` is the camera that the element is meant to
   * show, which the call then receives while the element is visible.
   */
  put(tracks: (MediaStreamTrack | undefined)[], camera?: Camera): boolean {
    if (camera?.demand !== this.#demand) this.#demand?.report(this, false);
    this.#demand = camera?.demand;
    // Browsers limit the media players of a page, so an element gets its stream only with the first track.
    const stream = (this.#video.srcObject ?? new MediaStream()) as MediaStream;
    if (tracks.some(Boolean)) this.#video.srcObject ??= stream;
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

  /** Report whether the element is visible, and its size for the video track that it plays now. */
  look(): void {
    this.#observe();
    const video = this.#video;
    const track = video.srcObject instanceof MediaStream ? video.srcObject.getVideoTracks()[0] : undefined;
    if (track !== this.#track) this.#detach();
    this.#track = track;
    // Reading `clientWidth` forces a layout, which hundreds of hidden tiles must not do.
    const isVisible = ((this.#isOnScreen ?? track !== undefined) && video.clientWidth > 0)
      || video.ownerDocument.pictureInPictureElement === video;
    this.#demand?.report(this, isVisible);
    if (!track) return;
    const density = this.#window?.devicePixelRatio ?? 1;
    if (!sizes.has(track)) sizes.set(track, new Map());
    sizes.get(track)?.set(this, isVisible ? { width: video.clientWidth * density, height: video.clientHeight * density } : null);
    notify(track);
  }

  end(): void {
    for (const observer of this.#observers) observer.disconnect();
    this.#demand?.report(this, false);
    this.#demand = undefined;
    this.#detach();
  }

  /** Observe the element in its current window. An observer does not follow the element into a picture-in-picture window. */
  #observe(): void {
    const window = this.#video.ownerDocument.defaultView ?? globalThis;
    if (window === this.#window) return;
    [this.#window, this.#isOnScreen] = [window, undefined];
    for (const observer of this.#observers) observer.disconnect();
    this.#observers = [
      new window.ResizeObserver(() => this.look()),
      new window.IntersectionObserver((entries) => {
        this.#isOnScreen = entries.at(-1)?.isIntersecting;
        this.look();
      }),
    ];
    for (const observer of this.#observers) observer.observe(this.#video);
  }

  #detach(): void {
    if (this.#track) (sizes.get(this.#track)?.delete(this), notify(this.#track));
    this.#track = undefined;
  }
}
