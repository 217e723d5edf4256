// @ts-check
/** Entry point of the meeting page: the join form, the early check of its token, and the switch between the form and the call. */

import { claimsOf, currentLink, hideInvitation, parseLink } from "./demo-join-link.js"; // first, because it hides the token
import { $, showText } from "./demo-dom.js";
import { initLanguage, translate } from "./demo-language.js";
import { Lobby } from "./demo-lobby.js";
import { MeetingController } from "./demo-meeting-controller.js";
import { setUpSettings } from "./demo-settings.js";
import { explain, explainLink } from "./demo-words.js";
import { isolated } from "./isolated.js";
import { prepareConnections } from "./palaver-call.js";
import { Devices } from "./palaver-devices.js";
import { PalaverError } from "./palaver-errors.js";
import { store, load } from "./palaver-storage.js";
import { Palaver } from "./palaver.js";

/** Key of the guest's display name in localStorage. */
const NAME_KEY = "palaver.name";

/** @type {Promise<any> | null} */ let config = null;
void loadConfig().catch(() => {}); // loads while the page starts
await initLanguage();
const devices = new Devices();
devices.nameOf = (kind, n) => `${translate(`device.${kind}`)} ${n}`;
devices.watch();
const lobby = new Lobby(devices);
/** @type {MeetingController | null} */ let controller = null;
/** Whether the opened invitation is valid, after the node has replied. @type {Promise<boolean> | null} */ let invitationCheck = null;
/** Client that has authenticated before the user pressed "Join", for reuse by the join. `answered` resolves when the node has replied.
 * @type {{client: Palaver, gateway: string, token: string, answered: Promise<unknown>} | null} */
let earlyConnection = null;

/** Fetch and cache `config.json`, which has the gateway's URL. A failure is not cached. */
async function loadConfig() {
  try {
    return await (config ??= fetch("config.json").then((answer) => answer.json()));
  } catch (error) {
    config = null;
    throw new PalaverError(String(error), "unreachable");
  }
}

/**
 * Authenticate with a token or invitation code, and return its room, name, role and right to publish. The connection stays open for `takeClient`.
 * Reject if the node refuses the token, or after three attempts without an answer.
 * @param {string} gateway @param {string} token @param {string} [room] the room that the user will join, if known
 */
async function checkToken(gateway, token, room) {
  for (let tries = 1; ; tries++) {
    void earlyConnection?.client.leave();
    const client = new Palaver(gateway);
    const answered = client.authenticate(token, room);
    earlyConnection = { client, gateway, token, answered: answered.catch(() => {}) };
    try {
      const { grants, name, role } = await answered;
      prepareConnections();
      return { room: String(grants.room), name, role, canPublish: grants.canPublish && role && role !== "observer" };
    } catch (/** @type {any} */ error) {
      if (tries === 3 || !["timeout", "unreachable"].includes(error.reason)) throw error;
    }
  }
}

/** Return the client that `checkToken` has authenticated with this token, or a new client. @param {string} gateway @param {string} token */
async function takeClient(gateway, token) {
  const early = earlyConnection;
  earlyConnection = null;
  if (early?.gateway === gateway && early.token === token) {
    await early.answered;
    if (early.client.state === "open") return early.client;
  }
  void early?.client.leave();
  return new Palaver(gateway);
}

function fillForm() {
  const link = currentLink();
  const { room, canSend, moderates } = claimsOf(link.token);
  $("token").value = link.token;
  $("room").value = link.room || room;
  showTokenFields(!link.token);
  $("looks").hidden = !canSend;
  $("travel").hidden = !moderates || Boolean(link.mode);
  showGuestFields(false);
  invitationCheck = link.code ? checkInvitation(link.code) : null;
  showSummary();
  return { ...link, canSend };
}

/** Check an invitation and fill in its room while the guest enters a name. Return whether it is valid. @param {string} code */
async function checkInvitation(code) {
  showProblem("");
  $("token-fields").hidden = $("other-token").hidden = true;
  $("looks").hidden = false;
  $("guest-name").value ||= load(NAME_KEY);
  showGuestFields(true);
  try {
    const { gateway } = await loadConfig();
    const { room, name, role, canPublish } = await checkToken(gateway, code);
    if (currentLink().code !== code) return false; // another link was opened in the meantime
    if (role !== "participant" && role !== "observer") hideInvitation(room); // people copy the address to invite others
    // A code does not name its room. Connect again with the name, so that a load balancer selects the room's owner. Viewers stay spread.
    if (canPublish) void checkToken(gateway, code, room).catch(() => {}); // "Join" shows what is wrong
    $("room").value = room;
    if (name && $("guest-name").value === load(NAME_KEY)) $("guest-name").value = name;
    showSummary();
    void lobby.open();
    return true;
  } catch (/** @type {any} */ error) {
    const isTransient = ["timeout", "unreachable"].includes(error.reason);
    $("looks").hidden = !isTransient;
    showGuestFields(isTransient);
    showProblem(explain(error));
    invitationCheck = null;
    return false;
  }
}

function showSummary() {
  const link = currentLink();
  const { name, room: tokenRoom } = claimsOf(link.token);
  const room = link.code ? $("room").value : link.room || tokenRoom;
  if (!link.token && !link.code) $("summary").textContent = room ? translate("lobby.pasteFor", { room }) : translate("lobby.paste");
  else if (!name) $("summary").textContent = room ? translate("lobby.joinRoom", { room }) : "";
  else $("summary").textContent = room ? translate("lobby.joinRoomAs", { room, name }) : translate("lobby.joinAs", { name });
}

