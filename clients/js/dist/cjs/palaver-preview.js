"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.PalaverPreview = exports.DeviceSelectors = exports.reopenWhenChosen = exports.PREVIEW_STYLES = void 0;
exports.explainDeviceError = explainDeviceError;
const palaver_audio_level_js_1 = require("./palaver-audio-level.js");
const palaver_devices_js_1 = require("./palaver-devices.js");
const palaver_dom_js_1 = require("./palaver-dom.js");
exports.PREVIEW_STYLES = (0, palaver_dom_js_1.styleSheet)(`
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
const WORDS = {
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
const ERROR_KEYS = {
    NotAllowedError: "denied", NotFoundError: "missing", OverconstrainedError: "missing", NotReadableError: "busy", AbortError: "busy",
};
function explainDeviceError(words, { name, message }, missing) {
    const [first = "", second] = missing.map((device) => words[device]?.toLocaleLowerCase());
    const devices = second ? (0, palaver_dom_js_1.fill)(words["both"], { first, second }) : first;
    const key = navigator.mediaDevices ? ERROR_KEYS[name] : "insecure";
    return key ? (0, palaver_dom_js_1.fill)(words[key], { devices }) : message;
}
const reopenWhenChosen = (devices) => devices.on("chosen", ({ source }) => {
    if (!devices.tracks[source])
        return;
    devices.close([source]);
    void devices.open([source]);
});
exports.reopenWhenChosen = reopenWhenChosen;
class DeviceSelectors {
    element;
    #lists;
    #drawn;
    constructor(words, choose) {
        const lists = palaver_devices_js_1.DEVICE_KINDS.map((kind) => {
            const list = (0, palaver_dom_js_1.make)("select", "select");
            list.onchange = () => choose(kind, list.value);
            return [kind, list];
        });
        this.#lists = Object.fromEntries(lists);
        this.element = (0, palaver_dom_js_1.make)("div", "choices", "", ...lists.map(([kind, list]) => (0, palaver_dom_js_1.make)("label", "choice", words[kind], list)));
        this.element.className = "palaver-choices";
    }
    draw(options) {
        if (options === this.#drawn)
            return;
        this.#drawn = options;
        for (const kind of palaver_devices_js_1.DEVICE_KINDS) {
            const list = this.#lists[kind];
            list.replaceChildren(...options[kind].map(({ id, label, isChosen }) => new Option(label, id, isChosen, isChosen)));
            list.parentElement.hidden = options[kind].length === 0;
        }
        this.element.hidden = palaver_devices_js_1.DEVICE_KINDS.every((kind) => options[kind].length === 0);
    }
}
exports.DeviceSelectors = DeviceSelectors;
class PalaverPreview extends palaver_dom_js_1.ElementBase {
    static words = WORDS;
    words = this.constructor.words;
    #devices;
    #selectors;
    #video;
    #hint;
    #startButton;
    #meter;
    #error;
    #switches;
    #hasRequested = false;
    #cleanups = [];
    get devices() {
        return (this.#devices ??= new palaver_devices_js_1.Devices());
    }
    set devices(devices) {
        if (devices === this.#devices)
            return;
        this.#stop();
        this.#devices = devices;
        if (this.isConnected)
            this.#start();
    }
    connectedCallback() {
        (0, palaver_dom_js_1.upgradeProperty)(this, "devices");
        if (!this.#selectors)
            this.#build();
        for (const styles of [palaver_dom_js_1.CONTROL_STYLES, exports.PREVIEW_STYLES])
            (0, palaver_dom_js_1.adopt)(this, styles);
        this.#start();
    }
    disconnectedCallback() {
        this.#stop();
    }
    async open() {
        this.#hasRequested = true;
        this.#showError("");
        await this.devices.open([...this.devices.wanted]);
    }
    async toggle(device) {
        const { devices } = this;
        if (devices.wanted.has(device))
            return devices.close([device]);
        this.#hasRequested = true;
        this.#showError("");
        await devices.open([device]);
    }
    #start() {
        const { devices, words } = this;
        this.#stop();
        this.#cleanups = [
            devices.on("change", () => this.#draw()),
            devices.on("options", () => this.#draw()),
            devices.on("problem", ({ error, missing }) => this.#showError(explainDeviceError(words, error, missing))),
            (0, exports.reopenWhenChosen)(devices),
            devices.watch(),
        ];
        this.#draw();
        if (this.hasAttribute("auto") && !this.#hasRequested)
            void this.open();
    }
    #stop() {
        for (const cleanup of this.#cleanups.splice(0))
            cleanup();
        this.#meter?.();
        if (this.#video)
            this.#video.srcObject = null;
    }
    #build() {
        const { words } = this;
        this.#video = (0, palaver_dom_js_1.make)("video", "video");
        Object.assign(this.#video, { autoplay: true, playsInline: true, muted: true });
        this.#hint = (0, palaver_dom_js_1.make)("p", "hint");
        this.#startButton = (0, palaver_dom_js_1.make)("button", "button look", words["look"]);
        Object.assign(this.#startButton, { type: "button", onclick: () => void this.open() });
        const switches = palaver_devices_js_1.DEVICES.map((device) => {
            const button = (0, palaver_dom_js_1.makeControl)(device, words[device] ?? "");
            button.onclick = () => void this.toggle(device);
            return [device, button];
        });
        this.#switches = Object.fromEntries(switches);
        const level = (0, palaver_dom_js_1.make)("div", "level");
        this.#meter = (0, palaver_audio_level_js_1.createMeter)(level);
        Object.assign(level, { role: "meter", ariaLabel: words["level"], ariaValueMin: "0", ariaValueMax: "100" });
        this.#error = (0, palaver_dom_js_1.make)("p", "fault");
        this.#error.hidden = true;
        this.#error.setAttribute("aria-live", "polite");
        this.#selectors = new DeviceSelectors(words, (kind, id) => this.devices.choose(kind, id));
        const buttons = (0, palaver_dom_js_1.make)("div", "switches", "", ...switches.map(([, button]) => button));
        this.append((0, palaver_dom_js_1.make)("div", "mirror", "", this.#video, this.#hint, this.#startButton, buttons, level), this.#error, this.#selectors.element);
    }
    #draw() {
        const { devices, words } = this;
        const { camera, microphone } = devices.tracks;
        const isOff = (device) => !devices.wanted.has(device);
        const isIdle = !camera && !microphone && devices.wanted.size > 0;
        if (this.#video.srcObject?.getTracks()[0] !== camera)
            this.#video.srcObject = camera ? new MediaStream([camera]) : null;
        this.#video.hidden = !camera;
        this.#hint.hidden = Boolean(camera);
        this.#startButton.hidden = !isIdle;
        this.#hint.textContent = words[isIdle ? "later" : isOff("microphone") ? "all_off" : "camera_off"] ?? "";
        for (const device of palaver_devices_js_1.DEVICES) {
            const [button, name = ""] = [this.#switches[device], words[device]];
            button.setAttribute("aria-pressed", String(!isOff(device)));
            (0, palaver_dom_js_1.setCaption)(button, isOff(device) ? (0, palaver_dom_js_1.fill)(words["off"], { name }) : name);
        }
        this.#selectors?.draw(devices.options);
        this.#meter?.(microphone);
    }
    #showError(message) {
        this.#error.textContent = message;
        this.#error.hidden = !message;
    }
}
exports.PalaverPreview = PalaverPreview;
(0, palaver_dom_js_1.defineElement)("palaver-preview", PalaverPreview);
