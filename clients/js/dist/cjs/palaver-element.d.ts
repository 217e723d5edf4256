/**
 * `<palaver-call>`: a complete call for any page, from the preview of your devices to the chat.
 *
 *     <script type="module" src="https://call.example/palaver-element.js"></script>
 *     <palaver-call url="wss://call.example/v1" room="garden" token-url="/token"></palaver-call>
 *
 * docs/browser-client.md describes its attributes, events, parts and words.
 */
import { CallController, type View } from "./palaver-call-controller.js";
import { type Token } from "./palaver-credentials.js";
import { Devices } from "./palaver-devices.js";
import { ElementBase } from "./palaver-dom.js";
import { PalaverPreview } from "./palaver-preview.js";
import { PalaverTile } from "./palaver-tile.js";
export { PalaverPreview, PalaverTile };
declare const SOURCES: readonly ["microphone", "camera", "screen"];
type Source = (typeof SOURCES)[number];
export declare class PalaverCall extends ElementBase {
    #private;
    static readonly words: Record<string, string>;
    static readonly observedAttributes: string[];
    /** Current state of the call: connection, participants, chat messages and waiting guests. Replaced after each change. */
    view: View;
    /** Devices of this element, before and during a call. */
    readonly devices: Devices;
    constructor();
    /**
     * Token, invitation code, or function that returns either. Overrides the attributes `token` and `token-url`, and may change in a call.
     */
    get token(): Token | null;
    set token(token: Token | null);
    /** Underlying `Palaver` client, for requests and events that the element does not expose. Null outside of a call. */
    get client(): CallController["client"] | null;
    get call(): CallController["call"] | null;
    connectedCallback(): void;
    /** Leave the call, unless the element was only moved within its page. */
    disconnectedCallback(): void;
    /** Apply a changed attribute. `microphone` and `camera` only set the initial state, and are ignored during a call. */
    attributeChangedCallback(name: string, _before: string | null, value: string | null): void;
    join(): Promise<void>;
    leave(): Promise<void>;
    /** Turn your microphone or camera on or off, or start or stop sharing your screen, as the buttons do. */
    toggle(source: Source): Promise<void>;
}
/** Attributes of `<palaver-call>`. */
export interface CallAttributes {
    url?: string | undefined;
    room?: string | undefined;
    token?: Token | undefined;
    "token-url"?: string | undefined;
    name?: string | undefined;
    microphone?: "off" | undefined;
    camera?: "off" | undefined;
    chat?: "off" | undefined;
    videos?: "all" | undefined;
    preview?: "" | "off" | undefined;
    auto?: "" | undefined;
}
/** @ts-ignore: projects without React lack these types, and do not need them */
type InReact<Child> = import("react").DetailedHTMLProps<import("react").HTMLAttributes<Child>, Child>;
/** @ts-ignore: projects without React lack this module */
declare module "react" {
    namespace JSX {
        interface IntrinsicElements {
            "palaver-call": InReact<PalaverCall> & CallAttributes;
            "palaver-preview": InReact<PalaverPreview> & Pick<CallAttributes, "auto">;
            "palaver-tile": InReact<PalaverTile> & {
                screen?: "" | undefined;
            };
        }
    }
}
declare global {
    interface HTMLElementTagNameMap {
        "palaver-call": PalaverCall;
        "palaver-preview": PalaverPreview;
        "palaver-tile": PalaverTile;
    }
}