/** @param {boolean} isShown */
function showTokenFields(isShown) {
  $("token-fields").hidden = !isShown;
  $("other-token").hidden = isShown;
}

/** @param {boolean} isShown */
function showGuestFields(isShown) {
  $("guest-fields").hidden = !isShown;
  $("guest-name").required = isShown;
}

/** @param {string} text @param {"bad"|"calm"} tone */
function showProblem(text, tone = "bad") {
  showText($("problem"), text);
  $("problem").dataset.tone = tone;
}

async function submit() {
  if (controller || $("join").disabled) return;
  const opened = currentLink();
  if (opened.code) {
    showBusy("lobby.entering");
    const isInvited = await (invitationCheck ??= checkInvitation(opened.code));
    showBusy();
    if (!isInvited || !$("join-form").reportValidity()) return;
  }
  const link = opened.code ? { ...opened, token: opened.code } : parseLink($("token").value);
  if (link.code !== opened.code) return void (location.hash = link.code); // somebody pasted an invitation
  const call = callKindOf(link.mode ?? opened.mode ?? new FormData($("join-form")).get("mode"));
  const { name, room: tokenRoom } = claimsOf(link.token);
  const room = $("room").value.trim() || link.room || tokenRoom;
  if (!link.token) return showProblem(explainLink($("token").value, link.room));
  if (!room) return showProblem(translate("link.anyRoom"));
  const guest = link.code ? { name: $("guest-name").value.trim() } : {};
  if (guest.name) store(NAME_KEY, guest.name);
  showProblem("");
  showBusy("lobby.entering");
  try {
    const { gateway: url, records } = await loadConfig();
    const client = await takeClient(url, link.token);
    controller = new MeetingController({ url, room, token: link.token, ...guest, ...(call && { call }) }, devices, client, { records, name });
    controller.on("view", showView);
    client.on("youMoved", ({ room }) => showRoomName(room));
    await controller.join();
  } catch (error) {
    showForm(explain(error), "bad");
  }
}

/** Show the waiting state, the call or the form, as the view requires. @param {import("./palaver-call-controller.js").View} view */
function showView({ state, error, problem }) {
  const isInCall = document.body.dataset.view === "call";
  const isWaiting = state === "knocking" || state === "waiting";
  $("stop-waiting").hidden = !isWaiting;
  if (state === "joined" && !isInCall) {
    showBusy();
    showCall(controller?.client.room?.id ?? "");
  } else if (isWaiting) {
    showBusy("lobby.waiting");
    showProblem(explainWaiting(problem), "calm");
  } else if (state === "closed") {
    showBusy();
    if (isInCall) returnToForm(error);
    else if (error) showForm(explain(error), "bad");
    else showForm(translate("lobby.stopped"));
  }
}

/** @param {any} problem why the join is repeated; null for a guest who has knocked */
function explainWaiting(problem) {
  if (!problem) return translate("lobby.knocked");
  return problem.data?.busy ? translate("lobby.busy") : `${explain(problem)} ${translate("lobby.again")}`;
}

/** Show the current activity in the join button, or enable the button. @param {import("./demo-language.js").Key} [activity] */
function showBusy(activity) {
  $("join").disabled = activity !== undefined;
  $("join").textContent = translate(activity ?? "lobby.enter");
}

/** @param {unknown} mode from a link @returns {"node"|"p2p"|undefined} */
const callKindOf = (mode) => (mode === "p2p" || mode === "node" ? mode : undefined);

/** @param {string} message @param {"bad"|"calm"} [tone] */
function showForm(message, tone = "calm") {
  controller = null;
  showProblem(message, tone);
}

/** @param {string} room */
function showCall(room) {
  lobby.leave();
  document.body.dataset.view = "call";
  showRoomName(room);
  $("room-name").focus();
}

/** @param {string} room */
function showRoomName(room) {
  document.title = `${isolated(room)} · Palaver`;
  $("room-name").textContent = room;
}

/** @param {any} [error] */
function returnToForm(error) {
  lobby.reset();
  document.body.dataset.view = "join";
  document.title = "Palaver";
  if (error && error.reason !== "closed") showForm(explain(error), "bad");
  else showForm(translate("lobby.left"));
  $("join").focus();
}

setUpSettings(devices);
$("stop-waiting").onclick = () => controller?.leave();
$("join-form").addEventListener("submit", (/** @type {Event} */ event) => {
  event.preventDefault();
  void submit();
});
$("other-token").addEventListener("click", () => {
  $("token").value = "";
  $("room").value = "";
  showTokenFields(true);
  $("token").focus();
});
addEventListener("languagechosen", showSummary);
addEventListener("hashchange", () => (controller ? currentLink() : fillForm()));
addEventListener("pageshow", (event) => event.persisted && location.reload());

const { auto, token, canSend } = fillForm();
document.body.dataset.view = "join";
$("starting").remove();
if (auto) void submit();
else if (token) {
  void loadConfig().then(({ gateway }) => checkToken(gateway, token, $("room").value)).catch(() => {}); // "Join" shows what is wrong
  if (canSend) void lobby.open();
}
