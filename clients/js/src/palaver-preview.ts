/** `<palaver-preview>`: preview of your camera and microphone before a call, with a choice of devices. */

import { createMeter } from "./palaver-audio-level.js";
import { DEVICE_KINDS, Devices, DEVICES, type Device, type DeviceKind, type DeviceOptions } from "./palaver-devices.js";
import {
  adopt, CONTROL_STYLES, defineElement, ElementBase, fill, make, makeControl, setCaption, styleSheet, upgradeProperty,
} from "./palaver-dom.js";

/** Style sheet for `<palaver-preview>` and `DeviceSelectors`. */
export const PREVIEW_STYLES = styleSheet(`
:where(palaver-preview) { display: grid; grid-template-columns: minmax(0, 1fr); gap: 0.75rem; min-width: 0;
  font: 1rem/1.4 system-ui, sans-serif }
:where(palaver-preview > [part=mirror]) { position: relative; display: grid; place-items: center; align-content: center; gap: 0.75rem;
  box-sizing: border-box; width: 100%; aspect-ratio: 16 / 10; padding: 1rem 1rem 5rem; overflow: clip; text-align: center;
  color: var(--palaver-text, #fff); border-radius: calc(2 * var(--palaver-radius, 0.5rem));
  background: var(--palaver-tile, color-mix(in srgb, var(--palaver-text, #fff) 14%, var(--palaver-background, #12181f))) }
:where(palaver-preview video) { position: absolute; inset: 0; width: 100%; height: 100%; object-fit: cover; transform: scaleX(-1) }
:where(palaver-preview [part=hint]) { margin: 0; font-size: 0.9rem }
:where(palaver-preview [part~=look]) { padding: 0.5rem 1rem; border: 1px solid; border-radius: var(--palaver-radius, 0.5rem);
  background: none; color: inherit; font: inherit; font-size: 0.9rem; cursor: pointer }
:where(palaver-preview [part=switches]) { position: absolute; bottom: 0.75rem; display: flex; gap: 0.5rem }
:where(palaver-preview [part=switches] [part=caption]) { position: absolute; overflow: hidden; width: 1px; height: 1px;
  clip-path: inset(50%) }
:where(palaver-preview [part=switches] > button) { min-width: 0 }
:where(palaver-preview video:not([hidden]) ~ [part=switches] > [aria-pressed=true] > svg) { background: #000a; color: #fff }
:where(palaver-preview [part=level]) { position: absolute; inset: auto 0 0; height: 5px; background: #0005 }
:where(palaver-preview [part=level])::before { content: ""; display: block; height: 100%; background: #3fc393; transform-origin: left;
  transform: scaleX(var(--level, 0)); transition: transform 0.1s linear }
:where(palaver-preview [part=fault]) { margin: 0; font-size: 0.9rem }
:where(.palaver-choices) { display: grid; gap: 0.5rem; font-size: 0.9rem }
:where(.palaver-choices > label) { display: grid; grid-template-columns: 6.5rem minmax(0, 1fr); align-items: center }
:where(.palaver-choices select) { min-width: 0; padding: 0.45rem 0.6rem; border: 1px solid color-mix(in srgb, currentColor 45%, transparent);
  border-radius: var(--palaver-radius, 0.5rem); background: none; color: inherit; font: inherit; text-overflow: ellipsis }
:where(.palaver-choices option) { background: Canvas; color: CanvasText }
:where(palaver-preview :focus-visible) { outline: 3px solid currentColor; outline-offset: 2px }
:where(palaver-preview [hidden], .palaver-choices [hidden]) { display: none }
`);

