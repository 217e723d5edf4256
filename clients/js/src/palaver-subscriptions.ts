/** Rules of an SFU call for the producers that it subscribes to, and for the connection that carries each of them. Does no I/O. */

import type { Producer } from "./palaver-room.js";

/**
 * Cameras that a call receives. `all`: every camera. `shown`: the cameras of visible tiles. `auto`: like `shown`, and also every camera
 * that has never had a tile, because the application may use the track in another way. Shared screens are always received.
 */
export type VideoPolicy = "all" | "auto" | "shown";

/** Maximum number of tracks on one receiving connection. Each video adds 5 KB to the offer, and a node accepts offers up to 200 KiB. */
const MAX_TRACKS = 32;
/** Number of media sections, used or not, at which a connection stops growing. From this number on, the node reuses any free section. */
const MAX_SECTIONS = 48;
/** Number of receiving connections that the default of `limits.media_transports_per_peer` allows beside the sending one. */
const MAX_CONNECTIONS = 7;
/** Maximum number of received audio tracks, and of received videos, unless the policy is `all`. */
export const MAX_PER_KIND = (MAX_CONNECTIONS * MAX_TRACKS) / 2;
/** Number of videos up to which a call subscribes before the tiles are laid out, so that one offer covers audio and video. */
const FEW_VIDEOS = 9;
/** Number of audio tracks up to which the policy `shown` also subscribes to muted ones. */
const FEW_AUDIO_TRACKS = 32;
/** Number of audio tracks that are subscribed to before the videos. The node reports at most as many active speakers. */
const URGENT_AUDIO_TRACKS = 16;
/** Time that the policy `auto` waits for the tile of a new camera, in ms. */
const RENDER_MS = 500;
/**
 * Time that a hidden camera keeps its consumer, in ms. The consumer is paused a second earlier, so that no late frame appears in the tile
 * that reuses the media section.
 */
const LINGER_MS = 3000;

/** Visibility of one remote camera in all its tiles. Each `Viewer` of the camera reports here, also while the camera has no track. */
export class VideoDemand {
  /** Whether a tile has ever reported for the camera. */
  hasTile = false;
  /** Whether the camera is new or has just been hidden, so that a tile may show it in a moment. */
  isPending = true;
  readonly #viewers = new Set<object>();
  readonly #onChange: () => void;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(onChange: () => void) {
    this.#onChange = onChange;
    this.#wait(RENDER_MS);
  }

  get isVisible(): boolean {
    return this.#viewers.size > 0;
  }

  report(viewer: object, isVisible: boolean): void {
    if (this.hasTile && isVisible === this.#viewers.has(viewer)) return;
    this.hasTile = true;
    if (isVisible) this.#viewers.add(viewer);
    else this.#viewers.delete(viewer);
    this.#wait(LINGER_MS);
    this.#onChange();
  }

  #wait(ms: number): void {
    clearTimeout(this.#timer);
    this.isPending = true;
    this.#timer = setTimeout(() => {
      this.isPending = false;
      this.#onChange();
    }, ms);
  }
}

/** Selector of the producers that a call receives, by the visibility of cameras and by who has spoken. */
export class SubscriptionSelector {
  policy: VideoPolicy = "all";
  /** Whether the latest `select` left out a video that is needed, because of `MAX_PER_KIND`. */
  isOverLimit = false;
  readonly #demands = new Map<string, VideoDemand>();
  /** Number of the latest report of active speakers that named each peer. */
  readonly #lastSpoke = new Map<string, number>();
  #reports = 0;

  /** `onChange` is called when the visibility of a camera may change the result of `select`. */
  constructor(private readonly onChange: () => void) {}

  demandOf(producer: string): VideoDemand {
    const demand = this.#demands.get(producer) ?? new VideoDemand(this.onChange);
    this.#demands.set(producer, demand);
    return demand;
  }

  recordSpeakers(peers: string[]): void {
    this.#reports++;
    for (const peer of peers) this.#lastSpoke.set(peer, this.#reports);
  }

  forgetProducer(producer: string): void {
    this.#demands.delete(producer);
  }

  forgetPeer(peer: string): void {
    this.#lastSpoke.delete(peer);
  }

