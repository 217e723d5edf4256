/**
 * Displayed size of remote videos, so that the SFU sends no more pixels than are visible. A `Viewer` measures a video element, and the call
 * subscribes to the sizes of a track with `watchSize`.
 */
import type { Camera } from "./palaver-call-state.js";
/** Displayed size of a video in device pixels, or null while the video is not visible. */
export type DisplaySize = {
    width: number;
    height: number;
} | null;
/** Call `listener` with the displayed size of a track, now if the size is known, and after each change. Replace any earlier listener. */
export declare function watchSize(track: MediaStreamTrack, listener: (size: DisplaySize) => void): void;
/** Remove the listener and sizes of an ended track, because the browser may reuse the track object for another participant. */
export declare function unwatchSize(track: MediaStreamTrack): void;
/**
 * Observer of a video element's size and visibility, by which an SFU call decides whether to receive a camera, and selects the simulcast
 * layer. Call `put` or `look` when the element plays another track, and `end` when the element is removed.
 */
export declare class Viewer {
    #private;
    constructor(video: HTMLVideoElement);
    /**
     * Make the element play exactly these tracks. Return whether a track was added. `camera` is the camera that the element is meant to
     * show, which the call then receives while the element is visible.
     */
    put(tracks: (MediaStreamTrack | undefined)[], camera?: Camera): boolean;
    /** Report whether the element is visible, and its size for the video track that it plays now. */
    look(): void;
    end(): void;
}
