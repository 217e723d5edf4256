/** Playback of a tile's audio before the first frame of its video. */
import { playThroughSpeaker } from "./palaver-playback.js";
/**
 * Audio element that stands in for a video element while that waits for its first frame. Until then, Chromium plays none of the video
 * element's audio, and the frame may never come: the camera may be off, or the bandwidth too low. Call `update` after each change of the
 * video element's tracks, and `end` when the video element is removed.
 */
export class EarlyAudio {
    #video;
    #standIn;
    constructor(video) {
        this.#video = video;
        for (const type of ["play", "pause", "volumechange", "loadedmetadata"])
            video.addEventListener(type, () => this.update());
    }
    update() {
        const { srcObject, readyState, paused, muted, volume, isConnected } = this.#video;
        const stream = srcObject;
        // The video element goes on waiting even after its video track has been removed.
        const isWaiting = readyState === HTMLMediaElement.HAVE_NOTHING && (this.#standIn || stream?.getVideoTracks().length);
        const tracks = (isWaiting && isConnected && !paused && !muted && stream?.getAudioTracks()) || [];
        const playing = this.#standIn?.tracks ?? [];
        if (tracks.length !== playing.length || tracks.some((track) => !playing.includes(track))) {
            this.end();
            if (tracks.length === 0)
                return;
            const audio = Object.assign(new Audio(), { srcObject: new MediaStream(tracks) });
            this.#standIn = { audio, tracks, unregisterSpeaker: playThroughSpeaker(audio) };
            audio.play().catch(() => { }); // stopped in the meantime
        }
        if (this.#standIn)
            this.#standIn.audio.volume = volume;
    }
    end() {
        if (!this.#standIn)
            return;
        this.#standIn.unregisterSpeaker();
        this.#standIn.audio.srcObject = null;
        this.#standIn = undefined;
    }
}
