// @ts-check
/** Page of one room: participants with their connections, and the buttons to mute, remove, ban, lock, record and close. */

import { explain, pathOf, ApiError } from "./console-api.js";
import { confirmAction, showNotice } from "./console-dialog.js";
import { $, build, caption, formatCount, formatTime, reconcile } from "./console-dom.js";
import { showMeetings } from "./console-meetings.js";
import { countPeople, describeLinks } from "./console-rooms.js";
import { displayName, SOURCE_LABELS } from "./console-sentences.js";
import { Timeline } from "./console-timeline.js";
import { isolated } from "./isolated.js";

/** @typedef {import("./console-timeline.js").Person} Person */

const MAX_PAGE_SIZE = 1000; // a limit of the admin API

/** @type {[string, string][]} */
const MUTE_OPTIONS = [["", "Everything"], ["microphone", "Microphone"], ["camera", "Camera"], ["screen", "Screen"]];
/** @type {[string, string][]} */
const BAN_OPTIONS = [["", "Immediately"], ["600", "In ten minutes"], ["86400", "Tomorrow"], ["never", "Never again"]];
/** Label of each quality score, from 0 to 5. */
const GRADES = ["poor", "poor", "poor", "fair", "good", "excellent"];
/** @type {Record<string, string>} */
const DIRECTIONS = { send: "sending", recv: "receiving" };

export class RoomPage {
  name = "";
  /** @type {any} */ #room = null;
  #hasLog = false;
  #isLoading = false;
  /** Ended calls of all meetings; null until they are loaded. Loading scans the journal, so later calls come from the event stream.
   * @type {{events: any[], more?: boolean} | null} */
  #calls = null;

  /** @param {import("./console-api.js").Api} api @param {() => void} onAction called after an action */
  constructor(api, onAction) {
    this.api = api;
    this.onAction = onAction;
    this.timeline = new Timeline(
      () => this.draw(),
      () => void this.#loadEarlier().catch((error) => showNotice(explain(error))),
    );
  }

  /** Show another room, or none if the name is empty. @param {string} name */
  open(name) {
    this.name = name;
    this.#room = null;
    this.#hasLog = false;
    this.#calls = null;
    this.#isLoading = true;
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
    this.#isLoading = false;
    this.#room = people && room;
    this.timeline.setPeople(people?.participants ?? []);
    if (log) this.timeline.setEvents(log.events, Boolean(log.more));
    this.#hasLog = this.timeline.events.length > 0;
    this.draw();
    if (!this.#calls) await this.#loadCalls();
  }

  async #loadCalls() {
    const { name } = this;
    /** @type {{events: any[]}} */
    const live = (this.#calls = { events: [] });
    try {
      const log = await this.#get(`${pathOf(name)}/log`, { quality: true }, ["unavailable"]);
      if (this.#calls !== live) return;
      this.#calls = { ...log, events: [...(log?.events ?? []), ...live.events] };
      this.draw();
    } catch (error) {
      this.#calls = null;
      throw error;
    }
  }

  /** Send a GET request. Return null if the request fails with one of the reasons in `missing`.
   * @param {string} path @param {Record<string, number | boolean>} [query] @param {string[]} [missing] */
  async #get(path, query, missing = ["not_found"]) {
    try {
      return await this.api.get(path, query);
    } catch (error) {
      if (error instanceof ApiError && missing.includes(error.reason)) return null;
      throw error;
    }
  }

  /** Handle an event of this room. @param {import("./console-timeline.js").RoomEvent} roomEvent */
  addEvent(roomEvent) {
    if ("quality" in roomEvent) this.#calls?.events.push(roomEvent);
    if (!this.timeline.add(roomEvent)) this.#hasLog = false;
  }

  /** Load the log again at the next refresh, because events were missed. */
  invalidateLog() {
    this.#calls = null;
    this.#hasLog = false;
  }

  async #loadEarlier() {
    const [first] = this.timeline.events;
    const { events, more } = await this.api.get(`${pathOf(this.name)}/log`, { limit: MAX_PAGE_SIZE, before: first.seq, life: first.room.sid });
    this.timeline.prependEvents(events, Boolean(more));
    this.draw();
  }

