// @ts-check
/** Parsing of join links: the parameters in the URL fragment, and the claims of the token. */

import { decodeJwtPart } from "./palaver-text.js";

/** Return name, room and permissions from a JWT without verifying the signature, which the node does. @param {string} token */
export function claims(token) {
  const { sub, name, role, video } = decodeJwtPart(token.split(".")[1]);
  const canSend = video?.canPublish !== false && role !== "observer" && !video?.hidden;
  const moderates = role === "moderator" || role === "owner";
  return { name: String(name || sub || ""), room: String(video?.room ?? ""), canSend, moderates };
}

/** Format of an invitation code. It has no letters or digits that are easily confused. */
const CODE = /^[a-km-np-z2-9]{18}(?=&|$)/i;
const TOKEN = /^[\w-]+(\.[\w-]+\.[\w-]*|~[\w-]+)$/;

/** @param {string} text a token, or a link with one in its fragment; the fragment of an invitation begins with its code */
export function readLink(text) {
  const fragment = text.trim().replace(/^[^#]*#/, "");
  const link = new URLSearchParams(fragment);
  const token = link.get("token") ?? (TOKEN.test(text.trim()) ? text.trim() : "");
  const code = CODE.exec(fragment)?.[0].toLowerCase() ?? "";
  return { token, code, room: link.get("room") ?? "", mode: link.get("mode"), auto: link.get("auto") === "1" };
}
