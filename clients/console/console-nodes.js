// @ts-check
/** Section of the console with the cluster's totals, its nodes and their health issues, and the button to drain the serving node. */

import { confirmAction } from "./console-dialog.js";
import { $, build, caption, formatCount, formatTime, reconcile } from "./console-dom.js";
import { isolated } from "./isolated.js";

/** @typedef {{id: string, name: string, version?: string, rooms?: number, sessions?: number, connections?: number, load?: number, lagMs?: number,
 *   draining?: boolean, status?: string, rttMs?: number | null, isOwn?: boolean, attention?: HealthIssue[], region?: string, zone?: string,
 *   scarcestResource?: string, full?: boolean, pipes?: number, anonymous?: number, dataLinks?: number, relayClients?: number}} Node */
/** @typedef {{kind: string, message: string, since?: number, mayWait?: boolean}} HealthIssue */
/** @typedef {import("./console-api.js").Api} Api */

/** @type {Record<string, string>} */
const STATES = { alive: "alive", suspect: "suspect", unreachable: "unreachable", hidden: "hidden", dead: "dead", left: "has left", banned: "banned" };

/** @type {Node | undefined} the node that serves the console */ let own;

/** @param {Api} api */
export async function showNodes(api) {
  const page = await api.get("nodes", { cluster: true, limit: 1000 });
  /** @type {Map<string, Node>} */
  const nodes = new Map(page.about.map((/** @type {Node} */ node) => [node.id, { ...node, status: "alive" }]));
  const ownId = page.nodes?.[0]?.id ?? page.about[0].id;
  const { members } = page.nodes ? await api.get("cluster/members", { limit: 1000 }) : { members: [] };
  for (const { nodeId, name, hidden, rttMs, self, region, zone, ...member } of members) {
    const status = hidden ? "hidden" : member.status;
    nodes.set(nodeId, { id: nodeId, name, region, zone, ...nodes.get(nodeId), status, rttMs: self || !nodes.has(nodeId) ? null : rttMs });
  }
  const all = [...nodes.values()].map((node) => ({ ...node, isOwn: node.id === ownId }));
  all.sort((one, other) => Number(other.isOwn) - Number(one.isOwn) || one.name.localeCompare(other.name, "en", { numeric: true }));
  own = all.find(({ isOwn }) => isOwn);
  draw(api, all);
}

/** @param {Api} api @param {Node[]} all */
function draw(api, all) {
  $("own-name").textContent = own?.name ?? "";
  showHealthIssues(all);
  /** @param {"rooms" | "sessions" | "connections" | "anonymous" | "dataLinks" | "relayClients"} what */
  const sum = (what) => all.reduce((total, node) => total + (node[what] ?? 0), 0).toLocaleString("en");
  const members = all.filter(({ status }) => status !== "left");
  const alive = members.filter(({ status }) => status === "alive").length;
  const busiest = Math.max(0, ...all.map(({ load }) => load ?? 0));
  const numbers = [
    ["Rooms", sum("rooms")], ["Sessions", sum("sessions")], ["Sockets", sum("connections")],
    ...[["Anonymous participants", sum("anonymous")], ["Data connections", sum("dataLinks")], ["PeerJS and y-webrtc", sum("relayClients")]]
      .filter(([, total]) => total !== "0"),
    ["Nodes alive", alive === members.length ? alive : `${alive} of ${members.length}`], ["Highest load", `${Math.round(busiest / 10)} %`],
  ];
  reconcile($("numbers"), numbers, ([name]) => String(name), ([name, value]) => build("div", {}, build("dt", {}, name), build("dd", {}, value)));
  reconcile($("node-rows"), all, ({ id }) => id, row);
  const actions = own ? [{ name: own.name, draining: Boolean(own.draining) }] : [];
  reconcile($("node-actions"), actions, () => "drain", ({ name, draining }) => {
    const onclick = () => (draining ? undrain(api, name) : drain(api, name));
    return build("button", { type: "button", "data-act": "drain", class: draining ? null : "danger", onclick }, draining ? `End the drain of ${name}` : `Drain ${name}`);
  });
}

/** @param {Api} api @param {string} name */
async function drain(api, name) {
  const text = `${name} takes no new clients, and redirects ${formatCount(own?.connections ?? 0, "client")} to other nodes. It keeps running, and can take clients again at any time. If it is a worker, all workers of its machine drain.`;
  const fields = [{ name: "seconds", label: "Duration in seconds", placeholder: "gateway.drain_seconds", max: 86_400 }];
  const run = async (/** @type {Record<string, string>} */ { seconds }) => {
    await api.send("POST", "drain", seconds ? { deadlineS: Number(seconds) } : {});
    return `${name} is draining.`;
  };
  await confirmAction({ title: `Drain ${name}?`, text, yes: "Drain", fields, run });
  await showNodes(api).catch(() => {}); // the next refresh shows the change
}

/** @param {Api} api @param {string} name */
async function undrain(api, name) {
  const run = async () => {
    await api.send("POST", "undrain");
    return `${name} takes clients again.`;
  };
  await confirmAction({ title: `End the drain of ${name}?`, text: "Clients that have moved stay at their new nodes.", yes: "End the drain", run });
  await showNodes(api).catch(() => {}); // the next refresh shows the change
}

