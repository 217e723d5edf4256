/**
 * Simulcast layers and bitrates of sent video, and the capture resolution of the camera.
 *
 * A camera opens at 360p, which suits calls that encode the video once per receiver. The camera switches to 720p if the SFU accepts
 * simulcast.
 */

import type { Local, Source } from "./palaver-call.js";
import type { Palaver } from "./palaver.js";
import type { Encoding } from "./protocol.js";

/** Initial capture resolution of a camera, in pixels. */
export const CAMERA_CONSTRAINTS = { width: { ideal: 640 }, height: { ideal: 360 } };
const HD_CONSTRAINTS = { width: { ideal: 1280 }, height: { ideal: 720 } };
const HD_HEIGHT = 720;
/** Video height below which Chromium sends only the first simulcast layer, in pixels. */
const MIN_SIMULCAST_HEIGHT = 270;
/** Bitrate of a video 720 pixels high, in bits per second. Smaller videos need slightly more per pixel. */
const HD_BITRATE = 1_700_000;
const SCREEN_BITRATE = 2_500_000;
/** Bitrate of the lowest layer of a shared screen, in bits per second. Low enough to share a slow connection with a camera. */
const SMALL_SCREEN_BITRATE = 150_000;
/** Minimum height of a shared screen for three simulcast layers in Chromium, in pixels. A smaller screen has two layers. */
const LARGE_SCREEN_HEIGHT = 540;
/** Time that a simulcast layer stays active after its last subscriber has left, in ms. Each change of layers costs key frames. */
const LINGER_MS = 5000;

/** RTP stream id (`rid`) by downscaling factor: quarter, half and full resolution. */
const RIDS: Record<number, string> = { 4: "q", 2: "h", 1: "f" };

/** Camera tracks whose resolution may still be raised to 720p. */
const upgradable = new WeakSet<MediaStreamTrack>();
const layerTimers = new WeakMap<RTCRtpSender, ReturnType<typeof setTimeout>>();

/** Allow an SFU call to raise the resolution of a camera track to 720p. */
export function allowUpgrade(track: MediaStreamTrack): void {
  upgradable.add(track);
}

/** Raise a camera track to 720p if `allowUpgrade` was called for the track. A camera without that resolution stays unchanged. */
async function upgrade(track: MediaStreamTrack): Promise<void> {
  if (upgradable.delete(track)) await track.applyConstraints(HD_CONSTRAINTS).catch(() => {});
}

/** Return the width and height that a track will have once `upgrade` has run. */
function sizeOf(track: MediaStreamTrack): [width: number, height: number] {
  const { width = 1280, height = HD_HEIGHT } = track.getSettings();
  if (!upgradable.has(track)) return [width, height];
  const shortSide = Math.min(width, height);
  const target = Math.min(HD_HEIGHT, track.getCapabilities?.().height?.max ?? shortSide);
  return [width, height].map((side) => Math.round(side * Math.max(1, target / shortSide))) as [number, number];
}

/** Return the simulcast layers to offer for a track, the smallest first. */
export function encodingsOf(source: Source, track: MediaStreamTrack): RTCRtpEncodingParameters[] {
  if (track.kind === "audio") return [{}];
  const shortSide = Math.min(...sizeOf(track));
  const isScreen = source === "screen";
  const scales = shortSide < MIN_SIMULCAST_HEIGHT ? [1] : shortSide < (isScreen ? LARGE_SCREEN_HEIGHT : HD_HEIGHT) ? [2, 1] : [4, 2, 1];
  const screenBitrate = (scale: number) => (scale > 1 && scale === scales[0] ? SMALL_SCREEN_BITRATE : SCREEN_BITRATE / scale ** 2);
  return scales.map((scale) => ({
    rid: RIDS[scale],
    scaleResolutionDownBy: scale,
    maxBitrate: Math.round(isScreen ? screenBitrate(scale) : HD_BITRATE * (shortSide / scale / HD_HEIGHT) ** 1.75),
    scalabilityMode: "L1T3", // browsers that do not know this mode ignore it
  }));
}

