// @ts-check
/** Section of the console that lists and searches the clients of PeerJS and y-webrtc at all nodes. */

import { $, build, caption, formatCount, formatTime, reconcile, showText } from "./console-dom.js";
import { isolated } from "./isolated.js";

/** @typedef {{id: string, door: string, application: string, names: string[], nameCount: number, address: string, connectedAt: number,
 *   identity?: string, node?: {name: string}}} RelayClient */

const MAX_ROWS = 50;
/** Maximum number of requests for one refresh. A node examines a few thousand clients for each. */
const MAX_PAGES = 50;
const MAX_NAMES = 3;
/** @type {Record<string, string>} */
const DOORS = { peerjs: "PeerJS" };

/** @param {import("./console-api.js").Api} api */
export async function showRelayClients(api) {
  const search = $("relay-search").value.trim();
  /** @type {RelayClient[]} */
  const clients = [];
  /** @type {any} */
  let page = { cursor: "" };
  for (let count = 0; count < MAX_PAGES && page.cursor !== undefined && clients.length < MAX_ROWS; count++) {
    page = await api.get("relay-clients", { cluster: true, limit: MAX_ROWS - clients.length, search, cursor: page.cursor });
    if (search !== $("relay-search").value.trim()) return; // the search has changed, and its response follows
    clients.push(...page.clients);
  }
  const silent = (page.silent ?? []).map((/** @type {{name: string, id: string}} */ node) => node.name || node.id);
  $("relay").hidden = !page.total && !search;
  $("relay-count").textContent = formatCount(page.total ?? 0, "client");
  $("relay-table").hidden = !clients.length;
  reconcile($("relay-rows"), clients, ({ id }) => id, row);
  const notes = [
    page.cursor ? `These are the first ${clients.length}. A narrower search finds others.` : !clients.length && "No client matches.",
    silent.length > 0 && `No answer from ${silent.join(", ")}.`,
  ];
  showText($("relay-note"), notes.filter(Boolean).join(" "));
}

/** @param {RelayClient} client */
function row({ door, application, names, nameCount, address, connectedAt, identity, node }) {
  const shown = names.slice(0, MAX_NAMES).map((name) => build("b", { class: "clip", title: name }, isolated(name)));
  return build(
    "tr",
    {},
    build("th", { scope: "row" }, ...(shown.length ? shown : [build("span", { class: "soft" }, "none yet")]),
      nameCount > MAX_NAMES && caption([`and ${formatCount(nameCount - MAX_NAMES, "more topic")}`])),
    build("td", {}, isolated(application), caption([DOORS[door] ?? door])),
    build("td", {}, identity ? isolated(identity) : "anonymous", caption([address, node && `at ${node.name}`], " ")),
    build("td", { class: "number" }, formatTime(connectedAt)),
  );
}
