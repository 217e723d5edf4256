/** The client's own leases: their renewal, and their end by the clock. */

import { stopwatch } from "./palaver-deadline.js";
import { RequestRefused } from "./palaver-errors.js";
import type { Leases } from "./palaver-room.js";
import type { Lease } from "./protocol.js";

const MIN_TTL_MS = 500;
/** Longest time for which one successful claim keeps others from a lease, in ms. */
const MAX_HOLD_MS = 6000;
/** Number of own ended leases that are remembered, so that no late message brings one back. */
const MAX_ENDED = 1000;

/** Own lease after a confirmed claim. `ttlMs` is the time that the application wanted from that claim on, and may be infinite. */
type Hold = Lease & { ttlMs: number; leftMs: () => number; timers: ReturnType<typeof setTimeout>[] };
type SendRequest = (method: string, params: object, expiresAt?: number) => Promise<any>;

const keyOf = (lease: Lease) => `${lease.peer} ${lease.number}`;

/**
 * Sender of all claims and releases. `leases` shows this client as a holder only while a node's promise lasts. The client must pass each
 * event to `handleEvent`, also those from `emit`. It must call `setPeer` at each join, and before it sends `leave`, which frees the leases.
 */
export class LeaseKeeper {
  #peer = "";
  #holds = new Map<string, Hold>();
  #ended = new Set<string>();
  /** Pending request by lease. Each lease has one at a time, because replies may come in any order. */
  #turns = new Map<string, Promise<unknown>>();
  #leases: Leases;
  #request: SendRequest;
  #emit: (type: string, params: object) => void;

  constructor(leases: Leases, request: SendRequest, emit: (type: string, params: object) => void) {
    [this.#leases, this.#request, this.#emit] = [leases, request, emit];
    leases.isVoid = (name, lease) => this.#isOwn(lease) && !this.#isLive(name, lease);
  }

  /** Set the client's peer id, which is empty without a session. End the leases of an earlier session. */
  setPeer(peer: string, reason = "disconnected"): void {
    if (peer === this.#peer) return;
    this.#peer = peer;
    for (const name of this.#holds.keys()) this.#end(name, reason);
  }

  /** Send the application's `claim` or `release`. Repeat a claim whose reply is too late to rely on. */
  call(method: string, params: any, expiresAt: number): Promise<unknown> {
    const { name, number } = params;
    const shown = this.#leases.prune().get(name);
    return this.#inTurn(name, async () => {
      const lease = shown ?? this.#leases.prune().get(name);
      if (method === "release") {
        if (lease && this.#isOwn(lease) && (number ?? lease.number) === lease.number) this.#drop(name, lease);
        return this.#request(method, { ...params, number: number ?? lease?.number }, expiresAt); // the number spares the next holder
      }
      let minShare = this.#holds.has(name) ? 0 : 0.75; // a claim that has waited has little time left
      for (; number == null || this.#isLive(name, { peer: this.#peer, number }); minShare = 0) {
        const result = await this.#claim(params, expiresAt, minShare);
        if (result) return result;
      }
      throw new RequestRefused(method, { code: -32007, message: "not your lease", data: { reason: "not_found" } });
    });
  }

  /** Process an event that the room has applied. Return true if the application must not get the event. */
  handleEvent(type: string, params: any): boolean {
    if (type !== "leaseTaken" && type !== "leaseEnded") return false;
    const [hold, isOwn] = [this.#find(params.name, params), this.#isOwn(params)];
    if (type === "leaseTaken" && !hold) this.#end(params.name);
    if (type === "leaseTaken" || !(hold || isOwn)) return isOwn;
    // The node itself ends a lease when the application's time is over, so that the others see the reason `expired`.
    this.#drop(params.name, params, params.peer === this.#peer && !(hold && hold.ttlMs <= MAX_HOLD_MS && params.reason === "expired"));
    return !hold;
  }

  async #inTurn(name: string, work: () => Promise<unknown>): Promise<unknown> {
    while (this.#turns.has(name)) await this.#turns.get(name);
    const result = work();
    this.#turns.set(name, result.catch(() => {}).then(() => this.#turns.delete(name)));
    return result;
  }

  /** Send one claim. Return the result if more than `minShare` of the claimed time is left. */
  async #claim(params: any, expiresAt: number, minShare = 0): Promise<unknown> {
    const [name, ttlMs, ageMs] = [params.name, params.ttlMs ?? Infinity, stopwatch()];
    const askedMs = ttlMs <= MAX_HOLD_MS ? ttlMs : MAX_HOLD_MS;
    const leftMs = () => 0.98 * askedMs - ageMs(); // 2 % for clock drift
    const result = await this.#request("claim", { ...params, ttlMs: askedMs }, expiresAt);
    const { number } = result;
    const hold: Hold = { peer: this.#peer, number, ttlMs, leftMs, timers: [] };
    if (!this.#isLive(name, hold)) this.#end(name);
    if (this.#ended.has(keyOf(hold))) return this.#drop(name, hold, true);
    if (!this.#peer || leftMs() <= minShare * askedMs) return;
    const isCurrent = () => this.#holds.get(name) === hold;
    const renew = async () => {
      if (!isCurrent()) return;
      const renewal = { name, number, ttlMs: Math.max(MIN_TTL_MS, ttlMs - Math.round(ageMs())) };
      const error: any = await this.#claim(renewal, performance.now() + leftMs()).catch((error) => error);
      if (isCurrent()) error?.retry === "never" ? this.#end(name) : schedule(0);
    };
    // Replies start all timers, because a hidden tab runs a chain of timers only once a minute.
    const schedule = (pastMs: number) => {
      const intervalMs = Math.max(1000, 20 * this.#holds.size); // at most a quarter of the default rate limit
      hold.timers.push(setTimeout(() => (leftMs() > 0 ? this.#inTurn(name, renew) : this.#end(name)), intervalMs - pastMs));
    };
    this.#holds.get(name)?.timers.forEach(clearTimeout);
    this.#holds.set(name, hold);
    this.#leases.set(name, hold);
    hold.timers.push(setTimeout(() => this.#end(name), leftMs()));
    if (askedMs !== ttlMs) schedule(ageMs());
    return result;
  }

  #find(name: string, lease: Lease): Hold | undefined {
    const hold = this.#holds.get(name);
    return hold && keyOf(hold) === keyOf(lease) ? hold : undefined;
  }

  #isLive(name: string, lease: Lease): boolean {
    return (this.#find(name, lease)?.leftMs() ?? 0) > 0;
  }

  #isOwn(lease: Lease): boolean {
    return lease.peer === this.#peer || this.#ended.has(keyOf(lease));
  }

  #end(name: string, reason = "expired"): void {
    const hold = this.#holds.get(name);
    if (hold) this.#emit("leaseEnded", { name, peer: hold.peer, number: hold.number, reason });
  }

  #drop(name: string, lease: Lease, shouldRelease = false): void {
    this.#find(name, lease)?.timers.forEach(clearTimeout);
    if (this.#find(name, lease)) this.#holds.delete(name);
    if (this.#ended.add(keyOf(lease)).size > MAX_ENDED) this.#ended.delete(this.#ended.keys().next().value ?? "");
    this.#leases.prune();
    if (shouldRelease) this.#request("release", { name, number: lease.number }).catch(() => {});
  }
}
