// @ts-check
/** Reconstruction of a room's earlier states by undoing its events in reverse order. Does not use the DOM. */

import { SOURCES } from "./console-sentences.js";

/** @typedef {{id: string, source: string, label?: string, paused?: boolean}} Track */
/** @typedef {{peer: string, identity: string, role: string, name?: string, producers: Track[], [more: string]: any}} Person */
/** @typedef {{event: string, id: string, seq: number, number: number, createdAt: number, reason?: string, node?: string, room: {sid: string, name: string},
 *   participant?: {sid: string, identity: string, role: string, name?: string}, track?: {sid: string, source: string, type: string, name?: string},
 *   by?: {identity: string, sid?: string}, note?: string, lock?: {mode: string}, mute?: {sources: string[], identities?: string[], allExcept?: string[]},
 *   ruling?: {identity: string, room?: string, reason?: string}, message?: {topic: string, data?: any, bytes?: number},
 *   invitation?: {name?: string, guest?: string}}} RoomEvent */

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
 * @param {number} now @param {RoomEvent[]} events @returns {number[]} */
export function participantCounts(now, events) {
  const counts = [now];
  for (let index = events.length - 1; index >= 0; index--) {
    const step = { participant_joined: 1, participant_left: -1 }[events[index].event] ?? 0;
    counts.unshift(Math.max(0, counts[0] - step));
  }
  return counts;
}
