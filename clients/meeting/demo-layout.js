// @ts-check
/** Layout rules of the meeting page: which tile is enlarged, and where the other tiles go. Does not use the DOM. */

/** @typedef {{peer: string, source: "camera"|"screen"}} TileId */
/** @typedef {{peer: string, isYou: boolean}} Person */
/** @typedef {{peer: string, hasVideo: boolean}} SharedScreen a shared screen, and whether its video has arrived */

/** Number of tiles that fit into a grid even on the smallest screen. */
const MIN_GRID_TILES = 6;
/** Minimum size of a tile in a grid, in CSS pixels. */
const MIN_TILE_SIZE = { width: 240, height: 135 };

/** Return how many equal tiles fit into a view of this size without getting too small. @param {number} width @param {number} height */
export const gridCapacity = (width, height) =>
  Math.max(MIN_GRID_TILES, Math.floor(width / MIN_TILE_SIZE.width) * Math.floor(height / MIN_TILE_SIZE.height));

/**
 * Return the tile to enlarge: the pinned tile, else a shared screen, else the only other participant, else the speaker of a large call.
 * @param {Person[]} people you first @param {SharedScreen[]} screens of the others @param {string[]} speakers the loudest first
 * @param {TileId | null} pinned @param {TileId | null} last the previous result
 * @param {number} [capacity] result of `gridCapacity` @returns {TileId | null} null for equal tiles
 */
export function tileToEnlarge(people, screens, speakers, pinned, last, capacity = MIN_GRID_TILES) {
  const others = people.filter(({ isYou }) => !isYou).map(({ peer }) => peer);
  const presenters = screens.filter(({ hasVideo }) => hasVideo).map(({ peer }) => peer);
  if (pinned && (pinned.source === "screen" ? presenters : people.map(({ peer }) => peer)).includes(pinned.peer)) return pinned;
  if (last?.source === "screen" && presenters.includes(last.peer)) return last;
  if (presenters.length > 0) return { peer: presenters[presenters.length - 1], source: "screen" };
  if (others.length === 1 && screens.length === 0) return { peer: others[0], source: "camera" };
  if (people.length <= capacity) return null;
  // The current speaker stays large until they stop, so that the view does not flicker in a conversation.
  const isOther = (/** @type {string} */ peer) => others.includes(peer);
  const stays = last && isOther(last.peer) && (speakers.includes(last.peer) || !speakers.some(isOther));
  return { peer: stays ? last.peer : (speakers.find(isOther) ?? others[0]), source: "camera" };
}

/** Return the layout: `equal` tiles in a grid, a `strip` beside the large tile, or the second of two tiles in a `corner`.
 * @param {number} tiles @param {TileId | null} large */
export const layoutOf = (tiles, large) => (large === null || tiles < 2 ? "equal" : tiles === 2 ? "corner" : "strip");
