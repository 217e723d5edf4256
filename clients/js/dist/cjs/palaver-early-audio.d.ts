/** Playback of a tile's audio before the first frame of its video. */
/**
 * Audio element that stands in for a video element while that waits for its first frame. Until then, Chromium plays none of the video
 * element's audio, and the frame may never come: the camera may be off, or the bandwidth too low. Call `update` after each change of the
 * video element's tracks, and `end` when the video element is removed.
 */
export declare class EarlyAudio {
    #private;
    constructor(video: HTMLVideoElement);
    update(): void;
    end(): void;
}
