// @ts-check
/** Chat panel beside a call. Messages are inserted as text, never as HTML. */

import { $, make } from "./demo-dom.js";
import { withText, translate, currentLanguage } from "./demo-language.js";
import { announce, attempt } from "./demo-notice.js";
import { onOpen } from "./demo-panels.js";
import { isolated } from "./isolated.js";
import { LINK } from "./palaver-chat.js";

/** Split a text into strings and link elements for its URLs. @param {string} text @returns {(string | Node)[]} */
const withLinks = (text) =>
  text.split(LINK).map((part, n) => (n % 2 ? make("a", { href: part, target: "_blank", rel: "noopener noreferrer" }, part) : part));

export class ChatPanel {
  #unread = 0;

  /** @param {import("./palaver-chat.js").Chat} chat */
  constructor(chat) {
    chat.on("message", (message) => this.#show(message));
    $("messages").replaceChildren();
    $("say").onsubmit = (/** @type {Event} */ event) => {
      event.preventDefault();
      $("line").focus(); // keeps the on-screen keyboard of a phone open
      void attempt(() => this.#say(chat, $("line").value.trim()));
    };
    onOpen("chat", () => this.#read());
    this.#count(0);
  }

  #read() {
    this.#count(0);
    $("line").focus();
    $("messages").lastElementChild?.scrollIntoView({ block: "end" });
  }

  /** @param {import("./palaver-chat.js").Chat} chat @param {string} text */
  async #say(chat, text) {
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
  #show({ name, text, at, isYou }) {
    const item = make("li", {},
      isYou ? withText(make("b"), "chat.you") : make("b", {}, isolated(name)),
      make("time", {}, new Date(at).toLocaleTimeString(currentLanguage(), { hour: "2-digit", minute: "2-digit" })),
      make("p", {}, ...withLinks(text)),
    );
    $("messages").append(item);
    item.scrollIntoView({ block: "end" });
    if (!$("chat").hidden || isYou) return;
    this.#count(this.#unread + 1);
    announce(translate("chat.writes", { name }));
  }

  /** @param {number} unread */
  #count(unread) {
    this.#unread = unread;
    $("unread").textContent = String(unread);
    $("unread").hidden = unread === 0;
  }
}
