/** Waiting room: the guests who ask to join a locked room, until a moderator admits them. */
import { Emitter } from "./palaver-emitter.js";
import type { Palaver } from "./palaver.js";
export interface Guest {
    identity: string;
    /** Display name, or the identity of a guest without a name. */
    name: string;
}
/** List of the guests who wait for admission, empty unless you moderate. Emits `change` for each change, and `knock` for a new guest. */
export declare class WaitingGuests extends Emitter<{
    change: readonly Guest[];
    knock: Guest;
}> {
    #private;
    /** Waiting guests in the order of arrival. Each change replaces the array. */
    list: readonly Guest[];
    constructor(client: Palaver);
    /** Let a guest into the room. Rejects if the node refuses. */
    admit(identity: string): Promise<void>;
    /** Hide a guest from the list without admitting or refusing the guest, who continues to wait. */
    dismiss(identity: string): void;
    /** Undo all `dismiss` calls. Hidden guests who still wait for admission reappear with the next `peerKnocking` event. */
    recall(): void;
}
