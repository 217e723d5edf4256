// @ts-check
/** Section of the console with the cluster's totals, a table of its nodes, and the button to drain the node that serves the page. */

import { ask } from "./console-ask.js";
import { showAttention } from "./console-attention.js";
import { $, build, counted, show } from "./console-build.js";

/** @typedef {{id: string, name: string, version?: string, rooms?: number, sessions?: number, connections?: number, load?: number, lagMs?: number,
 *   draining?: boolean, status?: string, rttMs?: number | null, isOwn?: boolean, attention?: import("./console-attention.js").HealthIssue[]}} Node */

/** @type {Record<string, string>} */
const STATES = { alive: "alive", suspect: "silent for a moment", unreachable: "out of reach", dead: "dead", left: "has left", banned: "banned" };

/** @typedef {import("./console-api.js").Api} Api */

/** @type {Node | undefined} the node that serves the console */ let own;

/** @param {Api} api */
export async function showNodes(api) {
  const page = await api.get("nodes", { cluster: true, limit: 1000 });
  /** @type {Map<string, Node>} */
  const nodes = new Map(page.about.map((/** @type {Node} */ node) => [node.id, { ...node, status: "alive" }]));
  const ownId = page.nodes?.[0]?.id ?? page.about[0].id;
  const { members } = page.nodes ? await api.get("cluster/members", { limit: 1000 }) : { members: [] };
  for (const { nodeId, name, status, rttMs, self } of members) {
    nodes.set(nodeId, { id: nodeId, name, ...nodes.get(nodeId), status, rttMs: self ? null : rttMs });
  }
  const all = [...nodes.values()].map((node) => ({ ...node, isOwn: node.id === ownId }));
  all.sort((one, other) => Number(other.isOwn) - Number(one.isOwn) || one.name.localeCompare(other.name, "en", { numeric: true }));
  own = all.find(({ isOwn }) => isOwn);
  draw(api, all);
}

/** @param {Api} api @param {Node[]} all */
function draw(api, all) {
  $("own-name").textContent = own?.name ?? "";
  showAttention(all);
  /** @param {"rooms" | "sessions" | "connections"} what */
  const sum = (what) => all.reduce((total, node) => total + (node[what] ?? 0), 0).toLocaleString("en");
  const members = all.filter(({ status }) => status !== "left");
  const alive = members.filter(({ status }) => status === "alive").length;
  const busiest = Math.max(0, ...all.map(({ load }) => load ?? 0));
  const numbers = [["Rooms", sum("rooms")], ["People", sum("sessions")], ["Sockets", sum("connections")], ["Nodes alive", alive === members.length ? alive : `${alive} of ${members.length}`], ["Highest load", `${Math.round(busiest / 10)} %`]];
  show($("numbers"), numbers, ([name]) => String(name), ([name, value]) => build("div", {}, build("dt", {}, name), build("dd", {}, value)));
  show($("node-rows"), all, ({ id }) => id, row);
  const actions = own ? [{ name: own.name, draining: Boolean(own.draining) }] : [];
  show($("node-actions"), actions, () => "drain", ({ name, draining }) => {
    const onclick = () => (draining ? undrain(api, name) : drain(api, name));
    return build("button", { type: "button", "data-act": "drain", class: draining ? null : "danger", onclick }, draining ? `Let clients come to ${name} again` : `Drain ${name}`);
  });
}

/** @param {Api} api @param {string} name */
async function drain(api, name) {
  const text = `${name} takes no new clients, and sends the ${counted(own?.connections ?? 0, "one that is", "that are")} connected to other nodes. It goes on running, and can take clients again at any time.`;
  const fields = [{ name: "seconds", label: "Over how many seconds", placeholder: "as its settings say", most: 86_400 }];
  const work = async (/** @type {Record<string, string>} */ { seconds }) => {
    await api.send("POST", "drain", seconds ? { deadlineS: Number(seconds) } : {});
    return `${name} is draining.`;
  };
  await ask({ title: `Drain ${name}?`, text, yes: "Drain", fields, work });
  await showNodes(api).catch(() => {}); // the next refresh shows the change
}

/** @param {Api} api @param {string} name */
async function undrain(api, name) {
  const work = async () => {
    await api.send("POST", "undrain");
    return `${name} takes clients again.`;
  };
  await ask({ title: `Let clients come to ${name} again?`, text: "Those who were sent away stay where they are.", yes: "Take clients", work });
  await showNodes(api).catch(() => {}); // the next refresh shows the change
}

/** @param {Node} node */
function row({ name, id, version, rooms, sessions, connections, load, lagMs, draining, status = "", rttMs, isOwn }) {
  const state = draining ? "draining" : status;
  /** @param {number | null | undefined} value @param {string} [unit] */
  const number = (value, unit = "") => build("td", { class: "number" }, value === undefined || value === null ? "–" : `${value.toLocaleString("en")}${unit}`);
  const share = Math.round((load ?? 0) / 10);
  const isKnown = version !== undefined; // an unreachable node reports no numbers
  return build(
    "tr",
    {},
    build("th", { scope: "row", title: id }, build("b", {}, name || id.slice(0, 12)), isOwn && build("small", { class: "soft" }, "this one")),
    build("td", {}, build("span", { class: "state", "data-state": state }, draining ? "draining" : (STATES[status] ?? status))),
    number(isKnown ? (rooms ?? 0) : null),
    number(isKnown ? (sessions ?? 0) : null),
    number(isKnown ? (connections ?? 0) : null),
    build("td", {}, isKnown ? build("span", { class: "load" }, build("meter", { min: 0, max: 100, high: 80, value: share, "aria-label": "Load" }), `${share} %`) : "–"),
    number(isKnown ? (lagMs ?? 0) : null, " ms"),
    number(rttMs === undefined || rttMs === null ? null : Math.round(rttMs * 10) / 10, " ms"),
    build("td", { class: "soft" }, version ?? "no answer"),
  );
}