  draw() {
    const room = this.#room;
    const { people, isPast } = this.timeline;
    $("room").dataset.time = isPast ? "past" : "now";
    $("room-facts").textContent = room ? summaryOf(room) : "";
    const flags = room && { locked: room.locked, muted: Boolean(room.muted?.length), recorded: Boolean(room.recorded || room.recording) };
    reconcile($("room-actions"), flags ? [flags] : [], () => "all", () => this.#roomButtons(flags));
    const rows = people.map((person) => ({ ...person, isPast }));
    rows.sort((one, other) => displayName(one).localeCompare(displayName(other)) || (one.peer < other.peer ? -1 : 1));
    reconcile($("people-rows"), rows, ({ peer }) => peer, (person) => this.#row(person));
    $("people").hidden = !people.length;
    $("people-empty").hidden = people.length > 0;
    $("people-empty").textContent = this.#emptyText();
    $("timeline").hidden = this.#isLoading;
    this.timeline.draw();
    showMeetings(this.#calls?.events ?? [], Boolean(this.#calls?.more));
  }

  #emptyText() {
    if (this.#isLoading) return "Loading…";
    if (this.timeline.isPast) return "Nobody was here.";
    if (this.#room) return "Nobody is here.";
    return this.timeline.events.length ? "This room has ended." : "This room is not open.";
  }

  /** @param {Person & {isPast: boolean}} person */
  #row(person) {
    const { identity, role, hidden, state, producers, isPast, worker, dataLinks, anonymous } = person;
    const name = isolated(displayName(person));
    const tracks = producers.map(({ source, paused, label }) =>
      build("span", { class: "tag", "data-off": paused, title: label }, SOURCE_LABELS[source], paused && " (off)"));
    if (dataLinks && !isPast) tracks.push(build("span", { class: "tag" }, "data channels"));
    return build(
      "tr",
      {},
      build(
        "th",
        { scope: "row" },
        build("b", {}, name),
        caption([displayName(person) !== identity && isolated(identity), role, anonymous && "anonymous", hidden && "hidden"]),
        state === "suspended" && build("small", { class: "warn" }, "connection lost"),
        worker && caption([`runs ${formatCount(worker.jobs, "agent")}, ${worker.free} more possible`]),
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
      button("kick", "Remove", () => this.#kick(name, peer), "danger", `Remove ${name}`),
    ];
  }

  /** Ask for confirmation and run an action. `run` gets the API path of the room, and the values of the dialog's fields.
   * @param {Omit<import("./console-dialog.js").Action, "run">} dialog
   * @param {(path: string, values: Record<string, string>) => Promise<string>} run */
  async #confirm(dialog, run) {
    const { name } = this;
    await confirmAction({ ...dialog, run: (values) => run(pathOf(name), values) });
    this.onAction();
  }

  /** @param {string} who @param {object} target */
  #mute(who, target) {
    const text = `What ${who === "everybody" ? "people send" : `${who} sends`} stops reaching the others, until a moderator or you lift the mute. They are notified.`;
    const fields = [{ name: "source", label: "What", options: MUTE_OPTIONS }];
    return this.#confirm({ title: `Mute ${who} in ${isolated(this.name)}?`, text, yes: "Mute", fields }, async (path, { source }) => {
      const { affected = 0 } = await this.api.send("POST", `${path}/mute`, { target: { ...target, ...(source && { source }) } });
      return `Muted ${who}: ${formatCount(affected, "track")} paused.`;
    });
  }

  /** @param {string} who @param {object} target */
  #unmute(who, target) {
    const text = `${who} may send again. Microphones and cameras stay off until their owners turn them on.`;
    return this.#confirm({ title: `${who}: lift the mute?`, text, yes: "Unmute" }, async (path) => {
      await this.api.send("POST", `${path}/unmute`, { target });
      return `${who} may send again.`;
    });
  }

  /** @param {string} who @param {string} peer */
  #kick(who, peer) {
    /** @type {import("./console-dialog.js").Field[]} */
    const fields = [
      { name: "back", label: "May rejoin", options: BAN_OPTIONS },
      { name: "reason", label: "Reason shown to them", placeholder: "none" },
    ];
    const text = `${who} leaves the call at once.`;
    return this.#confirm({ title: `Remove ${who} from ${isolated(this.name)}?`, text, yes: "Remove", fields }, async (path, { back, reason }) => {
      const ban = back && { ban: { scope: "room", ...(back !== "never" && { ttlS: Number(back) }) } };
      await this.api.send("POST", `${path}/kick`, { peer, reason, ...ban });
      return `${who} was removed${{ "": "", never: " and banned" }[back] ?? " and banned temporarily"}.`;
    });
  }

  #lock() {
    /** @type {import("./console-dialog.js").Field[]} */
    const fields = [
      { name: "mode", label: "Anybody who tries to join", options: [["closed", "Is refused"], ["knock", "Is refused, and moderators are notified"]] },
      { name: "message", label: "Message shown to them", placeholder: "the room is locked" },
    ];
    const text = "Only moderators can join. Participants stay, and can reconnect.";
    return this.#confirm({ title: `Lock ${isolated(this.name)}?`, text, yes: "Lock", fields }, async (path, { mode, message }) => {
      await this.api.send("POST", `${path}/lock`, { mode, message });
      return "The room is locked.";
    });
  }

  #unlock() {
    const text = "Anybody with a token for the room can join again.";
    return this.#confirm({ title: `Unlock ${isolated(this.name)}?`, text, yes: "Unlock" }, async (path) => {
      await this.api.send("POST", `${path}/unlock`);
      return "The room is unlocked.";
    });
  }

  #record() {
    const text = "The node records all audio and video until you or a moderator stop it. Participants are notified.";
    return this.#confirm({ title: `Record ${isolated(this.name)}?`, text, yes: "Record" }, async (path) => {
      await this.api.send("POST", `${path}/recording`);
      return "The recording begins.";
    });
  }

  #stopRecording() {
    const text = "The recorded files are kept.";
    return this.#confirm({ title: `Stop the recording of ${isolated(this.name)}?`, text, yes: "Stop recording" }, async (path) => {
      await this.api.send("DELETE", `${path}/recording`);
      return "The recording has ended.";
    });
  }

  #close() {
    const people = formatCount(this.#room ? countPeople(this.#room) : 0, "person is", "people are");
    const text = `${people} removed, and the room ends with its lock and its mutes. Anybody with a token can reopen it.`;
    return this.#confirm({ title: `Close ${isolated(this.name)}?`, text, yes: "Close the room" }, async (path) => {
      await this.api.send("DELETE", path);
      return "The room is closed.";
    });
  }
}

