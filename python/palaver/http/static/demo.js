// @ts-check
/** Entry point of the meeting page: the join form, and the switch between the form and the call. */

import { openedLink } from "./demo-address.js";
import { $ } from "./demo-dom.js";
import { keepName, lastName, takeClient, checkToken } from "./demo-guest.js";
import { claims, readLink } from "./demo-links.js";
import { initLanguage, translate } from "./demo-language.js";
import { Lobby } from "./demo-lobby.js";
import { prepareSettings } from "./demo-settings.js";
import { MeetingController } from "./demo-visit.js";
import { explain, explainLink } from "./demo-words.js";
import { isolated } from "./isolated.js";
import { Devices } from "./palaver-devices.js";
import { PalaverError } from "./palaver-errors.js";

/** @type {Promise<any> | null} */ let config = null;
void loadConfig().catch(() => {}); // loads while the page starts
await initLanguage();
const devices = new Devices();
devices.nameOf = (kind, n) => `${translate(`device.${kind}`)} ${n}`;
devices.watch();
const lobby = new Lobby(devices);
/** @type {MeetingController | null} */ let visit = null;
/** Whether the opened invitation is valid, after the node has replied. @type {Promise<boolean> | null} */ let invited = null;

/** Fetch and cache `config.json`, which has the gateway's URL. A failure is not cached. */
async function loadConfig() {
  try {
    return await (config ??= fetch("config.json").then((answer) => answer.json()));
  } catch (error) {
    config = null;
    throw new PalaverError(String(error), "unreachable");
  }
}

function fillForm() {
  const link = openedLink();
  const { room, canSend, moderates } = claims(link.token);
  $("token").value = link.token;
  $("room").value = link.room || room;
  showTokenFields(!link.token);
  $("looks").hidden = !canSend;
  $("travel").hidden = !moderates || Boolean(link.mode);
  showGuestFields(false);
  invited = link.code ? checkInvitation(link.code) : null;
  summarize();
  return { ...link, canSend };
}

/** Check an invitation and fill in its room while the guest enters a name. Return whether it is valid. @param {string} code */
async function checkInvitation(code) {
  showProblem("");
  $("token-fields").hidden = $("other-token").hidden = true;
  $("looks").hidden = false;
  $("guest-name").value ||= lastName();
  showGuestFields(true);
  try {
    const { room, name } = await checkToken((await loadConfig()).gateway, code);
    if (openedLink().code !== code) return false; // another link was opened in the meantime
    $("room").value = room;
    if (name && $("guest-name").value === lastName()) $("guest-name").value = name;
    summarize();
    void lobby.open();
    return true;
  } catch (/** @type {any} */ error) {
    const isTransient = ["timeout", "unreachable"].includes(error.reason);
    $("looks").hidden = !isTransient;
    showGuestFields(isTransient);
    showProblem(explain(error));
    invited = null;
    return false;
  }
}

function summarize() {
  const link = openedLink();
  const { name, room: tokenRoom } = claims(link.token);
  const room = link.code ? $("room").value : link.room || tokenRoom;
  if (!link.token && !link.code) $("summary").textContent = room ? translate("lobby.pasteFor", { room }) : translate("lobby.paste");
  else if (!name) $("summary").textContent = room ? translate("lobby.joinRoom", { room }) : "";
  else $("summary").textContent = room ? translate("lobby.joinRoomAs", { room, name }) : translate("lobby.joinAs", { name });
}

/** @param {boolean} shown */
function showTokenFields(shown) {
  $("token-fields").hidden = !shown;
  $("other-token").hidden = shown;
}

/** @param {boolean} shown */
function showGuestFields(shown) {
  $("guest-fields").hidden = !shown;
  $("guest-name").required = shown;
}

/** @param {string} text @param {"bad"|"calm"} tone */
function showProblem(text, tone = "bad") {
  $("problem").textContent = text;
  $("problem").hidden = !text;
  $("problem").dataset.tone = tone;
}

async function submit() {
  if (visit || $("join").disabled) return;
  const opened = openedLink();
  if (opened.code) {
    showBusy("lobby.entering");
    const isInvited = await (invited ??= checkInvitation(opened.code));
    showBusy();
    if (!isInvited || !$("join-form").reportValidity()) return;
  }
  const link = opened.code ? { ...opened, token: opened.code } : readLink($("token").value);
  if (link.code !== opened.code) return void (location.hash = link.code); // somebody pasted an invitation
  const call = callNamed(link.mode ?? opened.mode ?? new FormData($("join-form")).get("mode"));
  const { name, room: tokenRoom } = claims(link.token);
  const room = $("room").value.trim() || link.room || tokenRoom;
  if (!link.token) return showProblem(explainLink($("token").value, link.room));
  if (!room) return showProblem(translate("link.anyRoom"));
  const guest = link.code ? { name: $("guest-name").value.trim() } : {};
  if (guest.name) keepName(guest.name);
  showProblem("");
  showBusy("lobby.entering");
  try {
    const { gateway: url, records } = await loadConfig();
    const client = await takeClient(url, link.token);
    visit = new MeetingController({ url, room, token: link.token, ...guest, ...(call && { call }) }, devices, client, { records, name });
    visit.on("view", showVisit);
    await visit.join();
  } catch (error) {
    showForm(explain(error), "bad");
  }
}

/** Show the waiting state, the call or the form, as the view requires. @param {import("./palaver-call-controller.js").View} view */
function showVisit({ state, error, problem }) {
  const isInside = document.body.dataset.view === "call";
  const isOutside = state === "knocking" || state === "waiting";
  $("stop-waiting").hidden = !isOutside;
  if (state === "joined" && !isInside) {
    showBusy();
    showCall(visit?.client.room?.id ?? "");
  } else if (isOutside) {
    showBusy("lobby.waiting");
    showProblem(problem ? `${explain(problem)} ${translate("lobby.again")}` : translate("lobby.knocked"), "calm");
  } else if (state === "closed") {
    showBusy();
    if (isInside) returnToForm(error);
    else if (error) showForm(explain(error), "bad");
    else showForm(translate("lobby.stopped"));
  }
}

/** Show the current activity in the join button, or enable the button. @param {import("./demo-language.js").Key} [activity] */
function showBusy(activity) {
  $("join").disabled = activity !== undefined;
  $("join").textContent = translate(activity ?? "lobby.enter");
}

/** @param {unknown} mode from a link @returns {"node"|"p2p"|undefined} */
const callNamed = (mode) => (mode === "p2p" || mode === "node" ? mode : undefined);

/** @param {string} message @param {"bad"|"calm"} [tone] */
function showForm(message, tone = "calm") {
  visit = null;
  showProblem(message, tone);
}

/** @param {string} room */
function showCall(room) {
  lobby.leave();
  document.body.dataset.view = "call";
  document.title = `${isolated(room)} · Palaver`;
  $("room-name").textContent = room;
  $("room-name").focus();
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

prepareSettings(devices);
$("stop-waiting").onclick = () => visit?.leave();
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
addEventListener("languagechosen", summarize);
addEventListener("hashchange", () => (visit ? openedLink() : fillForm()));
addEventListener("pageshow", (event) => event.persisted && location.reload());

const { auto, token, canSend } = fillForm();
document.body.dataset.view = "join";
$("starting").remove();
if (auto) void submit();
else if (token) {
  void loadConfig().then(({ gateway }) => checkToken(gateway, token)).catch(() => {}); // "Join" shows what is wrong with the token
  if (canSend) void lobby.open();
}
