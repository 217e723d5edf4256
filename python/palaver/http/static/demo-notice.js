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
 * @property {string} [about] topic; the next notice with the same topic replaces this notice
 * @property {() => boolean} [holds] condition; `dropStaleNotices` removes the notice when this function returns false
 * @property {boolean} [stays] whether the notice has no timeout; a notice with an action never has one
 * @property {boolean} [isShort] whether the notice is minor, with a short timeout and no close button
 * @property {{label: string, run: () => void}} [action]
 */

class Notice {
  /** @param {string} text @param {NoticeOptions} about */
  constructor(text, { holds, stays, isShort = false, action }) {
    this.holds = holds;
    const close = make("button", { type: "button", className: "dismiss", ariaLabel: translate("notice.close") }, "×");
    close.onclick = () => drop(this);
    this.element = make("div", { className: "notice" }, make("span", {}, text));
    if (action) this.element.append(make("button", { type: "button", onclick: () => (drop(this), action.run()) }, action.label));
    this.element.classList.toggle("short", isShort);
    if (!isShort) this.element.append(close);
    if (!stays && !action) this.#expireAfter(isShort ? SHORT_DISPLAY_MS : DISPLAY_MS);
  }

  /** @param {number} ms */
  #expireAfter(ms) {
    setTimeout(() => (this.element.matches(":hover, :focus-within") ? this.#expireAfter(ms) : drop(this)), ms);
  }
}

/** @type {Map<string, Notice>} by topic */ const visible = new Map();

/** @param {string} text @param {NoticeOptions} [about] */
export function notice(text, about = {}) {
  const key = about.about ?? text;
  const [last, next] = [visible.get(key), new Notice(text, about)];
  const hadFocus = last?.element.contains(document.activeElement);
  if (last) last.element.replaceWith(next.element);
  else $("notice").append(next.element);
  if (hadFocus) next.element.querySelector("button")?.focus();
  visible.set(key, next);
}

/** Run an action, and show a notice with the error if the action fails. @param {() => Promise<any>} run */
export const attempt = (run) => run().catch((error) => notice(explain(error)));

/** Return whether a notice with this topic is visible. @param {string} about */
export const hasNotice = (about) => visible.has(about);

/** Remove the notices whose `holds` condition has become false. */
export function dropStaleNotices() {
  for (const item of visible.values()) if (item.holds?.() === false) drop(item);
}

/** @param {Notice} item */
function drop(item) {
  for (const [key, other] of visible) if (other === item) visible.delete(key);
  const hadFocus = item.element.contains(document.activeElement);
  item.element.remove();
  if (hadFocus) $("room-name").focus();
}

export function clearNotices() {
  for (const item of visible.values()) drop(item);
}

/** Announce a change to users of screen readers. @param {string} text */
export function announce(text) {
  $("announcement").textContent = text;
}