/** Return whether an idle sender can be reused for these encodings: the sender must have as many encodings, or exactly one. */
export const canReuse = (sender: RTCRtpSender, wanted: RTCRtpEncodingParameters[]): boolean =>
  [1, wanted.length].includes(sender.getParameters().encodings.length);

/** Set the encodings of a reused sender. A sender with a single encoding gets the highest layer. */
export async function setEncodings(sender: RTCRtpSender, wanted: RTCRtpEncodingParameters[]): Promise<void> {
  const parameters = sender.getParameters();
  const used = wanted.slice(-parameters.encodings.length);
  parameters.encodings = parameters.encodings.map(({ rid }, index) => ({ ...used[index], ...(rid && { rid }) }));
  await sender.setParameters(parameters).catch(() => {}); // the connection was closed
}

/** Return the encodings of a sender with their resolutions, in the format of `createProducer`. */
function announcedEncodings(sender: RTCRtpSender, track: MediaStreamTrack): Encoding[] {
  const [width, height] = sizeOf(track);
  return sender.getParameters().encodings.map(({ rid = "", scaleResolutionDownBy: scale = 1, maxBitrate }) => ({
    rid, scaleResolutionDownBy: scale, ...(maxBitrate && { maxBitrate }),
    scaleResolutionDownTo: { maxWidth: Math.round(width / scale), maxHeight: Math.round(height / scale) },
  }));
}

/** Switch a sender to full resolution if an SFU without simulcast has accepted only one of the offered layers. */
async function sendFullResolution(sender: RTCRtpSender): Promise<void> {
  const parameters = sender.getParameters();
  const [only, ...others] = parameters.encodings;
  if (!only || others.length > 0 || (only.scaleResolutionDownBy ?? 1) === 1) return;
  only.scaleResolutionDownBy = 1;
  delete only.maxBitrate;
  await sender.setParameters(parameters);
}

/** Activate the simulcast layers up to the index `top`, and deactivate higher layers after a delay. The lowest layer always stays on. */
export function sendUpTo(sender: RTCRtpSender, top: number): void {
  const { encodings } = sender.getParameters();
  if (encodings.length < 2) return;
  clearTimeout(layerTimers.get(sender));
  const isReduction = encodings.some(({ active }, index) => active !== false && index > Math.max(0, top));
  layerTimers.set(sender, setTimeout(() => void activateLayers(sender, Math.max(0, top)), isReduction ? LINGER_MS : 0));
}

async function activateLayers(sender: RTCRtpSender, top: number): Promise<void> {
  const parameters = sender.getParameters();
  for (const [index, encoding] of parameters.encodings.entries()) encoding.active = index <= top;
  await sender.setParameters(parameters).catch(() => {}); // the connection was closed
}

/** Simulcast state of the videos sent to the SFU: whether the SFU accepts simulcast, and which layers were announced to the room. */
export class SimulcastState {
  #isAccepted = false;
  /** Layers that were last announced to the room for each track. */
  readonly #announced = new WeakMap<Local, Encoding[]>();

  constructor(private readonly client: Palaver) {}

  /** Record whether the SFU's SDP answer accepts simulcast. */
  readAnswer(sdp: string): void {
    this.#isAccepted = /^a=simulcast:recv [^;\s]+;/m.test(sdp);
  }

  /** Return the encodings to announce for a local track, empty for audio and without simulcast, and record them as announced. */
  encodingsToAnnounce(local: Local, sender: RTCRtpSender): Encoding[] {
    const encodings = this.#isAccepted && local.kind === "video" ? announcedEncodings(sender, local.track) : [];
    this.#announced.set(local, encodings);
    return encodings;
  }

  /** Raise a published video to the highest resolution that the SFU can use, and announce changed encodings to the room. */
  async raiseResolution(local: Local, sender: RTCRtpSender): Promise<void> {
    if (local.kind === "audio") return;
    if (!this.#isAccepted) return sendFullResolution(sender).catch(() => {}); // the connection was closed
    await upgrade(local.track);
    const before = JSON.stringify(this.#announced.get(local));
    const encodings = this.encodingsToAnnounce(local, sender);
    if (JSON.stringify(encodings) === before || encodings.length === 0) return;
    await this.client.call("changeEncoding", { id: local.producer, encodings }).catch(() => {}); // the connection was closed
  }
}
