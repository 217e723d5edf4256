/** Detection of the returns to a room after which no device may send without its user's consent. */

import type { Palaver } from "./palaver.js";

/** Lengths of an absence, in ms: standing still until the others have dropped the connections, or reconnecting beyond a reboot. */
const [SUSPENDED_MS, OFFLINE_MS] = [35_000, 120_000];

/**
 * Call `listener` after a long absence (`away`), and when the room has started again with other people (`strangers`). The call comes before
 * media connections are restored, so a track that the listener mutes reaches nobody. Return a function that ends the watch.
 */
export function watchAbsence(client: Palaver, listener: (reason: "away" | "strangers") => void): () => void {
  let [wall, monotonic, awayMs, isRestarted, hadAudience] = [Date.now(), performance.now(), 0, false, false];
  let { room, you, peers } = client;
  const known = new Set([...peers.values()].map(({ identity }) => identity));
  const settle = () => void (awayMs > OFFLINE_MS && listener("away"), (awayMs = 0));
  const checkClocks = () => {
    const [wallMs, monotonicMs] = [Date.now() - wall, performance.now() - monotonic];
    [wall, monotonic] = [wall + wallMs, monotonic + monotonicMs];
    if (Math.max(wallMs, monotonicMs) > SUSPENDED_MS) awayMs = Infinity;
    else if (client.state === "reconnecting") awayMs += monotonicMs;
    if (monotonicMs > SUSPENDED_MS) settle();
    // The machine has slept, which can stop the monotonic clock, or its wall clock was set. Only the latter leaves the socket working.
    else if (wallMs > SUSPENDED_MS) client.call("heartbeat", { t: wall }, { timeoutMs: 1000 }).then(() => (awayMs = 0), settle);
  };
  const checkPeople = () => {
    const identities = [...client.peers.values()].map(({ identity }) => identity);
    const isNew = client.you?.peer !== you?.peer && client.room?.epoch !== room?.epoch && ![...peers.keys()].some((id) => client.peers.has(id));
    hadAudience ||= Boolean(room?.audience); // its members are unknown, and any of them may be listed after a restart
    isRestarted = client.room?.id === room?.id && !hadAudience && (isRestarted || isNew);
    if (isRestarted && identities.some((identity) => !known.has(identity))) listener("strangers");
    isRestarted &&= identities.length === 0 && known.size > 0; // the first to arrive shows whether the meeting is the same
    if (known.size > 10_000) known.clear();
    for (const identity of identities) known.add(identity);
    ({ room, you, peers } = client);
  };
  const onJoined = () => (checkClocks(), settle(), checkPeople());
  const timer = setInterval(checkClocks, 500);
  const cleanups = [() => clearInterval(timer), client.on("snapshot", onJoined), client.on("peerJoined", checkPeople),
    client.on("state", ({ state }) => (state === "closed" ? end() : state === "joined" && onJoined()))];
  const end = () => cleanups.forEach((cleanup) => cleanup());
  return end;
}
