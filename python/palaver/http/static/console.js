// @ts-check
/** Operator console: a form for the admin token, then rooms, participants and nodes with live updates. */

import { Api, explain, ApiError } from "./console-api.js";
import { notice } from "./console-ask.js";
import { showBans } from "./console-bans.js";
import { $, throttled } from "./console-build.js";
import { follow } from "./console-events.js";
import { showNodes } from "./console-nodes.js";
import { showRefusals } from "./console-refusals.js";
import { RoomPage } from "./console-room.js";
import { Rooms } from "./console-rooms.js";
import { store, load } from "./palaver-storage.js";

const TOKEN_KEY = "palaver-admin-token"; // in sessionStorage: only this tab has it, and closing the tab deletes it
const POLL_MS = 5_000; // polling interval for state without events: locks, mutes, connections, load

/** @param {string} [problem] */
function showTokenForm(problem = "") {
  document.body.dataset.view = "door";
  $("door-problem").textContent = problem;
  $("door-problem").hidden = !problem;
  $("token").value = "";
  $("token").focus();
}

/** Check the admin token and open the console, or show the token form with the error. @param {string} token */
async function enter(token) {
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
  /** @param {() => Promise<void>} refresh @param {number} pause */
  const refresher = (refresh, pause) =>
    throttled(async () => {
      if (signal.aborted) return;
      // If the node does not answer, the event stream reports that and tries again.
      await refresh().catch((error) => error instanceof ApiError && (error.status === 401 ? signOut(explain(error)) : notice(explain(error))));
    }, pause);

  const rooms = new Rooms(api, () => room.name);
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
  const refreshAll = () => {
    if (document.hidden || $("live").dataset.state === "away") return;
    refreshRooms();
    refreshRoom();
    refreshNodes();
    refreshBans();
    refreshRefusals();
  };

  const choose = () => {
    room.open(new URLSearchParams(location.hash.slice(1)).get("room") ?? "");
    rooms.draw();
    refreshRoom();
  };
  addEventListener("hashchange", choose, { signal });
  $("search").addEventListener("input", search, { signal });
  $("sort").addEventListener("input", search, { signal });
  $("forget").addEventListener("click", () => signOut(), { signal });
  const timer = setInterval(refreshAll, POLL_MS);
  signal.addEventListener("abort", () => clearInterval(timer));

  /** @param {import("./console-events.js").StreamEvent} streamEvent */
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
    if (error instanceof ApiError) error.status === 401 ? signOut(explain(error)) : notice(explain(error));
    if (state === "live") refreshAll();
  };

  let stream = new AbortController();
  /** Follow events only while the page is visible: browsers open six connections to a server, and each stream takes one. */
  const listen = () => {
    stream.abort();
    if (document.hidden) return;
    stream = new AbortController();
    room.invalidateLog();
    void follow(api, stream.signal, onEvent, onStreamState);
  };
  document.addEventListener("visibilitychange", listen, { signal });
  signal.addEventListener("abort", () => stream.abort());
  document.body.dataset.view = "rooms";
  choose();
  listen();
}

$("door-form").addEventListener("submit", (/** @type {SubmitEvent} */ event) => {
  event.preventDefault();
  void enter($("token").value.trim());
});
$("notice-close").addEventListener("click", () => notice(""));
$("starting").remove();
const storedToken = load(TOKEN_KEY, "sessionStorage");
if (storedToken) void enter(storedToken);
else showTokenForm();
