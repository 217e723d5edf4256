/** Audio level of a microphone, and detection of speech. */
/**
 * Call `onLevel` ten times a second with the RMS level of a track, from 0 to 1, until the track ends or the returned function is called.
 *
 * Never throws: if the browser cannot measure a microphone, as at certain sample rates, the call continues without a meter.
 */
export declare function watchLevel(track: MediaStreamTrack, onLevel: (level: number) => void): () => void;
/** Return a listener for audio levels that calls `onSpeech` at most once a second while the level indicates speech. */
export declare function detectSpeech(onSpeech: (level: number) => void): (level: number) => void;
/** Return a function that connects a meter element to a microphone track, or hides the element. The level is the CSS variable `--level`. */
export declare function createMeter(element: HTMLElement): (microphone?: MediaStreamTrack) => void;
