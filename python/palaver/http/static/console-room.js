// @ts-check
/** Page of one room: participants with their connections, and the buttons to mute, remove, ban, lock, record and close. */

import { explain, pathOf, ApiError } from "./console-api.js";
import { ask, notice } from "./console-ask.js";
import { $, build, counted, show } from "./console-build.js";
import { displayName, WORDS } from "./console-sentences.js";
import { timeOf, Timeline } from "./console-timeline.js";
import { isolated } from "./isolated.js";

/** @typedef {import("./console-history.js").Person} Person */

const MAX_PAGE_SIZE = 1000; // maximum page size of the API

/** @type {[string, string][]} */
const SOURCES = [["", "Everything"], ["microphone", "Microphone"], ["camera", "Camera"], ["screen", "Screen"]];
/** @type {[string, string][]} */
const BANS = [["", "At once, if they like"], ["600", "In ten minutes"], ["86400", "Tomorrow"], ["never", "Never again"]];

export class RoomPage {
  name = "";
  /** @type {any} */ #room = null;
  #hasLog = false;

  /** @param {import("./console-api.js").Api} api @param {() => void} changed called after an action */
  constructor(api, changed) {
    this.api = api;
    this.changed = changed;
    this.timeline = new Timeline(
      () => this.draw(),
      () => void this.#loadEarlier().catch((error) => notice(explain(error))),
    );
  }

  /** Show another room, or none if the name is empty. @param {string} name */
  open(name) {
    this.name = name;
    this.#room = null;
    this.#hasLog = false;
    this.timeline.clear();
    $("room").hidden = !name;
    document.body.dataset.view = name ? "room" : "rooms";
    document.title = name ? `${isolated(name)} · Console · Palaver` : "Console · Palaver";
    if (!name) return;
    $("room-title").textContent = name;
    $("room-facts").textContent = "";
    this.draw();
    $("room-title").focus({ preventScroll: true });
    $("room").scrollIntoView({ block: "nearest" });
  }

  async refresh() {
    const { name } = this;
    if (!name) return;
    const room = await this.#get(pathOf(name));
    const people = room && (await this.#get(`${pathOf(name)}/participants`, { limit: MAX_PAGE_SIZE }));
    // The log is requested after the participants. A join in between then appears in both, which `peopleAfter` tolerates.
    const log = this.#hasLog ? null : await this.#get(`${pathOf(name)}/log`, { limit: MAX_PAGE_SIZE }, ["not_found", "unavailable"]);
    if (name !== this.name) return;
    this.#room = people && room;
    this.timeline.setPeople(people?.participants ?? []);
    if (log) this.timeline.setEvents(log.events, Boolean(log.more));
    this.#hasLog = this.timeline.events.length > 0;
    this.draw();
  }

  /** Send a GET request. Return null if the request fails with one of the reasons in `missing`.
   * @param {string} path @param {Record<string, number>} [query] @param {string[]} [missing] */
  async #get(path, query, missing = ["not_found"]) {
    try {
      return await this.api.get(path, query);
    } catch (error) {
      if (error instanceof ApiError && missing.includes(error.reason)) return null;
      throw error;
    }
  }

  /** Handle an event of this room. @param {import("./console-history.js").RoomEvent} roomEvent */
  addEvent(roomEvent) {
    if (!this.timeline.add(roomEvent)) this.#hasLog = false;
  }

  /** Load the log again at the next refresh, because events were missed. */
  invalidateLog() {
    this.#hasLog = false;
  }

