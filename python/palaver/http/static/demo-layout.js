// @ts-check
/** Layout rules of the meeting page: which tile is enlarged, and where the other tiles go. Does not use the DOM. */

/** @typedef {{peer: string, source: "camera"|"screen"}} Shown */
/** @typedef {{peer: string, isYou: boolean}} Person */
/** @typedef {{peer: string, isThere: boolean}} Shared a shared screen, and whether its video has arrived */

/** Number of tiles that fit into a grid even on the smallest screen. */
const MIN_GRID_TILES = 6;
/** Minimum size of a tile in a grid, in CSS pixels. */
const SMALLEST = { width: 240, height: 135 };

/** Return how many equal tiles fit into a view of this size without getting too small. @param {number} width @param {number} height */
export const crowdOf = (width, height) =>
  Math.max(MIN_GRID_TILES, Math.floor(width / SMALLEST.width) * Math.floor(height / SMALLEST.height));

/**
 * Return the tile to enlarge: the pinned tile, else a shared screen, else the only other participant, else the speaker of a large call.
 * @param {Person[]} people you first @param {Shared[]} screens of the others @param {string[]} speakers the loudest first
 * @param {Shown | null} chosen by you @param {Shown | null} last the previous result
 * @param {number} [crowd] result of `crowdOf` @returns {Shown | null} null for equal tiles
 */
export function largest(people, screens, speakers, chosen, last, crowd = MIN_GRID_TILES) {
  const others = people.filter(({ isYou }) => !isYou).map(({ peer }) => peer);
  const seen = screens.filter(({ isThere }) => isThere).map(({ peer }) => peer);
  if (chosen && (chosen.source === "screen" ? seen : people.map(({ peer }) => peer)).includes(chosen.peer)) return chosen;
  if (last?.source === "screen" && seen.includes(last.peer)) return last;
  if (seen.length > 0) return { peer: seen[seen.length - 1], source: "screen" };
  if (others.length === 1 && screens.length === 0) return { peer: others[0], source: "camera" };
  if (people.length <= crowd) return null;
  // The current speaker stays large until they stop, so that the view does not flicker in a conversation.
  const isHere = (/** @type {string} */ peer) => others.includes(peer);
  const stays = last && isHere(last.peer) && (speakers.includes(last.peer) || !speakers.some(isHere));
  return { peer: stays ? last.peer : (speakers.find(isHere) ?? others[0]), source: "camera" };
}

/** Return the layout: `equal` tiles in a grid, a `strip` beside the large tile, or the second of two tiles in a `corner`.
 * @param {number} tiles @param {Shown | null} large */
export const placeOf = (tiles, large) => (large === null || tiles < 2 ? "equal" : tiles === 2 ? "corner" : "strip");
