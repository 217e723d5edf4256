/** The client's own leases: their renewal, and their end by the clock. */
import type { Leases } from "./palaver-room.js";
type SendRequest = (method: string, params: object, expiresAt?: number) => Promise<any>;
/**
 * Sender of all claims and releases. `leases` shows this client as a holder only while a node's promise lasts. The client must pass each
 * event to `handleEvent`, also those from `emit`. It must call `setPeer` at each join, and before it sends `leave`, which frees the leases.
 */
export declare class LeaseKeeper {
    #private;
    constructor(leases: Leases, request: SendRequest, emit: (type: string, params: object) => void);
    /** Set the client's peer id, which is empty without a session. End the leases of an earlier session. */
    setPeer(peer: string, reason?: string): void;
    /** Send the application's `claim` or `release`. Repeat a claim whose reply is too late to rely on. */
    call(method: string, params: any, expiresAt: number): Promise<unknown>;
    /** Process an event that the room has applied. Return true if the application must not get the event. */
    handleEvent(type: string, params: any): boolean;
}
export {};
