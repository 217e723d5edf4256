// @ts-check
/** Dialog in which moderators download the recordings of their room. No URL contains the token, because proxies log URLs. */

import { $, make } from "./demo-dom.js";
import { currentLanguage, translate } from "./demo-language.js";

/** @typedef {import("./palaver.js").Palaver} Palaver */
/** @typedef {{id: string, state: string, started: number, files: {name: string, bytes: number, of?: string | null}[], absent: string[]}} Recording */

/** Interval at which the open dialog reloads a list with an unfinished recording, in ms. */
const REFRESH_MS = 2000;
/** Lifetime of the cookie that carries the token of a download, in seconds. */
const COOKIE_SECONDS = 30;

/** @type {ReturnType<typeof setTimeout> | undefined} */ let refreshTimer;
/** JSON of the drawn list. An unchanged list is not drawn again, so that its buttons keep the focus. */
let drawn = "";

/** @param {Palaver} client */
export function openRecordings(client) {
  drawn = $("recordings-status").textContent = "";
  $("recording-list").replaceChildren();
  $("recordings").showModal();
  void refresh(client);
}

/** @param {Palaver} client */
async function refresh(client) {
  clearTimeout(refreshTimer);
  if (!$("recordings").open) return;
  try {
    const text = await (await request(client, {})).text();
    const { recordings, silent } = /** @type {{recordings: Recording[], silent: unknown[]}} */ (JSON.parse(text));
    if (silent.length > 0 || recordings.some(isUnfinished)) refreshTimer = setTimeout(refresh, REFRESH_MS, client);
    if (text === drawn) return;
    drawn = text;
    $("recordings-status").textContent = silent.length ? translate("recordings.incomplete") : recordings.length ? "" : translate("recordings.none");
    $("recording-list").replaceChildren(...recordings.reverse().map((recording) => entryOf(client, recording)));
  } catch (error) {
    showError(error);
  }
}

const isUnfinished = (/** @type {Recording} */ { state }) => !["complete", "failed", "aborted"].includes(state);

/** @param {Palaver} client @param {Recording} recording */
function entryOf(client, recording) {
  const { id, state, started, files, absent } = recording;
  const clock = new Intl.DateTimeFormat(currentLanguage(), { dateStyle: "full", timeStyle: "short" });
  const size = new Intl.NumberFormat(currentLanguage(), { style: "unit", unit: "megabyte", maximumSignificantDigits: 2 });
  const remarks = [
    isUnfinished(recording) && translate("recordings.unfinished"),
    state === "failed" && translate("recordings.failed"),
    state === "aborted" && translate("recordings.empty"),
    absent.length > 0 && translate("withDetail", { sentence: translate("recordings.absent"), detail: absent.join("; ") }),
  ];
  return make("li", {},
    make("b", {}, clock.format(started * 1000)),
    ...remarks.flatMap((text) => (text ? [make("p", { className: "hint" }, text)] : [])),
    ...files.map(({ name, bytes, of }) => make("button", { type: "button", onclick: () => download(client, id, name).catch(showError) },
      make("span", {}, translate("recordings.download", { name }), ...(of ? [" (", make("bdi", {}, of), ")"] : [])),
      make("small", {}, size.format(bytes / 1e6)))));
}

/** Let the browser download a file. A request of the page comes first, because the browser would not show the reason for a refusal.
 * @param {Palaver} client @param {string} id @param {string} file */
async function download(client, id, file) {
  const answer = await request(client, { id, file });
  $("recordings-status").textContent = "";
  if (top === self && navigator.cookieEnabled) {
    await answer.body?.cancel();
    const secure = location.protocol === "https:" ? "; Secure" : "";
    const path = new URL(answer.url).pathname;
    document.cookie = `palaver-download=${await client.getToken()}; Path=${path}; Max-Age=${COOKIE_SECONDS}; SameSite=Strict${secure}`;
    return make("a", { href: answer.url, download: file }).click();
  }
  // Without a cookie, as in a frame of another site, the page has to load the whole file first.
  const href = URL.createObjectURL(await answer.blob());
  make("a", { href, download: file }).click();
  setTimeout(() => URL.revokeObjectURL(href), COOKIE_SECONDS * 1000);
}

/** Return the node's answer, or reject with its refusal. @param {Palaver} client @param {Record<string, string>} query */
async function request(client, query) {
  const url = `recordings?${new URLSearchParams({ room: client.room?.id ?? "", ...query })}`;
  const answer = await fetch(url, { headers: { Authorization: `Bearer ${await client.getToken()}` } });
  if (answer.ok) return answer;
  const isFromNode = answer.headers.get("Content-Type")?.startsWith("text/plain");
  throw new Error(isFromNode ? (await answer.text()).trim() : `HTTP ${answer.status}`);
}

/** @param {any} error */
function showError(error) {
  $("recordings-status").textContent = translate("failed", { error: error.message });
}