/** @param {string} act @param {string} text @param {() => void} onclick @param {string} [kind] @param {string} [label] */
function button(act, text, onclick, kind, label) {
  return build("button", { type: "button", "data-act": act, class: kind || null, "aria-label": label, onclick }, text);
}

/** @param {any} room */
function summaryOf(room) {
  const { audience, suspended, locked, lock, recorded, recording, node, successor, since, attributes, agents = [], mediaNodes = [] } = room;
  const { opensAt, endsAt } = room.prepared ?? {};
  const waiting = agents.filter((/** @type {any} */ { connected, error }) => !connected && !error).length;
  const failed = agents.filter((/** @type {any} */ { error }) => error);
  const takeovers = agents.reduce((/** @type {number} */ sum, /** @type {any} */ { attempts }) => sum + Math.max(0, attempts - 1), 0);
  const media = mediaNodes.map((/** @type {any} */ { id, name, participants }) => `${name || id} (${participants})`).join(", ");
  const pipes = mediaNodes.reduce((/** @type {number} */ sum, /** @type {any} */ { pipes = 0 }) => sum + pipes, 0);
  const parts = [
    formatCount(countPeople(room), "person", "people") + (suspended ? `, ${suspended} without a connection` : ""),
    room.anonymous > 0 && `${room.anonymous} anonymous`,
    audience > 0 && `${audience} in the audience`,
    locked && `locked${lock?.message ? `: “${isolated(lock.message)}”` : ""}`,
    recorded && `recorded${recording ? ` to ${isolated(recording)}` : ""}`,
    agents.length > 0 && [formatCount(agents.length, "agent"), waiting && `${waiting} waiting for a worker`, takeovers && formatCount(takeovers, "takeover")].filter(Boolean).join(", "),
    ...failed.map((/** @type {any} */ { agent, error }) => `the agent ${isolated(agent)} has failed: “${isolated(error)}”`),
    node && `at ${node.name || node.id}${since ? ` since ${formatTime(since)}` : ""}`,
    opensAt && `opens at ${formatTime(opensAt)}`,
    endsAt && `ends at ${formatTime(endsAt)}`,
    successor && `replica at ${successor.name || successor.id}`,
    node && media && `media at ${media}`,
    pipes > 0 && formatCount(pipes, "pipe"),
    describeLinks(room),
    ...Object.entries(attributes ?? {}).map((attribute) => attribute.map(isolated).join(": ")),
  ];
  return parts.filter(Boolean).join(" · ");
}

/** Return the table cell content for a participant's connection: quality, address, node and media state. @param {Person} person */
function connectionCell({ quality, address, node, mediaNode, lines = [], links, dataLinks }) {
  const grade = quality === undefined ? "" : GRADES[Math.round(quality)];
  const media = lines.map((/** @type {any} */ { direction, state }) =>
    `${DIRECTIONS[direction] ?? "media"}: ${state === "new" ? "not connected" : state}`);
  if (node && mediaNode) media.unshift(`media at ${mediaNode}`);
  if (links) media.push(describeLinks({ links, dataLinks }));
  return [
    grade && build("span", { class: "grade", "data-grade": grade }, grade),
    caption([address, node && `at ${node.name || node.id}`], " "),
    media.length > 0 && caption(media, ", "),
  ];
}
