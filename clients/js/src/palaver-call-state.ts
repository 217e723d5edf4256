/** View model of a call: participants, their tracks, and problems with bandwidth, derived from the room and the connections. */

import type { Call, Local, Source } from "./palaver-call.js";
import type { LocalPeer, Peer, Producer } from "./palaver-room.js";
import type { Quality } from "./palaver-stats.js";
import type { MissingReason, VideoDemand } from "./palaver-subscriptions.js";

export const SOURCES = ["microphone", "camera", "screen", "screenAudio"] as const;

/**
 * Time that a video must stay degraded before `reduced` reports it, in ms. Every call starts on low layers while bandwidth is estimated.
 */
const REDUCED_DELAY_MS = 5000;

interface ReceivedTrack {
  source: Source;
  producer: string | null;
  track: MediaStreamTrack;
}

/** A video that the SFU sends in a lower resolution or not at all. `isReported` becomes true after `REDUCED_DELAY_MS`. */
interface ReducedVideo {
  peer: string;
  source: string;
  level: "small" | "none" | "codec";
  isReported: boolean;
  overloaded?: boolean | undefined;
}

/** Kind of call: over the media node, or peer to peer. */
export type Kind = "node" | "p2p";

/** One camera of another participant. */
export interface Camera {
  /** Id of the producer. In a peer-to-peer call, an id that only tells the participant's cameras apart. */
  id: string;
  /** Label that the publisher has given the camera, or an empty string. */
  label: string;
  /** Video of the camera; undefined while the call does not receive it. */
  track: MediaStreamTrack | undefined;
  /** Why the video is not received in full, as in `Participant.reduced`. */
  reduced: ReducedVideo["level"] | undefined;
  /** Object to which a `Viewer` reports whether the camera is visible. */
  demand: VideoDemand | undefined;
}

/** A participant of a call with the tracks and flags needed to render a tile. */
export interface Participant {
  id: string;
  /** Id of the participant in the room. Equal to `id`, except in the tile of a further camera. */
  peer: string;
  identity: string;
  /** Display name, or the identity of a participant without a name. */
  name: string;
  role: string;
  attributes: Record<string, string>;
  isYou: boolean;
  /** Whether the participant has lost the connection to the server, and may reconnect. */
  suspended: boolean;
  /** Whether the participant is an active speaker. */
  speaks: boolean;
  /** Whether each source is published and not muted. */
  on: Record<Source, boolean>;
  /** Main track of each source, which is the newest unpaused track. The track of a source that is not `on` is frozen or silent. */
  tracks: Partial<Record<Source, MediaStreamTrack>>;
  /** Additional tracks of a source that has several, such as music beside a microphone, or a second camera. */
  more?: { source: Source; track: MediaStreamTrack }[];
  /** Cameras that are on, the oldest first, or else the newest paused one. Absent for you. */
  cameras?: Camera[];
  /** Whether the participant sends or has announced any media. */
  sends: boolean;
  /** Kind of call that the participant uses, `node` or `p2p`. Participants with different kinds exchange no media. */
  call: string;
  /** State of the connection that carries the participant's media. */
  connection: RTCPeerConnectionState | undefined;
  /** The node's rating of the participant's own connection, by its worse direction. Absent before the first measurement. */
  quality?: Quality;
  /** Videos that you do not receive in full: `small` or `none` for lack of bandwidth, `codec` if your browser cannot decode them. */
  reduced?: Partial<Record<Source, "small" | "none" | "codec">>;
  /** Whether a video is `reduced` because the media node is overloaded, and not because of your bandwidth. */
  overloaded?: boolean;
  /** Whether the participant publishes end-to-end encrypted tracks, which this client does not receive. */
  encrypted?: boolean;
  /** Sources with a track that you do not receive because of a limit, and the name of the limit. Absent if there are none. */
  missing?: Partial<Record<Source, MissingReason>>;
}

/** Return all tracks of one source of a participant, the main track first. All audio tracks should be played together. */
export const tracksOf = ({ tracks, more = [] }: Participant, source: Source): MediaStreamTrack[] => [
  ...(tracks[source] ? [tracks[source]] : []), ...more.filter((extra) => extra.source === source).map(({ track }) => track),
];

/**
 * Participants, active speakers and recording state of a call, for rendering. `call.state` is always current.
 *
 * The event `state` carries a new immutable snapshot after each change. Unchanged parts remain the same objects, so that frameworks that
 * compare by identity, such as React, only render what has changed.
 */
export interface CallState {
  /** Participants in the order of arrival, but you first. */
  participants: Participant[];
  /** Peer ids of the active speakers, the loudest first. */
  speakers: string[];
  /** Whether the call is being recorded. Applications must show a recording to all participants. */
  recorded: boolean;
  /** Number of people in the room's audience, who are not among the `participants` that the others see. */
  audience: number;
  /** Schedule a `state` event, to render again after a change outside of the call. The call schedules the event for its own changes. */
  changed(): void;
}