  async #loadEarlier() {
    const [first] = this.timeline.events;
    const { events, more } = await this.api.get(`${pathOf(this.name)}/log`, { limit: MAX_PAGE_SIZE, before: first.seq, life: first.room.sid });
    this.timeline.putBefore(events, Boolean(more));
    this.draw();
  }

  draw() {
    const room = this.#room;
    const { people, isPast } = this.timeline;
    $("room").dataset.time = isPast ? "past" : "now";
    $("room-facts").textContent = room ? facts(room) : "";
    show($("room-actions"), room ? [{ locked: room.locked, muted: Boolean(room.muted?.length), recorded: Boolean(room.recorded || room.recording) }] : [], () => "all", (flags) => this.#roomButtons(flags));
    const rows = people.map((person) => ({ ...person, isPast })).sort((one, other) => displayName(one).localeCompare(displayName(other)) || (one.peer < other.peer ? -1 : 1));
    show($("people-rows"), rows, ({ peer }) => peer, (person) => this.#row(person));
    $("people").hidden = !people.length;
    $("people-empty").hidden = people.length > 0;
    $("people-empty").textContent = isPast || room ? "Nobody was here." : this.timeline.events.length ? "This room has ended." : "There is no such room now.";
    this.timeline.draw();
  }

  /** @param {Person & {isPast: boolean}} person */
  #row(person) {
    const { identity, role, hidden, state, producers, isPast, worker } = person;
    const name = isolated(displayName(person));
    const tracks = producers.map(({ source, paused, label }) => build("span", { class: "tag", "data-off": paused, title: label }, WORDS[source], paused && " (off)"));
    return build(
      "tr",
      {},
      build(
        "th",
        { scope: "row" },
        build("b", {}, name),
        build("small", { class: "soft" }, [displayName(person) === identity ? "" : isolated(identity), role, hidden && "hidden"].filter(Boolean).join(" · ")),
        state === "suspended" && build("small", { class: "warn" }, "has lost its connection"),
        worker && build("small", { class: "soft" }, `runs ${counted(worker.jobs, "agent")}, ${worker.free} more possible`),
      ),
      build("td", {}, ...(tracks.length ? tracks : [build("span", { class: "soft" }, "nothing")])),
      !isPast && build("td", {}, ...connectionCell(person)),
      !isPast && build("td", { class: "actions" }, ...this.#personButtons(person, name)),
    );
  }

  // ---- actions

  /** @param {{locked: boolean, muted: boolean, recorded: boolean}} flags */
  #roomButtons({ locked, muted, recorded }) {
    return build(
      "div",
      { class: "actions" },
      locked
        ? button("unlock", "Unlock", () => this.#unlock())
        : button("lock", "Lock", () => this.#lock()),
      muted
        ? button("mute", "Unmute all", () => this.#unmute("Everybody", { allExcept: [] }))
        : button("mute", "Mute all", () => this.#mute("everybody", { allExcept: [] })),
      recorded
        ? button("record", "Stop recording", () => this.#stopRecording())
        : button("record", "Record", () => this.#record()),
      button("close", "Close", () => this.#close(), "danger"),
    );
  }

  /** @param {Person} person @param {string} name */
  #personButtons({ peer, muted }, name) {
    return [
      muted?.length
        ? button("mute", "Unmute", () => this.#unmute(name, { peer }), "", `Unmute ${name}`)
        : button("mute", "Mute", () => this.#mute(name, { peer }), "", `Mute ${name}`),
      button("kick", "Send out", () => this.#kick(name, peer), "danger", `Send out ${name}`),
    ];
  }

  /** @param {Omit<import("./console-ask.js").Question, "work">} question @param {(values: Record<string, string>, room: string) => Promise<string>} work */
  async #confirm(question, work) {
    const { name } = this;
    await ask({ ...question, work: (values) => work(values, pathOf(name)) });
    this.changed();
  }

  /** @param {string} who @param {object} target */
  #mute(who, target) {
    const text = `What ${who === "everybody" ? "people send" : `${who} sends`} stops reaching the others, until a moderator or you lift it. They are told.`;
    const fields = [{ name: "source", label: "What", options: SOURCES }];
    return this.#confirm({ title: `Mute ${who} in ${isolated(this.name)}?`, text, yes: "Mute", fields }, async ({ source }, room) => {
      const { affected = 0 } = await this.api.send("POST", `${room}/mute`, { target: { ...target, ...(source && { source }) } });
      return `Muted ${who}: ${counted(affected, "track")} went silent.`;
    });
  }

  /** @param {string} who @param {object} target */
  #unmute(who, target) {
    const text = `${who} may send again. Microphones and cameras stay off until their owners open them, as they are asked to.`;
    return this.#confirm({ title: `${who}: lift the mute?`, text, yes: "Unmute" }, async (_, room) => {
      await this.api.send("POST", `${room}/unmute`, { target });
      return `${who} may send again.`;
    });
  }

  /** @param {string} who @param {string} peer */
  #kick(who, peer) {
    /** @type {import("./console-ask.js").Field[]} */
    const fields = [
      { name: "back", label: "They may come back", options: BANS },
      { name: "reason", label: "Reason, which they are told", placeholder: "none" },
    ];
    const text = `${who} leaves the call at once. The others see that.`;
    return this.#confirm({ title: `Send ${who} out of ${isolated(this.name)}?`, text, yes: "Send out", fields }, async ({ back, reason }, room) => {
      const ban = back && { ban: { scope: "room", ...(back !== "never" && { ttlS: Number(back) }) } };
      await this.api.send("POST", `${room}/kick`, { peer, reason, ...ban });
      return `${who} is out${{ "": "", never: ", and cannot come back" }[back] ?? ", and cannot come back for now"}.`;
    });
  }

  #lock() {
    /** @type {import("./console-ask.js").Field[]} */
    const fields = [
      { name: "mode", label: "Who comes to the door", options: [["closed", "Is refused"], ["knock", "Is refused, and moderators hear of it"]] },
      { name: "message", label: "What they are told", placeholder: "the room is locked" },
    ];
    const text = "Nobody new gets in. Those who are inside stay, and may come back after a lost connection.";
    return this.#confirm({ title: `Lock ${isolated(this.name)}?`, text, yes: "Lock", fields }, async ({ mode, message }, room) => {
      await this.api.send("POST", `${room}/lock`, { mode, message });
      return "The room is locked.";
    });
  }

  #unlock() {
    return this.#confirm({ title: `Unlock ${isolated(this.name)}?`, text: "Whoever has a token for it gets in again.", yes: "Unlock" }, async (_, room) => {
      await this.api.send("POST", `${room}/unlock`);
      return "The room is open.";
    });
  }

  #record() {
    const text = "The node writes down what everybody sends, until you or a moderator stop it. They are told.";
    return this.#confirm({ title: `Record ${isolated(this.name)}?`, text, yes: "Record" }, async (_, room) => {
      await this.api.send("POST", `${room}/recording`);
      return "The recording begins.";
    });
  }

  #stopRecording() {
    return this.#confirm({ title: `Stop the recording of ${isolated(this.name)}?`, text: "What is recorded stays.", yes: "Stop recording" }, async (_, room) => {
      await this.api.send("DELETE", `${room}/recording`);
      return "The recording has ended.";
    });
  }

  #close() {
    const people = counted(this.#room?.participants ?? 0, "person is", "people are");
    const text = `${people} sent out, and the room ends with its lock and its mutes. Whoever has a token may open it anew.`;
    return this.#confirm({ title: `Close ${isolated(this.name)}?`, text, yes: "Close the room" }, async (_, room) => {
      const { closed = 0 } = await this.api.send("DELETE", room);
      return `The room is closed: ${counted(closed, "person", "people")} went out.`;
    });
  }
}

