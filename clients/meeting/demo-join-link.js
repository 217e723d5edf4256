// @ts-check
/**
 * Join links: the parameters in the URL fragment, and the claims of the token. The token moves from the address bar to sessionStorage
 * before any other module runs, so that a copied URL names the room but does not let anybody join under your identity. An invitation
 * that gives more rights than a guest's follows as soon as the node has named its role.
 */

import { store, load } from "./palaver-storage.js";
import { decodeJwtPart } from "./palaver-text.js";

/** Key of the join link in sessionStorage, which survives a reload and is private to the tab. */
const LINK_KEY = "palaver-join-link";
/** Format of an invitation code. It has no letters or digits that are easily confused. */
const CODE = /^[a-km-np-z2-9]{18}(?=&|$)/i;
const TOKEN = /^[\w-]+(\.[\w-]+\.[\w-]*|~[\w-]+)$/;

/** Return name, room and permissions from a JWT without verifying the signature, which the node does. @param {string} token */
export function claimsOf(token) {
  const { sub, name, role, video } = decodeJwtPart(token.split(".")[1]);
  const canSend = video?.canPublish !== false && role !== "observer" && !video?.hidden;
  const moderates = role === "moderator" || role === "owner";
  return { name: String(name || sub || ""), room: String(video?.room ?? ""), canSend, moderates };
}

/** @param {string} text a token, or a link with one in its fragment; the fragment of an invitation begins with its code */
export function parseLink(text) {
  const fragment = text.trim().replace(/^[^#]*#/, "");
  const link = new URLSearchParams(fragment);
  const token = link.get("token") ?? (TOKEN.test(text.trim()) ? text.trim() : "");
  const code = CODE.exec(fragment)?.[0].toLowerCase() ?? "";
  return { token, code, room: link.get("room") ?? "", mode: link.get("mode"), auto: link.get("auto") === "1" };
}

/** Return the link of an invitation. @param {string} code */
export const invitationUrl = (code) => `${location.origin}${location.pathname}${location.search}#${code}`;

/** Return the address of a link's room without the token. @param {ReturnType<typeof parseLink>} link */
function roomUrlOf({ token, room, mode }) {
  const name = room || claimsOf(token).room;
  const url = new URL(location.pathname + location.search, location.origin);
  url.hash = String(new URLSearchParams({ ...(name && { room: name }), ...(mode === "p2p" && { mode }) }));
  return url.href;
}

/** Return the parsed join link of this tab, from the URL or after a reload from sessionStorage. Remove the token from the URL. */
export function currentLink() {
  const link = parseLink(location.hash);
  if (!link.token) {
    const stored = parseLink(load(LINK_KEY, "sessionStorage"));
    if (link.code && link.code === stored.code) history.replaceState(null, "", roomUrlOf(stored));
    return (stored.token || stored.code) && roomUrlOf(stored) === location.href ? stored : link;
  }
  hideLink(location.hash);
  return link;
}

/** Move the current invitation from the address bar to sessionStorage. @param {string} room the room of the invitation */
export function hideInvitation(room) {
  const { code, mode, auto } = currentLink();
  hideLink(`#${code}&${new URLSearchParams({ room, ...(mode && { mode }), ...(auto && { auto: "1" }) })}`);
}

/** @param {string} fragment */
function hideLink(fragment) {
  // Without storage, a reload needs the link in the address.
  if (store(LINK_KEY, fragment, "sessionStorage")) history.replaceState(null, "", roomUrlOf(parseLink(fragment)));
}

// Remove the query of the "Reload" link, which index.html shows when the scripts fail to load.
if (location.search === "?reload=") history.replaceState(null, "", location.pathname + location.hash);
currentLink();
