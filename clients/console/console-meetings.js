// @ts-check
/** Section of a room's page with the calls that have ended, by meeting: a chart of the quality, loss, delay, path and browser. */

import { $, build, caption, formatTime, reconcile } from "./console-dom.js";
import { displayName } from "./console-sentences.js";
import { isolated } from "./isolated.js";

/** @typedef {{poor: boolean, scores: number[], seconds: number, loss: number, lossUp: number, lossDown: number, rttMs: number,
 *   path?: string, relay?: string, browser?: string}} Quality */
/** Event `participant_left` of a participant whose connection was measured.
 * @typedef {{id: string, createdAt: number, room: {sid: string}, participant: {identity: string, name?: string}, quality: Quality}} RatedLeave */

const MAX_SCORE = 5;
/** Score below which the node rates a call as poor. */
const POOR_SCORE = 3.5;

/** Show the calls, the newest meeting first. @param {RatedLeave[]} leaves oldest first @param {boolean} hasMore */
export function showMeetings(leaves, hasMore) {
  /** @type {Map<string, RatedLeave[]>} */
  const meetings = new Map();
  // The log and the event stream may both have an event.
  for (const leave of new Map(leaves.map((event) => [event.id, event])).values())
    meetings.set(leave.room.sid, [...(meetings.get(leave.room.sid) ?? []), leave]);
  reconcile($("meeting-list"), [...meetings.values()].reverse(), ([first]) => first.room.sid, meetingTable);
  $("meetings").hidden = !leaves.length;
  $("meetings-note").hidden = !hasMore;
}

/** @param {RatedLeave[]} leaves */
function meetingTable(leaves) {
  const start = Math.min(...leaves.map(({ createdAt, quality }) => createdAt - quality.seconds));
  const end = Math.max(...leaves.map(({ createdAt }) => createdAt));
  const poorFirst = [...leaves].sort((one, other) => Number(other.quality.poor) - Number(one.quality.poor));
  return build(
    "table",
    {},
    build("caption", {}, `${formatTime(start)} to ${formatTime(end)}`),
    build("thead", {}, build("tr", {}, ...["Who", "Quality", "Worst loss", "Connection"].map((text) => build("th", { scope: "col" }, text)))),
    build("tbody", {}, ...poorFirst.map((leave) => callRow(leave, start, end))),
  );
}

/** @param {RatedLeave} leave @param {number} start @param {number} end of the meeting, as Unix times */
function callRow({ participant, quality, createdAt }, start, end) {
  const { poor, seconds, loss, lossUp, lossDown, rttMs, path, relay, browser } = quality;
  const losses = Object.entries({ sending: lossUp, receiving: lossDown, "either way": loss > Math.max(lossUp, lossDown) ? loss : 0 })
    .filter(([, ratio]) => ratio >= 0.01)
    .map(([direction, ratio]) => `${Math.round(100 * ratio)}% ${direction}`);
  const grade = poor ? "poor" : "good";
  return build(
    "tr",
    {},
    build("th", { scope: "row" }, build("b", {}, isolated(displayName(participant))), caption([browser && isolated(browser)])),
    build("td", {}, chart(quality, createdAt - seconds - start, end - start), build("span", { class: "grade", "data-grade": grade }, grade)),
    build("td", {}, losses.join(", ") || "none"),
    build("td", {}, `${rttMs} ms round trip`, caption([path, relay && `TURN over ${relay}`])),
  );
}

/** Return a bar chart of a call's scores on the time axis of its meeting.
 * @param {Quality} quality @param {number} offset start of the call @param {number} duration of the meeting, both in seconds */
function chart({ scores, seconds }, offset, duration) {
  const label = `Quality over time, from 0 to ${MAX_SCORE}: ${scores.join(", ")}`;
  const viewBox = `0 0 ${Math.max(1, duration)} ${MAX_SCORE}`;
  const svg = svgElement("svg", { class: "chart", role: "img", "aria-label": label, viewBox, preserveAspectRatio: "none" });
  const width = seconds / scores.length;
  for (const [index, score] of scores.entries()) {
    const height = Math.max(0.3, score); // a score of 0 stays visible
    svg.append(svgElement("rect", { x: offset + index * width, y: MAX_SCORE - height, width, height, "data-poor": score < POOR_SCORE }));
  }
  return svg;
}

/** @param {string} tag @param {Record<string, unknown>} attributes */
function svgElement(tag, attributes) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  return element;
}
