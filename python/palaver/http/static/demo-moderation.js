// @ts-check
/** Actions that a moderator can take on a participant, depending on both roles and on what the participant sends. */

import { translate } from "./demo-language.js";
import { above, moderates } from "./demo-roles.js";

/** @typedef {import("./palaver-call-state.js").Participant} Participant */
/** @typedef {import("./palaver.js").Palaver} Palaver */
/** @typedef {{label: string, run: () => Promise<any>}} Action */

/** @param {Palaver} client @param {Participant} you @param {Participant} who @returns {Action[]} empty without permission */
export function actionsFor(client, you, who) {
  if (!moderates(you) || who.isYou) return [];
  const { peer } = who;
  const actions = [...deviceActions(client, who, "microphone", "moderate.mute"), ...deviceActions(client, who, "camera", "moderate.cameraOff")];
  if (who.on.screen) actions.push({ label: translate("moderate.endScreen"), run: () => endScreen(client, peer) });
  if (above(you, who) < 0) return actions;
  if (who.attributes.hand)
    actions.push({ label: translate("moderate.lowerHand"), run: () => client.call("updatePeer", { peer, attributes: { hand: null } }) });
  if (above(you, who) === 0) return actions;
  const setRole = (/** @type {"participant"|"moderator"} */ role) => () => client.call("setRole", { peer, role });
  if (who.role === "moderator") actions.push({ label: translate("moderate.makeGuest"), run: setRole("participant") });
  else if (who.role !== "owner") actions.push({ label: translate("moderate.makeModerator"), run: setRole("moderator") });
  return actions;
}

/** @param {Palaver} client @param {Participant} who @param {"microphone"|"camera"} source @param {import("./demo-language.js").Key} off @returns {Action[]} */
function deviceActions(client, { peer, on }, source, off) {
  const target = { peer, source };
  if (on[source]) return [{ label: translate(off), run: () => client.call("mute", { target }) }];
  const hasProducer = [...client.producers.values()].some((producer) => producer.peer === peer && producer.source === source);
  const label = translate(source === "camera" ? "moderate.askCamera" : "moderate.askMicrophone");
  return hasProducer ? [{ label, run: () => client.call("unmute", { target }) }] : [];
}

/** @param {Palaver} client @param {string} peer */
async function endScreen(client, peer) {
  const producers = [...client.producers.values()].filter((producer) => producer.peer === peer && producer.source.startsWith("screen"));
  await Promise.all(producers.map(({ id }) => client.call("closeProducer", { id })));
}
