// @ts-check
/** Invitation dialog for moderators. One link admits any number of people, each as a separate guest. */

import { $ } from "./demo-dom.js";
import { invitationUrl } from "./demo-join-link.js";
import { translate, currentLanguage } from "./demo-language.js";
import { isModerator } from "./demo-roles.js";
import { explain } from "./demo-words.js";

/** @typedef {import("./protocol.js").Invitation} Invitation */

/** Share of the chosen lifetime that an existing invitation must have left to be shown when the dialog opens. */
const REUSED_SHARE = 0.5;
/** The same share after the moderator has changed an option. */
const CHOSEN_SHARE = 0.95;
/** Time by which the node's clock may be ahead of the browser's, in seconds. */
const SKEW_SECONDS = 300;

/** @type {import("./palaver.js").Palaver} */ let client;
/** @type {Invitation | null} the shown invitation */ let shown = null;
/** Number of calls of `show`, of which only the latest may draw its result. */ let requests = 0;

/** @param {import("./palaver.js").Palaver} current */
export function setUpInvitations(current) {
  [client, shown] = [current, null];
  const draw = () => ($("invite-button").hidden = $("alone-invite").hidden = !isModerator(current.you));
  current.on("changed", draw);
  draw();
}

/** Return the part of an identity that outlasts a tab. A host's link gives each tab another identity, `guest-INVITATION-GUEST`. */
const holderOf = (identity = "") => identity.replace(/^(guest-\w{7})-\w{10}$/, "$1");

/** Show an invitation link in the dialog. Reuse a matching invitation of this moderator, or create one.
 * @param {number} share of the chosen lifetime that a reused invitation must have left */
async function show(share) {
  const knock = $("invite-knock").checked;
  const guestRole = $("invite-viewers").checked ? "observer" : "participant";
  const ttlS = Number($("invite-lifetime").value) || null;
  const hasLifetime = (/** @type {number} */ left) => (ttlS ? left > share * ttlS && left < ttlS + SKEW_SECONDS : left === Infinity);
  const request = ++requests;
  draw(null, "");
  try {
    const { invitations } = await client.call("listInvitations");
    const isReusable = (/** @type {Invitation} */ { by, role, uses, name, until, ...rest }) =>
      holderOf(by) === holderOf(client.you?.identity) && role === guestRole && !uses && !name && Boolean(rest.knock) === knock &&
      hasLifetime((until ?? Infinity) - Date.now() / 1000);
    const options = { knock, role: /** @type {"observer"|"participant"} */ (guestRole), ttlS, key: crypto.randomUUID?.() };
    const invitation = invitations.find(isReusable) ?? (await client.call("createInvitation", options));
    if (request === requests) draw(invitation);
  } catch (error) {
    draw(null, explain(error));
  }
}

/** @param {Invitation | null} invitation @param {string} [status] */
function draw(invitation, status) {
  const clock = new Intl.DateTimeFormat(currentLanguage(), { dateStyle: "full", timeStyle: "short" });
  const ends = invitation?.until && clock.format(invitation.until * 1000);
  shown = invitation;
  $("invite-link").value = invitation ? invitationUrl(invitation.code ?? "") : "";
  $("invite-copy").disabled = $("invite-revoke").disabled = !invitation;
  $("invite-done").textContent = status ?? (ends ? translate("invite.until", { ends }) : translate("invite.endless"));
}

async function copy() {
  try {
    await navigator.clipboard.writeText($("invite-link").value);
    $("invite-done").textContent = translate("invite.copied");
  } catch {
    $("invite-link").select(); // pages without https, and browsers that ask for permission
    $("invite-done").textContent = translate("invite.byHand");
  }
}

async function revoke() {
  try {
    if (shown) await client.call("revokeInvitation", { id: shown.id });
    draw(null, translate("invite.revoked"));
  } catch (error) {
    $("invite-done").textContent = explain(error);
  }
}

$("invite-button").onclick = $("alone-invite").onclick = () => {
  $("invite").showModal();
  void show(REUSED_SHARE);
};
$("invite-knock").onchange = $("invite-viewers").onchange = $("invite-lifetime").onchange = () => show(CHOSEN_SHARE);
$("invite-copy").onclick = copy;
$("invite-revoke").onclick = revoke;
