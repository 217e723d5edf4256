/** Grid of tiles in `<palaver-call>`. */

import type { Participant } from "./palaver-call-state.js";
import { make, reconcile } from "./palaver-dom.js";
import { PalaverTile } from "./palaver-tile.js";

/** Width of a column below which the grid scrolls instead of adding columns, in CSS pixels. */
const MIN_COLUMN_PX = 180;
/** Maximum number of columns, which bounds the number of videos that a large window decodes. */
const MAX_COLUMNS = 5;
/** Minimum number of tiles for two columns in the narrow layout. */
const TWO_COLUMNS_FROM = 4;

/**
 * Roughly square grid of participants below the shared screens, which scrolls when the tiles would get too small. New screens and speakers
 * are brought into view. Tiles are placed with the CSS property `order`, because moving a tile in the DOM would interrupt its audio.
 */
export class TileGrid {
  readonly element = make("div", "tiles");
  /** Time at which the participant of each tile last began to speak, in ms. */
  readonly #spokeAt = new WeakMap<PalaverTile, number>();
  #nextOrder = 0;
  #count = 0;

  constructor() {
    // The next frame avoids a resize loop, since other columns change the height of the grid.
    new ResizeObserver(() => requestAnimationFrame(() => this.#arrange())).observe(this.element);
  }

  draw(people: Participant[], screens: Participant[]): void {
    const itemsOf = (all: Participant[], isScreen: boolean) =>
      all.map((who) => ({ who, isScreen, id: `${isScreen ? "screen" : "camera"} ${who.id}` }));
    const newSpeakers: PalaverTile[] = [];
    reconcile(this.element, [...itemsOf(screens, true), ...itemsOf(people, false)], ({ isScreen }) => {
      const tile = new PalaverTile();
      tile.toggleAttribute("screen", isScreen);
      if (isScreen) this.element.scrollTo(0, 0);
      else tile.style.order = String(this.#nextOrder++);
      return tile;
    }, (tile, { who, isScreen }) => {
      if (who.speaks && !tile.who?.speaks && !who.isYou && !isScreen) newSpeakers.push(tile);
      if (tile.who !== who) tile.who = who;
    });
    this.element.classList.toggle("many", people.length >= TWO_COLUMNS_FROM);
    this.element.classList.toggle("presenting", screens.length > 0);
    if (people.length !== this.#count) {
      this.#count = people.length;
      this.#arrange();
    }
    for (const tile of newSpeakers) this.#bringIntoView(tile);
  }

  #arrange(): void {
    const { clientWidth, style } = this.element;
    const fitting = Math.max(2, Math.floor(clientWidth / MIN_COLUMN_PX));
    const columns = Math.min(Math.ceil(Math.sqrt(this.#count)) || 1, fitting, MAX_COLUMNS);
    style.setProperty("--columns", String(columns));
    style.setProperty("--rows", String(Math.min(Math.ceil(this.#count / columns), columns)));
  }

  /** Swap a speaker's tile, if it is scrolled out of view, with the visible tile that has been silent longest. No other tile moves. */
  #bringIntoView(speaker: PalaverTile): void {
    this.#spokeAt.set(speaker, performance.now());
    const view = this.element.getBoundingClientRect();
    const isInView = (tile: PalaverTile) => {
      const { x, y, width, height } = tile.getBoundingClientRect();
      const [centreX, centreY] = [x + width / 2, y + height / 2];
      return centreX >= view.left && centreX <= view.right && centreY >= view.top && centreY <= view.bottom;
    };
    if (isInView(speaker)) return;
    const [silent] = ([...this.element.children] as PalaverTile[])
      .filter((tile) => !tile.hasAttribute("screen") && !tile.who?.isYou && !tile.who?.speaks && isInView(tile))
      .sort((one, other) => (this.#spokeAt.get(one) ?? 0) - (this.#spokeAt.get(other) ?? 0));
    if (silent) [speaker.style.order, silent.style.order] = [silent.style.order, speaker.style.order];
  }
}
