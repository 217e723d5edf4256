/** `<palaver-tile>`: one participant with video, audio, name and mute state, or the screen that a participant shares. */
import { type Participant } from "./palaver-call-state.js";
import { ElementBase } from "./palaver-dom.js";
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
        overloaded: string;
        encrypted: string;
        unheard: string;
        unseen: string;
        weak: string;
        bad: string;
    };
    get who(): Participant | null;
    set who(who: Participant | null);
    connectedCallback(): void;
    disconnectedCallback(): void;
}
