// @ts-check
/** Translated messages for protocol errors, and for browser errors about devices and screen sharing. */

import { isTextKey, formatList, translate } from "./demo-language.js";

/** Error reasons that have many causes, so that the node's message is appended to the translated text. */
const GENERIC_REASONS = ["forbidden", "limit", "token_invalid"];

/** @param {any} error @returns {string} */
export function explain(error) {
  // The server answers, but opens no WebSocket. `status` is the HTTP status.
  if (error?.status === 403) return translate("refused.origin", { origin: location.origin });
  if (error?.status) return translate("refused.connections");
  if (error?.data?.need === "application") return error.message; // a message from the application for this guest
  const key = error?.reason === "invitation_over" ? `invitation.${error.data?.why}` : `reason.${error?.reason}`;
  if (!isTextKey(key)) return translate("failed", { error: String(error?.message ?? error) });
  const sentence = translate(key);
  return error.data && GENERIC_REASONS.includes(error.reason) ? translate("withDetail", { sentence, detail: error.message }) : sentence;
}

/** Return the error message for pasted text that contains no token. @param {string} text @param {string} room in the link */
export function explainLink(text, room) {
  if (!text.trim()) return translate("link.missing");
  return room ? translate("link.onlyWay") : translate("link.none");
}

/** @typedef {import("./palaver-devices.js").Device} Device */

/** Return whether the Permissions Policy allows these features. A parent frame or a proxy can forbid them. @param {string[]} sources */
const isAllowed = (sources) =>
  sources.every((source) => /** @type {any} */ (document).featurePolicy?.allowsFeature(source) ?? true);

/** @param {any} error of getUserMedia @param {Device[]} sources that failed to open */
export function explainDevice(error, sources) {
  const devices = formatList(sources.map((source) => translate(`your.${source}`)));
  return `${translate(deviceErrorKey(error?.name, sources), { devices })} ${translate("device.still")}`;
}

/** @param {any} error of getDisplayMedia @returns {string} empty if the user has cancelled */
export function explainScreen(error) {
  if (!isAllowed(["display-capture"])) return translate("screen.frame");
  if (error?.name !== "NotAllowedError") return translate("screen.failed");
  return /system/i.test(error.message) ? translate("screen.system") : "";
}

/** Text key by the name of a `getUserMedia` error. @type {Record<string, import("./demo-language.js").Key>} */
const ERROR_KEYS = {
  NotAllowedError: "device.denied",
  NotFoundError: "device.notFound",
  OverconstrainedError: "device.notFound",
  NotReadableError: "device.busy",
  AbortError: "device.busy",
};

/** @param {string} name @param {Device[]} sources */
function deviceErrorKey(name, sources) {
  if (!navigator.mediaDevices) return "device.https";
  return isAllowed(sources) ? (ERROR_KEYS[name] ?? "device.failed") : "device.frame";
}
