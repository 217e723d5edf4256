/** `<palaver-tile>`: one participant with video, audio, name and mute state, or the screen that a participant shares. */
import { type Participant } from "./palaver-state.js";
/** Base class of custom elements. Servers have no HTMLElement, but may import this module. */
export declare const ElementBase: {
    new (): HTMLElement;
    prototype: HTMLElement;
};
/** Run the setter for a property that the page assigned before the custom element was defined, and that therefore hides the setter. */
export declare function upgradeProperty<Name extends string>(element: {
    [Key in Name]: unknown;
}, name: Name): void;
/**
 * `<palaver-tile>` element, which plays one participant's video and audio and shows the name. Set the property `who` to the participant
 * again after each change. The content is in the light DOM, so page styles apply.
 */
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
