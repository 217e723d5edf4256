// @ts-check
/** Preview of the screen that you share, with a button to stop. */

import { $ } from "./demo-dom.js";
import { translate } from "./demo-language.js";

/** Values of `displaySurface` (Screen Capture § 5.4). */
const SURFACES = /** @type {const} */ (["monitor", "window", "browser"]);

export class Sharing {
  /** @param {import("./palaver-call.js").Call} call @param {import("./demo-sending.js").MeetingPublisher} sending */
  constructor(call, sending) {
    call.on("state", ({ participants: [you] }) => this.#draw(you?.tracks ?? {}));
    $("sharing-stop").onclick = () => {
      $("screen").focus();
      void sending.toggle("screen", false);
    };
  }

  /** @param {import("./palaver-call.js").Tracks} tracks */
  #draw({ screen, screenAudio }) {
    $("sharing").hidden = !screen;
    if ($("shared").srcObject?.getTracks()[0] !== screen) $("shared").srcObject = screen ? new MediaStream([screen]) : null;
    const surface = SURFACES.find((name) => name === screen?.getSettings().displaySurface);
    const sentence = translate(`sharing.${surface ?? "screen"}`);
    const text = !screen ? "" : screenAudio ? `${sentence} ${translate("sharing.sound")}` : sentence;
    if ($("sharing-what").textContent !== text) $("sharing-what").textContent = text; // screen readers read each change aloud
  }
}
