// @ts-check
/** Permissions by role, as the node applies them (protocol § 5), so that the page offers no action that would be refused. */

/** @typedef {import("./palaver.js").Palaver} Palaver */

import { isTextKey, translate } from "./demo-language.js";

/** Roles from the fewest to the most permissions. */
const ROLES = ["observer", "participant", "presenter", "moderator", "owner"];
const rank = (/** @type {string} */ role) => ROLES.indexOf(role);

/** Return the label of a role. Ordinary participants have none. @param {string} role */
export function roleName(role) {
  const key = `role.${role}`;
  return isTextKey(key) ? translate(key) : "";
}

/** @param {{role: string} | null | undefined} you */
export const isModerator = (you) => rank(you?.role ?? "") >= rank("moderator");

/** Return the rank of `you` minus the rank of `who`. Changing attributes needs at least 0; changing the role or removing needs more.
 * @param {{role: string}} you @param {{role: string}} who */
export const compareRanks = (you, who) => rank(you.role) - rank(who.role);

/** @param {Palaver} client */
export const isWebinar = ({ room }) => Boolean(room?.audience || room?.listedPeers || room?.chat === "everybody");

/** Return whether you may send messages to everybody. @param {Palaver} client */
export function mayChat({ you, room }) {
  if (you?.role === "observer") return room?.chat === "everybody" && you.grants.canChat === true;
  return you?.grants.canPublishData !== false && (room?.chat !== "moderators" || isModerator(you));
}