/** Implementation of `call.state` that computes its properties on access, and batches the changes of one task into one `state` event. */
export class CallStateTracker implements CallState {
  speakers: string[] = [];
  readonly #call: Call;
  /** Tracks of each peer in the order of arrival, by producer id, or by source for a track without one. */
  #tracks = new Map<string, Map<string, ReceivedTrack>>();
  /** Connection state by peer, or under null in a call over the media node. */
  #connections = new Map<string | null, RTCPeerConnectionState | undefined>();
  /** Remote videos that the SFU sends in a lower resolution or not at all, by producer id. */
  #reduced = new Map<string, ReducedVideo>();
  #isScheduled = false;
  #last: CallState;

  constructor(call: Call) {
    this.#call = call;
    this.#last = { participants: [], speakers: [], recorded: false, audience: 0, changed: () => this.changed() };
    call.listen({
      changed: () => this.changed(),
      state: () => this.changed(),
      peerLeft: ({ peer }) => void this.#connections.delete(peer),
      activeSpeakers: ({ peers }) => void (this.speakers = peers),
    });
    call.on("track", ({ peer, source, producer, track }) => {
      const tracks = this.#tracks.get(peer) ?? new Map<string, ReceivedTrack>();
      this.#tracks.set(peer, tracks.set(producer ?? source, { source: source as Source, producer, track }));
      this.changed();
      for (const type of ["mute", "unmute"]) track.addEventListener(type, () => this.changed());
    });
    call.on("trackEnded", ({ peer, source, producer }) => {
      const tracks = this.#tracks.get(peer);
      tracks?.delete(producer ?? source);
      if (tracks?.size === 0) this.#tracks.delete(peer);
      this.#reduced.delete(producer ?? "");
      this.changed();
    });
    call.on("layers", ({ peer, source, producer, spatial, reason, overloaded }) => {
      const level = spatial < 0 ? "none" : "small";
      if (reason === "line") this.#reduce(producer ?? "", { peer, source, level, isReported: false, overloaded });
      else if (reason === "codec") this.#reduced.set(producer ?? "", { peer, source, level: "codec", isReported: true });
      else this.#reduced.delete(producer ?? "");
      this.changed();
    });
    call.on("missing", () => this.changed());
    call.on("connection", ({ peer, state }) => {
      this.#connections.set(peer, state);
      this.changed();
    });
  }

