// @ts-check
/** Notices (toasts) above the tiles, each with at most one button. A notice disappears after a timeout or when its condition ends. */

import { $, make } from "./demo-dom.js";
import { translate } from "./demo-language.js";
import { explain } from "./demo-words.js";

/** Display time of a notice, in ms. The time is extended while the notice has the pointer or the focus. */
const DISPLAY_MS = 10_000;
/** Display time of a notice with `isShort`, in ms. */
const SHORT_DISPLAY_MS = 4000;

/**
 * @typedef {object} NoticeOptions
 * @property {string} [topic] the next notice with the same topic replaces this notice; the default is the text
 * @property {() => boolean} [isRelevant] `dropStaleNotices` removes the notice when this function returns false
 * @property {boolean} [isSticky] whether the notice has no timeout; a notice with an action never has one
 * @property {boolean} [isShort] whether the notice is minor, with a short timeout and no close button
 * @property {{label: string, run: () => void}} [action]
 */

/** @type {Map<string, Notice>} by topic */ const visible = new Map();

class Notice {
  /** @param {string} text @param {NoticeOptions} options */
  constructor(text, { topic = text, isRelevant, isSticky, isShort = false, action }) {
    this.topic = topic;
    this.isRelevant = isRelevant;
    const close = make("button", { type: "button", className: "dismiss", ariaLabel: translate("notice.close") }, "×");
    close.onclick = () => this.remove();
    this.element = make("div", { className: "notice" }, make("span", {}, text));
    if (action) this.element.append(make("button", { type: "button", onclick: () => (this.remove(), action.run()) }, action.label));
    this.element.classList.toggle("short", isShort);
    if (!isShort) this.element.append(close);
    if (!isSticky && !action) this.#expireAfter(isShort ? SHORT_DISPLAY_MS : DISPLAY_MS);
  }

  remove() {
    if (visible.get(this.topic) === this) visible.delete(this.topic);
    const hadFocus = this.element.contains(document.activeElement);
    this.element.remove();
    if (hadFocus) $("room-name").focus();
  }

  /** @param {number} ms */
  #expireAfter(ms) {
    setTimeout(() => (this.element.matches(":hover, :focus-within") ? this.#expireAfter(ms) : this.remove()), ms);
  }
}

/** @param {string} text @param {NoticeOptions} [options] */
export function showNotice(text, options = {}) {
  const next = new Notice(text, options);
  const previous = visible.get(next.topic);
  const hadFocus = previous?.element.contains(document.activeElement);
  if (previous) previous.element.replaceWith(next.element);
  else $("notice").append(next.element);
  if (hadFocus) next.element.querySelector("button")?.focus();
  visible.set(next.topic, next);
}

/** Run an action, and show a notice with the error if the action fails. @param {() => Promise<any>} run */
export const tryAction = (run) => run().catch((error) => showNotice(explain(error)));

/** Return whether a notice with this topic is visible. @param {string} topic */
export const hasNotice = (topic) => visible.has(topic);

/** Remove the notices that are no longer relevant. */
export function dropStaleNotices() {
  for (const item of visible.values()) if (item.isRelevant?.() === false) item.remove();
}

export function clearNotices() {
  for (const item of visible.values()) item.remove();
}

/** Announce a change to users of screen readers. @param {string} text */
export function announce(text) {
  $("announcement").textContent = text;
}
