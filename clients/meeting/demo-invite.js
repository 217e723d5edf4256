// @ts-check
/** Invitation dialog for moderators. One link admits any number of people, each as a separate guest. */

import { $ } from "./demo-dom.js";
import { invitationUrl } from "./demo-join-link.js";
import { translate, currentLanguage } from "./demo-language.js";
import { isModerator } from "./demo-roles.js";
import { explain } from "./demo-words.js";

/** @typedef {import("./protocol.js").Invitation} Invitation */

/** Minimum remaining lifetime for reusing an existing invitation, in seconds. */
const MIN_LIFETIME_SECONDS = 86_400;

/** @type {import("./palaver.js").Palaver} */ let client;
/** @type {Invitation | null} the shown invitation */ let shown = null;

/** @param {import("./palaver.js").Palaver} current */
export function setUpInvitations(current) {
  [client, shown] = [current, null];
  const draw = () => ($("invite-button").hidden = $("alone-invite").hidden = !isModerator(current.you));
  current.on("changed", draw);
  draw();
}

/** Show an invitation link in the dialog. Reuse a matching invitation of this moderator, or create one. */
async function show() {
  const knock = $("invite-knock").checked;
  const guestRole = $("invite-viewers").checked ? "observer" : "participant";
  draw(null, "");
  try {
    const { invitations } = await client.call("listInvitations");
    const isReusable = (/** @type {Invitation} */ { by, role, uses, name, until = Infinity, ...rest }) =>
      by === client.you?.identity && role === guestRole && !uses && !name && Boolean(rest.knock) === knock &&
      Number(until) > Date.now() / 1000 + MIN_LIFETIME_SECONDS;
    draw(invitations.find(isReusable) ?? (await client.call("createInvitation", { knock, role: guestRole, key: crypto.randomUUID?.() })));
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
  $("invite-done").textContent = status ?? (ends ? translate("invite.until", { ends }) : "");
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
  void show();
};
$("invite-knock").onchange = $("invite-viewers").onchange = show;
$("invite-copy").onclick = copy;
$("invite-revoke").onclick = revoke;
