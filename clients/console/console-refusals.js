// @ts-check
/** Section of the console that lists recently refused clients, each with the error that the client received. */

import { $, build, caption, formatCount, formatTime, reconcile } from "./console-dom.js";
import { isolated } from "./isolated.js";

/** @typedef {{id: string, identity?: string, room?: string, address: string, reason: string, message: string, times: number, last: number, node?: {name: string}}} Refusal */

const MAX_ROWS = 50;

/** @param {import("./console-api.js").Api} api */
export async function showRefusals(api) {
  const { refusals, total = 0 } = await api.get("refusals", { cluster: true, limit: MAX_ROWS });
  $("refusals").hidden = !total;
  $("refusals-count").textContent = total > MAX_ROWS ? `the last ${MAX_ROWS} of ${formatCount(total, "cause")} within an hour` : "within an hour";
  reconcile($("refusal-rows"), /** @type {Refusal[]} */ (refusals), ({ id }) => id, row);
}

/** @param {Refusal} refusal */
function row({ identity, room, address, message, times, last, node }) {
  return build(
    "tr",
    {},
    build("th", { scope: "row" }, identity ? build("b", {}, isolated(identity)) : "somebody",
      caption([address, node && `at ${node.name}`], " ")),
    build("td", {}, room ? isolated(room) : build("span", { class: "soft" }, "–")),
    build("td", {}, isolated(message)),
    build("td", { class: "number" }, times > 1 && build("b", {}, `${times.toLocaleString("en")} ×`), caption([formatTime(last)])),
  );
}
