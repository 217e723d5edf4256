// @ts-check
/** English sentences for the entries of a room's event log in the console. */

/** @typedef {import("./console-timeline.js").RoomEvent} RoomEvent */

/** Names of sources in the client protocol, by their names in events. @type {Record<string, string>} */
export const SOURCES = { CAMERA: "camera", MICROPHONE: "microphone", SCREEN_SHARE: "screen", SCREEN_SHARE_AUDIO: "screenAudio", UNKNOWN: "data" };

/** @type {Record<string, string>} */
export const SOURCE_LABELS = { camera: "camera", microphone: "microphone", screen: "screen", screenAudio: "screen audio", data: "data" };

/** @type {Record<string, string>} */
const LEAVE_REASONS = {
  kicked: "was removed",
  timeout: "lost the connection",
  replaced: "was replaced by a new session",
  closed: "left: the room was closed",
  shutdown: "left: the node stopped",
};

/** @param {{name?: string, identity: string}} person */
export const displayName = ({ name, identity }) => name || identity;

const MAX_NAMES = 3;
const MAX_CHARACTERS = 200;

/** @param {string[]} identities */
function listNames(identities) {
  const more = identities.length - MAX_NAMES;
  return identities.slice(0, MAX_NAMES).join(", ") + (more > 0 ? ` and ${more} more` : "");
}

/** Return user-supplied text in quotation marks, truncated to `MAX_CHARACTERS` characters. @param {string} [text] */
function quoted(text) {
  if (!text) return "";
  const letters = [...text.slice(0, 2 * MAX_CHARACTERS)]; // splits by code point, because an emoji has two UTF-16 units
  return `“${letters.slice(0, MAX_CHARACTERS).join("")}${letters.length > MAX_CHARACTERS ? "…" : ""}”`;
}

/** @typedef {[who: string, what: string, whom?: string, more?: string]} Sentence all parts but the second may contain text from users */
/** @typedef {RoomEvent & {who: string, what: string, actor: string, sources: string}} EventContext an event with texts for its participant, track, actor and muted sources */

/** @type {Record<string, (context: EventContext) => Sentence>} */
const SENTENCES = {
  room_started: () => ["", "The room started"],
  room_finished: () => ["", "The room ended"],
  participant_joined: ({ who }) => [who, "joined"],
  participant_left: ({ who, actor, by, reason = "", note }) =>
    by && reason === "kicked" ? [actor, "removed", who, quoted(note)] : [who, LEAVE_REASONS[reason] ?? "left"],
  participant_updated: ({ who, actor, by, participant }) =>
    by?.sid && by.sid === participant?.sid ? [who, "changed their name or attributes"] : [actor, "changed the name or attributes of", who],
  role_changed: ({ who, actor, participant }) => [actor, "gave", who, `the role ${participant?.role}`],
  room_updated: ({ actor }) => [actor, "changed the attributes or limits of the room"],
  room_locked: ({ actor, lock }) => [actor, lock?.mode === "knock" ? "locked the room: others may knock" : "locked the room"],
  room_unlocked: ({ actor }) => [actor, "unlocked the room"],
  room_muted: ({ actor, sources, mute }) =>
    [actor, `muted everybody ${sources}`.trim(), mute?.allExcept && `but ${listNames(mute.allExcept)}`],
  room_unmuted: ({ actor, sources }) => [actor, `lifted the mute of everybody ${sources}`.trim()],
  participant_muted: ({ actor, sources, mute }) => [actor, "muted", listNames(mute?.identities ?? []), sources],
  participant_unmuted: ({ actor, sources, mute }) => [actor, "lifted the mute of", listNames(mute?.identities ?? []), sources],
  participant_banned: ({ actor, ruling }) =>
    [actor, ruling?.room ? "banned" : "banned from all rooms:", ruling?.identity, quoted(ruling?.reason)],
  ban_lifted: ({ actor, ruling }) => [actor, "lifted the ban of", ruling?.identity],
  tokens_revoked: ({ actor, ruling }) => [actor, "revoked the tokens of", ruling?.identity],
  invitation_created: ({ actor, invitation }) => [actor, "created an invitation", invitation?.name && `for ${invitation.name}`],
  invitation_revoked: ({ actor, invitation }) => [actor, "revoked an invitation", invitation?.name && `for ${invitation.name}`],
  guest_admitted: ({ actor, invitation }) => [actor, "admitted", invitation?.guest],
  recording_started: () => ["", "The recording started"],
  recording_ended: ({ reason }) => ["", "The recording ended", "", quoted(reason)],
  recording_problem: ({ reason }) => ["", reason ? "The recording has a problem:" : "The recording works again", "", quoted(reason)],
  recording_finished: ({ mix }) => ["", "Files of the recording:", mix?.state, quoted(mix?.error)],
  mix_updated: ({ mix }) => ["", "Mix of the recording:", mix?.state, quoted(mix?.error)],
  job_failed: ({ job }) => ["", "The node gave up the agent", job?.agent, quoted(job?.error)],
  decision_overruled: ({ actor, decision }) =>
    [actor, "was overruled after a partition:", decision?.identity, `${decision?.kind} ${decision?.key ?? ""}`.trim()],
  message_sent: ({ who, message }) =>
    [who, "said", typeof message?.data === "string" ? quoted(message.data) : `${message?.bytes} bytes`, `(${message?.topic})`],
  track_published: ({ who, what }) => [who, `started sending: ${what}`],
  track_unpublished: ({ who, what }) => [who, `stopped sending: ${what}`],
};

/** Return the sentence for an event: who did it or is concerned, what happened, to whom, and details.
 * @param {RoomEvent} roomEvent @returns {Sentence} */
export function sentence(roomEvent) {
  const { event, participant, track, by, mute } = roomEvent;
  const who = participant ? displayName(participant) : "";
  const what = track ? SOURCE_LABELS[SOURCES[track.source]] : "";
  const actor = by?.sid === "operator" ? "The operator" : (by?.identity ?? "Somebody");
  const sources = mute && mute.sources.length < Object.keys(SOURCES).length ? `(${mute.sources.map((source) => SOURCE_LABELS[SOURCES[source]]).join(", ")})` : "";
  return SENTENCES[event]?.({ ...roomEvent, who, what, actor, sources }) ?? ["", event];
}
