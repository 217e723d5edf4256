// @ts-check
/** Event log of a room, with a slider that shows an earlier state. */

import { $, build, show } from "./console-build.js";
import { participantCounts, peopleAfter } from "./console-history.js";
import { sentence } from "./console-sentences.js";
import { isolated } from "./isolated.js";

/** @typedef {import("./console-history.js").RoomEvent} RoomEvent */
/** @typedef {import("./console-history.js").Person} Person */

const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const day = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium" });

/** @param {number} seconds since 1970 */
export function timeOf(seconds) {
  const when = new Date(seconds * 1000);
  return when.toDateString() === new Date().toDateString() ? clock.format(when) : `${day.format(when)}, ${clock.format(when)}`;
}

export class Timeline {
  /** @type {RoomEvent[]} */ events = [];
  /** Position of the slider as a number of events; null for the present. @type {number | null} */
  #moment = null;
  /** @type {Person[]} */ #now = [];
  #hasOlder = false;

  /** @param {() => void} moved called when the slider moves @param {() => void} earlier called to load older events */
  constructor(moved, earlier) {
    this.moved = moved;
    $("moment").oninput = () => this.#goTo(Number($("moment").value));
    $("then-end").onclick = () => {
      this.#goTo(this.events.length);
      $("moment").focus();
    };
    $("earlier").onclick = earlier;
  }

  get isPast() {
    return this.#moment !== null;
  }

  /** Participants at the position of the slider. */
  get people() {
    return this.#moment === null ? this.#now : peopleAfter(this.#now, this.events, this.#moment);
  }

  clear() {
    this.events = [];
    this.#moment = null;
    this.#now = [];
  }

  /** @param {Person[]} now */
  setPeople(now) {
    this.#now = now;
  }

  /** Replace the log, and keep the slider at its event. @param {RoomEvent[]} events @param {boolean} more whether older events exist */
  setEvents(events, more) {
    const last = this.#moment === null ? undefined : this.events[this.#moment - 1].id;
    const at = events.findIndex(({ id }) => id === last) + 1;
    this.#moment = at && at < events.length ? at : null;
    this.events = events;
    this.#hasOlder = more;
  }

  /** @param {RoomEvent[]} older @param {boolean} more whether there are still older ones */
  putBefore(older, more) {
    this.events = [...older, ...this.events];
    if (this.#moment !== null) this.#moment += older.length;
    this.#hasOlder = more;
  }

  /** Append a new event. @param {RoomEvent} roomEvent @returns {boolean} whether it directly follows the known events */
  add(roomEvent) {
    const last = this.events.at(-1);
    if (!last || last.room.sid !== roomEvent.room.sid || roomEvent.seq > last.seq + 1) return false;
    if (roomEvent.seq === last.seq + 1) this.events.push(roomEvent);
    return true;
  }

  /** @param {number} count */
  #goTo(count) {
    this.#moment = count >= this.events.length ? null : count;
    this.moved();
    const [list, here] = [$("events"), $("events").querySelector("[aria-current]")?.parentElement];
    if (here) list.scrollTop = Math.min(Math.max(list.scrollTop, here.offsetTop + here.offsetHeight - list.clientHeight), here.offsetTop);
  }

  draw() {
    const { events } = this;
    const at = this.#moment ?? events.length;
    const [slider, first] = [$("moment"), events[0]];
    slider.min = Math.min(1, events.length);
    slider.max = events.length;
    slider.value = at;
    slider.disabled = events.length < 2;
    const last = events[at - 1];
    const label = this.#moment === null ? "now" : `${timeOf(last.createdAt)}: ${sentence(last).flatMap((part) => (part ? isolated(part) : [])).join(" ")}`;
    slider.setAttribute("aria-valuetext", label);
    $("then").hidden = !this.isPast;
    $("then-text").textContent = this.isPast ? `As it was at ${label}.` : "";
    $("earlier").hidden = !this.#hasOlder;
    this.#drawCounts(at);
    const lines = events.map((roomEvent, index) => ({ roomEvent, count: index + 1, isCurrent: index + 1 === at })).reverse();
    show($("events"), lines, ({ roomEvent }) => roomEvent.id, (line) => this.#line(line));
    const note = !first
      ? "Nothing that happened here is kept."
      : first.event !== "room_started" && !this.#hasOlder
        ? `What happened before ${timeOf(first.createdAt)} is not kept at the node that has the room.`
        : "";
    $("events-note").textContent = note;
    $("events-note").hidden = !note;
  }

  /** @param {{roomEvent: RoomEvent, count: number, isCurrent: boolean}} line */
  #line({ roomEvent, count, isCurrent }) {
    const go = () => this.#goTo(count);
    const [who, what, ...more] = sentence(roomEvent);
    return build(
      "li",
      {},
      build(
        "button",
        { type: "button", "data-act": "go", "aria-current": isCurrent && "true", onclick: go },
        build("time", { datetime: new Date(roomEvent.createdAt * 1000).toISOString() }, timeOf(roomEvent.createdAt)),
        build("span", {}, who && build("b", {}, isolated(who)), who && " ", what, ...more.map((part) => part && ` ${isolated(part)}`)),
      ),
    );
  }

  /** Draw the number of participants over time above the slider. @param {number} at */
  #drawCounts(at) {
    const counts = participantCounts(this.#now.length, this.events).slice(1);
    const high = Math.max(1, ...counts);
    const steps = counts.map((count, index) => `V${high - count}H${index + 0.5}`).join("");
    const chart = $("crowd");
    chart.setAttribute("viewBox", `0 ${-high * 0.1} ${Math.max(1, counts.length - 1)} ${high * 1.1}`);
    chart.querySelector("path").setAttribute("d", `M0 ${high}${steps}V${high}Z`);
    const mark = chart.querySelector("line");
    for (const [name, value] of Object.entries({ x1: at - 1, x2: at - 1, y1: -high, y2: high })) mark.setAttribute(name, value);
  }
}
