/** Leases: named locks in a room, such as the control of a robot, that one participant holds at a time. */
import type { Events, Lease } from "./protocol.js";
type LeaseEvent = ["leaseTaken", Events["leaseTaken"]] | ["leaseEnded", Events["leaseEnded"]];
/** Map from the name of each lease to its holder and its fencing token, `number`. */
export declare class Leases extends Map<string, Lease> {
    #private;
    set(name: string, { peer, number }: Lease): this;
    /**
     * Check the fencing token `number` that came with a command: return false if the sender has since lost the lease `name`.
     *
     * A token newer than the known ones is accepted, because the command may have overtaken the event `leaseTaken`.
     */
    holds(name: string, number: number): boolean;
    /** Replace all leases with the leases of a room snapshot. Yield the differences as `leaseEnded` and `leaseTaken` events. */
    replace(leases?: Record<string, Lease>): Generator<LeaseEvent, void>;
}
export {};
