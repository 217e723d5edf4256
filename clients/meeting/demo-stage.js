// @ts-check
/** Video area of the meeting page: creates the tiles, arranges them, and labels connection problems. */

import { $ } from "./demo-dom.js";
import { translate } from "./demo-language.js";
import { gridCapacity, tileToEnlarge, layoutOf } from "./demo-layout.js";
import { showNotice, dropStaleNotices, hasNotice } from "./demo-notice.js";
import { isWebinar } from "./demo-roles.js";
import { ScreenTile, CameraTile, ParticipantViews } from "./demo-tile.js";
import { splitByCamera } from "./palaver-call-controller.js";
import { onGesture } from "./palaver-dom.js";

/** @typedef {import("./palaver-call-state.js").Participant} Participant */
/** @typedef {import("./demo-layout.js").TileId} TileId */

export class Stage {
  /** @type {ParticipantViews<CameraTile>} */
  #tiles = new ParticipantViews($("tiles"), (who) => new CameraTile(who, () => this.#togglePin({ peer: who.id, source: "camera" })));
  /** @type {ParticipantViews<ScreenTile>} */
  #screens = new ParticipantViews($("tiles"), (who) =>
    new ScreenTile(who, () => this.#togglePin({ peer: who.peer, source: "screen" }), () => this.draw()));
  #list = $("tiles");
  #resizeObserver = new ResizeObserver(() => arrange(this.#list));
  /** Videos that the browser refuses to play before a tap, click or key press. @type {Set<HTMLVideoElement>} */ #blockedVideos = new Set();
  #stopWaiting = () => {};
  /** @type {TileId | null} */ #pinned = null;
  /** @type {TileId | null} */ #large = null;

  /** @param {import("./palaver-call.js").Call} call */
  constructor(call) {
    this.call = call;
    call.on("state", () => this.draw());
    this.#resizeObserver.observe(this.#list, { box: "border-box" }); // `arrange` changes the padding
  }

  draw() {
    const { participants, speakers } = this.call.state;
    // Viewers of a webinar take no space from its speakers.
    const onStage = isWebinar(this.call.client) ? participants.filter(({ role }) => role !== "observer") : participants;
    const cameras = (onStage.length > 0 ? onStage : participants).flatMap(splitByCamera);
    this.#tiles.draw(cameras, (tile, who) => {
      const isFaded = !who.isYou && (isAway(who, this.call.kind) || isBroken(who));
      if (tile.draw(who, noteOf(who, this.call.kind), isFaded)) this.#playVideo(tile.video);
    });
    const sharing = participants.filter(({ isYou, on, call }) => !isYou && on.screen && call === this.call.kind);
    this.#screens.draw(sharing, (screen, who) => {
      if (screen.draw(who)) this.#playVideo(screen.video);
    });
    this.#layOut(cameras.map(({ id, isYou }) => ({ peer: id, isYou })), speakers);
    $("alone").hidden = participants.length !== 1 || this.call.state.audience > 0;
  }

  /** @param {import("./demo-layout.js").Person[]} people one for each camera tile @param {string[]} speakers */
  #layOut(people, speakers) {
    const view = this.#list.parentElement; // in the page or in the picture-in-picture window
    const capacity = gridCapacity(view.clientWidth, view.clientHeight);
    const large = (this.#large = tileToEnlarge(people, [...this.#screens.values()], speakers, this.#pinned, this.#large, capacity));
    for (const [peer, tile] of this.#tiles) tile.setLarge(large?.source === "camera" && large.peer === peer);
    for (const [peer, screen] of this.#screens) screen.setLarge(large?.source === "screen" && large.peer === peer);
    view.dataset.place = layoutOf(this.#tiles.size + this.#screens.size, large);
    arrange(this.#list);
  }

  /** Show a reaction briefly on the tile of a participant. @param {string} peer @param {string} reaction */
  react(peer, reaction) {
    this.#tiles.get(peer)?.react(reaction);
  }

  /** Play all videos again, which is needed after they have moved to another window. */
  play() {
    for (const { video } of [...this.#tiles.values(), ...this.#screens.values()]) if (video.srcObject) this.#playVideo(video);
  }

  /** @returns {HTMLVideoElement | undefined} */
  get largestVideo() {
    return this.#list.querySelector(".large video") ?? [...this.#tiles.values()].at(-1)?.video;
  }

  end() {
    this.#stopWaiting();
    this.#resizeObserver.disconnect();
    this.#tiles.draw([], () => {});
    this.#screens.draw([], () => {});
  }

  /** Pin a tile as the large tile. Unpin if the tile is pinned already, or if one of only two tiles is pinned.
   * @param {TileId} tile */
  #togglePin(tile) {
    const isSame = this.#pinned?.peer === tile.peer && this.#pinned.source === tile.source;
    this.#pinned = isSame || (this.#pinned && this.#list.parentElement.dataset.place === "corner") ? null : tile;
    this.draw();
  }

  /** Play a video. If the autoplay policy blocks the video, show a notice that asks for a click. @param {HTMLVideoElement} video */
  #playVideo(video) {
    const settled = () => {
      this.#blockedVideos.delete(video);
      if (this.#blockedVideos.size === 0) this.#stopWaiting();
      dropStaleNotices();
    };
    video.play().then(settled, (error) => {
      if (error.name !== "NotAllowedError") return settled(); // new track, or tile removed
      if (this.#blockedVideos.size === 0) this.#stopWaiting = onGesture(this.#playBlocked);
      this.#blockedVideos.add(video);
      // A video without a frame stops being `paused` once it may play, although its promise still waits for the first frame.
      const isRelevant = () => [...this.#blockedVideos].some(({ isConnected, paused }) => isConnected && paused);
      const action = { label: translate("notice.play"), run: this.#playBlocked };
      if (!hasNotice("play")) showNotice(translate("notice.click"), { topic: "play", isRelevant, action });
    });
  }

  #playBlocked = () => {
    for (const video of this.#blockedVideos) this.#playVideo(video);
  };
}

/** @param {Participant} who */
const isBroken = ({ connection }) => connection === "failed" || connection === "disconnected";
/** Return whether a participant's media may have stopped with the socket. @param {Participant} who @param {string} call kind of your call */
const isAway = ({ suspended, connection }, call) => suspended && !(call === "p2p" && connection === "connected");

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
const MAX_ASPECT_RATIO = 16 / 9;

/** Choose the number of columns that makes 16:9 tiles largest. @param {HTMLElement} list */
function arrange(list) {
  const { clientWidth: width, clientHeight: height, childElementCount: count } = list;
  let [best, columns] = [0, 1];
  for (let n = 1; n <= count; n++) {
    const size = Math.min(width / n, (height / Math.ceil(count / n)) * MAX_ASPECT_RATIO);
    if (size > best) [best, columns] = [size, n];
  }
  const rows = Math.ceil(count / columns);
  const gap = parseFloat(getComputedStyle(list).columnGap) || 0;
  const used = columns * MAX_ASPECT_RATIO * ((height - (rows - 1) * gap) / rows) + (columns - 1) * gap;
  list.style.setProperty("--columns", String(columns));
  list.style.setProperty("--rows", String(rows));
  list.style.setProperty("--side", `${Math.max(0, (width - used) / 2)}px`);
}
