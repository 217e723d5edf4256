// @ts-check
/** Buttons of the meeting page for microphone, camera, screen share, raising a hand and leaving. */

import { $ } from "./demo-dom.js";
import { translate } from "./demo-language.js";
import { attempt } from "./demo-notice.js";
import { DEVICES } from "./palaver-devices.js";
import { canShareScreen } from "./palaver-device-publisher.js";

export class Controls {
  /** Queue of the requests to raise or lower the hand, each of which toggles the previous result. */ #hand = Promise.resolve();

  /** @param {import("./palaver-call.js").Call} call @param {import("./palaver-device-publisher.js").DevicePublisher} sending */
  constructor(call, sending) {
    this.client = call.client;
    for (const source of DEVICES) $(source).onclick = () => sending.toggle(source);
    $("screen").hidden = !canShareScreen();
    $("screen").onclick = () => sending.toggle("screen");
    $("hand").onclick = () => (this.#hand = this.#hand.then(() => attempt(() => this.#raiseHand())));
    $("leave").onclick = () => this.client.leave();
    call.on("state", ({ participants: [you] }) => you && this.#draw(you));
  }

  /** @param {import("./palaver-call-state.js").Participant} you */
  #draw({ on, attributes }) {
    for (const source of DEVICES) {
      $(source).dataset.on = String(on[source]);
      $(source).setAttribute("aria-pressed", String(on[source]));
      $(source).title = `${translate(on[source] ? `${source}.mute` : `${source}.open`)} (${$(source).ariaKeyShortcuts})`;
    }
    $("screen").setAttribute("aria-pressed", String(on.screen));
    $("screen").title = translate(on.screen ? "screen.stop" : "screen.share");
    $("hand").setAttribute("aria-pressed", String(Boolean(attributes.hand)));
  }

  async #raiseHand() {
    const hand = this.client.you?.attributes?.hand ? null : "raised";
    await this.client.call("updatePeer", { attributes: { hand } });
  }
}
