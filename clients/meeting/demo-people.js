// @ts-check
/** List of participants, with the actions that a moderator can take on each participant and on all of them. */

import { $, make } from "./demo-dom.js";
import { withText, translate } from "./demo-language.js";
import { actionButtons, actionMenu, actionsFor, actionsForIdentity, listAudience, mute } from "./demo-moderation.js";
import { tryAction } from "./demo-notice.js";
import { isModerator, roleName } from "./demo-roles.js";
import { avatar, nameOf, ParticipantViews } from "./demo-tile.js";

/** @typedef {import("./palaver-call-state.js").Participant} Participant */
/** @typedef {import("./palaver.js").Palaver} Palaver */
/** @typedef {import("./demo-moderation.js").Action} Action */

const QUALITY_LABELS = /** @type {const} */ ({ good: "people.goodLine", weak: "people.weakLine", bad: "people.badLine" });

/** @param {import("./palaver-call.js").Call} call */
export function setUpPeopleList(call) {
  const { client } = call;
  const rows = new ParticipantViews($("roll"), () => new ParticipantRow());
  const all = { target: { allExcept: [], source: /** @type {const} */ ("microphone") } };
  $("roll").replaceChildren();
  $("mute-all").onclick = () => tryAction(() => mute(client, all.target));
  $("unmute-all").onclick = () => tryAction(() => client.call("unmute", all));
  $("viewers").open = false;
  $("viewers").ontoggle = () => ($("viewers").open ? tryAction(() => showViewers(client)) : $("viewer-list").replaceChildren());
  call.on("state", () => {
    const { participants, audience } = call.state;
    const [you] = participants;
    if (!you) return;
    rows.draw(participants, (row, who) => {
      const { quality } = who;
      row.draw(who, quality ? translate(QUALITY_LABELS[quality]) : "", actionsFor(client, you, who));
    });
    const listed = participants.length - (client.you?.unlisted ? 1 : 0);
    const inAudience = translate("people.audience", { count: audience });
    const count = translate("people.count", { count: participants.length });
    $("count").textContent = audience ? `${listed} + ${audience}` : String(participants.length);
    $("people-button").setAttribute("aria-label", audience ? `${count}. ${inAudience}` : count);
    $("audience").textContent = inAudience;
    $("audience").hidden = !audience;
    $("viewers").hidden = !audience || !isModerator(you);
    $("moderation").hidden = !isModerator(you);
  });
}

/** Load a page of the audience into its list. No events keep the list current. @param {Palaver} client @param {string} [after] cursor */
async function showViewers(client, after) {
  $("more-viewers").hidden = true;
  const { peers, cursor } = await listAudience(client, after ? { cursor: after } : {});
  if (!after) $("viewer-list").replaceChildren();
  $("viewer-list").append(...(peers ?? []).map(({ identity, name = identity }) =>
    make("li", {}, make("span", { className: "who name" }, name), ...actionMenu(name, () => actionsForIdentity(client, identity)))));
  $("more-viewers").hidden = !cursor;
  $("more-viewers").onclick = () => tryAction(() => showViewers(client, cursor ?? undefined));
}

/** Row of one participant in the list. The buttons are replaced only when their labels change, so that they keep the focus. */
class ParticipantRow {
  #face = make("div", { className: "face" });
  #name = make("b", { className: "name" });
  #status = make("small");
  #manageButton = withText(make("button", { type: "button", className: "more" }), "people.manage");
  #actions = make("div", { className: "actions", hidden: true });
  #labels = "";

  constructor() {
    this.#manageButton.setAttribute("aria-expanded", "false");
    this.#manageButton.onclick = () => {
      this.#actions.hidden = !this.#actions.hidden;
      this.#manageButton.setAttribute("aria-expanded", String(!this.#actions.hidden));
    };
    const texts = make("div", { className: "who" }, this.#name, this.#status);
    this.element = make("li", {}, this.#face, texts, this.#manageButton, this.#actions);
  }

  /** @param {Participant} who @param {string} quality @param {Action[]} actions */
  draw(who, quality, actions) {
    this.element.dataset.identity = who.identity;
    const name = nameOf(who);
    if (this.#name.textContent !== name) {
      this.#name.textContent = name;
      this.#face.replaceChildren(avatar(who));
    }
    this.#manageButton.ariaLabel = translate("people.manageName", { name: who.name });
    this.#status.textContent = statusOf(who, quality);
    this.#manageButton.hidden = actions.length === 0;
    if (actions.length === 0) this.#actions.hidden = true;
    this.#drawActions(actions);
  }

  /** @param {Action[]} actions */
  #drawActions(actions) {
    const labels = actions.map(({ label }) => label).join("\n");
    if (labels === this.#labels) return;
    this.#labels = labels;
    const hadFocus = this.#actions.contains(document.activeElement);
    this.#actions.replaceChildren(...actionButtons(actions));
    if (hadFocus) this.#manageButton.focus();
  }
}

/** @param {Participant} who @param {string} quality */
const statusOf = ({ role, attributes, on, suspended }, quality) => [
  roleName(role),
  attributes.hand && translate("tile.hand"),
  suspended ? translate("tile.reconnecting") : role !== "observer" && !on.microphone && translate("tile.muted"),
  on.screen && translate("people.sharing"),
  quality,
].filter(Boolean).join(" · ");
