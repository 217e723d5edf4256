"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Leases = void 0;
class Leases extends Map {
    #newest = 0;
    set(name, { peer, number }) {
        this.#newest = Math.max(this.#newest, number);
        return super.set(name, { peer, number });
    }
    holds(name, number) {
        return number >= (this.get(name)?.number ?? this.#newest + 1);
    }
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
exports.Leases = Leases;
