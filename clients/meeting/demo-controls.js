// @ts-check
/** Controls of a call: the buttons below the tiles, the preview of the screen that you share, and the keyboard shortcuts. */

import { $, showTrack } from "./demo-dom.js";
import { translate } from "./demo-language.js";
import { tryAction } from "./demo-notice.js";
import { isEnabled } from "./demo-preferences.js";
import { isWebinar } from "./demo-roles.js";
import { canShareScreen } from "./palaver-device-publisher.js";
import { DEVICES } from "./palaver-devices.js";

/** @typedef {import("./palaver-call.js").Call} Call */
/** @typedef {import("./palaver-device-publisher.js").DevicePublisher} DevicePublisher */

/** Values of `displaySurface` (Screen Capture § 5.4). */
const SURFACES = /** @type {const} */ (["monitor", "window", "browser"]);
/** Selector of the input elements in which shortcuts are disabled. */
const TEXT_INPUTS = "input:not([type=radio], [type=checkbox]), textarea, select, [contenteditable]";
/** Selector of the elements that the space bar activates. */
const ACTIVATED_BY_SPACE = "button, a, summary, input";
const DEVICES_BY_KEY = /** @type {Record<string, "microphone"|"camera">} */ ({ M: "microphone", V: "camera" });

/** @param {Call} call @param {DevicePublisher} publisher */
export function setUpControls(call, publisher) {
  const { client } = call;
  for (const source of DEVICES) $(source).onclick = () => publisher.toggle(source);
  $("screen").hidden = !canShareScreen();
  $("screen").onclick = () => publisher.toggle("screen");
  $("sharing-stop").onclick = () => {
    $("screen").focus();
    void publisher.toggle("screen", false);
  };
  const toggleHand = () => client.call("updatePeer", { attributes: { hand: client.you?.attributes?.hand ? null : "raised" } });
  let handRequests = Promise.resolve(); // queued, because each request toggles the result of the previous one
  $("hand").onclick = () => (handRequests = handRequests.then(() => tryAction(toggleHand)));
  $("leave").onclick = () => client.leave();
  call.on("state", ({ participants: [you] }) => {
    if (you) drawButtons(you);
    for (const source of [...DEVICES, "screen"]) $(source).disabled = you?.role === "observer" && isWebinar(client);
    drawSharedScreen(you?.tracks ?? {});
  });
}

/** @param {import("./palaver-call-state.js").Participant} you */
function drawButtons({ on, attributes }) {
  for (const source of DEVICES) {
    $(source).dataset.on = String(on[source]);
    $(source).setAttribute("aria-pressed", String(on[source]));
    $(source).title = `${translate(on[source] ? `${source}.mute` : `${source}.open`)} (${$(source).ariaKeyShortcuts})`;
  }
  $("screen").setAttribute("aria-pressed", String(on.screen));
  $("screen").title = translate(on.screen ? "screen.stop" : "screen.share");
  $("hand").setAttribute("aria-pressed", String(Boolean(attributes.hand)));
}

/** @param {import("./palaver-call.js").Tracks} tracks */
function drawSharedScreen({ screen, screenAudio }) {
  $("sharing").hidden = !screen;
  showTrack($("shared"), screen);
  const surface = SURFACES.find((name) => name === screen?.getSettings().displaySurface);
  const sentence = translate(`sharing.${surface ?? "screen"}`);
  const text = !screen ? "" : screenAudio ? `${sentence} ${translate("sharing.sound")}` : sentence;
  if ($("sharing-what").textContent !== text) $("sharing-what").textContent = text; // screen readers read each change aloud
}

/**
 * Listen for shortcuts: M toggles the microphone, V the camera, and the space bar unmutes you while it is pressed. Return a function that
 * removes the listeners.
 * @param {Call} call @param {DevicePublisher} publisher
 */
export function listenForShortcuts(call, publisher) {
  const listeners = new AbortController();
  const { signal } = listeners;
  let isPushToTalk = false;
  /** Last element clicked by mouse. Push-to-talk works although this element has the focus. @type {Element | null} */
  let clicked = null;
  const endPushToTalk = () => {
    if (isPushToTalk) void publisher.toggle("microphone", false);
    isPushToTalk = false;
  };
  addEventListener("click", ({ detail, target }) => {
    clicked = detail > 0 && target instanceof Element ? target.closest(ACTIVATED_BY_SPACE) : null; // detail is 0 for a click by keyboard
  }, { signal });
  addEventListener("keydown", (event) => {
    const { code, key, target } = event;
    if (event.ctrlKey || event.metaKey || event.altKey || !isEnabled("keys") || !call.client.you) return;
    if (!(target instanceof Element) || target.matches(TEXT_INPUTS) || target.closest("dialog")) return;
    const source = DEVICES_BY_KEY[key.toUpperCase()]; // the letter, regardless of the keyboard layout
    if (source && !event.repeat) void publisher.toggle(source);
    if (code !== "Space" || (target.matches(ACTIVATED_BY_SPACE) && target !== clicked)) return;
    if (!isPushToTalk && !call.local.get("microphone")?.muted) return;
    event.preventDefault(); // prevents scrolling, and a click on the focused element
    if (!isPushToTalk) void publisher.toggle("microphone", true);
    isPushToTalk = true;
  }, { signal });
  addEventListener("keyup", ({ code }) => code === "Space" && endPushToTalk(), { signal });
  addEventListener("blur", endPushToTalk, { signal }); // another window receives the keyup event
  return () => listeners.abort();
}
