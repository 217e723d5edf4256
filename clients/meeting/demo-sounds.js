// @ts-check
/** Short notification sounds, synthesised in the page. */

import { isEnabled } from "./demo-preferences.js";
import { onGesture } from "./palaver-dom.js";
import { chosenSpeaker } from "./palaver-playback.js";

/** Tones of each sound: frequency in Hz, start and duration in seconds. */
const SOUNDS = /** @type {const} */ ({
  knock: [[196, 0, 0.12], [196, 0.17, 0.12], [196, 0.34, 0.16]],
  joined: [[523, 0, 0.14], [784, 0.1, 0.22]],
  left: [[784, 0, 0.14], [523, 0.1, 0.22]],
  hand: [[880, 0, 0.12], [1175, 0.09, 0.24]],
  test: [[523, 0, 0.3], [659, 0.25, 0.3], [784, 0.5, 0.3], [1047, 0.75, 0.6]],
});
/** Volume from 0 to 1, low enough not to cover speech. */
const VOLUME = 0.12;
/** Minimum time between two sounds, in ms. */
const MIN_INTERVAL_MS = 1500;

let playedAt = -MIN_INTERVAL_MS;
/** @type {AudioContext | undefined} */ let context;

/** Resume the audio context, at the next gesture if the autoplay policy requires one. @param {AudioContext} context */
async function start(context) {
  const stop = onGesture(() => void context.resume().catch(() => {}));
  await context.resume().finally(stop);
}

/** Play a sound through the chosen speaker. Skip a sound that the autoplay policy has delayed. @param {keyof typeof SOUNDS} name */
export async function playSound(name) {
  const requestedAt = performance.now();
  context ??= new AudioContext();
  await start(context);
  if (performance.now() - requestedAt > MIN_INTERVAL_MS) return context.suspend();
  await /** @type {any} */ (context).setSinkId?.(chosenSpeaker()).catch(() => {});
  let tone;
  for (const [frequency, offset, duration] of SOUNDS[name]) {
    tone = new OscillatorNode(context, { type: "triangle", frequency });
    const volume = new GainNode(context, { gain: 0 });
    const at = context.currentTime + offset;
    volume.gain.setValueAtTime(0, at);
    volume.gain.linearRampToValueAtTime(VOLUME, at + 0.01); // a sudden start would click
    volume.gain.exponentialRampToValueAtTime(0.001, at + duration);
    tone.connect(volume).connect(context.destination);
    tone.start(at);
    tone.stop(at + duration);
  }
  if (tone) tone.onended = () => context?.suspend(); // a running context needs a thread
}

/** Play a notification, unless sounds are turned off or another one was just played. @param {keyof typeof SOUNDS} name */
export function playNotification(name) {
  if (!isEnabled("sounds") || performance.now() - playedAt < MIN_INTERVAL_MS) return;
  playedAt = performance.now();
  playSound(name).catch(() => {}); // a missing sound must not disturb the call
}
