// @ts-check
/** Keyboard shortcuts: M toggles the microphone, V the camera, and the space bar unmutes you while it is pressed. */

import { isOn } from "./demo-choices.js";

/** Selector of the input elements in which shortcuts are disabled. */
const TEXT_INPUTS = "input:not([type=radio], [type=checkbox]), textarea, select, [contenteditable]";
/** Selector of the elements that the space bar activates. */
const ACTIVATED_BY_SPACE = "button, a, summary, input";
const SOURCES = /** @type {Record<string, "microphone"|"camera">} */ ({ KeyM: "microphone", KeyV: "camera" });

export class Keys {
  #isPushToTalk = false;
  /** @type {Element | null} last element clicked by mouse; push-to-talk works although it has the focus */ #clicked = null;
  #listeners = new AbortController();

  /** @param {import("./palaver-call.js").Call} call @param {import("./palaver-device-publisher.js").DevicePublisher} sending */
  constructor(call, sending) {
    this.call = call;
    this.sending = sending;
    const { signal } = this.#listeners;
    addEventListener("click", ({ detail, target }) => {
      this.#clicked = detail > 0 && target instanceof Element ? target.closest(ACTIVATED_BY_SPACE) : null; // detail is 0 for a click by keyboard
    }, { signal });
    addEventListener("keydown", (event) => this.#down(event), { signal });
    addEventListener("keyup", ({ code }) => code === "Space" && this.#endPushToTalk(), { signal });
    addEventListener("blur", () => this.#endPushToTalk(), { signal }); // another window receives the keyup event
  }

  end() {
    this.#listeners.abort();
  }

  /** @param {KeyboardEvent} event */
  #down(event) {
    const { code, key, target } = event;
    if (event.ctrlKey || event.metaKey || event.altKey || !isOn("keys") || !this.call.client.you) return;
    if (!(target instanceof Element) || target.matches(TEXT_INPUTS) || target.closest("dialog")) return;
    const source = SOURCES[`Key${key.toUpperCase()}`]; // the letter, regardless of the keyboard layout
    if (source && !event.repeat) void this.sending.toggle(source);
    if (code !== "Space" || (target.matches(ACTIVATED_BY_SPACE) && target !== this.#clicked)) return;
    if (!this.#isPushToTalk && !this.call.local.get("microphone")?.muted) return;
    event.preventDefault(); // prevents scrolling, and a click on the focused element
    if (!this.#isPushToTalk) void this.sending.toggle("microphone", true);
    this.#isPushToTalk = true;
  }

  #endPushToTalk() {
    if (this.#isPushToTalk) void this.sending.toggle("microphone", false);
    this.#isPushToTalk = false;
  }
}
