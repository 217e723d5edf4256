/** Microphone, camera and speaker of this machine: the available devices, the chosen ones, and the open tracks. */
import { Emitter } from "./palaver-emitter.js";
export declare const DEVICES: readonly ["microphone", "camera"];
export type Device = (typeof DEVICES)[number];
export declare const DEVICE_KINDS: readonly ["microphone", "camera", "speaker"];
export type DeviceKind = (typeof DEVICE_KINDS)[number];
/** A microphone, camera or speaker that the user can choose. */
export interface DeviceOption {
    id: string;
    /** Display name. Browsers hide the names until the user allows access to a device; `Devices.nameOf` supplies a placeholder. */
    label: string;
    isChosen: boolean;
}
export type DeviceOptions = Readonly<Record<DeviceKind, readonly DeviceOption[]>>;
/** Store the position of a device's switch for this tab, so that a reload or another call does not turn the device on. */
export declare const rememberSwitch: (source: Device, isOn: boolean) => boolean;
interface DeviceEvents {
    /** A track was opened or closed. */
    change: object;
    /** The list of devices or the choice has changed. */
    options: DeviceOptions;
    /** The user has chosen another microphone or camera. The listener must replace the open track of that source. */
    chosen: {
        source: Device;
    };
    /** `getUserMedia` has failed for the devices in `missing`. `error` is the browser's error for the first of those devices. */
    problem: {
        error: any;
        missing: Device[];
    };
    /** An open device was unplugged. */
    lost: {
        source: Device;
    };
}
/** Manager of the local microphone, camera and speaker. Opens and closes tracks, and remembers the user's choice of devices. */
export declare class Devices extends Emitter<DeviceEvents> {
    #private;
    tracks: Partial<Record<Device, MediaStreamTrack>>;
    /** Device ids that the user has chosen, stored in the browser. */
    chosen: Partial<Record<DeviceKind, string>>;
    options: DeviceOptions;
    /** Devices that are switched on, whether or not their tracks are open yet. A track that arrives for any other device is stopped. */
    wanted: Set<"camera" | "microphone">;
    /** Return the label for the nth device of a kind while the browser hides the real name. */
    nameOf: (kind: DeviceKind, n: number) => string;
    /** Keep `options` up to date. Return a function that stops the updates. */
    watch(): () => void;
    /** Update `options` and return them. Browsers reveal the names of devices after the user has allowed access to one. */
    list(): Promise<DeviceOptions>;
    /** Choose a device and store the choice in the browser. Emit `chosen` for a microphone or camera; a speaker is applied at once. */
    choose(kind: DeviceKind, id: string): void;
    /**
     * Open devices with one `getUserMedia` request, or separately if that request fails. Never rejects: failures are emitted as `problem`.
     */
    open(sources: Device[]): Promise<void>;
    /**
     * Take over a track that the application has opened, so that `close` stops the track and `open` opens the same device again. Return
     * false, and change nothing, for a track that does not come from a device, such as that of a canvas.
     */
    adopt(source: Device, track: MediaStreamTrack): boolean;
    /** Stop the tracks of devices, which also turns off the light of a camera. */
    close(sources?: readonly Device[]): void;
}
export declare function mediaDevices(): MediaDevices;
export {};
