// @ts-check
/** Emoji reactions, shown briefly on the tile of the sender. They use lossy messages, because a late reaction is useless. */

import { $, make } from "./demo-dom.js";
import { translate } from "./demo-language.js";
import { announce, tryAction } from "./demo-notice.js";

const TOPIC = "reaction";
const REACTIONS = ["👍", "👏", "❤️", "😂", "😮", "🎉"];

/** @param {import("./palaver-call.js").Call} call @param {import("./demo-stage.js").Stage} stage */
export function setUpReactions(call, stage) {
  const { client } = call;

  /** @param {string} peer @param {string} reaction */
  function show(peer, reaction) {
    const who = call.state.participants.find((participant) => participant.peer === peer);
    if (!who) return;
    stage.react(peer, reaction);
    if (!who.isYou) announce(translate("activity.reaction", { name: who.name, reaction }));
  }

  /** @param {string} reaction */
  async function send(reaction) {
    setMenuOpen(false);
    $("react").focus();
    await client.say(reaction, { topic: TOPIC, lossy: true });
    show(client.you?.peer ?? "", reaction);
  }

  call.listen({
    message: ({ topic, from, data }) => {
      if (topic === TOPIC && typeof data === "string" && REACTIONS.includes(data)) show(from, data);
    },
  });
  $("reactions").replaceChildren(...REACTIONS.map((reaction) =>
    make("button", { type: "button", textContent: reaction, onclick: () => tryAction(() => send(reaction)) })));
  setMenuOpen(false);
}

/** @param {boolean} isOpen */
function setMenuOpen(isOpen) {
  $("reactions").hidden = !isOpen;
  $("react").setAttribute("aria-expanded", String(isOpen));
}

addEventListener("pointerdown", ({ target }) => {
  if (!$("reactions").contains(target) && !$("react").contains(target)) setMenuOpen(false);
});
$("react").onclick = () => setMenuOpen($("reactions").hidden);
for (const element of [$("react"), $("reactions")])
  element.onkeydown = (/** @type {KeyboardEvent} */ { key }) => {
    if (key !== "Escape" || $("reactions").hidden) return;
    setMenuOpen(false);
    $("react").focus();
  };
