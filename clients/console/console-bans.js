// @ts-check
/** Section of the console that lists the bans, each with a button to lift the ban. */

import { confirmAction } from "./console-dialog.js";
import { $, build, formatTime, reconcile } from "./console-dom.js";
import { isolated } from "./isolated.js";

/** @typedef {{id: string, identity: string, room?: string, until?: number, reason?: string, by: string}} Ban */
/** @typedef {import("./console-api.js").Api} Api */

/** @param {Api} api */
export async function showBans(api) {
  const { bans, cursor } = await api.get("bans", { limit: 200 });
  $("bans").hidden = !bans.length;
  $("bans-count").textContent = cursor ? "the first 200" : "";
  reconcile($("ban-rows"), /** @type {Ban[]} */ (bans), ({ id }) => id, (ban) => row(api, ban));
}

/** @param {Api} api @param {Ban} ban */
function row(api, ban) {
  const { room, until, reason = "", by } = ban;
  const identity = isolated(ban.identity);
  const onclick = () => lift(api, ban);
  return build(
    "tr",
    {},
    build("th", { scope: "row" }, build("b", {}, identity)),
    build("td", {}, room || "every room"),
    build("td", {}, until ? formatTime(until) : "permanent"),
    build("td", { class: "soft" }, [isolated(reason), `by ${isolated(by)}`].filter(Boolean).join(" · ")),
    build("td", { class: "number" }, build("button", { type: "button", "data-act": "lift", "aria-label": `Lift the ban of ${identity}`, onclick }, "Lift")),
  );
}

/** @param {Api} api @param {Ban} ban */
async function lift(api, { id, room, ...ban }) {
  const identity = isolated(ban.identity);
  const run = async () => {
    await api.send("DELETE", `bans/${encodeURIComponent(id)}`);
    return `${identity} may rejoin.`;
  };
  const text = `${identity} may join ${room ? isolated(room) : "every room"} again, with a valid token.`;
  await confirmAction({ title: `Lift the ban of ${identity}?`, text, yes: "Lift the ban", run });
  await showBans(api).catch(() => {}); // the next refresh shows the change
}
