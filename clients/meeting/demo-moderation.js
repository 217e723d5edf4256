// @ts-check
/** Actions of a moderator on a participant, a member of the audience or a chat message. */

import { $, make } from "./demo-dom.js";
import { translate } from "./demo-language.js";
import { tryAction } from "./demo-notice.js";
import { compareRanks, isModerator, isWebinar } from "./demo-roles.js";
import { DEVICES } from "./palaver-devices.js";

/** @typedef {import("./palaver-call-state.js").Participant} Participant */
/** @typedef {import("./palaver.js").Palaver} Palaver */
/** @typedef {import("./protocol.js").PeerInfo} PeerInfo */
/** @typedef {{label: string, run: () => Promise<any>}} Action */

const DEVICE_ACTION_LABELS = /** @type {const} */ ({
  microphone: { mute: "moderate.mute", unmute: "moderate.askMicrophone" },
  camera: { mute: "moderate.cameraOff", unmute: "moderate.askCamera" },
});

/** Mute participants. They can undo the mute, unless the moderator has chosen to lock mutes.
 * @param {Palaver} client @param {import("./protocol.js").MuteTarget} target */
export const mute = (client, target) => client.call("mute", { target, lasting: $("lock-mutes").checked });

/** @param {Action[]} actions */
export const actionButtons = (actions) =>
  actions.map(({ label, run }) => make("button", { type: "button", textContent: label, onclick: () => tryAction(run) }));

/** Return a "Manage" button, and the list of actions that the button loads and opens.
 * @param {string} name @param {() => Promise<Action[]>} loadActions */
export function actionMenu(name, loadActions) {
  const list = make("div", { className: "actions", hidden: true });
  const ariaLabel = translate("people.manageName", { name });
  const button = make("button", { type: "button", className: "more", ariaLabel, ariaExpanded: "false" }, translate("people.manage"));
  const show = (/** @type {Action[]} */ actions) => {
    list.replaceChildren(...actionButtons(actions));
    list.hidden = actions.length === 0;
    button.ariaExpanded = String(!list.hidden);
    list.scrollIntoView({ block: "nearest" });
  };
  button.onclick = () => tryAction(async () => show(list.hidden ? await loadActions() : []));
  list.onclick = () => (show([]), button.focus());
  return [button, list];
}

/** Return the actions on a person who may be listed, in the audience, or absent. @param {Palaver} client @param {string} identity */
export async function actionsForIdentity(client, identity) {
  const hasIdentity = (/** @type {PeerInfo} */ peer) => peer.identity === identity;
  const who = [...client.peers.values()].find(hasIdentity) ?? (await listAudience(client, { identity })).peers?.find(hasIdentity);
  if (!who || !client.you || compareRanks(client.you, who) <= 0) return [];
  return [...stageActions(client, who), { label: translate("moderate.remove"), run: () => confirmRemoval(client, who) }];
}

/** @param {Palaver} client @param {{identity?: string, cursor?: string}} query */
export const listAudience = async (client, query) =>
  /** @type {import("./protocol.js").RoomInfoResult} */ (await client.call("roomInfo", { audience: true, fields: ["peers"], ...query }));

/** Return "Let speak" and "Back to the audience" where they apply. @param {Palaver} client @param {PeerInfo} who @returns {Action[]} */
function stageActions(client, { peer, role, grants }) {
  const setRole = (/** @type {"participant"|"observer"} */ role) => async () => {
    if (client.peers.get(peer)?.attributes.hand) await client.call("updatePeer", { peer, attributes: { hand: null } });
    await client.call("setRole", { peer, role });
  };
  const actions = [];
  if (role === "observer" && grants?.canPublish !== false)
    actions.push({ label: translate("moderate.letSpeak"), run: setRole("participant") });
  if (client.peers.has(peer) && (role === "observer" ? client.room?.audience : isWebinar(client)))
    actions.push({ label: translate("moderate.toAudience"), run: setRole("observer") });
  return actions;
}

/** Return the actions that your role allows on a participant.
 * @param {Palaver} client @param {Participant} you @param {Participant} who @returns {Action[]} */
export function actionsFor(client, you, who) {
  if (!isModerator(you) || who.isYou) return [];
  const { peer } = who;
  const actions = DEVICES.flatMap((source) => deviceActions(client, who, source));
  if (who.on.screen) actions.push({ label: translate("moderate.endScreen"), run: () => endScreen(client, peer) });
  if (compareRanks(you, who) < 0) return actions;
  if (who.attributes.hand)
    actions.push({ label: translate("moderate.lowerHand"), run: () => client.call("updatePeer", { peer, attributes: { hand: null } }) });
  if (compareRanks(you, who) === 0) return actions;
  const info = client.peers.get(peer);
  if (info) actions.unshift(...stageActions(client, info));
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
  if (on[source]) return [{ label: translate(labels.mute), run: () => mute(client, target) }];
  const hasProducer = [...client.producers.values()].some((producer) => producer.peer === peer && producer.source === source);
  return hasProducer ? [{ label: translate(labels.unmute), run: () => client.call("unmute", { target }) }] : [];
}

/** @param {Palaver} client @param {string} peer */
async function endScreen(client, peer) {
  const producers = [...client.producers.values()].filter((producer) => producer.peer === peer && producer.source.startsWith("screen"));
  await Promise.all(producers.map(({ id }) => client.call("closeProducer", { id })));
}

/** Remove a participant after a confirmation, optionally with their messages and a ban for a day.
 * @param {Palaver} client @param {{peer: string, identity: string, name?: string}} who */
async function confirmRemoval(client, { peer, identity, name }) {
  const dialog = $("remove");
  $("remove-title").textContent = translate("remove.title", { name: name || identity });
  $("remove-for-today").checked = $("remove-messages").checked = false;
  // The node does not know the role of a peer without a session.
  $("remove-for-today").disabled = client.peers.get(peer)?.seatlessMs !== undefined && client.you?.role !== "owner";
  dialog.returnValue = "";
  dialog.showModal();
  await new Promise((closed) => dialog.addEventListener("close", closed, { once: true }));
  if (dialog.returnValue !== "remove") return;
  const ban = $("remove-for-today").checked ? { ban: { scope: /** @type {const} */ ("room"), ttlS: 86_400 } } : {};
  await client.call("kickUser", { peer, ...ban, deleteMessages: $("remove-messages").checked });
}
