"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.watchAbsence = watchAbsence;
const palaver_emitter_js_1 = require("./palaver-emitter.js");
const SUSPENDED_MS = 35_000;
const OFFLINE_MS = 120_000;
const CHECK_MS = 500;
const MAX_KNOWN = 10_000;
const watches = new WeakMap();
function watchAbsence(client, listener) {
    let watch = watches.get(client);
    if (!watch?.users) {
        const events = new palaver_emitter_js_1.Emitter();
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
    interval.unref?.();
    const cleanups = [
        () => clearInterval(interval),
        client.on("snapshot", onJoined),
        client.on("peerJoined", checkPeople),
        client.on("state", ({ state }) => (state === "closed" ? end() : state === "joined" && onJoined())),
    ];
    const end = () => cleanups.forEach((cleanup) => cleanup());
    return end;
}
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
        else if (wallMs > SUSPENDED_MS)
            this.client.call("heartbeat", { t: this.#wall }, { timeoutMs: 1000 }).then(() => (this.#awayMs = 0), () => this.finish());
    }
    finish() {
        if (this.#awayMs > OFFLINE_MS)
            this.onAbsence();
        this.#awayMs = 0;
    }
}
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
        hadAudience ||= Boolean(room?.audience);
        isRestarted = client.room?.id === room?.id && !hadAudience && (isRestarted || isNewRoom);
        const hasStranger = isRestarted && identities.some((identity) => !known.has(identity));
        isRestarted &&= identities.length === 0 && known.size > 0;
        if (known.size > MAX_KNOWN)
            known.clear();
        for (const identity of identities)
            known.add(identity);
        ({ room, you, peers } = client);
        return hasStranger;
    };
}
