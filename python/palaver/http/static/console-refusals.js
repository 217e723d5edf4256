// @ts-check
/** Section of the console that lists recently refused clients, each with the error that the client received. */

import { $, build, counted, show } from "./console-build.js";
import { timeOf } from "./console-timeline.js";
import { isolated } from "./isolated.js";

/** @typedef {{id: string, identity?: string, room?: string, address: string, reason: string, message: string, times: number, last: number, node?: {name: string}}} Refusal */

const SHOWN = 50;

/** @param {import("./console-api.js").Api} api */
export async function showRefusals(api) {
  const { refusals, total = 0 } = await api.get("refusals", { cluster: true, limit: SHOWN });
  $("refusals").hidden = !total;
  $("refusals-count").textContent = total > SHOWN ? `the last ${SHOWN} of ${counted(total, "cause")} within an hour` : "within an hour";
  show($("refusal-rows"), /** @type {Refusal[]} */ (refusals), ({ id }) => id, row);
}

/** @param {Refusal} refusal */
function row({ identity, room, address, message, times, last, node }) {
  return build(
    "tr",
    {},
    build("th", { scope: "row" }, identity ? build("b", {}, isolated(identity)) : "somebody", build("small", { class: "soft" }, [address, node && `at ${node.name}`].filter(Boolean).join(" "))),
    build("td", {}, room ? isolated(room) : build("span", { class: "soft" }, "–")),
    build("td", {}, isolated(message)),
    build("td", { class: "number" }, times > 1 && build("b", {}, `${times.toLocaleString("en")} ×`), build("small", { class: "soft" }, timeOf(last))),
  );
}
