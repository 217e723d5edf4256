/** Shared parts of the custom elements and pages: base class, style sheets, icons, buttons, labels of tiles and user gestures. */
/** Base class of custom elements. Servers have no HTMLElement, but may import this module. */
export const ElementBase = globalThis.HTMLElement ?? class {
};
/** Run the setter for a property that the page assigned before the custom element was defined, and that therefore hides the setter. */
export function upgradeProperty(element, name) {
    const descriptor = Object.getOwnPropertyDescriptor(element, name);
    if (descriptor && Reflect.deleteProperty(element, name))
        element[name] = descriptor.value;
}
/** Register a custom element, unless another copy of this package has done so or the module runs on a server. */
export function defineElement(name, constructor) {
    if (!globalThis.customElements?.get(name))
        globalThis.customElements?.define(name, constructor);
}
/** Return a constructed style sheet, because a CSP may forbid inline styles. Return null outside of a browser. */
export function styleSheet(text) {
    if (!globalThis.CSSStyleSheet?.prototype.replaceSync)
        return null;
    const styles = new CSSStyleSheet();
    styles.replaceSync(text);
    return styles;
}
/** Add a style sheet to the document or shadow tree that contains the element. */
export function adopt(element, sheet) {
    const root = element.getRootNode();
    if (sheet && !root.adoptedStyleSheets?.includes(sheet))
        root.adoptedStyleSheets = [...(root.adoptedStyleSheets ?? []), sheet];
}
/** SVG path data of the icons, for a 24 × 24 view box. */
const ICONS = {
    microphone: "M12 3a3 3 0 0 1 3 3v5a3 3 0 0 1-6 0V6a3 3 0 0 1 3-3zM5.5 11.5a6.5 6.5 0 0 0 13 0M12 18v3",
    camera: "M5.5 6.5H13A2.5 2.5 0 0 1 15.5 9v6a2.5 2.5 0 0 1-2.5 2.5H5.5A2.5 2.5 0 0 1 3 15V9a2.5 2.5 0 0 1 2.5-2.5zM15.5 11l5-3v8l-5-3z",
    screen: "M5 4.5h14a2 2 0 0 1 2 2v8a2 2 0 0 1-2 2H5a2 2 0 0 1-2-2v-8a2 2 0 0 1 2-2zM9 20h6M12 13.5v-6M9.3 10 12 7.3l2.7 2.7",
    chat: "M4 5h16v11H10l-4 4v-4H4z",
    devices: "M4 7h8.3M17.7 7H20M4 17h2.3M11.7 17H20M17.7 7a2.7 2.7 0 1 1-5.4 0 2.7 2.7 0 0 1 5.4 0zM11.7 17a2.7 2.7 0 1 1-5.4 0 2.7 2.7 0 0 1 5.4 0z",
    leave: "M3.5 14.5c5-4.5 12-4.5 17 0L18 17l-3.2-1.6v-2.2c-1.9-.6-3.7-.6-5.6 0v2.2L6 17z",
    slash: "M4 4l16 16",
};
/** Return an SVG icon. Microphone and camera icons include a diagonal line, which CSS shows while the device is off. */
function makeIcon(name) {
    const namespace = "http://www.w3.org/2000/svg";
    const svg = document.createElementNS(namespace, "svg");
    for (const [attribute, value] of [["viewBox", "0 0 24 24"], ["aria-hidden", "true"], ["part", "icon"]])
        svg.setAttribute(attribute, value);
    const outlines = name === "microphone" || name === "camera" ? [name, "slash"] : [name];
    for (const outline of outlines) {
        const path = document.createElementNS(namespace, "path");
        path.setAttribute("d", ICONS[outline]);
        path.setAttribute("class", outline);
        svg.append(path);
    }
    return svg;
}
/** Create an element with a CSS `part` name, text content and children. */
export function make(kind, part, text = "", ...children) {
    const element = document.createElement(kind);
    element.setAttribute("part", part);
    element.append(text, ...children);
    return element;
}
/** Style sheet for the buttons that `makeControl` creates. The buttons inherit the text colour, and so fit any background. */
export const CONTROL_STYLES = styleSheet(`
:where(.palaver-control) { display: grid; justify-items: center; align-content: start; gap: 0.3rem; position: relative; min-width: 5.5rem;
  margin: 0; padding: 0.2rem; border: 0; border-radius: 1rem; background: none; color: inherit; font: inherit; font-size: 0.75rem;
  line-height: 1.2; cursor: pointer }
:where(.palaver-control > svg) { width: 1.35rem; height: 1.35rem; padding: 0.75rem; border-radius: 1rem; fill: none; stroke: currentColor;
  stroke-width: 1.7; stroke-linecap: round; stroke-linejoin: round; background: color-mix(in srgb, currentColor 14%, transparent);
  transition: background 0.15s }
:where(.palaver-control:hover > svg) { background: color-mix(in srgb, currentColor 26%, transparent) }
:where(.palaver-control .slash) { visibility: hidden }
:where(.palaver-control[aria-pressed=false] .slash) { visibility: visible }
:where(.palaver-control[aria-pressed=false]:is([part~=microphone], [part~=camera]) > svg, .palaver-control[part~=leave] > svg) {
  background: #b8392f; color: #fff }
:where(.palaver-control[part~=leave] .leave) { fill: currentColor }
:where(.palaver-control:is([part~=screen][aria-pressed=true], [aria-expanded=true]) > svg) {
  background: var(--palaver-accent, #1f7a52); color: #fff }
`);
/** Create a button with an icon above its caption. `setCaption` changes the caption. */
export function makeControl(name, text) {
    const button = make("button", `button ${name}`, "", makeIcon(name), make("span", "caption", text));
    Object.assign(button, { type: "button", className: "palaver-control", title: text });
    return button;
}
export function setCaption(control, text) {
    if (control.title === text)
        return;
    control.title = text;
    control.querySelector("[part=caption]").textContent = text;
}
/** Replace each `{name}` placeholder in a text with its value. */
export const fill = (text = "", values) => text.replace(/\{(\w+)\}/g, (_, name) => values[name] ?? "");
/** Reconcile the children of `list` with `items` by id. Existing elements are reused, so that videos play on and buttons keep focus. */
export function reconcile(list, items, make, update) {
    const old = new Map([...list.children].map((element) => [element.id, element]));
    for (const item of items) {
        const element = old.get(item.id) ?? Object.assign(make(item), { id: item.id });
        old.delete(item.id);
        update?.(element, item);
        if (!element.isConnected)
            list.append(element);
    }
    for (const element of old.values())
        element.remove();
}
/** Return what the tile of a participant, or of the participant's screen, lacks because of a limit. Sound is named first. */
export function missingMedia({ missing }, isScreen) {
    if (missing?.[isScreen ? "screenAudio" : "microphone"])
        return "unheard";
    return missing?.[isScreen ? "screen" : "camera"] && "unseen";
}
/** Return the initials that a page shows in place of a video. */
export function initials(name) {
    const words = name.split(/[\s._()-]+/u).filter(Boolean);
    return words.slice(0, 2).map((word) => [...word][0]?.toLocaleUpperCase()).join("") || "?";
}
/**
 * DOM events that count as user activation. `pointerdown` on a touch screen does not count, because it may start a scroll (HTML § 6.4.2).
 * Safari sends no `click` for elements that are not clickable, so `touchend` is needed, too.
 */
const ACTIVATIONS = ["touchend", "click", "keydown"];
/**
 * Call `listener` for each tap, click and key press in the page. Return a function that removes the listener.
 *
 * A scroll also ends with `touchend`, but is no activation. A listener must expect that the browser still refuses audio, and should remove
 * itself only after playback has succeeded.
 */
export function onGesture(listener) {
    const controller = new AbortController();
    for (const type of ACTIVATIONS)
        addEventListener(type, listener, { capture: true, passive: true, signal: controller.signal });
    return () => controller.abort();
}