  changed(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      if (!this.#call.closed) this.#call.emit("state", this.#snapshot());
    });
  }

  /** Return an immutable snapshot of the state that shares unchanged parts with the previous snapshot. */
  #snapshot(): CallState {
    const before = new Map(this.#last.participants.map((participant) => [participant.peer, participant]));
    const participants = this.participants.map((participant) => shareUnchanged(before.get(participant.peer), participant));
    const snapshot = { ...this.#last, participants, speakers: [...this.speakers], recorded: this.recorded, audience: this.audience };
    return (this.#last = shareUnchanged(this.#last, snapshot));
  }

  get recorded(): boolean {
    return this.#call.client.room?.recorded === true;
  }

  get audience(): number {
    return this.#call.client.room?.audience ?? 0;
  }

  get participants(): Participant[] {
    const { you, peers, producers } = this.#call.client;
    if (!you) return [];
    const byPeer = new Map([...peers.keys()].map((peer) => [peer, [] as Producer[]]));
    for (const producer of producers.values()) byPeer.get(producer.peer)?.push(producer);
    return [this.#localParticipant(you), ...Array.from(peers, ([id, peer]) => this.#remoteParticipant(peer, byPeer.get(id) ?? []))];
  }

  #reduce(producer: string, video: ReducedVideo): void {
    const known = this.#reduced.get(producer);
    if (known) return void Object.assign(known, { level: video.level, overloaded: video.overloaded });
    this.#reduced.set(producer, video);
    setTimeout(() => {
      video.isReported = true;
      this.changed();
    }, REDUCED_DELAY_MS);
  }

  /** Return the track to show for each source: the newest one that is not paused, or else the newest. */
  #mainTracks(received: ReceivedTrack[]): Map<Source, ReceivedTrack> {
    return new Map([...received, ...received.filter((entry) => this.#isLive(entry))].map((entry) => [entry.source, entry]));
  }

  #isLive({ producer, track }: ReceivedTrack): boolean {
    const { kind, client } = this.#call;
    return kind === "p2p" ? track.enabled && !track.muted : producer === null || client.producers.get(producer)?.paused === false;
  }

  #localParticipant({ peer, identity, name, role, attributes = {}, quality }: LocalPeer): Participant {
    const { local, kind } = this.#call;
    const isOn = (sent?: Local) => sent !== undefined && !sent.muted && !sent.held;
    return {
      id: peer, peer, identity, name: name || identity, role, attributes, isYou: true, suspended: false,
      speaks: this.speakers.includes(peer), sends: true, call: kind, connection: "connected", reduced: {},
      ...rated(quality),
      on: perSource((source) => isOn(local.get(source))),
      tracks: Object.fromEntries([...local].map(([source, { track }]) => [source, track])),
    };
  }

  #camerasOf(producers: Producer[]): Camera[] {
    const all = producers.filter(({ source, kind }) => source === "camera" && kind === "video");
    const live = all.filter(({ paused }) => !paused);
    return (live.length > 0 ? live : all.slice(-1)).map(({ id, peer, label }) => {
      const [track, reduced] = [this.#tracks.get(peer)?.get(id)?.track, this.#reduced.get(id)];
      return { id, label: label ?? "", track, reduced: reduced?.isReported ? reduced.level : undefined, demand: this.#call.demandOf(id) };
    });
  }

  /** Return the cameras of a participant in a peer-to-peer call, who need not announce them. */
  #receivedCameras(received: ReceivedTrack[]): Camera[] {
    const all = received.filter(({ source }) => source === "camera");
    const live = all.filter((entry) => this.#isLive(entry));
    return (live.length > 0 ? live : all.slice(-1)).map(({ producer, track }) =>
      ({ id: producer ?? "camera", label: "", track, reduced: undefined, demand: undefined }));
  }

  #remoteParticipant({ peer, identity, name, role, attributes, suspended, quality }: Peer, producers: Producer[]): Participant {
    const { kind } = this.#call;
    const received = [...(this.#tracks.get(peer)?.values() ?? [])];
    const main = this.#mainTracks(received);
    const tracks: Participant["tracks"] = Object.fromEntries([...main].map(([source, { track }]) => [source, track]));
    const more = received.filter((entry) => main.get(entry.source) !== entry).map(({ source, track }) => ({ source, track }));
    // In a peer-to-peer call, a client may send without announcing producers. The received tracks then show which sources are on.
    const isUnannounced = kind === "p2p" && producers.length === 0;
    const on = perSource((source) => isUnannounced
      ? tracks[source]?.muted === false && tracks[source].enabled
      : producers.some((producer) => producer.source === source && !producer.paused));
    const missing = this.#call.missing.filter((track) => track.peer === peer).map(({ source, reason }) => [source, reason]);
    const announcedKind = producers.some(({ label }) => label === "p2p") ? "p2p" : "node";
    return {
      id: peer, peer, identity, name: name || identity, role, attributes, suspended, on, tracks, more, isYou: false,
      speaks: this.speakers.includes(peer),
      sends: producers.length > 0 || Object.values(on).includes(true),
      call: attributes["call"] ?? (producers.length > 0 ? announcedKind : kind),
      connection: this.#connections.get(kind === "p2p" ? peer : null),
      ...rated(quality),
      cameras: kind === "node" ? this.#camerasOf(producers) : this.#receivedCameras(received),
      ...(producers.some(({ encrypted }) => encrypted) && { encrypted: true }),
      ...(missing.length > 0 && { missing: Object.fromEntries(missing) }),
      ...([...this.#reduced.values()].some((video) => video.peer === peer && video.isReported && video.overloaded) && { overloaded: true }),
      reduced: Object.fromEntries(SOURCES.flatMap((source) => {
        const producer = main.get(source)?.producer;
        const reduced = [...this.#reduced].find(([id, video]) =>
          video.peer === peer && video.source === source && (producer ?? id) === id)?.[1];
        return reduced?.isReported ? [[source, reduced.level]] : [];
      })),
    };
  }
}

/** Return the property `quality` for one of the node's scores, from 0 to 5, or no property without a score. */
const rated = (score?: number | null): Pick<Participant, "quality"> =>
  score == null ? {} : { quality: score < 2.5 ? "bad" : score < 3.5 ? "weak" : "good" };

const perSource = <Value>(of: (source: Source) => Value): Record<Source, Value> =>
  Object.fromEntries(SOURCES.map((source) => [source, of(source)])) as Record<Source, Value>;

/** Return `now` with each unchanged part replaced by the identical object of `before` (structural sharing). */
function shareUnchanged<Value>(before: Value | undefined, now: Value): Value {
  if (before === now || !isPlain(before) || !isPlain(now)) return now;
  const parts = Object.entries(now).map(([name, part]) => [name, shareUnchanged(before[name], part)] as const);
  if (parts.length === Object.keys(before).length && parts.every(([name, part]) => before[name] === part)) return before;
  return Array.isArray(now) ? now : (Object.fromEntries(parts) as Value);
}

/** Return whether the value is an array or a plain object, unlike a MediaStreamTrack, for example. */
const isPlain = (value: unknown): value is Record<string, unknown> =>
  Array.isArray(value) || (typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype);
