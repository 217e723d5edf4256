/** Audio level of a microphone, and detection of speech. */
import { onGesture } from "./palaver-dom.js";
/** Interval between two measurements of the audio level, in ms. */
const MEASURE_MS = 100;
/** Number of samples per measurement. 8192 samples last 170 ms at 48 kHz, so successive measurements overlap. */
const SAMPLES = 8192;
/** Interval at which continued speech is reported, in ms. */
const REPORT_MS = 1000;
/** Minimum audio level that counts as speech, as the root mean square of the samples. */
const SPEECH_LEVEL = 0.02;
/** Factor from the RMS audio level to the filled fraction of a level meter. Normal speech should fill about half. */
const GAIN = 8;
/** The only AudioContext of the level meters in a page, because each context needs a real-time thread. */
let context;
function createContext() {
    const created = new AudioContext();
    // Some browsers start a context only during a gesture, and suspend it for a phone call.
    onGesture(() => {
        if (created.state !== "running")
            void created.resume().catch(() => { });
    });
    return created;
}
/**
 * Call `onLevel` ten times a second with the RMS level of a track, from 0 to 1, until the track ends or the returned function is called.
 *
 * Never throws: if the browser cannot measure a microphone, as at certain sample rates, the call continues without a meter.
 */
export function watchLevel(track, onLevel) {
    try {
        return measure(track, onLevel);
    }
    catch (error) {
        console.warn("this browser cannot measure the level of the microphone", error);
        return () => { };
    }
}
function measure(track, onLevel) {
    context ??= createContext();
    const source = context.createMediaStreamSource(new MediaStream([track]));
    const analyser = new AnalyserNode(context, { fftSize: SAMPLES });
    source.connect(analyser); // not connected to the output, so nothing is played
    const samples = new Float32Array(SAMPLES);
    const end = () => {
        clearInterval(timer);
        source.disconnect();
    };
    const timer = setInterval(() => {
        if (track.readyState === "ended")
            return end();
        analyser.getFloatTimeDomainData(samples);
        onLevel(Math.min(1, Math.sqrt(samples.reduce((sum, value) => sum + value * value, 0) / samples.length)));
    }, MEASURE_MS);
    return end;
}
/** Return a listener for audio levels that calls `onSpeech` at most once a second while the level indicates speech. */
export function detectSpeech(onSpeech) {
    let reportedAt = -REPORT_MS;
    return (level) => {
        if (level <= SPEECH_LEVEL || performance.now() - reportedAt < REPORT_MS)
            return;
        reportedAt = performance.now();
        onSpeech(level);
    };
}
/** Return a function that connects a meter element to a microphone track, or hides the element. The level is the CSS variable `--level`. */
export function createMeter(element) {
    let current;
    let stop;
    const draw = (level) => {
        const fraction = Math.min(1, level * GAIN);
        element.style.setProperty("--level", String(fraction));
        element.setAttribute("aria-valuenow", String(Math.round(fraction * 100)));
    };
    return (microphone) => {
        element.hidden = !microphone;
        if (microphone === current)
            return;
        stop?.();
        [current, stop] = [microphone, microphone && watchLevel(microphone, draw)];
        draw(0);
    };
}
