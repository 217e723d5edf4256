/** Publishing, muting and switching of the local microphone, camera and screen during a call. */
import type { Call } from "./palaver-call.js";
import { type Device, type Devices } from "./palaver-devices.js";
/** Return whether the browser can share a screen. Browsers on phones cannot. */
export declare const canShareScreen: () => boolean;
/** Controller that publishes the tracks of `Devices` in a `Call`. No method rejects: the call or the devices emit failures as `problem`. */
export declare class DevicePublisher {
    #private;
    protected readonly call: Call;
    protected readonly devices: Devices;
    /** Functions that `end` calls to remove listeners. */
    protected readonly cleanups: (() => void)[];
    /** Create a publisher of `devices` in `call`. After the call, the caller must close `devices` or use them for the next call. */
    constructor(call: Call, devices: Devices);
    /** Open devices that are not open yet, and publish their tracks. */
    open(sources: Device[]): Promise<void>;
    /** Toggle a source. If `isOn` is given, toggle only a published source that is not in that state yet. */
    toggle(source: Device | "screen", isOn?: boolean): Promise<void>;
    end(): void;
    /** Replace an unplugged device with another device, or unpublish the source. Return whether a replacement was opened. */
    protected onUnplugged(source: Device): Promise<boolean>;
    /** Report that the user tried to unmute a source that a moderator keeps muted. */
    protected onUnmuteDenied(source: Device): void;
    /** Report a failure of `getDisplayMedia`. NotAllowedError is ignored, because it usually means that the user cancelled the dialog. */
    protected onShareFailed(error: any): void;
}
