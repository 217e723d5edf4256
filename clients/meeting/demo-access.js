// @ts-check
/** Access controls for moderators: the lock mode of the room, and the list of guests who wait for admission. */

import { $, make } from "./demo-dom.js";
import { withText, translate } from "./demo-language.js";
import { announce, tryAction, showNotice, dropStaleNotices } from "./demo-notice.js";
import { openPanel } from "./demo-panels.js";
import { isModerator } from "./demo-roles.js";
import { playNotification } from "./demo-sounds.js";
import { isolated } from "./isolated.js";

/** Text key of the announcement for each lock mode. */
const ANNOUNCEMENTS = /** @type {const} */ ({ open: "access.nowOpen", knock: "access.nowKnock", closed: "access.nowClosed" });

/** @param {import("./palaver.js").Palaver} client @param {import("./palaver-guests.js").WaitingGuests} guests */
export function setUpAccessControls(client, guests) {
  /** Identities of the waiting guests to whom you have said "Not now". They stay in the list, but cause no notice. @type {Set<string>} */
  const postponed = new Set();
  const asking = () => guests.list.filter(({ identity }) => !postponed.has(identity));
  /** @param {string} identity */
  const admit = (identity) => tryAction(() => guests.admit(identity));

  /** @param {keyof typeof ANNOUNCEMENTS} mode */
  async function setLockMode(mode) {
    await tryAction(() => (mode === "open" ? client.call("unlockRoom") : client.call("lockRoom", { mode, keepAdmitted: true })));
    draw();
    announce(translate(ANNOUNCEMENTS[mode]));
  }

  /** Notify the moderator of waiting guests. The notice has a button that admits a single guest, or opens the list of several guests. */
  function notify() {
    const { length: count, 0: first } = asking();
    if (!first) return dropStaleNotices();
    const action = count === 1
      ? { label: translate("access.letIn"), run: () => admit(first.identity) }
      : { label: translate("access.show"), run: () => openPanel("people") };
    showNotice(translate("access.asks", { name: first.name, count }), { topic: "guests", isRelevant: () => asking().length > 0, action });
  }

  /** @param {string} identity */
  function postpone(identity) {
    postponed.add(identity);
    draw();
    notify();
    $("people-button").focus(); // the pressed button has disappeared
  }

  function draw() {
    for (const identity of postponed) if (!guests.list.some((guest) => guest.identity === identity)) postponed.delete(identity);
    const { room, you } = client;
    const mode = room?.locked === true ? (room.lock ?? "closed") : room?.locked || "open";
    for (const choice of $("door").elements) if (choice.value === mode) choice.checked = true;
    $("locked").hidden = mode === "open";
    $("locked").title = translate(ANNOUNCEMENTS[mode]);
    $("waiting").hidden = guests.list.length === 0 || !isModerator(you);
    $("knocks").replaceChildren(...guests.list.map(({ identity, name }) => make("li", {},
      make("b", { className: "name" }, isolated(name)),
      withText(make("button", { type: "button", className: "primary", onclick: () => admit(identity) }), "access.letIn"),
      withText(make("button", { type: "button", hidden: postponed.has(identity), onclick: () => postpone(identity) }), "access.notNow"))));
  }

  guests.on("change", draw);
  guests.on("change", notify);
  guests.on("knock", () => playNotification("knock"));
  client.on("changed", draw);
  for (const choice of $("door").elements) choice.onchange = () => setLockMode(choice.value);
  draw();
}
