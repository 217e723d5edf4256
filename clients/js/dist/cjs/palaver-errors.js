"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.ConnectionLost = exports.PeerRefused = exports.RequestRefused = exports.PalaverError = void 0;
exports.diagnoseHandshake = diagnoseHandshake;
const PROBE_MS = 3000;
const CLOSE_REASONS = Object.freeze({
    1002: "protocol_error", 1003: "protocol_error", 1007: "protocol_error", 1009: "too_large",
    4001: "shutdown", 4002: "slow_consumer", 4003: "no_pong", 4005: "token_expired", 4010: "state_gap",
    4013: "rate_limited", 4501: "token_invalid", 4502: "kicked", 4503: "banned", 4504: "replaced",
    4505: "protocol_error", 4506: "room_closed",
});
class PalaverError extends Error {
    reason;
    constructor(message, reason) {
        super(message);
        this.reason = reason;
        this.name = new.target.name;
    }
}
exports.PalaverError = PalaverError;
class RequestRefused extends PalaverError {
    method;
    code;
    data;
    retry;
    constructor(method, error) {
        const { reason = "internal", path } = error.data ?? {};
        const field = reason === "invalid_params" && typeof path === "string" && path.slice("$.".length);
        super(field ? `${field}: ${error.message}` : error.message, reason);
        this.method = method;
        this.code = error.code;
        this.data = error.data ?? {};
        this.retry = this.data.retry ?? "never";
    }
    get waitMs() {
        return this.retry === "same" ? this.data.afterMs ?? null : null;
    }
}
exports.RequestRefused = RequestRefused;
class PeerRefused extends PalaverError {
    data;
    constructor(reason, message = reason, data) {
        super(message, reason);
        this.data = data;
    }
}
exports.PeerRefused = PeerRefused;
class ConnectionLost extends PalaverError {
    code;
    final;
    status;
    retryAfterMs;
    isSlow = false;
    constructor(code, text = "") {
        super(text || `the connection closed (${code})`, CLOSE_REASONS[code] ?? (code === 1000 ? "closed" : "unreachable"));
        this.code = code;
        this.final = (code >= 4500 && code <= 4999) || [1000, 1002, 1003, 1007, 1009].includes(code);
    }
}
exports.ConnectionLost = ConnectionLost;
const CAUSES = {
    403: "gateway.origins does not let this client or page in, nor does anonymous.origins",
    404: "the path of the gateway is another, /v1 as a rule",
    426: "a proxy in between does not pass WebSockets on",
    502: "a proxy does not reach the node",
    503: "the node is full, shuts down or has not joined its cluster, or a proxy does not reach it",
    504: "a proxy does not reach the node",
};
async function diagnoseHandshake(lost, url) {
    const probeUrl = new URL(url.replace(/^ws/, "http"), globalThis.location?.href);
    const { origin } = globalThis.location ?? {};
    if (origin)
        probeUrl.search = String(new URLSearchParams({ origin }));
    const probe = (mode) => fetch(probeUrl, { mode, cache: "no-store", signal: AbortSignal.timeout(PROBE_MS) });
    try {
        const { status, headers, redirected, url: target } = await probe("cors");
        const isRefusedFile = status === 403 && globalThis.location?.protocol === "file:";
        const likelyCause = isRefusedFile ? "the page is a local file: serve it from localhost" : CAUSES[status] ?? "it is no gateway";
        const cause = redirected ? `it redirects to ${target.split("?")[0]}` : likelyCause;
        const server = headers.get("server") ?? "the server";
        const text = `${url} opens no WebSocket: ${server} answers with HTTP ${status} (${cause})`;
        const after = headers.get("retry-after") ?? "";
        const retryAfterMs = Number(after) * 1000 || Date.parse(after) - Date.now() || undefined;
        return Object.assign(new ConnectionLost(lost.code, text), { status, retryAfterMs });
    }
    catch {
        const text = await probe("no-cors").then(() => `${url} opens no WebSocket: a server answers that is no gateway (the path is wrong, or a proxy does not reach the node)`, ({ cause }) => `nobody answers at ${url}${cause ? `: ${cause.message || cause.code}` : ""}`);
        return new ConnectionLost(lost.code, text);
    }
}
