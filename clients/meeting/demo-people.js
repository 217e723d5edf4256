// @ts-check
/** List of participants, with the actions that a moderator can take on each participant and on all of them. */

import { $, make } from "./demo-dom.js";
import { withText, translate } from "./demo-language.js";
import { tryAction } from "./demo-notice.js";
import { compareRanks, isModerator, roleName } from "./demo-roles.js";
import { avatar, nameOf, ParticipantViews } from "./demo-tile.js";
import { DEVICES } from "./palaver-devices.js";

/** @typedef {import("./palaver-call-state.js").Participant} Participant */
/** @typedef {import("./palaver.js").Palaver} Palaver */
/** @typedef {{label: string, run: () => Promise<any>}} Action */

const QUALITY_LABELS = /** @type {const} */ ({ good: "people.goodLine", weak: "people.weakLine", bad: "people.badLine" });
const DEVICE_ACTION_LABELS = /** @type {const} */ ({
  microphone: { mute: "moderate.mute", unmute: "moderate.askMicrophone" },
  camera: { mute: "moderate.cameraOff", unmute: "moderate.askCamera" },
});

/** @param {import("./palaver-call.js").Call} call @param {import("./demo-quality.js").QualityMonitor} qualityMonitor */
export function setUpPeopleList(call, qualityMonitor) {
  const { client } = call;
  const rows = new ParticipantViews($("roll"), () => new ParticipantRow());
  const all = { target: { allExcept: [], source: /** @type {const} */ ("microphone") } };
  $("roll").replaceChildren();
  $("mute-all").onclick = () => tryAction(() => client.call("mute", all));
  $("unmute-all").onclick = () => tryAction(() => client.call("unmute", all));
  call.on("state", () => {
    const { participants, audience } = call.state;
    const [you] = participants;
    if (!you) return;
    rows.draw(participants, (row, who) => {
      const quality = qualityMonitor.qualityOf(who);
      row.draw(who, quality ? translate(QUALITY_LABELS[quality]) : "", actionsFor(client, you, who));
    });
    const listed = participants.length - (client.you?.unlisted ? 1 : 0);
    const inAudience = translate("people.audience", { count: audience });
    const count = translate("people.count", { count: participants.length });
    $("count").textContent = audience ? `${listed} + ${audience}` : String(participants.length);
    $("people-button").setAttribute("aria-label", audience ? `${count}. ${inAudience}` : count);
    $("audience").textContent = inAudience;
    $("audience").hidden = !audience;
    $("moderation").hidden = !isModerator(you);
  });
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
    this.#actions.replaceChildren(...actions.map(({ label, run }) =>
      make("button", { type: "button", textContent: label, onclick: () => tryAction(run) })));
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

/** Return the actions that your role allows on a participant.
 * @param {Palaver} client @param {Participant} you @param {Participant} who @returns {Action[]} */
function actionsFor(client, you, who) {
  if (!isModerator(you) || who.isYou) return [];
  const { peer } = who;
  const actions = DEVICES.flatMap((source) => deviceActions(client, who, source));
  if (who.on.screen) actions.push({ label: translate("moderate.endScreen"), run: () => endScreen(client, peer) });
  if (compareRanks(you, who) < 0) return actions;
  if (who.attributes.hand)
    actions.push({ label: translate("moderate.lowerHand"), run: () => client.call("updatePeer", { peer, attributes: { hand: null } }) });
  if (compareRanks(you, who) === 0) return actions;
  const setRole = (/** @type {"participant"|"moderator"} */ role) => () => client.call("setRole", { peer, role });
  if (who.role === "moderator") actions.push({ label: translate("moderate.makeGuest"), run: setRole("participant") });
  else if (who.role !== "owner") actions.push({ label: translate("moderate.makeModerator"), run: setRole("moderator") });
  actions.push({ label: translate("moderate.remove"), run: () => confirmRemoval(client, who) });
  return actions;
}

/** @param {Palaver} client @param {Participant} who @param {"microphone"|"camera"} source @returns {Action[]} */
function deviceActions(client, { peer, on }, source) {
  const target = { peer, source };
  const labels = DEVICE_ACTION_LABELS[source];
  if (on[source]) return [{ label: translate(labels.mute), run: () => client.call("mute", { target }) }];
  const hasProducer = [...client.producers.values()].some((producer) => producer.peer === peer && producer.source === source);
  return hasProducer ? [{ label: translate(labels.unmute), run: () => client.call("unmute", { target }) }] : [];
}

/** @param {Palaver} client @param {string} peer */
async function endScreen(client, peer) {
  const producers = [...client.producers.values()].filter((producer) => producer.peer === peer && producer.source.startsWith("screen"));
  await Promise.all(producers.map(({ id }) => client.call("closeProducer", { id })));
}

/** Remove a participant after a confirmation, optionally with a ban for a day. @param {Palaver} client @param {Participant} who */
async function confirmRemoval(client, { peer, name }) {
  const dialog = $("remove");
  $("remove-title").textContent = translate("remove.title", { name });
  $("remove-for-today").checked = false;
  dialog.returnValue = "";
  dialog.showModal();
  await new Promise((closed) => dialog.addEventListener("close", closed, { once: true }));
  if (dialog.returnValue !== "remove") return;
  const ban = $("remove-for-today").checked ? { ban: { scope: /** @type {const} */ ("room"), ttlS: 86_400 } } : {};
  await client.call("kickUser", { peer, ...ban });
}
