/** Leases: named locks in a room, such as the control of a robot, that one participant holds at a time. */
/** Map from the name of each lease to its holder and its fencing token, `number`. */
export class Leases extends Map {
    /** Highest fencing token seen so far. The room assigns a higher token to each new holder of any lease. */
    #newest = 0;
    set(name, { peer, number }) {
        this.#newest = Math.max(this.#newest, number);
        return super.set(name, { peer, number });
    }
    /**
     * Check the fencing token `number` that came with a command: return false if the sender has since lost the lease `name`.
     *
     * A token newer than the known ones is accepted, because the command may have overtaken the event `leaseTaken`.
     */
    holds(name, number) {
        return number >= (this.get(name)?.number ?? this.#newest + 1);
    }
    /** Replace all leases with the leases of a room snapshot. Yield the differences as `leaseEnded` and `leaseTaken` events. */
    *replace(leases = {}) {
        const current = new Map(Object.entries(leases));
        for (const [name, lease] of [...this]) {
            if (current.get(name)?.number === lease.number)
                continue;
            this.delete(name);
            yield ["leaseEnded", { name, ...lease, reason: "disconnected" }];
        }
        for (const [name, lease] of current) {
            if (this.has(name))
                continue;
            this.set(name, lease);
            yield ["leaseTaken", { name, ...lease }];
        }
    }
}
