/** Detection of the returns to a room after which no device may send without its user's consent. The rules are those of absence.py. */
import { Emitter } from "./palaver-emitter.js";
/** Time for which a page must stand still for an absence, in ms. By then, the media node and all peers have closed their connections. */
const SUSPENDED_MS = 35_000;
/** Time for which a client must reconnect for an absence, in ms. Longer than the reboot of a server. */
const OFFLINE_MS = 120_000;
const CHECK_MS = 500;
/** Maximum number of identities that count as known. */
const MAX_KNOWN = 10_000;
/** Watch of each client. The listeners share it, so that a call that replaces another knows the same people. */
const watches = new WeakMap();
/**
 * Call `listener` after a long absence (`away`), and when the room has started again with other people (`strangers`). The call comes before
 * media connections are restored, so a track that the listener mutes reaches nobody. Return a function that ends the watch.
 */
export function watchAbsence(client, listener) {
    let watch = watches.get(client);
    if (!watch?.users) {
        const events = new Emitter();
        watches.set(client, (watch = { events, users: 0, end: detectAbsences(client, (reason) => events.emit("absence", reason)) }));
    }
    watch.users++;
    let remove = watch.events.on("absence", (reason) => listener(reason));
    return () => {
        if (!remove)
            return;
        remove();
        remove = null;
        if (--watch.users === 0)
            watch.end();
    };
}
function detectAbsences(client, listener) {
    const timer = new AbsenceTimer(client, () => listener("away"));
    const hasStrangers = strangerDetector(client);
    const checkPeople = () => hasStrangers() && listener("strangers");
    const onJoined = () => {
        timer.check();
        timer.finish();
        checkPeople();
    };
    const interval = setInterval(() => timer.check(), CHECK_MS);
    interval.unref?.(); // the watch must not keep Node.js running
    const cleanups = [
        () => clearInterval(interval),
        client.on("snapshot", onJoined),
        client.on("peerJoined", checkPeople),
        client.on("state", ({ state }) => (state === "closed" ? end() : state === "joined" && onJoined())),
    ];
    const end = () => cleanups.forEach((cleanup) => cleanup());
    return end;
}
/** Measure of the time for which a client has been away. */
class AbsenceTimer {
    client;
    onAbsence;
    #wall = Date.now();
    #monotonic = performance.now();
    #awayMs = 0;
    constructor(client, onAbsence) {
        this.client = client;
        this.onAbsence = onAbsence;
    }
    /** Account for the time since the previous call. */
    check() {
        const wallMs = Date.now() - this.#wall;
        const monotonicMs = performance.now() - this.#monotonic;
        this.#wall += wallMs;
        this.#monotonic += monotonicMs;
        if (Math.max(wallMs, monotonicMs) > SUSPENDED_MS)
            this.#awayMs = Infinity;
        else if (this.client.state === "reconnecting")
            this.#awayMs += monotonicMs;
        if (monotonicMs > SUSPENDED_MS)
            this.finish();
        // The machine has slept, which can stop the monotonic clock, or its wall clock was set. Only the latter leaves the socket working.
        else if (wallMs > SUSPENDED_MS)
            this.client.call("heartbeat", { t: this.#wall }, { timeoutMs: 1000 }).then(() => (this.#awayMs = 0), () => this.finish());
    }
    /** Report the time so far if it is an absence, and start again. */
    finish() {
        if (this.#awayMs > OFFLINE_MS)
            this.onAbsence();
        this.#awayMs = 0;
    }
}
/** Return a function that tells whether the room has started again since its previous call, and has an unknown identity. */
function strangerDetector(client) {
    let { room, you, peers } = client;
    let isRestarted = false;
    let hadAudience = false;
    const known = new Set([...peers.values()].map(({ identity }) => identity));
    return () => {
        const seated = new Map([...client.peers].filter(([, { seatlessMs }]) => seatlessMs === undefined));
        const identities = [...seated.values()].map(({ identity }) => identity);
        const hasSamePeer = client.you?.peer === you?.peer || [...peers.keys()].some((id) => seated.has(id));
        const isNewRoom = client.room?.epoch !== room?.epoch && !hasSamePeer;
        hadAudience ||= Boolean(room?.audience); // its members are unknown, and any of them may be listed after a restart
        isRestarted = client.room?.id === room?.id && !hadAudience && (isRestarted || isNewRoom);
        const hasStranger = isRestarted && identities.some((identity) => !known.has(identity));
        isRestarted &&= identities.length === 0 && known.size > 0; // the first to arrive shows whether the meeting is the same
        if (known.size > MAX_KNOWN)
            known.clear();
        for (const identity of identities)
            known.add(identity);
        ({ room, you, peers } = client);
        return hasStranger;
    };
}
