/** `<palaver-tile>`: one participant with video, audio, name and mute state, or the screen that a participant shares. */
import { type Participant } from "./palaver-state.js";
/** Base class of custom elements. Servers have no HTMLElement, but may import this module. */
export declare const ElementBase: {
    new (): HTMLElement;
    prototype: HTMLElement;
};
/** Pass a property that the page set before the custom element was defined through the element's setter. */
export declare function upgradeProperty<Name extends string>(element: {
    [Key in Name]: unknown;
}, name: Name): void;
/** Element that plays and labels the participant in `who`, which must be set after each change. The content is in the light DOM. */
export declare class PalaverTile extends ElementBase {
    #private;
    static readonly words: {
        muted: string;
        small: string;
        none: string;
        codec: string;
    };
    get who(): Participant | null;
    set who(who: Participant | null);
    connectedCallback(): void;
    disconnectedCallback(): void;
}
