// @ts-check
/** Operator console: a form for the admin token, then rooms, participants and nodes with live updates. */

import { Api, explain, ApiError } from "./console-api.js";
import { showBans } from "./console-bans.js";
import { showNotice } from "./console-dialog.js";
import { $, showText } from "./console-dom.js";
import { followEvents } from "./console-event-stream.js";
import { showNodes } from "./console-nodes.js";
import { showRefusals } from "./console-refusals.js";
import { showRelayClients } from "./console-relay-clients.js";
import { RoomPage } from "./console-room.js";
import { RoomList } from "./console-rooms.js";
import { store, load } from "./palaver-storage.js";

const TOKEN_KEY = "palaver-admin-token"; // in sessionStorage: only this tab has it, and closing the tab deletes it
const POLL_MS = 5_000; // polling interval for state without events: locks, mutes, connections, load

/** @param {string} [problem] */
function showTokenForm(problem = "") {
  document.body.dataset.view = "door";
  showText($("door-problem"), problem);
  $("token").value = "";
  $("token").focus();
}

/** Check the admin token and open the console, or show the token form with the error. @param {string} token */
async function signIn(token) {
  const api = new Api(token);
  try {
    await api.get("nodes");
  } catch (error) {
    if (error instanceof ApiError) store(TOKEN_KEY, "", "sessionStorage"); // if the node is only unreachable, keep the token for another try
    return showTokenForm(explain(error));
  }
  store(TOKEN_KEY, token, "sessionStorage");
  run(api);
}

/** Return a function that requests a run of `job`. Runs never overlap, and are at least `intervalMs` apart.
 * @param {() => Promise<void>} job @param {number} intervalMs @returns {() => void} */
function throttled(job, intervalMs) {
  let isBusy = false, isRequested = false;
  const run = async () => {
    isRequested = false;
    await job();
    setTimeout(() => {
      isBusy = false;
      if (isRequested) request();
    }, intervalMs);
  };
  const request = () => {
    isRequested = true;
    if (isBusy) return;
    isBusy = true;
    void run();
  };
  return request;
}

/** Keep the console up to date until the user signs out. @param {Api} api */
function run(api) {
  const session = new AbortController();
  const { signal } = session;
  /** @param {string} [problem] */
  const signOut = (problem) => {
    if (signal.aborted) return;
    session.abort();
    store(TOKEN_KEY, "", "sessionStorage");
    room.open("");
    showTokenForm(problem);
  };
  /** Show an error response. If the node does not answer at all, the event stream reports that and tries again. @param {unknown} error */
  const showError = (error) => {
    if (!(error instanceof ApiError)) return;
    if (error.status === 401) signOut(explain(error));
    else showNotice(explain(error));
  };
  /** @param {() => Promise<void>} refresh @param {number} intervalMs */
  const refresher = (refresh, intervalMs) =>
    throttled(async () => {
      if (!signal.aborted) await refresh().catch(showError);
    }, intervalMs);

  const rooms = new RoomList(api, () => room.name);
  const refreshRooms = refresher(() => rooms.refresh(), 1_000);
  const search = refresher(() => rooms.refresh(), 200);
  const refreshRoom = refresher(() => room.refresh(), 500);
  const room = new RoomPage(api, () => {
    refreshRoom();
    refreshRooms();
    refreshBans();
  });
  const refreshBans = refresher(() => showBans(api), 1_000);
  const refreshNodes = refresher(() => showNodes(api), 1_000);
  const refreshRefusals = refresher(() => showRefusals(api), 15_000);
  const refreshRelayClients = refresher(() => showRelayClients(api), 500);
  const refreshAll = () => {
    if (document.hidden || $("live").dataset.state === "away") return;
    refreshRooms();
    refreshRoom();
    refreshNodes();
    refreshBans();
    refreshRefusals();
    refreshRelayClients();
  };

  const openRoomOfUrl = () => {
    room.open(new URLSearchParams(location.hash.slice(1)).get("room") ?? "");
    rooms.draw();
    refreshRoom();
  };
  addEventListener("hashchange", openRoomOfUrl, { signal });
  $("search").addEventListener("input", search, { signal });
  $("sort").addEventListener("input", search, { signal });
  $("relay-search").addEventListener("input", refreshRelayClients, { signal });
  $("forget").addEventListener("click", () => signOut(), { signal });
  const timer = setInterval(refreshAll, POLL_MS);
  signal.addEventListener("abort", () => clearInterval(timer));

  /** @param {import("./console-event-stream.js").StreamEvent} streamEvent */
  const onEvent = ({ event, data }) => {
    if (event === "missed") room.invalidateLog();
    if (data.room?.name === room.name) room.addEvent(data);
    if (document.hidden) return;
    if (event === "missed" || data.room?.name === room.name) refreshRoom();
    refreshRooms();
    refreshNodes();
  };
  /** @param {"live" | "away"} state @param {any} [error] */
  const onStreamState = (state, error) => {
    $("live").dataset.state = state;
    $("live").textContent = state === "live" ? "Live" : "Reconnecting";
    showError(error);
    if (state === "live") refreshAll();
  };

  let stream = new AbortController();
  /** Follow events only while the page is visible: browsers open six connections to a server, and each stream takes one. */
  const listen = () => {
    stream.abort();
    if (document.hidden) return;
    stream = new AbortController();
    room.invalidateLog();
    void followEvents(api, stream.signal, onEvent, onStreamState);
  };
  document.addEventListener("visibilitychange", listen, { signal });
  signal.addEventListener("abort", () => stream.abort());
  document.body.dataset.view = "rooms";
  openRoomOfUrl();
  listen();
}

$("door-form").addEventListener("submit", (/** @type {SubmitEvent} */ event) => {
  event.preventDefault();
  void signIn($("token").value.trim());
});
$("notice-close").addEventListener("click", () => showNotice(""));
$("starting").remove();
const storedToken = load(TOKEN_KEY, "sessionStorage");
if (storedToken) void signIn(storedToken);
else showTokenForm();
