// @ts-check
/** Event log of a room, with a slider that shows an earlier state. Earlier states are reconstructed by undoing events. */

import { $, build, formatTime, reconcile, showText } from "./console-dom.js";
import { sentence, SOURCES } from "./console-sentences.js";
import { isolated } from "./isolated.js";

/** @typedef {{id: string, source: string, label?: string, paused?: boolean}} Track */
/** @typedef {{peer: string, identity: string, role: string, name?: string, producers: Track[], [more: string]: any}} Person */
/** @typedef {{event: string, id: string, seq: number, number: number, createdAt: number, reason?: string, node?: string, room: {sid: string, name: string},
 *   participant?: {sid: string, identity: string, role: string, name?: string}, track?: {sid: string, source: string, type: string, name?: string},
 *   by?: {identity: string, sid?: string}, note?: string, lock?: {mode: string}, mute?: {sources: string[], identities?: string[], allExcept?: string[]},
 *   ruling?: {identity: string, room?: string, reason?: string}, message?: {topic: string, data?: any, bytes?: number},
 *   invitation?: {name?: string, guest?: string}, mix?: {state: string, error?: string}, job?: {agent?: string, error?: string},
 *   decision?: {kind: string, identity?: string, key?: string}}} RoomEvent */

export class Timeline {
  /** @type {RoomEvent[]} */ events = [];
  /** Position of the slider as a number of events; null for the present. @type {number | null} */
  #position = null;
  /** @type {Person[]} */ #currentPeople = [];
  #hasOlder = false;

  /** @param {() => void} onMove called when the slider moves @param {() => void} loadEarlier */
  constructor(onMove, loadEarlier) {
    this.onMove = onMove;
    $("moment").oninput = () => this.#goTo(Number($("moment").value));
    $("then-end").onclick = () => {
      this.#goTo(this.events.length);
      $("moment").focus();
    };
    $("earlier").onclick = loadEarlier;
  }

  get isPast() {
    return this.#position !== null;
  }

  /** Participants at the position of the slider, without recorders. */
  get people() {
    const all = this.#position === null ? this.#currentPeople : peopleAfter(this.#currentPeople, this.events, this.#position);
    const recorders = this.#recorders();
    return all.filter(({ identity }) => !recorders.has(identity));
  }

