// @ts-check
/** Client of the admin API. Addresses are relative, so the console also works behind a proxy with another path. */

import { isolated } from "./isolated.js";

/** Error response of the admin API. */
export class ApiError extends Error {
  /** @param {number} status @param {string} reason @param {string} message */
  constructor(status, reason, message) {
    super(message);
    this.name = "Refused";
    this.status = status;
    this.reason = reason;
  }
}

export class Api {
  /** @param {string} token */
  constructor(token) {
    this.token = String.fromCharCode(...new TextEncoder().encode(token)); // header values are bytes, and fetch accepts only U+0000 to U+00FF
  }

  /** Send a request and return the response once its headers have arrived.
   * @param {string} path @param {RequestInit & {headers?: Record<string, string>}} [options] */
  async request(path, options = {}) {
    const headers = { Authorization: `Bearer ${this.token}`, ...options.headers };
    const response = await fetch(`v1/${path}`, { credentials: "omit", cache: "no-store", ...options, headers });
    if (response.ok) return response;
    const body = await response.json().catch(() => null);
    throw new ApiError(response.status, body?.error?.data?.reason ?? "http", body?.error?.message ?? `the node answers ${response.status}`);
  }

  /** @param {string} path @param {Record<string, string | number | boolean>} [query] @returns {Promise<any>} */
  async get(path, query = {}) {
    const search = new URLSearchParams(Object.entries(query).map(([name, value]) => [name, String(value)]));
    return (await this.request(search.size ? `${path}?${search}` : path)).json();
  }

  /** @param {"POST" | "DELETE"} method @param {string} path @param {object} [body] @returns {Promise<any>} */
  async send(method, path, body) {
    const json = body && { body: JSON.stringify(body), headers: { "Content-Type": "application/json" } };
    return (await this.request(path, { method, ...json })).json();
  }
}

/** @param {string} room */
export const pathOf = (room) => `rooms/${encodeURIComponent(room)}`;

/** @type {Record<string, string>} */
const REASONS = {
  unauthenticated: "This is not the admin token of this node.",
  token_invalid: "This is not the admin token of this node.",
  not_found: "That is gone already: nothing was changed.",
  rate_limited: "Too many consoles are open at this node. Close one.",
};

/** Return the message that the console shows for a failed request. @param {any} error @returns {string} */
export function explain(error) {
  if (!(error instanceof ApiError)) return "The node cannot be reached. It may have stopped, or the network is down.";
  return REASONS[error.reason] ?? `The node says: ${isolated(error.message)}.`;
}
