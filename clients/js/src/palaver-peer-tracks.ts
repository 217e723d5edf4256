/** The tracks that a page receives from one peer. With no SFU in between, the receiver enforces mutes. */

import type { Call, CallEvents, Source } from "./palaver-call.js";
import { isScreen, type PeerAddress, type PeerConnection } from "./palaver-peer-connection.js";
import type { Peer, Producer } from "./palaver-room.js";

type Received = PeerConnection["receivedTracks"][number];

/** Return whether a peer may send a source that it has not announced. A screen counts as muted with the device of its kind. */
function maySendUnannounced({ muted, grants }: Peer, source: Source): boolean {
  if (!isScreen(source)) return !muted.includes(source);
  const allowed = grants["canPublishSources"];
  const isGranted = !Array.isArray(allowed) || allowed.length === 0 || allowed.includes(source);
  return isGranted && !muted.includes(source) && !muted.includes(source === "screen" ? "camera" : "microphone");
}

/** Emitter of the events `track` and `trackEnded` for one peer, across all connections to that peer. */
export class PeerTracks {
  /** Sources for which the peer has ever had a producer. Such a source plays only while it has an unpaused producer. */
  readonly #announced = new Set<string>();
  /** Tracks for which the event `track` was emitted, and `trackEnded` not yet. */
  readonly #emitted = new Map<MediaStreamTrack, CallEvents["trackEnded"]>();

  constructor(private readonly call: Call, private readonly address: PeerAddress) {}

  /** Mute and unmute the tracks that the peer's connection has now, and emit the changes. */
  update(received: Received[]): void {
    const { peers, producers: all } = this.call.client;
    const participant = peers.get(this.address.to);
    const producers = [...all.values()].filter(({ peer }) => peer === this.address.to);
    for (const { source } of producers) this.#announced.add(source);
    for (const entry of received) {
      const isEnabled = participant !== undefined && this.#shouldPlay(participant, producers, entry);
      if (entry.track.enabled !== isEnabled) this.call.state.changed();
      entry.track.enabled = isEnabled; // a disabled track is black or silent
    }
    const sent = received.filter((entry) => this.#isSent(producers, entry));
    for (const [track, origin] of this.#emitted) {
      if (sent.some((entry) => entry.track === track && entry.source === origin.source)) continue;
      this.#emitted.delete(track);
      this.call.emit("trackEnded", origin);
    }
    for (const entry of sent) if (!this.#emitted.has(entry.track) && !this.call.closed) this.#emit(entry);
  }

  #shouldPlay(participant: Peer, producers: Producer[], { source, mid }: Received): boolean {
    if (participant.role === "observer") return false;
    if (!this.#announced.has(source)) return maySendUnannounced(participant, source);
    const ofSource = producers.filter((producer) => producer.source === source);
    const ofSection = ofSource.filter((producer) => producer.mid === mid);
    return (ofSection.length > 0 ? ofSection : ofSource).some(({ paused }) => !paused);
  }

  /** The section of a screen outlives the share, so a screen follows its producer, or the media of a peer that announces nothing. */
  #isSent(producers: Producer[], { source, track }: Received): boolean {
    if (!isScreen(source)) return true;
    return this.#announced.size > 0 ? producers.some((producer) => producer.source === source) : track.muted === false;
  }

  #emit({ source, mid, track }: Received): void {
    const peer = this.address.to;
    const isFurther = [...this.#emitted.values()].some((origin) => origin.source === source && origin.producer === null);
    const origin = { peer, source, producer: isFurther ? `${peer}/${mid}` : null };
    this.#emitted.set(track, origin);
    this.call.emit("track", { ...origin, kind: track.kind, track });
  }
}
