/** Controller of a whole call, from the waiting room to leaving. Shared by the React hook, `<palaver-call>` and the meeting page. */
import { type AbsenceReason } from "./palaver-absence.js";
import type { CallState, Participant } from "./palaver-call-state.js";
import { type Call, type ReceiveOptions, type Source } from "./palaver-call.js";
import { Chat, type ChatMessage } from "./palaver-chat.js";
import { DevicePublisher } from "./palaver-device-publisher.js";
import { Devices, type Device, type DeviceOptions } from "./palaver-devices.js";
import { Emitter } from "./palaver-emitter.js";
import { WaitingGuests, type Guest } from "./palaver-guests.js";
import { callOf } from "./palaver-media.js";
import { Palaver, type State, type JoinRequest } from "./palaver.js";
/** Options for joining a call: gateway, room, token, display name, and the devices to turn on. */
export interface Where extends Pick<JoinRequest, "room" | "token" | "attributes" | "call">, ReceiveOptions {
    /** Address of the gateway, `wss://…/v1`. */
    url: string;
    /** Display name for the other participants, if the token has none. */
    name?: string | undefined;
    /** Whether microphone and camera are on after the join. The default is on, unless the device was turned off in a preview. */
    microphone?: boolean | undefined;
    camera?: boolean | undefined;
}
/** Immutable snapshot of a call for rendering. Each change creates a new snapshot that shares the unchanged parts. */
export interface View extends Pick<CallState, "participants" | "recorded" | "audience"> {
    /** Connection state. `knocking`: a moderator has to admit you. `waiting`: the room is not open or no node answers; see `problem`. */
    state: State | "knocking";
    /** Error that ended the call; null during the call and after `leave`. */
    error: (Error & {
        reason?: string;
    }) | null;
    /** Last error that did not end the call, such as a denied camera. A problem with one `peer` ends when that peer connects or leaves. */
    problem: (Error & {
        reason?: string;
        peer?: string;
    }) | null;
    /** The local participant; null before the join. */
    you: Participant | null;
    /** Entries to render as tiles: `participants`, with one entry for each camera of a participant who has several. */
    tiles: Participant[];
    /** Other participants who share their screen. */
    screens: Participant[];
    /** Chat messages, the oldest first. */
    messages: readonly ChatMessage[];
    /** Guests who wait for admission. Only moderators see them. */
    guests: readonly Guest[];
    /** Available microphones, cameras and speakers. */
    options: DeviceOptions;
    /** Question for the user, after the call has turned `sources` off by itself. Ends with `confirmDevices`, or when a source is turned on. */
    absence: {
        reason: AbsenceReason;
        sources: (Device | "screen")[];
    } | null;
}
/** Initial view, used before a call and for server-side rendering. */
export declare const INITIAL_VIEW: View;
interface CallControllerEvents {
    /** The connection state, participants, chat, waiting guests or devices have changed. Carries the new snapshot to render. */
    view: View;
    /** The media call was created: after the join, and again if the room is recreated with the other kind of call (SFU or peer-to-peer). */
    call: {
        call: Call;
        publisher: DevicePublisher;
    };
}
/**
 * Controller that joins a room once, runs the media call, chat and waiting room, and exposes their state as `view`. Joining again needs a
 * new `CallController`. Tracks that a preview has opened in `devices` are published right after the join.
 */
export declare class CallController extends Emitter<CallControllerEvents> {
    #private;
    readonly devices: Devices;
    readonly client: Palaver;
    view: View;
    readonly chat: Chat;
    readonly guests: WaitingGuests;
    constructor(options: Where, devices?: Devices, client?: Palaver);
    get call(): Call | null;
    /** Join the room without waiting for the devices to open. Never rejects: a failure appears as `view.error`. */
    join(): Promise<void>;
    /** Replace the token by a newer one for the same identity and room, in any state of the call. */
    setToken(token: NonNullable<Where["token"]>): void;
    /** Answer the question `view.absence`: turn its sources on again, or leave them off. The browser asks again which screen to share. */
    confirmDevices(turnOn: boolean): Promise<void>;
    protected makeCall(): ReturnType<typeof callOf>;
    protected makePublisher(call: Call): DevicePublisher;
    /** Return whether your token and role allow you to send a source. */
    maySend(source: Source): boolean;
    /** Turn your microphone or camera on or off, also while you wait for the join, or start or stop sharing your screen. */
    toggle(source: Device | "screen"): Promise<void>;
    /** Turn your devices off and leave the room. */
    leave(): Promise<void>;
}
/**
 * Return one entry for each camera of a participant who has several, and any other participant unchanged. Only the first entry has the
 * participant's `id` and audio.
 */
export declare function splitByCamera(who: Participant): Participant[];
export {};
