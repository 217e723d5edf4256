// @ts-check
/** DOM helpers of the console. Text from users is inserted as text, never as HTML. */

/** @typedef {Node | string | number | null | undefined | false} Child */

/** @param {string} id @returns {any} */
export const $ = (id) => document.getElementById(id);

/** Create an element. Attributes that begin with `on` are listeners. Values that are false, null or undefined are left out.
 * @param {string} tag @param {Record<string, any>} [attributes] @param {...Child} children @returns {HTMLElement} */
export function build(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value === false || value === null || value === undefined) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else element.setAttribute(name, value === true ? "" : String(value));
  }
  for (const child of children) if (child !== false && child !== null && child !== undefined) element.append(child instanceof Node ? child : String(child));
  return element;
}

/** JSON of the item from which each element was drawn. @type {WeakMap<Element, string>} */
const drawnItems = new WeakMap();

/** Show items as the children of an element. Only changed items are redrawn, and the focus stays on the control with the same `data-act`.
 * @template T @param {Element} parent @param {T[]} items @param {(item: T) => string} key @param {(item: T) => HTMLElement} draw */
export function show(parent, items, key, draw) {
  /** @type {Map<string, HTMLElement>} */
  const known = new Map([...parent.children].map((child) => [/** @type {HTMLElement} */ (child).dataset.key ?? "", /** @type {HTMLElement} */ (child)]));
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

/** Return a function that requests a run of `job`. Runs never overlap, and are at least `pause` ms apart.
 * @param {() => Promise<void>} job @param {number} pause @returns {() => void} */
export function throttled(job, pause) {
  let isBusy = false, isRequested = false;
  const run = async () => {
    isRequested = false;
    await job();
    setTimeout(() => {
      isBusy = false;
      if (isRequested) request();
    }, pause);
  };
  const request = () => {
    isRequested = true;
    if (isBusy) return;
    isBusy = true;
    void run();
  };
  return request;
}

/** @param {number} count @param {string} one @param {string} [many] */
export const counted = (count, one, many = `${one}s`) => `${count.toLocaleString("en")} ${count === 1 ? one : many}`;
