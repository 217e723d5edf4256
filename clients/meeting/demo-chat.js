// @ts-check
/** Chat panel beside a call. Messages are inserted as text, never as HTML. */

import { $, make } from "./demo-dom.js";
import { withText, translate, currentLanguage } from "./demo-language.js";
import { actionMenu, actionsForIdentity } from "./demo-moderation.js";
import { announce, tryAction } from "./demo-notice.js";
import { isModerator, mayChat } from "./demo-roles.js";
import { isolated } from "./isolated.js";
import { LINK } from "./palaver-chat.js";

/** @typedef {import("./palaver-chat.js").ChatMessage} ChatMessage */
/** @typedef {import("./palaver.js").Palaver} Palaver */

let unread = 0;
/** @type {WeakMap<ChatMessage, HTMLElement>} */ const items = new WeakMap();

/** Split a text into strings and link elements for its URLs. @param {string} text @returns {(string | Node)[]} */
const withLinks = (text) =>
  text.split(LINK).map((part, n) => (n % 2 ? make("a", { href: part, target: "_blank", rel: "noopener noreferrer" }, part) : part));

/** @param {import("./palaver-chat.js").Chat} chat @param {Palaver} client */
export function setUpChat(chat, client) {
  chat.on("message", (message) => {
    showMessage(client, message);
    while ($("messages").childElementCount > chat.messages.length) $("messages").firstChild.remove();
  });
  chat.on("deleted", removeMessages);
  client.on("changed", () => drawPermissions(client));
  for (const choice of $("chat-mode").elements)
    choice.onchange = () => tryAction(() => client.call("updateRoom", { chat: choice.value })).then(() => drawPermissions(client));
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

/** @param {Palaver} client */
function drawPermissions(client) {
  $("chat-closed").hidden = mayChat(client);
  $("say").hidden = $("react").disabled = !mayChat(client);
  $("messages").classList.toggle("moderated", isModerator(client.you));
  for (const choice of $("chat-mode").elements) choice.checked = choice.value === (client.room?.chat ?? "participants");
}

/** @param {ChatMessage[]} messages */
function removeMessages(messages) {
  const unreadItems = unread ? [...$("messages").children].slice(-unread) : [];
  for (const message of messages) items.get(message)?.remove();
  setUnread(unreadItems.filter(({ isConnected }) => isConnected).length);
}

/** @param {Palaver} client @param {ChatMessage} message */
function showMessage(client, message) {
  const { id, identity, name, text, at, isYou } = message;
  const [manageButton, actions] = actionMenu(name, async () => [
    { label: translate("moderate.deleteMessage"), run: () => client.call("deleteMessages", { identity, id }) },
    ...(await actionsForIdentity(client, identity)),
  ]);
  const item = make("li", {},
    manageButton,
    isYou ? withText(make("b"), "chat.you") : make("b", {}, isolated(name)),
    make("time", {}, new Date(at).toLocaleTimeString(currentLanguage(), { hour: "2-digit", minute: "2-digit" })),
    make("p", {}, ...withLinks(text)),
    actions,
  );
  items.set(message, item);
  $("messages").append(item);
  // A busy chat must not move an open menu away from the pointer.
  if (isYou || !$("messages").querySelector(".actions:not([hidden])")) item.scrollIntoView({ block: "end" });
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
