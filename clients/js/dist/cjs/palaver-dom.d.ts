/** Shared parts of the custom elements and pages: base class, style sheets, icons, buttons, labels of tiles and user gestures. */
import type { Participant } from "./palaver-call-state.js";
/** Base class of custom elements. Servers have no HTMLElement, but may import this module. */
export declare const ElementBase: {
    new (): HTMLElement;
    prototype: HTMLElement;
};
/** Run the setter for a property that the page assigned before the custom element was defined, and that therefore hides the setter. */
export declare function upgradeProperty<Name extends string>(element: {
    [Key in Name]: unknown;
}, name: Name): void;
/** Register a custom element, unless another copy of this package has done so or the module runs on a server. */
export declare function defineElement(name: string, constructor: CustomElementConstructor): void;
/** Return a constructed style sheet, because a CSP may forbid inline styles. Return null outside of a browser. */
export declare function styleSheet(text: string): CSSStyleSheet | null;
/** Add a style sheet to the document or shadow tree that contains the element. */
export declare function adopt(element: Node, sheet: CSSStyleSheet | null): void;
/** SVG path data of the icons, for a 24 × 24 view box. */
declare const ICONS: {
    microphone: string;
    camera: string;
    screen: string;
    chat: string;
    devices: string;
    leave: string;
    slash: string;
};
type Icon = keyof typeof ICONS;
/** Create an element with a CSS `part` name, text content and children. */
export declare function make<Kind extends keyof HTMLElementTagNameMap>(kind: Kind, part: string, text?: string, ...children: Node[]): HTMLElementTagNameMap[Kind];
/** Style sheet for the buttons that `makeControl` creates. The buttons inherit the text colour, and so fit any background. */
export declare const CONTROL_STYLES: CSSStyleSheet | null;
/** Create a button with an icon above its caption. `setCaption` changes the caption. */
export declare function makeControl(name: Icon, text: string): HTMLButtonElement;
export declare function setCaption(control: HTMLButtonElement, text: string): void;
/** Replace each `{name}` placeholder in a text with its value. */
export declare const fill: (text: string | undefined, values: Record<string, string>) => string;
/** Reconcile the children of `list` with `items` by id. Existing elements are reused, so that videos play on and buttons keep focus. */
export declare function reconcile<Item extends {
    id: string;
}, Child extends HTMLElement>(list: HTMLElement, items: readonly Item[], make: (item: Item) => Child, update?: (element: Child, item: Item) => void): void;
/** Return what the tile of a participant, or of the participant's screen, lacks because of a limit. Sound is named first. */
export declare function missingMedia({ missing }: Participant, isScreen: boolean): "unheard" | "unseen" | undefined;
/** Return the initials that a page shows in place of a video. */
export declare function initials(name: string): string;
/**
 * Call `listener` for each tap, click and key press in the page. Return a function that removes the listener.
 *
 * A scroll also ends with `touchend`, but is no activation. A listener must expect that the browser still refuses audio, and should remove
 * itself only after playback has succeeded.
 */
export declare function onGesture(listener: () => void): () => void;
export {};
