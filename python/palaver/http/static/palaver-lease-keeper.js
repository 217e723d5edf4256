/** The client's own leases: their renewal, and their end by the clock. */
import { stopwatch } from "./palaver-deadline.js";
import { RequestRefused } from "./palaver-errors.js";
const MIN_TTL_MS = 500;
/** Longest time for which one successful claim keeps others from a lease, in ms. */
const MAX_HOLD_MS = 6000;
/** Number of own ended leases that are remembered, so that no late message brings one back. */
const MAX_ENDED = 1000;
const keyOf = (lease) => `${lease.peer} ${lease.number}`;
/**
 * Sender of all claims and releases. `leases` shows this client as a holder only while a node's promise lasts. The client must pass each
 * event to `handleEvent`, also those from `emit`. It must call `setPeer` at each join, and before it sends `leave`, which frees the leases.
 */
export class LeaseKeeper {
    #peer = "";
    #holds = new Map();
    #ended = new Set();
    /** Pending request by lease. Each lease has one at a time, because replies may come in any order. */
    #turns = new Map();
    #leases;
    #request;
    #emit;
    constructor(leases, request, emit) {
        [this.#leases, this.#request, this.#emit] = [leases, request, emit];
        leases.isVoid = (name, lease) => this.#isOwn(lease) && !this.#isLive(name, lease);
    }
    /** Set the client's peer id, which is empty without a session. End the leases of an earlier session. */
    setPeer(peer, reason = "disconnected") {
        if (peer === this.#peer)
            return;
        this.#peer = peer;
        for (const name of this.#holds.keys())
            this.#end(name, reason);
    }
    /** Send the application's `claim` or `release`. Repeat a claim whose reply is too late to rely on. */
    call(method, params, expiresAt) {
        const { name, number } = params;
        const shown = this.#leases.prune().get(name);
        return this.#inTurn(name, async () => {
            const lease = shown ?? this.#leases.prune().get(name);
            if (method === "release") {
                if (lease && this.#isOwn(lease) && (number ?? lease.number) === lease.number)
                    this.#drop(name, lease);
                return this.#request(method, { ...params, number: number ?? lease?.number }, expiresAt); // the number spares the next holder
            }
            let minShare = this.#holds.has(name) ? 0 : 0.75; // a claim that has waited has little time left
            for (; number == null || this.#isLive(name, { peer: this.#peer, number }); minShare = 0) {
                const result = await this.#claim(params, expiresAt, minShare);
                if (result)
                    return result;
            }
            throw new RequestRefused(method, { code: -32007, message: "not your lease", data: { reason: "not_found" } });
        });
    }
    /** Process an event that the room has applied. Return true if the application must not get the event. */
    handleEvent(type, params) {
        if (type !== "leaseTaken" && type !== "leaseEnded")
            return false;
        const [hold, isOwn] = [this.#find(params.name, params), this.#isOwn(params)];
        if (type === "leaseTaken" && !hold)
            this.#end(params.name);
        if (type === "leaseTaken" || !(hold || isOwn))
            return isOwn;
        // The node itself ends a lease when the application's time is over, so that the others see the reason `expired`.
        this.#drop(params.name, params, params.peer === this.#peer && !(hold && hold.ttlMs <= MAX_HOLD_MS && params.reason === "expired"));
        return !hold;
    }
    async #inTurn(name, work) {
        while (this.#turns.has(name))
            await this.#turns.get(name);
        const result = work();
        this.#turns.set(name, result.catch(() => { }).then(() => this.#turns.delete(name)));
        return result;
    }
    /** Send one claim. Return the result if more than `minShare` of the claimed time is left. */
    async #claim(params, expiresAt, minShare = 0) {
        const [name, ttlMs, ageMs] = [params.name, params.ttlMs ?? Infinity, stopwatch()];
        const askedMs = ttlMs <= MAX_HOLD_MS ? ttlMs : MAX_HOLD_MS;
        const leftMs = () => 0.98 * askedMs - ageMs(); // 2 % for clock drift
        const result = await this.#request("claim", { ...params, ttlMs: askedMs }, expiresAt);
        const { number } = result;
        const hold = { peer: this.#peer, number, ttlMs, leftMs, timers: [] };
        if (!this.#isLive(name, hold))
            this.#end(name);
        if (this.#ended.has(keyOf(hold)))
            return this.#drop(name, hold, true);
        if (!this.#peer || leftMs() <= minShare * askedMs)
            return;
        const isCurrent = () => this.#holds.get(name) === hold;
        const renew = async () => {
            if (!isCurrent())
                return;
            const renewal = { name, number, ttlMs: Math.max(MIN_TTL_MS, ttlMs - Math.round(ageMs())) };
            const error = await this.#claim(renewal, performance.now() + leftMs()).catch((error) => error);
            if (isCurrent())
                error?.retry === "never" ? this.#end(name) : schedule(0);
        };
        // Replies start all timers, because a hidden tab runs a chain of timers only once a minute.
        const schedule = (pastMs) => {
            const intervalMs = Math.max(1000, 20 * this.#holds.size); // at most a quarter of the default rate limit
            hold.timers.push(setTimeout(() => (leftMs() > 0 ? this.#inTurn(name, renew) : this.#end(name)), intervalMs - pastMs));
        };
        this.#holds.get(name)?.timers.forEach(clearTimeout);
        this.#holds.set(name, hold);
        this.#leases.set(name, hold);
        hold.timers.push(setTimeout(() => this.#end(name), leftMs()));
        if (askedMs !== ttlMs)
            schedule(ageMs());
        return result;
    }
    #find(name, lease) {
        const hold = this.#holds.get(name);
        return hold && keyOf(hold) === keyOf(lease) ? hold : undefined;
    }
    #isLive(name, lease) {
        return (this.#find(name, lease)?.leftMs() ?? 0) > 0;
    }
    #isOwn(lease) {
        return lease.peer === this.#peer || this.#ended.has(keyOf(lease));
    }
    #end(name, reason = "expired") {
        const hold = this.#holds.get(name);
        if (hold)
            this.#emit("leaseEnded", { name, peer: hold.peer, number: hold.number, reason });
    }
    #drop(name, lease, shouldRelease = false) {
        this.#find(name, lease)?.timers.forEach(clearTimeout);
        if (this.#find(name, lease))
            this.#holds.delete(name);
        if (this.#ended.add(keyOf(lease)).size > MAX_ENDED)
            this.#ended.delete(this.#ended.keys().next().value ?? "");
        this.#leases.prune();
        if (shouldRelease)
            this.#request("release", { name, number: lease.number }).catch(() => { });
    }
}
