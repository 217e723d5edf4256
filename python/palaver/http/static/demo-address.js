// @ts-check
/**
 * The join link in the address bar. The token moves from the URL to sessionStorage before any other module runs, so that a copied URL names
 * the room but does not let anybody join under your identity.
 */

import { claims, readLink } from "./demo-links.js";
import { store, load } from "./palaver-storage.js";

/** Key of the join link in sessionStorage, which survives a reload and is private to the tab. */
const LINK_KEY = "palaver-join-link";

/** Return the link of an invitation. @param {string} code */
export const invitationTo = (code) => `${location.origin}${location.pathname}${location.search}#${code}`;

/** Return the address of a link's room without the token. @param {ReturnType<typeof readLink>} link */
function roomUrlOf({ token, room, mode }) {
  const name = room || claims(token).room;
  const url = new URL(location.pathname + location.search, location.origin);
  url.hash = String(new URLSearchParams({ ...(name && { room: name }), ...(mode === "p2p" && { mode }) }));
  return url.href;
}

/** Return the parsed join link of this tab, from the URL or after a reload from sessionStorage. Remove the token from the URL. */
export function openedLink() {
  const link = readLink(location.hash);
  if (!link.token) {
    const stored = readLink(load(LINK_KEY, "sessionStorage"));
    return stored.token && roomUrlOf(stored) === location.href ? stored : link;
  }
  // Without storage, a reload needs the token in the address.
  if (store(LINK_KEY, location.hash, "sessionStorage")) history.replaceState(null, "", roomUrlOf(link));
  return link;
}

// Remove the query of the "Reload" link, which index.html shows when the scripts fail to load.
if (location.search === "?reload=") history.replaceState(null, "", location.pathname + location.hash);
openedLink();
