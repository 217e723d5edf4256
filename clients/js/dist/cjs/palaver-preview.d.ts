/** `<palaver-preview>`: preview of your camera and microphone before a call, with a choice of devices. */
import { Devices, type Device, type DeviceKind, type DeviceOptions } from "./palaver-devices.js";
import { ElementBase } from "./palaver-dom.js";
/** Style sheet for `<palaver-preview>` and `DeviceSelectors`. */
export declare const PREVIEW_STYLES: CSSStyleSheet | null;
declare const WORDS: Record<string, string>;
/** Return a message for the user that explains a `getUserMedia` error and how to fix the cause. */
export declare function explainDeviceError(words: typeof WORDS, { name, message }: Error, missing: readonly Device[]): string;
/** Reopen an open microphone or camera whenever the user chooses another device. Return a function that removes the listener. */
export declare const reopenWhenChosen: (devices: Devices) => (() => void);
/** Selection lists for microphone, camera and speaker. Empty lists are hidden. */
export declare class DeviceSelectors {
    #private;
    readonly element: HTMLElement;
    constructor(words: typeof WORDS, choose: (kind: DeviceKind, id: string) => void);
    draw(options: DeviceOptions): void;
}
/**
 * Element with a camera preview, a microphone level meter and device selectors. Opens the devices after a click, or at once with the
 * attribute `auto`. The page must pass `devices` to a call or close them. The content is in the light DOM, so page styles apply.
 */
export declare class PalaverPreview extends ElementBase {
    #private;
    static readonly words: Record<string, string>;
    /** User-visible texts by key. Must be set before the element is inserted into a page. */
    words: Record<string, string>;
    get devices(): Devices;
    set devices(devices: Devices);
    connectedCallback(): void;
    disconnectedCallback(): void;
    /** Open all devices that are not turned off. */
    open(): Promise<void>;
    /** Turn a device on or off. */
    toggle(device: Device): Promise<void>;
}
export {};
