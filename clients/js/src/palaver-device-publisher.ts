/** Publishing, muting and switching of the local microphone, camera and screen during a call. */

import { watchAbsence } from "./palaver-absence.js";
import { SpeechReporter, watchLevel } from "./palaver-audio-level.js";
import type { Call, Source, Tracks } from "./palaver-call.js";
import { DEVICES, mediaDevices, type Device, type Devices } from "./palaver-devices.js";
import { PalaverError } from "./palaver-errors.js";

/** `getDisplayMedia` constraints: a low frame rate in favour of sharp text, and stereo audio without speech processing. */
const SCREEN_CONSTRAINTS = {
  video: { frameRate: { ideal: 15 } },
  audio: { channelCount: { ideal: 2 }, echoCancellation: false, noiseSuppression: false, autoGainControl: false },
};

/** Return whether the browser can share a screen. Browsers on phones cannot. */
export const canShareScreen = (): boolean => Boolean(globalThis.navigator?.mediaDevices?.getDisplayMedia);

/** Controller that publishes the tracks of `Devices` in a `Call`. No method rejects: the call or the devices emit failures as `problem`. */
export class DevicePublisher {
  /** Functions that `end` calls to remove listeners. */
  protected readonly cleanups: (() => void)[];
  #screenTracks: Tracks = {};
  #isEnded = false;
  #speech = new SpeechReporter((params) => this.call.client.call("audioLevel", params));
  /** Queue of operations by source, so that quick clicks run one after the other. */
  #queues = new Map<Source, Promise<void>>();

  /** Create a publisher of `devices` in `call`. After the call, the caller must close `devices` or use them for the next call. */
  constructor(protected readonly call: Call, protected readonly devices: Devices) {
    this.cleanups = [
      devices.on("lost", ({ source }) => void this.#enqueue(source, () => this.onUnplugged(source))),
      devices.on("chosen", ({ source }) => void this.#switchDevice(source)),
      call.client.on("youMuted", ({ producers = [] }) => {
        for (const source of DEVICES) {
          const local = call.local.get(source);
          if (local && !local.muted && producers.includes(local.producer)) void this.#enqueue(source, () => this.#mute(source));
        }
      }),
      watchAbsence(call.client, () => this.#releaseDevices()), // also without a published track, when the call emits nothing
      call.on("unpublished", ({ source }) => this.#stopTrack(source)),
      call.on("state", () => this.#adoptReplacements()),
      call.on("connection", () => this.#speech.reset()),
      call.client.on("state", () => this.#speech.reset()),
    ];
  }

  /** Open devices that are not open yet, and publish their tracks. */
  async open(sources: Device[]): Promise<void> {
    await this.devices.open(sources);
    if (this.#isEnded) return;
    const { tracks } = this.devices;
    const unpublished = sources.filter((source) => tracks[source] && !this.call.local.has(source));
    await this.call.publish(Object.fromEntries(unpublished.map((source) => [source, tracks[source]])));
    if (unpublished.includes("microphone")) this.#reportSpeech();
    const refused = unpublished.filter((source) => !this.call.local.has(source));
    if (refused.length > 0 && !this.#isEnded) this.devices.close(refused);
  }

  /** Toggle a source. If `isOn` is given, toggle only a published source that is not in that state yet. */
  toggle(source: Device | "screen", isOn?: boolean): Promise<void> {
    return this.#enqueue(source, async () => {
      const local = this.call.local.get(source);
      if (isOn !== undefined && local?.muted !== isOn) return;
      if (source === "screen") await (local ? this.#stopSharing() : this.#startSharing());
      else if (!local) await this.open([source]);
      else if (!local.muted && !local.held) await this.#mute(source);
      else await this.#unmute(source);
    });
  }

  /** Switch a source to the device that the user has chosen. A source that is off switches when it is turned on. */
  #switchDevice(source: Device): Promise<void> {
    return this.#enqueue(source, async () => {
      if (!this.devices.wanted.has(source)) return;
      this.devices.close([source]);
      await this.#reopen(source);
    });
  }

  /** Close the camera and the screen, which the call has muted after an absence. Devices that are still opening stay off. */
  #releaseDevices(): void {
    this.devices.close(DEVICES.filter((source) => !this.call.local.has(source)));
    this.#closeCamera();
    void this.#stopSharing();
  }

  end(): void {
    this.#isEnded = true;
    for (const cleanup of this.cleanups) cleanup();
    this.#stopScreenTracks();
  }

  /** Replace an unplugged device with another device, or unpublish the source. Return whether a replacement was opened. */
  protected async onUnplugged(source: Device): Promise<boolean> {
    if (!this.call.local.has(source)) return false;
    const isReplaced = await this.#reopen(source);
    if (!isReplaced) await this.call.unpublish(source);
    return isReplaced;
  }

  /** Report that the user tried to unmute a source that a moderator keeps muted. */
  protected onUnmuteDenied(source: Device): void {
    throw new PalaverError(`only a moderator can turn your ${source} on again`, "forbidden");
  }

  /** Report a failure of `getDisplayMedia`. NotAllowedError is ignored, because it usually means that the user cancelled the dialog. */
  protected onShareFailed(error: any): void {
    if (error.name !== "NotAllowedError") throw error;
  }

  #enqueue(source: Source, step: () => Promise<unknown>): Promise<void> {
    const done = (this.#queues.get(source) ?? Promise.resolve()).then(async () => {
      if (!this.#isEnded) await step();
    }).catch((error) => this.call.problem(error));
    this.#queues.set(source, done);
    return done;
  }

  /** Hand the device tracks that the application has put into the call, as with `call.replace`, over to `devices`. */
  #adoptReplacements(): void {
    for (const source of DEVICES) {
      const track = this.#foreignTrack(source);
      if (track && this.devices.adopt(source, track) && source === "microphone") this.#reportSpeech();
    }
  }

  /** Return the track that the call sends for a source, if the track is live and `devices` does not manage it. */
  #foreignTrack(source: Device): MediaStreamTrack | undefined {
    const track = this.call.local.get(source)?.track;
    return track?.readyState === "live" && track !== this.devices.tracks[source] ? track : undefined;
  }

  #stopTrack(source: Source): void {
    if (source === "microphone" || source === "camera") this.devices.close([source]);
    else this.#screenTracks[source]?.stop();
  }

