/** Audio level of a microphone, and detection of speech. */
import type { AudioLevel, AudioLevelResult } from "./protocol.js";
/**
 * Call `onLevel` ten times a second with the RMS level of a track, from 0 to 1, until the track ends or the returned function is called.
 *
 * Never throws: if the browser cannot measure a microphone, as at certain sample rates, the call continues without a meter.
 */
export declare function watchLevel(track: MediaStreamTrack, onLevel: (level: number) => void): () => void;
/** Reporter of the user's speech to the node: its start, its end, and as few repetitions as the node's replies ask for. */
export declare class SpeechReporter {
    #private;
    private readonly send;
    constructor(send: (params: AudioLevel) => Promise<AudioLevelResult>);
    onLevel(level: number): void;
    /** Report the next speech at once, because the node or the media connection has changed. */
    reset(): void;
}
/** Return a function that connects a meter element to a microphone track, or hides the element. The level is the CSS variable `--level`. */
export declare function createMeter(element: HTMLElement): (microphone?: MediaStreamTrack) => void;