/** @param {Node} node */
function row({ name, id, version, rooms, sessions, connections, load, lagMs, draining, status = "", rttMs, isOwn, region, zone, scarcestResource, full, pipes, anonymous, relayClients }) {
  const isKnown = version !== undefined; // an unreachable node reports no numbers
  const isSilent = status === "alive" && !isKnown; // gossip takes some seconds to notice a crash
  const state = draining ? "draining" : isSilent ? "suspect" : status;
  /** @param {number | null | undefined} value @param {string} [unit] @param {string} [detail] */
  const number = (value, unit = "", detail = "") =>
    build("td", { class: "number" }, value == null ? "–" : `${value.toLocaleString("en")}${unit}`, detail && caption([detail]));
  const share = Math.round((load ?? 0) / 10);
  const element = build(
    "tr",
    {},
    build("th", { scope: "row", title: id }, build("b", {}, name || id.slice(0, 12)), isOwn && caption(["this one"])),
    build("td", {}, build("span", { class: "state", "data-state": state }, isSilent ? "no answer" : (STATES[state] ?? state))),
    build("td", {}, region || "–", Boolean(zone) && caption([zone])),
    number(isKnown ? (rooms ?? 0) : null),
    number(isKnown ? (sessions ?? 0) : null, "", anonymous ? `${anonymous.toLocaleString("en")}\u00a0anonymous` : ""),
    number(isKnown ? (connections ?? 0) : null, "", relayClients ? `${relayClients.toLocaleString("en")} PeerJS, y\u2011webrtc` : ""),
    number(isKnown ? (pipes ?? 0) : null),
    build(
      "td",
      {},
      isKnown ? build("span", { class: "load" }, build("meter", { min: 0, max: 100, high: 80, value: share, "aria-label": "Load" }), `${share} %`) : "–",
      Boolean(scarcestResource) && caption([scarcestResource?.replace("_", " "), full && "full"]),
    ),
    number(isKnown ? (lagMs ?? 0) : null, " ms"),
    number(rttMs == null ? null : Math.round(rttMs * 10) / 10, " ms"),
    build("td", { class: "soft" }, version ?? "–"),
  );
  // Narrow screens hide the table's head, and show each column's name in its cell.
  for (const [index, { textContent }] of $("nodes").querySelectorAll("thead th").entries()) {
    const cell = element.children[index];
    cell.setAttribute("data-column", textContent);
    cell.classList.toggle("unknown", cell.textContent === "–");
  }
  return element;
}

/** List the health issues of all nodes, each with its remedy. The list is hidden while there are no issues. @param {Node[]} nodes */
export function showHealthIssues(nodes) {
  /** Issues by message, so that an issue at several nodes is listed once.
   * @type {Map<string, {problem: string, remedy: string, since?: number, mayWait: boolean, at: string[]}>} */
  const found = new Map();
  const hasUnreachable = nodes.some(({ status }) => status === "unreachable" || status === "hidden");
  const runningNames = new Set(nodes.filter(({ status }) => status === "alive" || status === "hidden").map(({ name }) => name));
  for (const node of nodes) {
    if (node.status === "dead" && runningNames.has(node.name)) continue; // a new machine has replaced the node
    for (const { kind, message, since, mayWait = false } of issuesOf(node)) {
      if (kind === "members" && hasUnreachable && node.status === "alive") continue; // unreachable nodes have their own entries
      const [problem, ...remedy] = message.split(": ");
      const known = found.get(message) ?? { problem, remedy: remedy.join(": "), since, mayWait, at: [] };
      known.since = Math.min(known.since ?? Infinity, since ?? Infinity);
      known.at.push(node.name || node.id);
      found.set(message, known);
    }
  }
  const issues = [...found].map(([message, issue]) => ({ message, isAlone: nodes.length === 1, ...issue }));
  issues.sort((one, other) => Number(one.mayWait) - Number(other.mayWait));
  $("attention").hidden = !issues.length;
  $("attention-count").textContent = formatCount(issues.length, "issue");
  reconcile($("troubles"), issues, ({ message }) => message, ({ problem, remedy, since, at, isAlone }) =>
    build(
      "li",
      {},
      build("div", {}, build("b", {}, isolated(problem)), caption([!isAlone && at.map(isolated).join(", "), Number.isFinite(since) && `since ${formatTime(since ?? 0)}`])),
      build("p", {}, isolated(remedy)),
    ));
}

/** Return the issues that a node reports, or one issue for a node that does not answer. @param {Node} node @returns {HealthIssue[]} */
function issuesOf({ name, id, status, version, attention = [] }) {
  const command = `palaver force-leave ${name || id}`;
  if (status === "unreachable") return [{ kind: "members", message: `unreachable: start it again, or declare it dead (${command})` }];
  if (status === "hidden") {
    const message = "hidden after a failure: it counts as unreachable until it is stable. If this lasts for over a minute, check its network and its log";
    return [{ kind: "members", message }, ...attention.filter(({ kind }) => kind !== "members")];
  }
  if (status === "dead") return [{ kind: "members", message: "dead: start it again or replace it. A dead node stays listed for some hours", mayWait: true }];
  if (status === "alive" && version === undefined) return [{ kind: "silent", message: "does not answer: look at its log, and whether its machine keeps up" }];
  return attention;
}
