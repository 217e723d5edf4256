// @ts-check
/** Section of the console that lists the health issues of all nodes, each with its remedy. Hidden while there are no issues. */

import { $, build, counted, show } from "./console-build.js";
import { timeOf } from "./console-timeline.js";
import { isolated } from "./isolated.js";

/** @typedef {import("./console-nodes.js").Node} Node */
/** @typedef {{kind: string, message: string, since?: number, mayWait?: boolean}} HealthIssue */

/** @param {Node[]} nodes of the cluster */
export function showAttention(nodes) {
  /** Issues by message, so that an issue at several nodes is listed once.
   * @type {Map<string, {what: string, cure: string, since?: number, mayWait: boolean, at: string[]}>} */
  const found = new Map();
  const hasUnreachable = nodes.some(({ status }) => status === "unreachable");
  for (const node of nodes) {
    for (const { kind, message, since, mayWait = false } of issuesOf(node)) {
      if (kind === "members" && hasUnreachable && node.status === "alive") continue; // unreachable nodes have their own entries
      const [what, ...cure] = message.split(": ");
      const known = found.get(message) ?? { what, cure: cure.join(": "), since, mayWait, at: [] };
      known.since = Math.min(known.since ?? Infinity, since ?? Infinity);
      known.at.push(node.name || node.id);
      found.set(message, known);
    }
  }
  const issues = [...found].map(([message, issue]) => ({ message, isAlone: nodes.length === 1, ...issue }));
  issues.sort((one, other) => Number(one.mayWait) - Number(other.mayWait));
  $("attention").hidden = !issues.length;
  $("attention-count").textContent = counted(issues.length, "thing");
  show($("troubles"), issues, ({ message }) => message, ({ what, cure, since, at, isAlone }) =>
    build(
      "li",
      {},
      build("div", {}, build("b", {}, isolated(what)), build("small", { class: "soft" }, [!isAlone && at.map(isolated).join(", "), Number.isFinite(since) && `since ${timeOf(since ?? 0)}`].filter(Boolean).join(" · "))),
      build("p", {}, isolated(cure)),
    ));
}

/** Return the issues that a node reports, or one issue for a node that does not answer. @param {Node} node @returns {HealthIssue[]} */
function issuesOf({ name, id, status, version, attention = [] }) {
  const command = `palaver force-leave ${name || id}`;
  if (status === "unreachable") return [{ kind: "members", message: `out of reach: start it again, or let it go for good (${command})` }];
  if (status === "alive" && version === undefined) return [{ kind: "silent", message: "does not answer: look at its log, and whether its machine keeps up" }];
  return attention;
}
