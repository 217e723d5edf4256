// @ts-check
/** Access controls for moderators: the lock mode of the room, and the list of guests who wait for admission. */

import { $, make } from "./demo-dom.js";
import { withText, translate } from "./demo-language.js";
import { announce, attempt, notice, dropStaleNotices } from "./demo-notice.js";
import { show } from "./demo-panels.js";
import { moderates } from "./demo-roles.js";
import { ring } from "./demo-sounds.js";
import { isolated } from "./isolated.js";

export class AccessPanel {
  /** @param {import("./palaver.js").Palaver} client @param {import("./palaver-guests.js").WaitingGuests} guests */
  constructor(client, guests) {
    this.client = client;
    this.guests = guests;
    guests.on("change", () => this.#changed());
    guests.on("knock", () => ring("knock"));
    client.on("changed", () => this.#draw());
    for (const choice of $("door").elements) choice.onchange = () => this.#choose(choice.value);
    this.#draw();
  }

  /** @param {"open"|"knock"|"closed"} mode */
  async #choose(mode) {
    this.guests.recall();
    const { client } = this;
    await attempt(() => (mode === "open" ? client.call("unlockRoom") : client.call("lockRoom", { mode, keepAdmitted: true })));
    this.#draw();
    announce(translate(mode === "open" ? "door.nowOpen" : mode === "knock" ? "door.nowKnock" : "door.nowClosed"));
  }

  /** Notify the moderator of waiting guests. The notice has a button that admits a single guest, or opens the list of several guests. */
  #changed() {
    this.#draw();
    const { length: count, 0: first } = this.guests.list;
    if (!first) return dropStaleNotices();
    const action = count === 1
      ? { label: translate("door.letIn"), run: () => this.#admit(first.identity) }
      : { label: translate("door.show"), run: () => show("people") };
    notice(translate("door.asks", { name: first.name, count }), { about: "door", holds: () => this.guests.list.length > 0, action });
  }

  /** @param {string} identity */
  #admit(identity) {
    return attempt(() => this.guests.admit(identity));
  }

  #draw() {
    const { room, you } = this.client;
    const mode = room?.locked === true ? (room.lock ?? "closed") : room?.locked || "open";
    for (const choice of $("door").elements) if (choice.value === mode) choice.checked = true;
    $("waiting").hidden = this.guests.list.length === 0 || !moderates(you);
    $("knocks").replaceChildren(...this.guests.list.map(({ identity, name }) => make("li", {},
      make("b", { className: "name" }, isolated(name)),
      withText(make("button", { type: "button", className: "primary", onclick: () => this.#admit(identity) }), "door.letIn"),
      withText(make("button", { type: "button", onclick: () => this.guests.dismiss(identity) }), "door.notNow"))));
  }
}
