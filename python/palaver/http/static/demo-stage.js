// @ts-check
/** Video area of the meeting page: creates the tiles, arranges them, and labels connection problems. */

import { $ } from "./demo-dom.js";
import { translate } from "./demo-language.js";
import { crowdOf, largest, placeOf } from "./demo-layout.js";
import { notice, dropStaleNotices, hasNotice } from "./demo-notice.js";
import { Screen, Tile } from "./demo-tile.js";
import { Views } from "./demo-views.js";
import { onGesture } from "./palaver-playback.js";

/** @typedef {import("./palaver-call-state.js").Participant} Participant */
/** @typedef {import("./demo-layout.js").Shown} Shown */

export class Stage {
  /** @type {Views<Tile>} */
  #tiles = new Views($("tiles"), (who) => new Tile(who, () => this.#choose({ peer: who.peer, source: "camera" })));
  /** @type {Views<Screen>} */
  #screens = new Views($("tiles"), (who) => new Screen(who, () => this.#choose({ peer: who.peer, source: "screen" }), () => this.draw()));
  #list = $("tiles");
  #resized = new ResizeObserver(() => arrange(this.#list));
  /** Videos that the browser refuses to play before a tap, click or key press. @type {Set<HTMLVideoElement>} */ #refused = new Set();
  #stopWaiting = () => {};
  /** @type {Shown | null} */ #chosen = null;
  /** @type {Shown | null} */ #large = null;

  /** @param {import("./palaver-call.js").Call} call @param {import("./demo-quality.js").QualityMonitor} lines */
  constructor(call, lines) {
    this.call = call;
    this.lines = lines;
    call.on("state", () => this.draw());
    this.#resized.observe(this.#list, { box: "border-box" }); // `arrange` changes the padding
  }

  draw() {
    const { participants, speakers } = this.call.state;
    this.#tiles.draw(participants, (tile, who) => {
      const isFaded = !who.isYou && (who.suspended || isBroken(who));
      if (tile.draw(who, noteOf(who, this.call.kind), isFaded, this.lines.of(who))) this.#start(tile.video);
    });
    const sharing = participants.filter(({ isYou, on, call }) => !isYou && on.screen && call === this.call.kind);
    this.#screens.draw(sharing, (screen, who) => {
      if (screen.draw(who)) this.#start(screen.video);
    });
    this.#place(participants, speakers);
    $("alone").hidden = participants.length !== 1;
  }

  /** @param {Participant[]} people @param {string[]} speakers */
  #place(people, speakers) {
    const view = this.#list.parentElement; // in the page or in the picture-in-picture window
    const crowd = crowdOf(view.clientWidth, view.clientHeight);
    const large = (this.#large = largest(people, [...this.#screens.values()], speakers, this.#chosen, this.#large, crowd));
    for (const [peer, tile] of this.#tiles) tile.size(large?.source === "camera" && large.peer === peer);
    for (const [peer, screen] of this.#screens) screen.size(large?.source === "screen" && large.peer === peer);
    view.dataset.place = placeOf(this.#tiles.size + this.#screens.size, large);
    arrange(this.#list);
  }

  /** Show a reaction briefly on the tile of a participant. @param {string} peer @param {string} reaction */
  react(peer, reaction) {
    this.#tiles.get(peer)?.react(reaction);
  }

  /** Play all videos again, which is needed after they have moved to another window. */
  play() {
    for (const { video } of [...this.#tiles.values(), ...this.#screens.values()]) this.#start(video);
  }

  /** @returns {HTMLVideoElement | undefined} */
  get largestVideo() {
    return this.#list.querySelector(".large video") ?? [...this.#tiles.values()].at(-1)?.video;
  }

  end() {
    this.#stopWaiting();
    this.#resized.disconnect();
    this.#tiles.draw([], () => {});
    this.#screens.draw([], () => {});
  }

  /** Pin a tile as the large tile. Unpin if the tile is pinned already, or if one of only two tiles is pinned.
   * @param {Shown} shown */
  #choose(shown) {
    const isSame = this.#chosen?.peer === shown.peer && this.#chosen.source === shown.source;
    this.#chosen = isSame || (this.#chosen && this.#list.parentElement.dataset.place === "corner") ? null : shown;
    this.draw();
  }

  /** Play a video. If the autoplay policy blocks the video, show a notice that asks for a click. @param {HTMLVideoElement} video */
  #start(video) {
    const settled = () => {
      this.#refused.delete(video);
      if (this.#refused.size === 0) this.#stopWaiting();
      dropStaleNotices();
    };
    video.play().then(settled, (error) => {
      if (error.name !== "NotAllowedError") return settled(); // new track, or tile removed
      if (this.#refused.size === 0) this.#stopWaiting = onGesture(this.#startRefused);
      this.#refused.add(video);
      // A video without a frame stops being `paused` once it may play, although its promise still waits for the first frame.
      const holds = () => [...this.#refused].some(({ isConnected, paused }) => isConnected && paused);
      if (!hasNotice("play")) notice(translate("told.click"), { about: "play", holds, action: { label: translate("told.play"), run: this.#startRefused } });
    });
  }

  #startRefused = () => {
    for (const video of this.#refused) this.#start(video);
  };
}

/** @param {Participant} who */
const isBroken = ({ connection }) => connection === "failed" || connection === "disconnected";

/** @param {Participant} who @param {string} call kind of your call */
function noteOf(who, call) {
  if (who.isYou) return "";
  if (who.suspended) return translate("tile.reconnecting");
  if (who.call !== call) return translate("tile.otherCall");
  if (!who.sends) return translate("tile.watching");
  if (isBroken(who)) return translate("tile.reconnectingMedia");
  return who.connection === "connected" ? "" : translate("tile.connecting");
}

/** Maximum aspect ratio of a tile. Wider tiles would crop heads. */
const WIDEST = 16 / 9;

/** Choose the number of columns that makes 16:9 tiles largest. @param {HTMLElement} list */
function arrange(list) {
  const { clientWidth: width, clientHeight: height, childElementCount: count } = list;
  let [best, columns] = [0, 1];
  for (let n = 1; n <= count; n++) {
    const size = Math.min(width / n, (height / Math.ceil(count / n)) * WIDEST);
    if (size > best) [best, columns] = [size, n];
  }
  const rows = Math.ceil(count / columns);
  const gap = parseFloat(getComputedStyle(list).columnGap) || 0;
  const used = columns * WIDEST * ((height - (rows - 1) * gap) / rows) + (columns - 1) * gap;
  list.style.setProperty("--columns", String(columns));
  list.style.setProperty("--rows", String(rows));
  list.style.setProperty("--side", `${Math.max(0, (width - used) / 2)}px`);
}