const WORDS: Record<string, string> = {
  microphone: "Microphone",
  camera: "Camera",
  speaker: "Speaker",
  off: "{name} off",
  look: "Start preview",
  later: "Your devices turn on when you join.",
  camera_off: "Your camera is off.",
  all_off: "Your camera and microphone are off.",
  level: "Level of your microphone",
  insecure: "Browsers give a camera only to pages whose address begins with https.",
  both: "{first} and {second}",
  denied: "The browser does not let this page use your {devices}. Allow it beside the address of the page, and try again.",
  missing: "The browser finds no {devices}. Plug one in, and try again.",
  busy: "Another program may be using your {devices}. Close it, and try again.",
};

/** Key of the user-visible error text in `WORDS`, by the name of a `getUserMedia` error. */
const ERROR_KEYS: Record<string, string> = {
  NotAllowedError: "denied", NotFoundError: "missing", OverconstrainedError: "missing", NotReadableError: "busy", AbortError: "busy",
};

/** Return a message for the user that explains a `getUserMedia` error and how to fix the cause. */
export function explainDeviceError(words: typeof WORDS, { name, message }: Error, missing: readonly Device[]): string {
  const [first = "", second] = missing.map((device) => words[device]?.toLocaleLowerCase());
  const devices = second ? fill(words["both"], { first, second }) : first;
  const key = navigator.mediaDevices ? ERROR_KEYS[name] : "insecure";
  return key ? fill(words[key], { devices }) : message;
}

/** Reopen an open microphone or camera whenever the user chooses another device. Return a function that removes the listener. */
export const reopenWhenChosen = (devices: Devices): (() => void) =>
  devices.on("chosen", ({ source }) => {
    if (!devices.tracks[source]) return;
    devices.close([source]);
    void devices.open([source]);
  });

/** Selection lists for microphone, camera and speaker. Empty lists are hidden. */
export class DeviceSelectors {
  readonly element: HTMLElement;
  readonly #lists: Record<DeviceKind, HTMLSelectElement>;
  #drawn: DeviceOptions | undefined;

  constructor(words: typeof WORDS, choose: (kind: DeviceKind, id: string) => void) {
    const lists = DEVICE_KINDS.map((kind) => {
      const list = make("select", "select");
      list.onchange = () => choose(kind, list.value);
      return [kind, list] as const;
    });
    this.#lists = Object.fromEntries(lists) as Record<DeviceKind, HTMLSelectElement>;
    this.element = make("div", "choices", "", ...lists.map(([kind, list]) => make("label", "choice", words[kind], list)));
    this.element.className = "palaver-choices";
  }

  draw(options: DeviceOptions): void {
    if (options === this.#drawn) return; // redrawing would close an open drop-down list
    this.#drawn = options;
    for (const kind of DEVICE_KINDS) {
      const list = this.#lists[kind];
      list.replaceChildren(...options[kind].map(({ id, label, isChosen }) => new Option(label, id, isChosen, isChosen)));
      (list.parentElement as HTMLElement).hidden = options[kind].length === 0;
    }
    this.element.hidden = DEVICE_KINDS.every((kind) => options[kind].length === 0);
  }
}

/**
 * Element with a camera preview, a microphone level meter and device selectors. Opens the devices after a click, or at once with the
 * attribute `auto`. The page must pass `devices` to a call or close them. The content is in the light DOM, so page styles apply.
 */
export class PalaverPreview extends ElementBase {
  static readonly words = WORDS;

  /** User-visible texts by key. Must be set before the element is inserted into a page. */
  words = (this.constructor as typeof PalaverPreview).words;
  #devices: Devices | undefined;
  #selectors: DeviceSelectors | undefined;
  #video!: HTMLVideoElement;
  #hint!: HTMLElement;
  #startButton!: HTMLElement;
  #meter: ReturnType<typeof createMeter> | undefined;
  #error!: HTMLElement;
  #switches!: Record<Device, HTMLButtonElement>;
  /** Whether the preview has already tried to open a device, so that the attribute `auto` does not open the devices again. */
  #hasRequested = false;
  #cleanups: (() => void)[] = [];

