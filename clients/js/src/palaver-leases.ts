/** Leases: named locks in a room, such as the control of a robot, that one participant holds at a time. */

import type { Events, Lease } from "./protocol.js";

type LeaseEvent = ["leaseTaken", Events["leaseTaken"]] | ["leaseEnded", Events["leaseEnded"]];

/** Map from the name of each lease to its holder and its fencing token, `number`. */
export class Leases extends Map<string, Lease> {
  /** Highest fencing token seen so far. The room assigns a higher token to each new holder of any lease. */
  #newest = 0;

  override set(name: string, { peer, number }: Lease): this {
    this.#newest = Math.max(this.#newest, number);
    return super.set(name, { peer, number });
  }

  /**
   * Check the fencing token `number` that came with a command: return false if the sender has since lost the lease `name`.
   *
   * A token newer than the known ones is accepted, because the command may have overtaken the event `leaseTaken`.
   */
  holds(name: string, number: number): boolean {
    return number >= (this.get(name)?.number ?? this.#newest + 1);
  }

  /** Replace all leases with the leases of a room snapshot. Yield the differences as `leaseEnded` and `leaseTaken` events. */
  *replace(leases: Record<string, Lease> = {}): Generator<LeaseEvent, void> {
    const current = new Map(Object.entries(leases));
    for (const [name, lease] of [...this]) {
      if (current.get(name)?.number === lease.number) continue;
      this.delete(name);
      yield ["leaseEnded", { name, ...lease, reason: "disconnected" }];
    }
    for (const [name, lease] of current) {
      if (this.has(name)) continue;
      this.set(name, lease);
      yield ["leaseTaken", { name, ...lease }];
    }
  }
}
