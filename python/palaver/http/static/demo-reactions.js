// @ts-check
/** Emoji reactions, shown briefly on the tile of the sender. They use lossy messages, because a late reaction is useless. */

import { $, make } from "./demo-dom.js";
import { translate } from "./demo-language.js";
import { announce, attempt } from "./demo-notice.js";

const TOPIC = "reaction";
const REACTIONS = ["👍", "👏", "❤️", "😂", "😮", "🎉"];

export class Reactions {
  /** @param {import("./palaver-call.js").Call} call @param {import("./demo-stage.js").Stage} stage */
  constructor(call, stage) {
    this.call = call;
    this.stage = stage;
    call.listen({
      message: ({ topic, from, data }) => {
        if (topic === TOPIC && REACTIONS.includes(/** @type {string} */ (data))) this.#show(from, /** @type {string} */ (data));
      },
    });
    $("reactions").replaceChildren(...REACTIONS.map((reaction) =>
      make("button", { type: "button", textContent: reaction, onclick: () => this.#send(reaction) })));
    open(false);
  }

  /** @param {string} reaction */
  #send(reaction) {
    const { client } = this.call;
    open(false);
    $("react").focus();
    return attempt(async () => {
      await client.say(reaction, { topic: TOPIC, lossy: true });
      this.#show(client.you?.peer ?? "", reaction);
    });
  }

  /** @param {string} peer @param {string} reaction */
  #show(peer, reaction) {
    const who = this.call.state.participants.find((participant) => participant.peer === peer);
    if (!who) return;
    this.stage.react(peer, reaction);
    if (!who.isYou) announce(translate("told.reaction", { name: who.name, reaction }));
  }
}

/** @param {boolean} isOpen */
function open(isOpen) {
  $("reactions").hidden = !isOpen;
  $("react").setAttribute("aria-expanded", String(isOpen));
}

addEventListener("pointerdown", ({ target }) => {
  if (!$("reactions").contains(target) && !$("react").contains(target)) open(false);
});
$("react").onclick = () => open($("reactions").hidden);
for (const place of [$("react"), $("reactions")])
  place.onkeydown = (/** @type {KeyboardEvent} */ { key }) => {
    if (key !== "Escape" || $("reactions").hidden) return;
    open(false);
    $("react").focus();
  };
