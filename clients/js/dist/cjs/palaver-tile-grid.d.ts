/** Grid of tiles in `<palaver-call>`. */
import type { Participant } from "./palaver-call-state.js";
/**
 * Roughly square grid of participants below the shared screens, which scrolls when the tiles would get too small. New screens and speakers
 * are brought into view. Tiles are placed with the CSS property `order`, because moving a tile in the DOM would interrupt its audio.
 */
export declare class TileGrid {
    #private;
    readonly element: HTMLDivElement;
    constructor();
    draw(people: Participant[], screens: Participant[]): void;
}
