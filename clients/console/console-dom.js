// @ts-check
/** DOM and formatting helpers of the console. Text from users is inserted as text, never as HTML. */

/** @typedef {Node | string | number | null | undefined | false} Child */

/** @param {string} id @returns {any} */
export const $ = (id) => document.getElementById(id);

/** @param {unknown} value */
const isOmitted = (value) => value === false || value === null || value === undefined;

/** Create an element. Attributes that begin with `on` are listeners. Values that are false, null or undefined are left out.
 * @param {string} tag @param {Record<string, any>} [attributes] @param {...Child} children @returns {HTMLElement} */
export function build(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (isOmitted(value)) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else element.setAttribute(name, value === true ? "" : String(value));
  }
  for (const child of children) if (!isOmitted(child)) element.append(child instanceof Node ? child : String(child));
  return element;
}

/** Set the text of an element, and hide the element if the text is empty. @param {HTMLElement} element @param {string} text */
export function showText(element, text) {
  element.textContent = text;
  element.hidden = !text;
}

/** Create a line of secondary text from those parts that are not empty. @param {unknown[]} parts */
export const caption = (parts, separator = " · ") => build("small", { class: "soft" }, parts.filter(Boolean).join(separator));

/** JSON of the item from which each element was drawn. @type {WeakMap<Element, string>} */
const drawnItems = new WeakMap();

/** Show items as the children of an element. Only changed items are redrawn, and the focus stays on the control with the same `data-act`.
 * @template T @param {Element} parent @param {T[]} items @param {(item: T) => string} key @param {(item: T) => HTMLElement} draw */
export function reconcile(parent, items, key, draw) {
  const known = new Map([...parent.children].map((child) => [child.getAttribute("data-key") ?? "", child]));
  const active = /** @type {HTMLElement | null} */ (document.activeElement);
  let cursor = parent.firstElementChild;
  for (const item of items) {
    const id = key(item);
    const json = JSON.stringify(item);
    const old = known.get(id);
    known.delete(id);
    if (old && drawnItems.get(old) === json) {
      if (old === cursor) cursor = cursor.nextElementSibling;
      else parent.insertBefore(old, cursor);
      continue;
    }
    const fresh = draw(item);
    fresh.dataset.key = id;
    drawnItems.set(fresh, json);
    const act = old?.contains(active) ? active?.dataset.act : undefined;
    if (old && old === cursor) cursor = cursor.nextElementSibling;
    old?.remove();
    parent.insertBefore(fresh, cursor);
    if (act) /** @type {HTMLElement | null} */ (fresh.querySelector(`[data-act="${act}"]`) ?? fresh)?.focus();
  }
  for (const old of known.values()) old.remove();
  if (active !== document.activeElement && parent.contains(active)) active?.focus(); // moving an element takes its focus
}

/** @param {number} count @param {string} one @param {string} [many] */
export const formatCount = (count, one, many = `${one}s`) => `${count.toLocaleString("en")} ${count === 1 ? one : many}`;

const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const day = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium" });

/** Format a Unix time, with the date unless the time is today. @param {number} seconds */
export function formatTime(seconds) {
  const when = new Date(seconds * 1000);
  return when.toDateString() === new Date().toDateString() ? clock.format(when) : `${day.format(when)}, ${clock.format(when)}`;
}