  /** Return the identities of present and past recorders. */
  #recorders() {
    const present = this.#currentPeople.filter(({ grants }) => grants?.recorder);
    const past = this.events.flatMap(({ event, participant }) => (participant && ["recording_started", "recording_ended"].includes(event) ? participant : []));
    return new Set([...present, ...past].map(({ identity }) => identity));
  }

  clear() {
    this.events = [];
    this.#position = null;
    this.#currentPeople = [];
  }

  /** @param {Person[]} now */
  setPeople(now) {
    this.#currentPeople = now;
  }

  /** Replace the log, and keep the slider at its event. @param {RoomEvent[]} events @param {boolean} more whether older events exist */
  setEvents(events, more) {
    const last = this.#position === null ? undefined : this.events[this.#position - 1].id;
    const at = events.findIndex(({ id }) => id === last) + 1;
    this.#position = at && at < events.length ? at : null;
    this.events = events;
    this.#hasOlder = more;
  }

  /** @param {RoomEvent[]} older @param {boolean} more whether there are still older ones */
  prependEvents(older, more) {
    this.events = [...older, ...this.events];
    if (this.#position !== null) this.#position += older.length;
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
    this.#position = count >= this.events.length ? null : count;
    this.onMove();
    const [list, here] = [$("events"), $("events").querySelector("[aria-current]")?.parentElement];
    if (here) list.scrollTop = Math.min(Math.max(list.scrollTop, here.offsetTop + here.offsetHeight - list.clientHeight), here.offsetTop);
  }

  draw() {
    const recorders = this.#recorders();
    const events = this.events.map((roomEvent) => {
      const { participant } = roomEvent;
      return participant && recorders.has(participant.identity) ? { ...roomEvent, participant: { ...participant, name: "The recorder" } } : roomEvent;
    });
    const at = this.#position ?? events.length;
    const [slider, first] = [$("moment"), events[0]];
    slider.min = Math.min(1, events.length);
    slider.max = events.length;
    slider.value = at;
    $("time-slider").hidden = !first;
    slider.disabled = events.length < 2;
    const last = events[at - 1];
    const label = this.#position === null ? "now" : `${formatTime(last.createdAt)}: ${sentence(last).flatMap((part) => (part ? isolated(part) : [])).join(" ")}`;
    slider.setAttribute("aria-valuetext", label);
    $("then").hidden = !this.isPast;
    $("then-text").textContent = this.isPast ? `As it was at ${label}.` : "";
    $("earlier").hidden = !this.#hasOlder;
    this.#drawCounts(at, recorders);
    const lines = events.map((roomEvent, index) => ({ roomEvent, count: index + 1, isCurrent: index + 1 === at })).reverse();
    reconcile($("events"), lines, ({ roomEvent }) => roomEvent.id, (line) => this.#line(line));
    showText($("events-note"), this.#describeMissingEvents());
  }

  #describeMissingEvents() {
    const [first] = this.events;
    if (!first && this.#currentPeople.length) return "Earlier events are not stored at the room's owner, as after a takeover. New events appear here.";
    if (!first) return "No events of this room are stored.";
    return first.event === "room_started" || this.#hasOlder ? "" : `Events before ${formatTime(first.createdAt)} are not stored at the room's owner.`;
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
        build("time", { datetime: new Date(roomEvent.createdAt * 1000).toISOString() }, formatTime(roomEvent.createdAt)),
        build("span", {}, who && build("b", {}, isolated(who)), who && " ", what, ...more.map((part) => part && ` ${isolated(part)}`)),
      ),
    );
  }

  /** Draw the number of participants over time above the slider. @param {number} at @param {Set<string>} recorders */
  #drawCounts(at, recorders) {
    const now = this.#currentPeople.filter(({ identity }) => !recorders.has(identity)).length;
    const counts = participantCounts(now, this.events, recorders).slice(1);
    const high = Math.max(1, ...counts);
    const steps = counts.map((count, index) => `V${high - count}H${index + 0.5}`).join("");
    const chart = $("crowd");
    chart.setAttribute("viewBox", `0 ${-high * 0.1} ${Math.max(1, counts.length - 1)} ${high * 1.1}`);
    chart.querySelector("path").setAttribute("d", `M0 ${high}${steps}V${high}Z`);
    const mark = chart.querySelector("line");
    for (const [name, value] of Object.entries({ x1: at - 1, x2: at - 1, y1: -high, y2: high })) mark.setAttribute(name, value);
  }
}

/** Return the participants after the first `count` events, with the names, roles and tracks of that time.
 * @param {Person[]} now @param {RoomEvent[]} events @param {number} count @returns {Person[]} */
export function peopleAfter(now, events, count) {
  const people = new Map(now.map((person) => [person.peer, { ...person, producers: [...person.producers] }]));
  for (let index = events.length - 1; index >= count; index--) undo(people, events[index]);
  for (const { participant } of events.slice(0, count)) {
    const person = participant && people.get(participant.sid);
    if (person) [person.role, person.name] = [participant.role, participant.name];
  }
  return [...people.values()];
}

/** @param {Map<string, Person>} people @param {RoomEvent} roomEvent */
function undo(people, { event, participant, track }) {
  if (!participant) return;
  const { sid: peer, identity, role, name } = participant;
  const person = people.get(peer);
  switch (event) {
    case "participant_joined":
      people.delete(peer);
      break;
    case "participant_left":
      people.set(peer, { peer, identity, role, name, producers: [] });
      break;
    case "track_published":
      if (person) person.producers = person.producers.filter(({ id }) => id !== track?.sid);
      break;
    case "track_unpublished":
      if (person && track) person.producers = [...person.producers.filter(({ id }) => id !== track.sid), { id: track.sid, source: SOURCES[track.source], label: track.name }];
  }
}

/** Return the number of participants before the first event, and after each one.
 * @param {number} now @param {RoomEvent[]} events @param {Set<string>} ignored identities that do not count @returns {number[]} */
function participantCounts(now, events, ignored) {
  const counts = [now];
  for (let index = events.length - 1; index >= 0; index--) {
    const { event, participant } = events[index];
    const step = ignored.has(participant?.identity ?? "") ? 0 : ({ participant_joined: 1, participant_left: -1 }[event] ?? 0);
    counts.unshift(Math.max(0, counts[0] - step));
  }
  return counts;
}
