// @ts-check
/** Chat panel beside a call. Messages are inserted as text, never as HTML. */

import { $, make } from "./demo-dom.js";
import { withText, translate, currentLanguage } from "./demo-language.js";
import { announce, tryAction } from "./demo-notice.js";
import { isolated } from "./isolated.js";
import { LINK } from "./palaver-chat.js";

let unread = 0;

/** Split a text into strings and link elements for its URLs. @param {string} text @returns {(string | Node)[]} */
const withLinks = (text) =>
  text.split(LINK).map((part, n) => (n % 2 ? make("a", { href: part, target: "_blank", rel: "noopener noreferrer" }, part) : part));

/** @param {import("./palaver-chat.js").Chat} chat */
export function setUpChat(chat) {
  chat.on("message", showMessage);
  $("messages").replaceChildren();
  $("say").onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    $("line").focus(); // keeps the on-screen keyboard of a phone open
    void tryAction(() => send(chat, $("line").value.trim()));
  };
  setUnread(0);
}

/** @param {import("./palaver-chat.js").Chat} chat @param {string} text */
async function send(chat, text) {
  if (!text) return;
  $("line").value = ""; // cleared first, so that a second Enter does not send the text again
  try {
    await chat.say(text);
  } catch (error) {
    $("line").value ||= text;
    throw error;
  }
}

/** @param {import("./palaver-chat.js").ChatMessage} message */
function showMessage({ name, text, at, isYou }) {
  const item = make("li", {},
    isYou ? withText(make("b"), "chat.you") : make("b", {}, isolated(name)),
    make("time", {}, new Date(at).toLocaleTimeString(currentLanguage(), { hour: "2-digit", minute: "2-digit" })),
    make("p", {}, ...withLinks(text)),
  );
  $("messages").append(item);
  item.scrollIntoView({ block: "end" });
  if (!$("chat").hidden || isYou) return;
  setUnread(unread + 1);
  announce(translate("chat.writes", { name }));
}

/** @param {number} count */
function setUnread(count) {
  unread = count;
  $("unread").textContent = String(count);
  $("unread").hidden = count === 0;
}

$("chat").addEventListener("panelopened", () => {
  setUnread(0);
  $("line").focus();
  $("messages").lastElementChild?.scrollIntoView({ block: "end" });
});
