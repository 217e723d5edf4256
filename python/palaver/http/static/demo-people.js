// @ts-check
/** List of participants. Moderators can mute everybody there, and remove a participant, optionally for a day. */

import { $, make } from "./demo-dom.js";
import { withText, translate } from "./demo-language.js";
import { actionsFor } from "./demo-moderation.js";
import { attempt } from "./demo-notice.js";
import { above, moderates, roleName } from "./demo-roles.js";
import { avatar, nameOf } from "./demo-tile.js";
import { Views } from "./demo-views.js";

/** @typedef {import("./palaver-call-state.js").Participant} Participant */
/** @typedef {import("./demo-moderation.js").Action} Action */

const QUALITY_LABELS = /** @type {const} */ ({ good: "people.goodLine", weak: "people.weakLine", bad: "people.badLine" });

export class People {
  /** @type {Views<Row>} */ #rows = new Views($("roll"), () => new Row());

  /** @param {import("./palaver-call.js").Call} call @param {import("./demo-quality.js").QualityMonitor} lines */
  constructor(call, lines) {
    this.call = call;
    this.client = call.client;
    this.lines = lines;
    const all = { target: { allExcept: [], source: /** @type {const} */ ("microphone") } };
    $("roll").replaceChildren();
    $("mute-all").onclick = () => attempt(() => this.client.call("mute", all));
    $("unmute-all").onclick = () => attempt(() => this.client.call("unmute", all));
    call.on("state", () => this.#draw());
  }

  #draw() {
    const { participants } = this.call.state;
    const [you] = participants;
    if (!you) return;
    this.#rows.draw(participants, (row, who) => {
      const actions = actionsFor(this.client, you, who);
      if (actions.length > 0 && above(you, who) > 0) actions.push({ label: translate("moderate.remove"), run: () => this.#remove(who) });
      const quality = this.lines.of(who);
      row.draw(who, quality ? translate(QUALITY_LABELS[quality]) : "", actions);
    });
    $("count").textContent = String(participants.length);
    $("people-button").setAttribute("aria-label", translate("people.count", { count: participants.length }));
    $("moderation").hidden = !moderates(you);
  }

  /** @param {Participant} who */
  async #remove({ peer, name }) {
    const dialog = $("remove");
    $("remove-title").textContent = translate("remove.title", { name });
    $("remove-for-today").checked = false;
    dialog.returnValue = "";
    dialog.showModal();
    await new Promise((closed) => dialog.addEventListener("close", closed, { once: true }));
    if (dialog.returnValue !== "remove") return;
    const ban = $("remove-for-today").checked ? { ban: { scope: /** @type {const} */ ("room"), ttlS: 86_400 } } : {};
    await this.client.call("kickUser", { peer, ...ban });
  }
}

/** Row of one participant in the list. The buttons are replaced only when their labels change, so that they keep the focus. */
class Row {
  #face = make("div", { className: "face" });
  #name = make("b", { className: "name" });
  #about = make("small");
  #more = withText(make("button", { type: "button", className: "more" }), "people.manage");
  #actions = make("div", { className: "actions", hidden: true });
  #labels = "";

  constructor() {
    this.#more.setAttribute("aria-expanded", "false");
    this.#more.onclick = () => {
      this.#actions.hidden = !this.#actions.hidden;
      this.#more.setAttribute("aria-expanded", String(!this.#actions.hidden));
    };
    this.element = make("li", {}, this.#face, make("div", { className: "who" }, this.#name, this.#about), this.#more, this.#actions);
  }

  /** @param {Participant} who @param {string} quality @param {Action[]} actions */
  draw(who, quality, actions) {
    this.element.dataset.identity = who.identity;
    const name = nameOf(who);
    if (this.#name.textContent !== name) {
      this.#name.textContent = name;
      this.#face.replaceChildren(avatar(who));
    }
    this.#more.ariaLabel = translate("people.manageName", { name: who.name });
    this.#about.textContent = aboutOf(who, quality);
    this.#more.hidden = actions.length === 0;
    if (actions.length === 0) this.#actions.hidden = true;
    this.#drawActions(actions);
  }

  /** @param {Action[]} actions */
  #drawActions(actions) {
    const labels = actions.map(({ label }) => label).join("\n");
    if (labels === this.#labels) return;
    this.#labels = labels;
    const hadFocus = this.#actions.contains(document.activeElement);
    this.#actions.replaceChildren(...actions.map(({ label, run }) =>
      make("button", { type: "button", textContent: label, onclick: () => attempt(run) })));
    if (hadFocus) this.#more.focus();
  }
}

/** @param {Participant} who @param {string} quality */
const aboutOf = ({ role, attributes, on, suspended }, quality) =>
  [roleName(role), attributes.hand && translate("tile.hand"), suspended ? translate("tile.reconnecting") : role !== "observer" && !on.microphone && translate("tile.muted"),
    on.screen && translate("people.sharing"), quality]
    .filter(Boolean).join(" · ");