/** @param {string} act @param {string} text @param {() => void} onclick @param {string} [kind] @param {string} [label] */
function button(act, text, onclick, kind, label) {
  return build("button", { type: "button", "data-act": act, class: kind || null, "aria-label": label, onclick }, text);
}

/** @param {any} room */
function facts({ participants, suspended, locked, lock, recorded, recording, node, successor, since, attributes, agents = [], prepared: { opensAt, endsAt } = {} }) {
  const waiting = agents.filter((/** @type {any} */ { connected }) => !connected).length;
  const takeovers = agents.reduce((/** @type {number} */ sum, /** @type {any} */ { attempts }) => sum + Math.max(0, attempts - 1), 0);
  const parts = [
    counted(participants, "person", "people") + (suspended ? `, ${suspended} without a connection` : ""),
    locked && `locked${lock?.message ? `: “${isolated(lock.message)}”` : ""}`,
    recorded && `recorded${recording ? ` to ${isolated(recording)}` : ""}`,
    agents.length > 0 && [counted(agents.length, "agent"), waiting && `${waiting} waiting for a worker`, takeovers && counted(takeovers, "takeover")].filter(Boolean).join(", "),
    node && `at ${node.name || node.id}${since ? ` since ${timeOf(since)}` : ""}`,
    opensAt && `opens at ${timeOf(opensAt)}`,
    endsAt && `ends at ${timeOf(endsAt)}`,
    successor && `copied to ${successor.name || successor.id}`,
    ...Object.entries(attributes ?? {}).map((attribute) => attribute.map(isolated).join(": ")),
  ];
  return parts.filter(Boolean).join(" · ");
}

/** Return the table cell content for a participant's connection: quality, address, node and media state. @param {Person} person */
function connectionCell({ quality, address, node, lines = [], links = 0 }) {
  const grade = quality === undefined ? "" : ["poor", "poor", "fair", "good", "excellent", "excellent"][Math.round(quality)];
  const media = lines.map((/** @type {any} */ transport) => `${{ send: "sending", recv: "receiving" }[/** @type {"send"} */ (transport.direction)] ?? "media"}: ${transport.state === "new" ? "not connected" : transport.state}`);
  if (links) media.push(counted(links, "direct link"));
  return [
    grade && build("span", { class: "grade", "data-grade": grade }, grade),
    build("small", { class: "soft" }, [address, node && `at ${node.name || node.id}`].filter(Boolean).join(" ")),
    media.length > 0 && build("small", { class: "soft" }, media.join(", ")),
  ];
}
