"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.LeaseKeeper = void 0;
const palaver_deadline_js_1 = require("./palaver-deadline.js");
const palaver_errors_js_1 = require("./palaver-errors.js");
const MIN_TTL_MS = 500;
const MAX_HOLD_MS = 6000;
const MAX_ENDED = 1000;
const keyOf = (lease) => `${lease.peer} ${lease.number}`;
class LeaseKeeper {
    #peer = "";
    #holds = new Map();
    #ended = new Set();
    #turns = new Map();
    #leases;
    #request;
    #emit;
    constructor(leases, request, emit) {
        [this.#leases, this.#request, this.#emit] = [leases, request, emit];
        leases.isVoid = (name, lease) => this.#isOwn(lease) && !this.#isLive(name, lease);
    }
    setPeer(peer, reason = "disconnected") {
        if (peer === this.#peer)
            return;
        this.#peer = peer;
        for (const name of this.#holds.keys())
            this.#end(name, reason);
    }
    call(method, params, expiresAt) {
        const { name, number } = params;
        const shown = this.#leases.prune().get(name);
        return this.#inTurn(name, async () => {
            const lease = shown ?? this.#leases.prune().get(name);
            if (method === "release") {
                if (lease && this.#isOwn(lease) && (number ?? lease.number) === lease.number)
                    this.#drop(name, lease);
                return this.#request(method, { ...params, number: number ?? lease?.number }, expiresAt);
            }
            let minShare = this.#holds.has(name) ? 0 : 0.75;
            for (; number == null || this.#isLive(name, { peer: this.#peer, number }); minShare = 0) {
                const result = await this.#claim(params, expiresAt, minShare);
                if (result)
                    return result;
            }
            throw new palaver_errors_js_1.RequestRefused(method, { code: -32007, message: "not your lease", data: { reason: "not_found" } });
        });
    }
    handleEvent(type, params) {
        if (type !== "leaseTaken" && type !== "leaseEnded")
            return false;
        const [hold, isOwn] = [this.#find(params.name, params), this.#isOwn(params)];
        if (type === "leaseTaken" && !hold)
            this.#end(params.name);
        if (type === "leaseTaken" || !(hold || isOwn))
            return isOwn;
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
    async #claim(params, expiresAt, minShare = 0) {
        const [name, ttlMs, ageMs] = [params.name, params.ttlMs ?? Infinity, (0, palaver_deadline_js_1.stopwatch)()];
        const askedMs = ttlMs <= MAX_HOLD_MS ? ttlMs : MAX_HOLD_MS;
        const leftMs = () => 0.98 * askedMs - ageMs();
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
        const schedule = (pastMs) => {
            const intervalMs = Math.max(1000, 20 * this.#holds.size);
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
exports.LeaseKeeper = LeaseKeeper;