  get devices(): Devices {
    return (this.#devices ??= new Devices());
  }

  set devices(devices: Devices) {
    if (devices === this.#devices) return;
    this.#stop();
    this.#devices = devices;
    if (this.isConnected) this.#start();
  }

  connectedCallback(): void {
    upgradeProperty(this, "devices");
    if (!this.#selectors) this.#build();
    for (const styles of [CONTROL_STYLES, PREVIEW_STYLES]) adopt(this, styles);
    this.#start();
  }

  disconnectedCallback(): void {
    this.#stop();
  }

  /** Open all devices that are not turned off. */
  async open(): Promise<void> {
    this.#hasRequested = true;
    this.#showError("");
    await this.devices.open([...this.devices.wanted]);
  }

  /** Turn a device on or off. */
  async toggle(device: Device): Promise<void> {
    const { devices } = this;
    if (devices.wanted.has(device)) return devices.close([device]);
    this.#hasRequested = true;
    this.#showError("");
    await devices.open([device]);
  }

  #start(): void {
    const { devices, words } = this;
    this.#stop();
    this.#cleanups = [
      devices.on("change", () => this.#draw()),
      devices.on("options", () => this.#draw()),
      devices.on("problem", ({ error, missing }) => this.#showError(explainDeviceError(words, error, missing))),
      reopenWhenChosen(devices),
      devices.watch(),
    ];
    this.#draw();
    if (this.hasAttribute("auto") && !this.#hasRequested) void this.open();
  }

  #stop(): void {
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
    this.#meter?.();
    if (this.#video) this.#video.srcObject = null;
  }

  #build(): void {
    const { words } = this;
    this.#video = make("video", "video");
    Object.assign(this.#video, { autoplay: true, playsInline: true, muted: true });
    this.#hint = make("p", "hint");
    this.#startButton = make("button", "button look", words["look"]);
    Object.assign(this.#startButton, { type: "button", onclick: () => void this.open() });
    const switches = DEVICES.map((device) => {
      const button = makeControl(device, words[device] ?? "");
      button.onclick = () => void this.toggle(device);
      return [device, button] as const;
    });
    this.#switches = Object.fromEntries(switches) as Record<Device, HTMLButtonElement>;
    const level = make("div", "level");
    this.#meter = createMeter(level);
    Object.assign(level, { role: "meter", ariaLabel: words["level"], ariaValueMin: "0", ariaValueMax: "100" });
    this.#error = make("p", "fault");
    this.#error.hidden = true;
    this.#error.setAttribute("aria-live", "polite");
    this.#selectors = new DeviceSelectors(words, (kind, id) => this.devices.choose(kind, id));
    const buttons = make("div", "switches", "", ...switches.map(([, button]) => button));
    this.append(
      make("div", "mirror", "", this.#video, this.#hint, this.#startButton, buttons, level), this.#error, this.#selectors.element,
    );
  }

  #draw(): void {
    const { devices, words } = this;
    const { camera, microphone } = devices.tracks;
    const isOff = (device: Device) => !devices.wanted.has(device);
    const isIdle = !camera && !microphone && devices.wanted.size > 0;
    if ((this.#video.srcObject as MediaStream | null)?.getTracks()[0] !== camera)
      this.#video.srcObject = camera ? new MediaStream([camera]) : null;
    this.#video.hidden = !camera;
    this.#hint.hidden = Boolean(camera);
    this.#startButton.hidden = !isIdle;
    this.#hint.textContent = words[isIdle ? "later" : isOff("microphone") ? "all_off" : "camera_off"] ?? "";
    for (const device of DEVICES) {
      const [button, name = ""] = [this.#switches[device], words[device]];
      button.setAttribute("aria-pressed", String(!isOff(device)));
      setCaption(button, isOff(device) ? fill(words["off"], { name }) : name);
    }
    this.#selectors?.draw(devices.options);
    this.#meter?.(microphone);
  }

  #showError(message: string): void {
    this.#error.textContent = message;
    this.#error.hidden = !message;
  }
}

defineElement("palaver-preview", PalaverPreview);
