// @ts-check
/** Recording indicator and notices for all participants, and the buttons for moderators. */

import { $ } from "./demo-dom.js";
import { withText, translate } from "./demo-language.js";
import { dropStaleNotices, showNotice } from "./demo-notice.js";
import { openRecordings } from "./demo-recording-list.js";

/** @param {import("./palaver-call.js").Call} call @param {boolean} isPossible whether the server records calls */
export function setUpRecording(call, isPossible) {
  let isRecorded = false;
  /** Whether a recording was requested and has not started yet. */
  let isStarting = false;
  const drawButton = () => withText($("record"), isStarting ? "recording.coming" : isRecorded ? "recording.stop" : "recording.start");

  /** @param {"recording.ended"|"recording.cannot"} key @param {string} [detail] message of the server */
  function reportStop(key, detail) {
    isStarting = false;
    drawButton();
    const sentence = translate(key);
    showNotice(detail ? translate("withDetail", { sentence, detail }) : sentence, { topic: "recording" });
  }

  $("recording-buttons").hidden = !isPossible;
  $("recordings-button").onclick = () => openRecordings(call.client);
  $("record").hidden = !isPossible || call.kind !== "node";
  $("record").onclick = () => {
    if (isStarting) return;
    isStarting = !isRecorded;
    drawButton();
    call.client.call(isRecorded ? "stopRecording" : "startRecording").catch((error) => reportStop("recording.cannot", error.message));
  };
  call.on("state", ({ recorded }) => {
    if (recorded && !isRecorded) showNotice(translate("recording.begun"), { topic: "recording" });
    if (recorded) isStarting = false;
    isRecorded = recorded;
    $("recorded").hidden = !recorded;
    drawButton();
  });

  let hasProblem = false;
  /** @param {string} [detail] message of the server; none when the problem is over */
  function showProblem(detail) {
    hasProblem = Boolean(detail);
    if (!detail) return dropStaleNotices();
    const text = translate("withDetail", { sentence: translate("recording.problem"), detail });
    showNotice(text, { topic: "recording problem", isSticky: true, isRelevant: () => hasProblem });
  }
  call.listen({
    recordingEnded: ({ reason }) => reportStop("recording.ended", reason),
    recordingProblem: ({ problem }) => showProblem(problem),
    state: ({ state }) => state === "joined" && showProblem(), // after a reconnect, the node repeats a problem that lasts
  });
}
