/** Server addresses for reconnecting, in the order in which the client tries them. */

import { stopwatch } from "./palaver-deadline.js";
import { toWellFormed } from "./palaver-text.js";

/** Maximum length of a room's name. A longer name must fail in the join, with a clear error, not in the URL. */
const MAX_ROOM_LENGTH = 128;
/** Number of other nodes that are tried before a silent one. That node may be the only one that the client can reach. */
const NODES_BEFORE_SILENT = 3;
/** Number of addresses that are kept after the cluster has stopped listing them. Three silent ones would slow the search down. */
const MAX_FORMER = 2;
/** Time for which such an address is kept, in ms. Another machine may get the address. */
const FORMER_MS = 3_600_000;
/** Parts of a WebSocket URL: scheme, user information, host and path, query. */
const URL_PARTS = /^(wss?:\/\/)?([^/?#]*@)?([^?#]*)\??([^#]*)/;

/** WebSocket close code and close reason of a lost connection. */
interface CloseCause {
  code?: number;
  message: string;
}

/** Add the user information and the query of `home` to a node's address, because applications log in by them. The address's own win. */
function inherit(url: string, home: string): string {
  const [, , homeUser = "", , homeQuery = ""] = URL_PARTS.exec(home) ?? [];
  const [, scheme, user = homeUser, place, query = ""] = URL_PARTS.exec(url) ?? [];
  const names = query.split("&").map((pair) => pair.split("=")[0]);
  const pairs = [query, ...homeQuery.split("&").filter((pair) => !names.includes(pair.split("=")[0]))].filter(Boolean);
  return `${scheme}${user}${place}${pairs.length ? "?" : ""}${pairs.join("&")}`;
}

const allowedUrls = (urls: readonly string[], home: string): string[] =>
  urls.filter((url) => (home.startsWith("wss:") ? /^wss:\/\// : /^wss?:\/\//).test(url)).map((url) => inherit(url, home));

/**
 * Parse the node addresses in the reason of a close with code 4001 (shutdown), best first. If the configured address `home` is encrypted,
 * drop unencrypted addresses, so that tokens are never sent in the clear.
 */
export function alternatives(reason: string, home: string): string[] {
  return allowedUrls(reason.split(" "), home);
}

/** Room that a client will join. With `spreads`, the client asks load balancers for any node, as a member of an audience does. */
export interface RoomHint {
  room?: unknown;
  spreads?: boolean;
}

/**
 * Return the address with `?room=`, by which load balancers and workers pass the socket to the room's owner. An address that already has
 * this parameter stays as it is, so an empty value keeps the room's name out of the logs of proxies.
 */
export function withRoomHint(url: string, { room, spreads }: RoomHint = {}): string {
  if (typeof room !== "string" || !room || room.length > MAX_ROOM_LENGTH || /[?&]room=|#/.test(url)) return url;
  // nginx and Caddy hash the escaped name, so all clients must escape alike. Browsers also escape the apostrophe.
  return `${url}${url.includes("?") ? "&" : "?"}room=${encodeURIComponent(toWellFormed(room)).replaceAll("'", "%27")}${spreads ? "&spread=1" : ""}`;
}

/**
 * Selector of the node for each reconnection attempt, like `NodeSelector` of the Python client. Call `lost` after a connection is lost,
 * then `next` before each attempt.
 *
 * A node that shuts down names other nodes: the client tries the named nodes first, then the configured address `home`, then the node that
 * shut down. After any other loss the client tries the node with the session, then `home`. Other known nodes of the cluster come last, in
 * the order in which the node has shuffled them for this client, and then former nodes, which may have returned. A silent node comes after
 * some others. When all addresses have been tried, the next round begins.
 */
export class Route {
  readonly home: string;
  current: string;
  /** Node addresses not yet tried in the current round of reconnection attempts. */
  untried: string[] = [];
  #candidates: string[];
  /** Addresses of the node that has the session and of the other nodes in its cluster. */
  #cluster: string[];
  /** Addresses that have left `#cluster`, newest first. */
  #former: { url: string; ageMs: () => number }[] = [];

  /** `home` is the address of the gateway, with the scheme ws, wss, http or https. */
  constructor(home: string) {
    this.home = this.current = home.replace(/^\w+:/, (scheme) => scheme.toLowerCase().replace("http", "ws"));
    this.#candidates = this.#cluster = [this.home];
  }

  /** Record that the current node has the session, and that `nodes` are the other members of its cluster. */
  setClusterUrls(nodes: readonly string[]): void {
    const former = [...[...new Set(this.#cluster)].map((url) => ({ url, ageMs: stopwatch() })), ...this.#former];
    this.#cluster = [this.current, ...allowedUrls(nodes, this.home)];
    this.#former = former.filter(({ url }) => url !== this.home && !this.#cluster.includes(url)).slice(0, MAX_FORMER);
  }

  lost({ code, message }: CloseCause, isSilent = false): void {
    const suggested = code === 4001 ? alternatives(message, this.home) : [];
    const order = suggested.length ? [...suggested, this.home, this.current] : [this.current, this.home];
    const former = this.#former.filter(({ ageMs }) => ageMs() < FORMER_MS).map(({ url }) => url);
    this.#candidates = [...new Set([...order, ...this.#cluster, ...former])];
    if (isSilent) this.#candidates.splice(NODES_BEFORE_SILENT, 0, ...this.#candidates.splice(0, 1));
    this.untried = [];
  }

  /** Follow a redirect, which is a close with code 4001 that names other nodes. Return whether the error was a redirect. */
  sent(error: CloseCause): boolean {
    if (error.code !== 4001 || !alternatives(error.message, this.home).length) return false;
    this.lost(error);
    return true;
  }

  /** Begin a round of all addresses except those in `pending`. */
  beginRound(pending?: ReadonlySet<string>): void {
    this.untried = this.#candidates.filter((url) => !pending?.has(url));
  }

  next(): string {
    if (!this.untried.length) this.beginRound();
    this.current = this.untried.shift() ?? this.home;
    return this.current;
  }

  /**
   * Stop trying the current node because it has refused the client permanently. The other nodes of its cluster are skipped too,
   * unless the `reason` is a missing login, whose cookie may be for `home` only. Return whether another address is left to try.
   */
  refused(reason = ""): boolean {
    const speaksForAll = this.#cluster.includes(this.current) && (reason !== "unauthenticated" || this.current === this.home);
    const excluded = speaksForAll ? [...this.#cluster, ...this.#former.map(({ url }) => url)] : [this.current];
    const others = this.#candidates.filter((url) => !excluded.includes(url));
    if (!this.#candidates.includes(this.current) || !others.length) return false;
    this.#candidates = others;
    this.untried = this.untried.filter((url) => !excluded.includes(url));
    return true;
  }
}
