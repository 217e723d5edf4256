// @ts-check
/** Lobby of the meeting page: camera preview, microphone level and device selectors before a call. */

import { $, showText, showTrack } from "./demo-dom.js";
import { addDeviceSelectors } from "./demo-settings.js";
import { explainDevice } from "./demo-words.js";
import { createMeter } from "./palaver-audio-level.js";
import { DEVICES, rememberSwitch } from "./palaver-devices.js";

/** @typedef {import("./palaver-devices.js").Device} Device */

export class Lobby {
  /** Whether the preview was started. */ #isOpen = false;
  /** Whether a call has replaced the preview. */ #isInCall = false;
  #meter = createMeter($("level"));

  /** @param {import("./palaver-devices.js").Devices} devices */
  constructor(devices) {
    this.devices = devices;
    addDeviceSelectors($("lobby-devices"), devices);
    devices.on("chosen", ({ source }) => this.#isInCall || this.#reopen(source)); // during a call, the call replaces the track
    devices.on("change", () => this.#draw());
    devices.on("problem", ({ error, missing }) => showText($("lobby-problem"), explainDevice(error, missing)));
    $("look").onclick = () => this.open();
    for (const source of DEVICES) $(`lobby-${source}`).onclick = () => this.#toggle(source);
    this.#draw();
  }

  /** Start the preview with the devices that are switched on. */
  async open() {
    this.#isOpen = true;
    showText($("lobby-problem"), "");
    await this.devices.open([...this.devices.wanted]);
  }

  /** End the preview. Open devices continue in the call. */
  leave() {
    this.#isInCall = true;
    this.#meter();
    $("mirror").srcObject = null;
  }

  /** Reset the lobby after a call. The switches stay as they were, and the devices closed until the user starts the preview again. */
  reset() {
    this.#isOpen = this.#isInCall = false;
    showText($("lobby-problem"), "");
    this.#draw();
  }

  /** @param {Device} source */
  #toggle(source) {
    const { wanted } = this.devices;
    rememberSwitch(source, !wanted.has(source));
    if (wanted.has(source)) return this.devices.close([source]);
    wanted.add(source);
    void this.open();
    this.#draw();
  }

  /** @param {Device} source */
  #reopen(source) {
    if (!this.devices.wanted.has(source)) return;
    this.devices.close([source]);
    void this.devices.open([source]);
  }

  #draw() {
    if (this.#isInCall) return;
    const { microphone, camera } = this.devices.tracks;
    $("look").hidden = this.#isOpen;
    $("lobby-devices").hidden = !this.#isOpen;
    $("lobby-off").hidden = !this.#isOpen || Boolean(camera);
    this.#meter(microphone);
    showTrack($("mirror"), camera);
    for (const source of DEVICES) {
      const button = $(`lobby-${source}`);
      const isOn = this.devices.wanted.has(source);
      button.dataset.on = String(isOn);
      button.setAttribute("aria-pressed", String(isOn));
    }
  }
}
