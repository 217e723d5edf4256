/** Style sheets, icons and buttons of the custom elements. The style sheets are constructed, since a CSP may forbid inline styles. */
/** Return a constructed style sheet for CSS text, or null outside of a browser. */
export declare function sheet(text: string): CSSStyleSheet | null;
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
/** Style sheet for the buttons that `control` creates. The buttons inherit the text colour, and so fit any background. */
export declare const CONTROL_STYLES: CSSStyleSheet | null;
/** Create a button with an icon above its caption. `relabel` changes the caption. */
export declare function control(name: Icon, text: string): HTMLButtonElement;
export declare function relabel(control: HTMLButtonElement, text: string): void;
export {};
