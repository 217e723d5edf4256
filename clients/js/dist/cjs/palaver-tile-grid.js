"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.TileGrid = void 0;
const palaver_dom_js_1 = require("./palaver-dom.js");
const palaver_tile_js_1 = require("./palaver-tile.js");
const MIN_COLUMN_PX = 180;
const MAX_COLUMNS = 5;
const TWO_COLUMNS_FROM = 4;
class TileGrid {
    element = (0, palaver_dom_js_1.make)("div", "tiles");
    #spokeAt = new WeakMap();
    #nextOrder = 0;
    #count = 0;
    constructor() {
        new ResizeObserver(() => requestAnimationFrame(() => this.#arrange())).observe(this.element);
    }
    draw(people, screens) {
        const itemsOf = (all, isScreen) => all.map((who) => ({ who, isScreen, id: `${isScreen ? "screen" : "camera"} ${who.id}` }));
        const newSpeakers = [];
        (0, palaver_dom_js_1.reconcile)(this.element, [...itemsOf(screens, true), ...itemsOf(people, false)], ({ isScreen }) => {
            const tile = new palaver_tile_js_1.PalaverTile();
            tile.toggleAttribute("screen", isScreen);
            if (isScreen)
                this.element.scrollTo(0, 0);
            else
                tile.style.order = String(this.#nextOrder++);
            return tile;
        }, (tile, { who, isScreen }) => {
            if (who.speaks && !tile.who?.speaks && !who.isYou && !isScreen)
                newSpeakers.push(tile);
            if (tile.who !== who)
                tile.who = who;
        });
        this.element.classList.toggle("many", people.length >= TWO_COLUMNS_FROM);
        this.element.classList.toggle("presenting", screens.length > 0);
        if (people.length !== this.#count) {
            this.#count = people.length;
            this.#arrange();
        }
        for (const tile of newSpeakers)
            this.#bringIntoView(tile);
    }
    #arrange() {
        const { clientWidth, style } = this.element;
        const fitting = Math.max(2, Math.floor(clientWidth / MIN_COLUMN_PX));
        const columns = Math.min(Math.ceil(Math.sqrt(this.#count)) || 1, fitting, MAX_COLUMNS);
        style.setProperty("--columns", String(columns));
        style.setProperty("--rows", String(Math.min(Math.ceil(this.#count / columns), columns)));
    }
    #bringIntoView(speaker) {
        this.#spokeAt.set(speaker, performance.now());
        const view = this.element.getBoundingClientRect();
        const isInView = (tile) => {
            const { x, y, width, height } = tile.getBoundingClientRect();
            const [centreX, centreY] = [x + width / 2, y + height / 2];
            return centreX >= view.left && centreX <= view.right && centreY >= view.top && centreY <= view.bottom;
        };
        if (isInView(speaker))
            return;
        const [silent] = [...this.element.children]
            .filter((tile) => !tile.hasAttribute("screen") && !tile.who?.isYou && !tile.who?.speaks && isInView(tile))
            .sort((one, other) => (this.#spokeAt.get(one) ?? 0) - (this.#spokeAt.get(other) ?? 0));
        if (silent)
            [speaker.style.order, silent.style.order] = [silent.style.order, speaker.style.order];
    }
}
exports.TileGrid = TileGrid;
