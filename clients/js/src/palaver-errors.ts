/** Errors of the client, and the WebSocket close codes after which it does not reconnect. */

import type { ExceededLimit } from "./protocol.js";

/** Timeout of the HTTP request that diagnoses a failed WebSocket handshake, in ms. */
const PROBE_MS = 3000;

/** `ConnectionLost.reason` by WebSocket close code. */
const CLOSE_REASONS: Readonly<Record<number, string>> = Object.freeze({
  1002: "protocol_error", 1003: "protocol_error", 1007: "protocol_error", 1009: "too_large",
  4001: "shutdown", 4002: "slow_consumer", 4003: "no_pong", 4005: "token_expired", 4010: "state_gap",
  4013: "rate_limited", 4501: "token_invalid", 4502: "kicked", 4503: "banned", 4504: "replaced",
  4505: "protocol_error", 4506: "room_closed",
});

/** The `error` member of a JSON-RPC reply. */
export interface WireError {
  code: number;
  message: string;
  data?: ErrorData;
}

/** The node's advice on retrying a failed request: never, later on the same connection, after a reconnect, or at another node. */
export type Retry = "never" | "same" | "reconnect" | "elsewhere";

export interface ErrorData {
  reason?: string;
  retry?: Retry;
  /** Delay after which the same request may succeed, in ms; null if the node does not know. */
  afterMs?: number | null;
  /** Limit that the request exceeds. */
  limit?: ExceededLimit;
  [more: string]: unknown;
}

/** Base class of all errors of this package. `reason` is stable and meant for programs, `message` is for people. */
export class PalaverError extends Error {
  constructor(message: string, readonly reason: string) {
    super(message);
    this.name = new.target.name;
  }
}

/** Error reply of the node to a request. */
export class RequestRefused extends PalaverError {
  readonly code: number;
  readonly data: ErrorData;
  readonly retry: Retry;

  constructor(readonly method: string, error: WireError) {
    const { reason = "internal", path } = error.data ?? {};
    const field = reason === "invalid_params" && typeof path === "string" && path.slice("$.".length);
    super(field ? `${field}: ${error.message}` : error.message, reason);
    this.code = error.code;
    this.data = error.data ?? {};
    this.retry = this.data.retry ?? "never";
  }

  /** Delay after which the same request may succeed, in ms; null if the node named none. */
  get waitMs(): number | null {
    return this.retry === "same" ? this.data.afterMs ?? null : null;
  }
}

/**
 * Error of `Palaver.ask`: the called participant has refused the request, has left, or is not allowed to reply.
 *
 * A handler given to `answer` throws this error to send `reason`, `message` and `data` to the caller. For any other error, the caller only
 * gets the reason `internal`.
 */
export class PeerRefused extends PalaverError {
  constructor(reason: string, message = reason, readonly data?: unknown) {
    super(message, reason);
  }
}

/** Error for a WebSocket that closed or did not open. If `final` is true, reconnecting with the same token is useless. */
export class ConnectionLost extends PalaverError {
  readonly final: boolean;
  /** HTTP status of a server that refused the WebSocket handshake. 403 means that the origin of the page is not allowed. */
  status: number | undefined;
  /** Delay that the header `Retry-After` of that refusal asks for, in ms. */
  retryAfterMs: number | undefined;
  /** Whether the handshake has timed out. */
  isSlow = false;

  constructor(readonly code: number, text = "") {
    super(text || `the connection closed (${code})`, CLOSE_REASONS[code] ?? (code === 1000 ? "closed" : "unreachable"));
    this.final = (code >= 4500 && code <= 4999) || [1000, 1002, 1003, 1007, 1009].includes(code);
  }
}

/** Probable cause by the HTTP status of a server that opens no WebSocket. The same table is in python/palaver/client/websocket.py. */
const CAUSES: Readonly<Record<number, string>> = {
  403: "gateway.origins does not let this client or page in, nor does anonymous.origins",
  404: "the path of the gateway is another, /v1 as a rule",
  426: "a proxy in between does not pass WebSockets on",
  502: "a proxy does not reach the node",
  503: "the node is full, shuts down or has not joined its cluster, or a proxy does not reach it",
  504: "a proxy does not reach the node",
};

/** Find out why a WebSocket did not open, which browsers hide, by a plain HTTP request to `url`. Return an error with the cause. */
export async function diagnoseHandshake(lost: ConnectionLost, url: string): Promise<ConnectionLost> {
  const probeUrl = new URL(url.replace(/^ws/, "http"), globalThis.location?.href);
  const { origin } = globalThis.location ?? {}; // outside of a browser there is no origin
  if (origin) probeUrl.search = String(new URLSearchParams({ origin })); // fetch sends no Origin header to the server of the page itself
  const probe = (mode: RequestMode) => fetch(probeUrl, { mode, cache: "no-store", signal: AbortSignal.timeout(PROBE_MS) });
  try {
    const { status, headers, redirected, url: target } = await probe("cors");
    const isRefusedFile = status === 403 && globalThis.location?.protocol === "file:";
    const likelyCause = isRefusedFile ? "the page is a local file: serve it from localhost" : CAUSES[status] ?? "it is no gateway";
    const cause = redirected ? `it redirects to ${target.split("?")[0]}` : likelyCause;
    const server = headers.get("server") ?? "the server";
    const text = `${url} opens no WebSocket: ${server} answers with HTTP ${status} (${cause})`;
    const after = headers.get("retry-after") ?? ""; // seconds or a date (RFC 9110 § 10.2.3)
    const retryAfterMs = Number(after) * 1000 || Date.parse(after) - Date.now() || undefined;
    return Object.assign(new ConnectionLost(lost.code, text), { status, retryAfterMs });
  } catch {
    // A gateway allows all origins to read this response (CORS). An opaque response therefore comes from another server.
    const text = await probe("no-cors").then(
      () => `${url} opens no WebSocket: a server answers that is no gateway (the path is wrong, or a proxy does not reach the node)`,
      ({ cause }) => `nobody answers at ${url}${cause ? `: ${cause.message || cause.code}` : ""}`, // only Node has a cause
    );
    return new ConnectionLost(lost.code, text);
  }
}
