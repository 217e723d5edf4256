/** Audio level of a microphone, and detection of speech. */

import { onGesture } from "./palaver-dom.js";
import { localLevels } from "./palaver-speaker-levels.js";
import type { AudioLevel, AudioLevelResult } from "./protocol.js";

/** Interval between two measurements of the audio level, in ms. */
const MEASURE_MS = 100;
/** Number of samples per measurement. 8192 samples last 170 ms at 48 kHz, so successive measurements overlap. */
const SAMPLES = 8192;
/** Intervals between reports of speech, in ms: by default, if the node holds them, and if the media node detects the speech itself. */
const REPORT_MS = { unconfirmed: 1000, held: 5000, detected: 60_000 };
/** Time for which the node is asked to hold a report, in ms. */
const HOLD_MS = 7000;
/** Length of the silence that ends speech, in ms. */
const PAUSE_MS = 1500;
/** Minimum audio level that counts as speech, as the root mean square of the samples. */
const SPEECH_LEVEL = 0.02;
/** Factor from the RMS audio level to the filled fraction of a level meter. Normal speech should fill about half. */
const GAIN = 8;

/** The only AudioContext of the level meters in a page, because each context needs a real-time thread. */
let context: AudioContext | undefined;

function createContext(): AudioContext {
  const created = new AudioContext();
  // Some browsers start a context only during a gesture, and suspend it for a phone call.
  onGesture(() => {
    if (created.state !== "running") void created.resume().catch(() => {});
  });
  return created;
}

/**
 * Call `onLevel` ten times a second with the RMS level of a track, from 0 to 1, until the track ends or the returned function is called.
 *
 * Never throws: if the browser cannot measure a microphone, as at certain sample rates, the call continues without a meter.
 */
export function watchLevel(track: MediaStreamTrack, onLevel: (level: number) => void): () => void {
  try {
    return measure(track, onLevel);
  } catch (error) {
    console.warn("this browser cannot measure the level of the microphone", error);
    return () => {};
  }
}

function measure(track: MediaStreamTrack, onLevel: (level: number) => void): () => void {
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
    if (track.readyState === "ended") return end();
    analyser.getFloatTimeDomainData(samples);
    const level = Math.min(1, Math.sqrt(samples.reduce((sum, value) => sum + value * value, 0) / samples.length));
    localLevels.set(track, level);
    onLevel(level);
  }, MEASURE_MS);
  return end;
}

/** Reporter of the user's speech to the node: its start, its end, and as few repetitions as the node's replies ask for. */
export class SpeechReporter {
  /** Time and interval of the latest report, in ms. */
  #latest = { at: 0, intervalMs: 0 };
  /** Whether the node holds a report until its end is reported. It holds none while it detects speech itself, or the user is muted. */
  #needsEnd = false;
  #endTimer: ReturnType<typeof setTimeout> | undefined;

  constructor(private readonly send: (params: AudioLevel) => Promise<AudioLevelResult>) {}

  onLevel(level: number): void {
    if (level <= SPEECH_LEVEL) return;
    clearTimeout(this.#endTimer);
    this.#endTimer = setTimeout(() => this.#end(), PAUSE_MS); // a timer, because an ended track has no more levels
    if (performance.now() - this.#latest.at < this.#latest.intervalMs) return;
    const report = (this.#latest = { at: performance.now(), intervalMs: REPORT_MS.unconfirmed });
    this.#needsEnd = true;
    this.send({ level, holdMs: HOLD_MS }).then(({ holdMs }) => {
      if (report !== this.#latest) return;
      this.#needsEnd = Boolean(holdMs);
      if (holdMs !== undefined) report.intervalMs = holdMs ? REPORT_MS.held : REPORT_MS.detected;
    }, () => {});
  }

  /** Report the next speech at once, because the node or the media connection has changed. */
  reset(): void {
    this.#latest = { at: 0, intervalMs: 0 };
  }

  #end(): void {
    if (!this.#needsEnd) return;
    this.reset();
    this.send({ level: 0, holdMs: 0 }).catch(() => {});
  }
}

/** Return a function that connects a meter element to a microphone track, or hides the element. The level is the CSS variable `--level`. */
export function createMeter(element: HTMLElement): (microphone?: MediaStreamTrack) => void {
  let current: MediaStreamTrack | undefined;
  let stop: (() => void) | undefined;
  const draw = (level: number) => {
    const fraction = Math.min(1, level * GAIN);
    element.style.setProperty("--level", String(fraction));
    element.setAttribute("aria-valuenow", String(Math.round(fraction * 100)));
  };
  return (microphone) => {
    element.hidden = !microphone;
    if (microphone === current) return;
    stop?.();
    [current, stop] = [microphone, microphone && watchLevel(microphone, draw)];
    draw(0);
  };
}