  /** Return the producers to receive, the most urgent first. `received` has the ids of the producers that have a consumer now. */
  select(producers: Producer[], received: { has(id: string): boolean }): Producer[] {
    if (this.policy === "all") return producers;
    const [audio, videos] = [ofKind(producers, "audio"), ofKind(producers, "video")];
    // Among equals, a received producer wins, so that the selection is stable. A rank of 0 means that the producer is not needed.
    const ranked = (candidates: Producer[], rankOf: (producer: Producer, isReceived: boolean) => number) => candidates
      .map((producer) => ({ producer, rank: rankOf(producer, received.has(producer.id)), bonus: received.has(producer.id) ? 0.5 : 0 }))
      .filter(({ rank }) => rank > 0)
      .sort((one, other) => other.rank + other.bonus - one.rank - one.bonus);
    const heard = ranked(audio, ({ peer, source, paused }, isReceived) => {
      if (paused) return Number(isReceived || this.policy === "auto" || audio.length <= FEW_AUDIO_TRACKS);
      return 2 + (source === "microphone" ? (this.#lastSpoke.get(peer) ?? 0) : this.#reports + 1);
    });
    const seen = ranked(videos, ({ id, source }, isReceived) => {
      if (source !== "camera") return 4;
      const { isVisible, hasTile, isPending } = this.demandOf(id);
      if (isVisible) return 3;
      if (videos.length <= FEW_VIDEOS ? !hasTile || isPending : this.policy === "auto" && !hasTile && !isPending) return 2;
      return Number(isReceived && isPending);
    });
    this.isOverLimit = (seen[MAX_PER_KIND]?.rank ?? 0) > 1;
    return [...heard.slice(0, URGENT_AUDIO_TRACKS), ...seen.slice(0, MAX_PER_KIND), ...heard.slice(URGENT_AUDIO_TRACKS, MAX_PER_KIND)]
      .map(({ producer }) => producer);
  }
}

const ofKind = <Item extends { kind: string }>(items: Item[], wanted: string): Item[] => items.filter(({ kind }) => kind === wanted);

/** Producers that a receiving connection carries, and its media sections, used or not. */
export interface ConnectionLoad {
  producers: Producer[];
  sections: { kind: string }[];
}

/**
 * Return the index of the connection for the first of `wanted`, and all of `wanted` that belong on that connection. The index after the
 * last of `loads` stands for a new connection. `available` has all producers that the call could receive.
 *
 * Browsers play tracks in sync only within one connection. So a connection reserves space for all tracks of its participants, until there
 * are `MAX_CONNECTIONS`.
 */
export function nextBatch(wanted: Producer[], loads: ConnectionLoad[], available: Producer[]): { index: number; batch: Producer[] } {
  const trackCounts = new Map<string, number>();
  for (const { peer } of available) trackCounts.set(peer, (trackCounts.get(peer) ?? 0) + 1);
  const planned = loads.map(({ producers, sections }) => ({ producers: [...producers], sections }));
  const indexFor = ({ peer, kind }: Producer): number => {
    const open = planned.filter(({ producers, sections }) => {
      const [used, existing] = [ofKind(producers, kind).length, ofKind(sections, kind).length];
      return producers.length < MAX_TRACKS && (used < existing || used + sections.length - existing < MAX_SECTIONS);
    });
    const reserved = ({ producers }: ConnectionLoad) =>
      [...new Set([peer, ...producers.map((other) => other.peer)])].reduce((sum, id) => sum + (trackCounts.get(id) ?? 0), 0);
    const chosen = open.find(({ producers }) => producers.some((other) => other.peer === peer))
      ?? open.find((load) => load.producers.length === 0 || reserved(load) <= MAX_TRACKS)
      ?? (planned.length < MAX_CONNECTIONS ? undefined : open[0]);
    return chosen ? planned.indexOf(chosen) : planned.length;
  };
  const index = indexFor(wanted[0] as Producer);
  const target = (planned[index] ??= { producers: [], sections: [] });
  const batch = wanted.filter((producer) => indexFor(producer) === index && target.producers.push(producer));
  return { index, batch };
}
