// @ts-check
/** DOM helpers of the meeting page. Text from the network is inserted as text, never as HTML. */

/** @param {string} id @returns {any} */
export const $ = (id) => document.getElementById(id);

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag @param {Partial<HTMLElementTagNameMap[T]>} [properties] @param {(Node | string)[]} children
 * @returns {HTMLElementTagNameMap[T]}
 */
export function make(tag, properties = {}, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children);
  return element;
}

/** Return an SVG element that shows the symbol `icon-<name>` of index.html. @param {string} name */
export function icon(name) {
  const space = "http://www.w3.org/2000/svg";
  const [svg, use] = [document.createElementNS(space, "svg"), document.createElementNS(space, "use")];
  svg.setAttribute("aria-hidden", "true");
  use.setAttribute("href", `#icon-${name}`);
  svg.append(use);
  return svg;
}

/** Set the text of an element, and hide the element if the text is empty. @param {HTMLElement} element @param {string} text */
export function showText(element, text) {
  element.textContent = text;
  element.hidden = !text;
}

/** Make a video element play one local track, or nothing. @param {HTMLVideoElement} video @param {MediaStreamTrack} [track] */
export function showTrack(video, track) {
  const current = /** @type {MediaStream | null} */ (video.srcObject)?.getTracks()[0];
  if (current !== track) video.srcObject = track ? new MediaStream([track]) : null;
}
