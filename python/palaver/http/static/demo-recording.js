// @ts-check
/** Recording indicator and notices for all participants, and the start and stop button for moderators. */

import { $ } from "./demo-dom.js";
import { withText, translate } from "./demo-language.js";
import { notice } from "./demo-notice.js";

export class Recording {
  #isRecorded = false;
  /** Whether a recording was requested and has not started yet. */ #isStarting = false;

  /** @param {import("./palaver-call.js").Call} call @param {boolean} isPossible whether the server records calls */
  constructor(call, isPossible) {
    this.call = call;
    $("record").hidden = !isPossible || call.kind !== "node";
    $("record").onclick = () => this.#toggle();
    call.on("state", ({ recorded }) => this.#draw(recorded));
    call.listen({ recordingEnded: ({ reason }) => this.#end(reason) });
  }

  async #toggle() {
    if (this.#isStarting) return;
    this.#isStarting = !this.#isRecorded;
    this.#drawButton();
    try {
      await this.call.client.call(this.#isRecorded ? "stopRecording" : "startRecording");
    } catch (/** @type {any} */ error) {
      this.#isStarting = false;
      this.#drawButton();
      notify("recording.cannot", error.message);
    }
  }

  /** @param {boolean} isRecorded */
  #draw(isRecorded) {
    if (isRecorded && !this.#isRecorded) notice(translate("recording.begun"), { about: "recording" });
    if (isRecorded) this.#isStarting = false;
    this.#isRecorded = isRecorded;
    $("recorded").hidden = !isRecorded;
    this.#drawButton();
  }

  #drawButton() {
    withText($("record"), this.#isStarting ? "recording.coming" : this.#isRecorded ? "recording.stop" : "recording.start");
  }

  /** @param {string} [reason] cause, if the recording ended without a request */
  #end(reason) {
    this.#isStarting = false;
    this.#drawButton();
    notify("recording.ended", reason);
  }
}

/** @param {"recording.ended"|"recording.cannot"} key @param {string} [detail] message of the server */
function notify(key, detail) {
  const sentence = translate(key);
  notice(detail ? translate("withDetail", { sentence, detail }) : sentence, { about: "recording" });
}
