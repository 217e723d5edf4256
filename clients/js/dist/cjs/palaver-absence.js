"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.watchAbsence = watchAbsence;
const [SUSPENDED_MS, OFFLINE_MS] = [35_000, 120_000];
function watchAbsence(client, listener) {
    let [wall, monotonic, awayMs, isRestarted, hadAudience] = [Date.now(), performance.now(), 0, false, false];
    let { room, you, peers } = client;
    const known = new Set([...peers.values()].map(({ identity }) => identity));
    const settle = () => void (awayMs > OFFLINE_MS && listener("away"), (awayMs = 0));
    const checkClocks = () => {
        const [wallMs, monotonicMs] = [Date.now() - wall, performance.now() - monotonic];
        [wall, monotonic] = [wall + wallMs, monotonic + monotonicMs];
        if (Math.max(wallMs, monotonicMs) > SUSPENDED_MS)
            awayMs = Infinity;
        else if (client.state === "reconnecting")
            awayMs += monotonicMs;
        if (monotonicMs > SUSPENDED_MS)
            settle();
        else if (wallMs > SUSPENDED_MS)
            client.call("heartbeat", { t: wall }, { timeoutMs: 1000 }).then(() => (awayMs = 0), settle);
    };
    const checkPeople = () => {
        const identities = [...client.peers.values()].map(({ identity }) => identity);
        const isNew = client.you?.peer !== you?.peer && client.room?.epoch !== room?.epoch && ![...peers.keys()].some((id) => client.peers.has(id));
        hadAudience ||= Boolean(room?.audience);
        isRestarted = client.room?.id === room?.id && !hadAudience && (isRestarted || isNew);
        if (isRestarted && identities.some((identity) => !known.has(identity)))
            listener("strangers");
        isRestarted &&= identities.length === 0 && known.size > 0;
        if (known.size > 10_000)
            known.clear();
        for (const identity of identities)
            known.add(identity);
        ({ room, you, peers } = client);
    };
    const onJoined = () => (checkClocks(), settle(), checkPeople());
    const timer = setInterval(checkClocks, 500);
    const cleanups = [() => clearInterval(timer), client.on("snapshot", onJoined), client.on("peerJoined", checkPeople),
        client.on("state", ({ state }) => (state === "closed" ? end() : state === "joined" && onJoined()))];
    const end = () => cleanups.forEach((cleanup) => cleanup());
    return end;
}
