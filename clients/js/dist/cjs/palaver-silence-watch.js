"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.watchForSilence = watchForSilence;
const palaver_call_js_1 = require("./palaver-call.js");
const CHECK_MS = 100, PROBE_MS = 50, REST_MS = { sending: 500, listening: 3000 };
const PROBES = { afterSteadyRtp: [4, 1], withoutRtp: [8, 8], connecting: [70, 8] };
const sleep = (ms) => new Promise((done) => setTimeout(done, ms));
async function watchForSilence(call, epoch, onCheck) {
    for (let newest = 0, flowingMs = 0, restMs = 0, reports = 0; !call.closed; restMs -= CHECK_MS) {
        await sleep(CHECK_MS);
        const [previous, isSteady, checked] = [newest, flowingMs >= 500, epoch()];
        newest = (0, palaver_call_js_1.newestPacketTime)(call.connections);
        flowingMs = newest > previous ? flowingMs + CHECK_MS : 0;
        if (flowingMs || (restMs > 0 && !isSteady))
            continue;
        const check = isSilent(call, isSteady, () => checked === epoch()).then(async (silent) => {
            [restMs, reports] = silent ? [(0, palaver_call_js_1.retryMs)(reports), reports + 1] : [call.local.size ? REST_MS.sending : REST_MS.listening, 0];
            if (silent)
                await call.client.call("mediaError", { where: "transport", name: "MediaNodeSilent" });
        }).catch(() => { });
        if (isSteady)
            onCheck(check);
        await check;
    }
}
async function isSilent(call, isSteady, isCurrent) {
    const { client } = call;
    let isOnline = false, heartbeat;
    for (let probes = 0, confirmed = 0, last = Infinity; isCurrent(); probes++, await sleep(PROBE_MS)) {
        const [connections, canProbe] = [call.connections.filter((pc) => pc.currentRemoteDescription), client.probeMediaNode()];
        const stats = (await Promise.all(connections.map((pc) => pc.getStats()))).flatMap((report) => [...report.values()]);
        const pairs = stats.filter(({ type }) => type === "candidate-pair");
        const received = pairs.reduce((sum, { bytesReceived = 0, responsesReceived = 0 }) => sum + bytesReceived + responsesReceived, 0);
        const mustTrustIce = !(canProbe && received) && connections.some((pc) => pc.connectionState === "connected");
        if (!connections.length || received > last || mustTrustIce)
            break;
        last = received;
        const [before, after] = PROBES[!canProbe ? "connecting" : isSteady ? "afterSteadyRtp" : "withoutRtp"];
        if (isOnline && ++confirmed >= after)
            return isCurrent();
        const due = before + Math.floor(Math.max(0, ...pairs.map((pair) => pair.currentRoundTripTime ?? 0)) * 2000 / PROBE_MS);
        if (canProbe && probes === due - 2)
            call.checkSocket(2 * PROBE_MS);
        if (probes >= due && !isOnline && client.state === "joined")
            heartbeat ??= client.call("heartbeat", { t: 0 })
                .then(() => (isOnline = true), ({ code }) => ([heartbeat, isOnline] = [null, code === 4003 && client.state === "joined"]));
    }
    return false;
}