  async #mute(source: Device): Promise<void> {
    const muted = this.call.setMuted(source, true);
    if (source === "camera") this.#closeCamera();
    await muted;
  }

  /**
   * Close the muted camera, so that its indicator light turns off. The camera stays open while the call sends a synthetic track of the
   * application, which may be computed from the camera and could not be restored.
   */
  #closeCamera(): void {
    if (!this.#foreignTrack("camera")) this.devices.close(["camera"]);
  }

  async #unmute(source: Device): Promise<void> {
    if (this.devices.tracks[source]?.readyState === "ended") this.devices.close([source]); // stopped by the application
    if (this.call.local.get(source)?.track.readyState !== "live" && !(await this.#reopen(source))) return;
    if (await this.call.setMuted(source, false)) return;
    await this.#mute(source); // the button must show the source as off
    this.onUnmuteDenied(source);
  }

  /** Open a device again and replace its track. Return whether the device opened. */
  async #reopen(source: Device): Promise<boolean> {
    await this.devices.open([source]);
    const track = this.devices.tracks[source];
    if (!track || this.#isEnded) return false;
    await this.call.replace(source, track);
    if (source === "microphone") this.#reportSpeech();
    return true;
  }

  async #startSharing(): Promise<void> {
    const devices = mediaDevices();
    if (!canShareScreen()) throw new PalaverError("this browser cannot share a screen", "unsupported");
    const stream = await devices.getDisplayMedia(SCREEN_CONSTRAINTS).catch((error) => this.onShareFailed(error));
    if (!stream) return;
    const [screen, screenAudio] = [stream.getVideoTracks()[0], stream.getAudioTracks()[0]];
    this.#screenTracks = { screen, screenAudio };
    screen?.addEventListener("ended", () => void this.#enqueue("screen", () => this.#stopSharing())); // the browser's "Stop sharing"
    if (!this.#isEnded) await this.call.publish(this.#screenTracks);
    if (this.#isEnded || !this.call.local.has("screen")) this.#stopScreenTracks();
  }

  async #stopSharing(): Promise<void> {
    this.#stopScreenTracks();
    await Promise.all([this.call.unpublish("screen"), this.call.unpublish("screenAudio")]);
  }

  #stopScreenTracks(): void {
    for (const track of Object.values(this.#screenTracks)) track?.stop();
  }

  /** Start sending the microphone's level to the node during speech, for the detection of active speakers. */
  #reportSpeech(): void {
    if (this.#isEnded) return;
    const onLevel = (level: number) => {
      const local = this.call.local.get("microphone");
      if (local && !local.muted && !local.held && !this.#isEnded) this.#speech.onLevel(level);
    };
    if (this.devices.tracks.microphone) watchLevel(this.devices.tracks.microphone, onLevel);
  }
}
