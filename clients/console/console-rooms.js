// @ts-check
/** Section of the console that lists and searches the rooms of all nodes. */

import { $, build, formatCount, reconcile } from "./console-dom.js";
import { isolated } from "./isolated.js";

/** @typedef {{id: string, participants: number, recorders?: number, producers: number, locked: boolean, epoch: number, node?: {name: string},
 *   links?: number, dataLinks?: number}} Room */

const MAX_ROOMS = 200;

/** Return the link to the page of a room. @param {string} name */
const linkTo = (name) => `#room=${encodeURIComponent(name)}`;

/** Return the number of participants without the recorders. @param {Room} room */
export const countPeople = ({ participants, recorders = 0 }) => participants - recorders;

/** Describe the peer-to-peer connections of a room or participant. @param {{links?: number, dataLinks?: number}} view */
export const describeLinks = ({ links, dataLinks }) =>
  (links ? formatCount(links, "direct connection") + (dataLinks ? ` (${dataLinks.toLocaleString("en")} with data)` : "") : "");

export class RoomList {
  /** @type {Room[]} */ #rooms = [];
  #total = 0;
  /** @type {string[]} */ #unansweredNodes = [];

  /** @param {import("./console-api.js").Api} api @param {() => string} selectedRoom returns the name of the room shown beside the list */
  constructor(api, selectedRoom) {
    this.api = api;
    this.selectedRoom = selectedRoom;
  }

  async refresh() {
    const search = $("search").value.trim();
    const order = $("sort").value;
    const page = await this.api.get("rooms", { cluster: true, limit: MAX_ROOMS, order, ...(search && { search }) });
    if (search !== $("search").value.trim() || order !== $("sort").value) return; // the search has changed, and its response follows
    this.#rooms = page.rooms;
    this.#total = page.total ?? 0;
    this.#unansweredNodes = (page.silent ?? []).map((/** @type {{name: string, id: string}} */ node) => node.name || node.id);
    this.draw();
  }

  draw() {
    const shown = this.#rooms.map((room) => ({ ...room, isSelected: room.id === this.selectedRoom() }));
    reconcile($("room-list"), shown, (room) => room.id, row);
    $("rooms-count").textContent = formatCount(this.#total, "room");
    const notes = [];
    const search = $("search").value.trim();
    if (!shown.length) notes.push(search ? "No room matches." : "Nobody is in a call. For earlier meetings, enter a room's name.");
    if (this.#total > shown.length) notes.push(`These are the first ${shown.length}. A search finds the others.`);
    if (this.#unansweredNodes.length) notes.push(`No answer from ${this.#unansweredNodes.join(", ")}. Rooms from there are listed once another node has taken them over.`);
    const before = search && !shown.some(({ id }) => id === search) && build("a", { href: linkTo(search) }, `What happened in “${isolated(search)}” before`);
    $("rooms-empty").replaceChildren(notes.join(" "), " ", before || "");
    $("rooms-empty").hidden = !notes.length && !before;
  }
}

/** @param {Room & {isSelected: boolean}} room */
function row(room) {
  const { id, producers, dataLinks, locked, epoch, node, isSelected } = room;
  const traffic = [(producers || !dataLinks) && formatCount(producers, "track"), dataLinks && formatCount(dataLinks, "data connection")];
  return build(
    "li",
    {},
    build(
      "a",
      { href: linkTo(id), "data-act": "open", "aria-current": isSelected && "true" },
      build("b", { class: "clip" }, id),
      locked && build("span", { class: "tag" }, "locked"),
      !epoch && build("span", { class: "tag" }, "prepared"),
      build("span", { class: "count" }, formatCount(countPeople(room), "person", "people")),
      build("small", { class: "soft clip" }, [...traffic, node?.name].filter(Boolean).join(" · ")),
    ),
  );
}
