/** Detection of a media node that no longer answers while the WebSocket still works. */

import { newestPacketTime, retryMs, type Call } from "./palaver-call.js";

/** Intervals in ms: of the check for new RTP, of probes, and of rounds of probes without RTP. An audience is large, and can wait. */
const CHECK_MS = 100, PROBE_MS = 50, REST_MS = { sending: 500, listening: 3000 };
/** Unanswered probes before and after a heartbeat's reply. They are counted and not timed, so that a stalled page only takes longer. */
const PROBES = { afterSteadyRtp: [4, 1], withoutRtp: [8, 8], connecting: [70, 8] } as const;

const sleep = (ms: number) => new Promise((done) => setTimeout(done, ms));

/** Ask for another media node whenever the call's own is silent. `onCheck` gets the end of each check that follows steady RTP. */
export async function watchForSilence(call: Call, epoch: () => number, onCheck: (end: Promise<void>) => void): Promise<void> {
  for (let newest = 0, flowingMs = 0, restMs = 0, reports = 0; !call.closed; restMs -= CHECK_MS) {
    await sleep(CHECK_MS);
    const [previous, isSteady, checked] = [newest, flowingMs >= 500, epoch()];
    newest = newestPacketTime(call.connections);
    flowingMs = newest > previous ? flowingMs + CHECK_MS : 0;
    if (flowingMs || (restMs > 0 && !isSteady)) continue;
    const check = isSilent(call, isSteady, () => checked === epoch()).then(async (silent) => {
      [restMs, reports] = silent ? [retryMs(reports), reports + 1] : [call.local.size ? REST_MS.sending : REST_MS.listening, 0];
      if (silent) await call.client.call("mediaError", { where: "transport", name: "MediaNodeSilent" });
    }).catch(() => {}); // a connection or the session has ended
    if (isSteady) onCheck(check);
    await check;
  }
}

/** Probe the media node, because the room may only be muted. Return true if nothing arrives, although the client's network works. */
async function isSilent(call: Call, isSteady: boolean, isCurrent: () => boolean): Promise<boolean> {
  const { client } = call;
  let isOnline = false, heartbeat: unknown;
  for (let probes = 0, confirmed = 0, last = Infinity; isCurrent(); probes++, await sleep(PROBE_MS)) {
    const [connections, canProbe] = [call.connections.filter((pc) => pc.currentRemoteDescription), client.probeMediaNode()];
    const stats = (await Promise.all(connections.map((pc) => pc.getStats()))).flatMap((report) => [...report.values()]);
    const pairs = stats.filter(({ type }) => type === "candidate-pair");
    const received = pairs.reduce((sum, { bytesReceived = 0, responsesReceived = 0 }) => sum + bytesReceived + responsesReceived, 0);
    const mustTrustIce = !(canProbe && received) && connections.some((pc) => pc.connectionState === "connected");
    if (!connections.length || received > last || mustTrustIce) break;
    last = received;
    const [before, after] = PROBES[!canProbe ? "connecting" : isSteady ? "afterSteadyRtp" : "withoutRtp"];
    if (isOnline && ++confirmed >= after) return isCurrent();
    const due = before + Math.floor(Math.max(0, ...pairs.map((pair) => pair.currentRoundTripTime ?? 0)) * 2000 / PROBE_MS);
    if (canProbe && probes === due - 2) call.checkSocket(2 * PROBE_MS); // the socket often leads to the same machine
    // A resume on another socket fails the heartbeat with 4003, and is as good as a reply.
    if (probes >= due && !isOnline && client.state === "joined") heartbeat ??= client.call("heartbeat", { t: 0 })
      .then(() => (isOnline = true), ({ code }) => ([heartbeat, isOnline] = [null, code === 4003 && client.state === "joined"]));
  }
  return false;
}
