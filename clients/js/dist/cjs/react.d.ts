import type { ComponentType, HTMLAttributes } from "react";
import { Devices, type Device, type DeviceOptions } from "./palaver-devices.js";
import "./palaver-element.js";
import type { PalaverCall } from "./palaver-element.js";
import type { Participant } from "./palaver-call-state.js";
import { CallController, type View, type Where } from "./palaver-call-controller.js";
export type { Devices, Participant, View, Where };
/** Result of `useDevices`: the state of the local devices before a call, and the actions for the buttons of a preview. */
export interface DevicesInReact {
    /** Devices to pass to `useCall` and `Preview`. */
    devices: Devices;
    /** Whether microphone and camera are switched on, and so will be published after the join. */
    on: Record<Device, boolean>;
    /** Tracks of the open devices. */
    tracks: Devices["tracks"];
    /** Available microphones, cameras and speakers. */
    options: DeviceOptions;
    /** Error of the browser from the latest attempt to open a device. */
    problem: Error | null;
    /** Open the devices that are on. The browser may ask for permission. */
    open: () => Promise<void>;
    /** Turn a device on or off. */
    toggle: (device: Device) => Promise<void>;
    /** Choose one of `options`, and remember the choice in the browser. */
    choose: Devices["choose"];
}
/** Manage microphone and camera for a preview before a call. The devices close when the component unmounts. */
export declare function useDevices(): DevicesInReact;
/** Result of `useCall`: the current snapshot of the call, and the actions for its buttons. */
export interface CallInReact extends View {
    /** Turn your microphone or camera on or off, or start or stop sharing your screen. */
    toggle: CallController["toggle"];
    confirmDevices: CallController["confirmDevices"];
    leave: CallController["leave"];
    /** Send a message to the chat. */
    say: (text: string) => Promise<void>;
    /** Admit a waiting guest to the room. */
    admit: (identity: string) => Promise<void>;
    /** Hide a waiting guest from `guests`. The guest continues to wait. */
    dismiss: (identity: string) => void;
    /** Choose one of `options`, and remember the choice in the browser. */
    choose: Devices["choose"];
    /** Underlying `Palaver` client, for requests and events that the hook does not expose. */
    client: CallController["client"] | null;
    call: CallController["call"] | null;
}
export interface CallRequest extends Omit<Where, "token"> {
    /** A token, an invitation code, or a function that returns either. While the value is empty, the hook joins only with `cookie`. */
    token?: Where["token"] | null | undefined;
    /** Join without a token, as the user whom the application's `authenticate` finds by the site's cookie. */
    cookie?: boolean | undefined;
    /** Devices from `useDevices`. The devices that are switched on are published after the join. */
    devices?: Devices | undefined;
}
/**
 * Join a call, and leave it when the component unmounts. The call starts when `token` is not empty, or `cookie` is true. Another `url`
 * or `room`, or a `token` for another identity, starts another call. A renewed token replaces the old one.
 * A function as `token` may be a new one at each render.
 */
export declare function useCall(options: CallRequest): CallInReact;
export interface TileProps extends HTMLAttributes<HTMLElement> {
    who: Participant;
    /** Show the shared screen of the participant instead of the camera. */
    screen?: boolean;
}
/** Tile of a participant with video, audio, name and mute state. Renders again only when `who` has changed. */
export declare const Tile: ComponentType<TileProps>;
export interface PreviewProps extends HTMLAttributes<HTMLElement> {
    /** Devices from `useDevices`. */
    devices: Devices;
    /** Open the devices at once, without a click. */
    auto?: boolean;
}
/** Preview of your camera and the level of your microphone, with a choice of devices. */
export declare const Preview: ComponentType<PreviewProps>;
export interface ConferenceProps extends HTMLAttributes<HTMLElement> {
    /** Address of the gateway, `wss://…/v1`. */
    url: string;
    /** Name of the room. The default is the room of the token. */
    room?: string | undefined;
    /** A token, the code of an invitation, or a function that returns one. */
    token?: Where["token"] | null | undefined;
    /** URL of your server that returns a token as plain text for `?name=…`. Used if there is no `token`. */
    tokenUrl?: string | undefined;
    /** Display name. Without this prop, the component asks for a name, unless `token` is a JWT or a function. */
    name?: string | undefined;
    /** Whether microphone and camera are on after the join. The default is true. */
    microphone?: boolean;
    camera?: boolean;
    /** Whether the call has a chat. */
    chat?: boolean;
    /** `"all"` receives a track for every camera, also for those that are scrolled out of view. */
    videos?: "all" | undefined;
    /** `true` opens the devices at once, and `false` hides the preview. */
    preview?: boolean | undefined;
    /** Join without a click. */
    auto?: boolean;
    onJoined?: (detail: Pick<PalaverCall, "client" | "call">) => void;
    onLeft?: (detail: Pick<View, "error">) => void;
    onProblem?: (detail: {
        error: NonNullable<View["problem"]>;
    }) => void;
    /** Listener that receives a snapshot of the call after each change. */
    onView?: (view: View) => void;
}
/**
 * A complete call, from the preview of your devices to the chat. Renders `<palaver-call>` with the same styles and words. Another `url` or
 * `room`, or a `token` for another identity, starts another call.
 */
export declare const Conference: ComponentType<ConferenceProps>;
