/** One visit to a call, from waiting outside to leaving. Shared by the React hook, `<palaver-call>` and the meeting page. */
import type { Call, Source } from "./palaver-call.js";
import { Chat } from "./palaver-chat.js";
import type { ChatMessage } from "./palaver-chat.js";
import { Devices } from "./palaver-devices.js";
import type { Device, DeviceOptions } from "./palaver-devices.js";
import { Emitter } from "./palaver-emitter.js";
import type { State } from "./palaver-events.js";
import { WaitingGuests } from "./palaver-guests.js";
import type { Guest } from "./palaver-guests.js";
import { callOf } from "./palaver-media.js";
import { Sending } from "./palaver-sending.js";
import type { CallState, Participant } from "./palaver-state.js";
import { Palaver } from "./palaver.js";
import type { JoinRequest } from "./palaver.js";
/** Options of a visit: which call to join, under which name, and which devices to turn on. */
export interface Where extends Pick<JoinRequest, "room" | "token" | "attributes" | "call"> {
    /** Address of the gateway, `wss://…/v1`. */
    url: string;
    /** Display name for the other participants, if the token has none. */
    name?: string | undefined;
    /** Whether the device is on at the start. The default is on, unless you turned the device off in a preview. */
    microphone?: boolean | undefined;
    camera?: boolean | undefined;
}
/** Everything that a page shows at one moment. Each change creates a new object that shares all unchanged parts. */
export interface View extends Pick<CallState, "participants" | "recorded"> {
    /** State of the client. `knocking` waits for a moderator to admit you, `waiting` for what `problem` names: an unopened room, or a node. */
    state: State | "knocking";
    /** Reason why the call ended; null if you left. */
    error: (Error & {
        reason?: string;
    }) | null;
    /** Last error that did not end the call, such as a denied camera. */
    problem: (Error & {
        reason?: string;
    }) | null;
    /** Your own entry, after you have joined. */
    you: Participant | null;
    /** Other participants who share their screen. */
    screens: Participant[];
    /** Chat messages, the oldest first. */
    messages: readonly ChatMessage[];
    /** Guests who wait for admission. Only moderators see them. */
    guests: readonly Guest[];
    /** Available microphones, cameras and speakers. */
    options: DeviceOptions;
}
/** View before a call, and on a server. */
export declare const NOBODY: View;
interface VisitEvents {
    /** The view has changed. */
    view: View;
    /** A call has started. This happens again if the room was created anew with the other kind of call. */
    call: {
        call: Call;
        sending: Sending;
    };
}
/** A single visit; create another one to join again. Devices that a preview has opened in `devices` are published at once. */
export declare class Visit extends Emitter<VisitEvents> {
    #private;
    readonly devices: Devices;
    readonly client: Palaver;
    view: View;
    readonly chat: Chat;
    readonly guests: WaitingGuests;
    constructor(where: Where, devices?: Devices, client?: Palaver);
    get call(): Call | null;
    /** Join the room. Never rejects: a failure is the `error` of the view. Does not wait for your devices. */
    join(): Promise<void>;
    /** Replace the token by a newer one for the same identity and room, in any state of the visit. */
    setToken(token: Where["token"]): void;
    protected makeCall(): ReturnType<typeof callOf>;
    protected makeSending(call: Call): Sending;
    /** Return whether your token and role allow you to send a source. */
    maySend(source: Source): boolean;
    /** Turn your microphone or camera on or off, or start or stop sharing your screen. */
    toggle(source: Device | "screen"): Promise<void>;
    /** Turn your devices off and leave the room. */
    leave(): Promise<void>;
}
export {};
