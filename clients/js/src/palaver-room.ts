/** The client's mirror of the room state, kept up to date from events, replies and snapshots. */

import type { Deletion, Events, JoinResult, Lease, Mute, PeerInfo, ProducerInfo, RoomProperties, OwnPeerInfo } from "./protocol.js";

/**
 * Another participant of the room. `peer` is an alias of `id`. `muted` lists the sources that a moderator muted before they had a producer.
 */
export type Peer = PeerInfo & {
  id: string;
  attributes: Record<string, string>;
  suspended: boolean;
  muted: Source[];
  grants: Record<string, unknown>;
  /** Time for which the peer has stayed without a session, because its peer-to-peer connection works, in ms. Usually absent. */
  seatlessMs?: number;
};
/** The local participant. `peer` is an alias of `id`. */
export type LocalPeer = OwnPeerInfo & Pick<PeerInfo, "quality"> & { id: string };
type Source = ProducerInfo["source"];
export type Producer = ProducerInfo;
/** Properties of the room. `locked` is a Boolean after a snapshot, and the lock mode after a `roomLocked` event. */
export type RoomDetails = Omit<RoomProperties, "locked" | "maxPeers" | "leases"> & {
  locked: boolean | "closed" | "knock";
  maxPeers?: number | null;
};

/** Name and params of an event that the client synthesizes by comparing a snapshot with the previous state. */
type RoomEvent = { [Name in keyof Events]: [type: Name, params: Events[Name]] }[keyof Events];

/** Number of recent message ids that are kept to drop duplicates. Exceeds a snapshot's kept messages and log of 1,024 events. */
const MAX_MESSAGE_IDS = 2000;

/** Sources that a moderator's mute covers even if the participant has no producer for them yet. */
const UNANNOUNCED: readonly Source[] = ["microphone", "camera"];

/** Return whether two producers have the same peer, kind, source and encryption. Equal ids are not enough: clients may reuse an id. */
const isSame = (producer: Producer, other?: Producer): boolean =>
  producer.peer === other?.peer && producer.kind === other.kind && producer.source === other.source
  && !producer.encrypted === !other.encrypted;

/** Return whether two JSON values are equal, regardless of the order of their fields. */
const isDeepEqual = (value: any, other: any): boolean => {
  if (typeof value !== "object" || typeof other !== "object" || !value || !other) return value === other;
  const keys = Object.keys(value);
  return keys.length === Object.keys(other).length && keys.every((key) => isDeepEqual(value[key], other[key]));
};

/** Return the events of a snapshot with each change at its place among the messages. Changes without a `seq` come first. */
function inRoomOrder(events: RoomEvent[], { messageSeqs, changeSeqs }: JoinResult): RoomEvent[] {
  const seqs = new Map(Object.entries(messageSeqs ?? {})); // senders choose the ids, also "constructor"
  let latest = 0;
  const seqOf = ([type, { id, peer = "" }]: [string, any]): number =>
    type === "message" ? (latest = Math.max(latest, seqs.get(id) ?? 0)) : (changeSeqs?.[`${type} ${peer}`.trimEnd()] ?? 0);
  return events.map((event) => ({ event, seq: seqOf(event) })).sort((one, other) => one.seq - other.seq).map(({ event }) => event);
}

const peerOf = (info: PeerInfo): Peer => ({ attributes: {}, suspended: false, muted: [], grants: {}, ...info, id: info.peer });

/**
 * Map from the name of each lease to its holder and its fencing token, `number`. A lease is a named lock in a room, such as the control of
 * a robot, that one participant holds at a time.
 */
export class Leases extends Map<string, Lease> {
  /** Highest fencing token seen so far. The room assigns a higher token to each new holder of any lease. */
  #newest = 0;
  /** Test for a lease that this client may no longer show as its own, although no event has said so yet. Set by the client. */
  isVoid?: (name: string, lease: Lease) => boolean;

  /** Remove the leases for which `isVoid` is true. */
  prune(): this {
    for (const [name, lease] of this) if (this.isVoid?.(name, lease)) this.delete(name);
    return this;
  }

  override set(name: string, { peer, number }: Lease): this {
    this.#newest = Math.max(this.#newest, number);
    return super.set(name, { peer, number });
  }

  /**
   * Check the fencing token `number` that came with a command: return false if the sender has since lost the lease `name`.
   *
   * A token newer than the known ones is accepted, because the command may have overtaken the event `leaseTaken`.
   */
  holds(name: string, number: number): boolean {
    return number >= (this.prune().get(name)?.number ?? this.#newest + 1);
  }

  /** Replace all leases with the leases of a room snapshot. Yield the differences as `leaseEnded` and `leaseTaken` events. */
  *replace(leases: Record<string, Lease> = {}): Generator<RoomEvent, void> {
    const current = new Map(Object.entries(leases));
    for (const [name, lease] of [...this]) {
      if (current.get(name)?.number === lease.number) continue;
      this.delete(name);
      yield ["leaseEnded", { name, ...lease, reason: "disconnected" }];
    }
    for (const [name, lease] of current) {
      if (this.has(name)) continue;
      this.set(name, lease);
      yield ["leaseTaken", { name, ...lease }];
    }
  }
}

/** Mirror of the room state. `peers` and `producers` contain only other participants and their producers. */
export class Room {
  you: LocalPeer | null = null;
  details: RoomDetails | null = null;
  peers = new Map<string, Peer>();
  producers = new Map<string, Producer>();
  readonly leases = new Leases();
  /** Test whether a peer may stay without a session. Set by `AbsentPeers`. */
  mayStay = (_peer: string): boolean => false;
  #ownProducers = new Set<string>();
  #messageIds = new Set<string>();

  /** Peers who stay in `peers` although their session has ended. See `AbsentPeers`. */
  get seatless(): Peer[] {
    return [...this.peers.values()].filter(({ seatlessMs }) => seatlessMs !== undefined);
  }

  /** Apply the result of a request of this client, because the node sends no event to the participant who caused a change. */
  applyReply(method: string, params: any, result: any): void {
    if (method === "createProducer") this.#ownProducers.add(result.id);
    else if (method === "closeProducer") this.#ownProducers.delete(params.id) || this.producers.delete(params.id);
    else if (method === "sendMessage") this.#recordMessage(result.id);
    else if (method === "networkQuality" && !params?.peer && this.you) this.you.quality = result.score;
    else if (method === "updatePeer") this.apply("peerUpdated", { ...result, peer: params.peer ?? this.you?.peer });
    else if (method === "updateRoom" && this.details) {
      const attributes = Object.entries({ ...this.details.attributes, ...params.attributes }).filter(([, text]) => text !== null);
      const maxPeers = (params.maxPeers ?? this.details.maxPeers) || undefined; // 0 removes the limit
      const listedPeers = (params.listedPeers ?? this.details.listedPeers) || undefined;
      const chat = params.chat ?? this.details.chat;
      this.apply("roomUpdated", { attributes: Object.fromEntries(attributes), maxPeers, listedPeers, chat });
    } else if (method === "mute" || method === "unmute") this.#applyMute(params, method === "mute");
    else if (method === "pauseProducer" || method === "resumeProducer") {
      const producer = this.producers.get(params.id);
      if (producer) producer.paused = result.paused.self || result.paused.moderator;
    } else if (method === "setRole") this.apply("peerRole", { ...params, role: result.role, grants: this.peers.get(params.peer)?.grants });
    else if (method === "refreshToken" && this.you) this.you.grants = result.grants ?? this.you.grants;
    else if (method === "release" && result.changed) this.apply("leaseEnded", params);
    else if (method === "lockRoom") this.apply("roomLocked", { mode: params.mode ?? "closed" });
    else if (method === "unlockRoom") this.apply("roomUnlocked", {});
  }

  /**
   * Return whether the node will accept a message to these receivers. Needed for the data channel, on which the node reports no errors.
   */
  acceptsMessage(to: readonly string[] | string | null | undefined): boolean {
    const hasReceiver = !to || to === "moderators" || [...to].some((peer) => this.peers.has(peer) || peer === this.you?.peer);
    const isOpen = this.details?.chat !== "moderators" || this.you?.grants["roomAdmin"] === true;
    return hasReceiver && isOpen && this.you?.grants["canPublishData"] !== false;
  }

  /**
   * Apply this client's `mute` or `unmute` request to other participants. Producers stay paused after `unmute` until their owners resume.
   */
  #applyMute({ target, lasting = true }: Mute, isMuted: boolean): void {
    if (target === "self") return;
    const named = target.producer ? this.producers.get(target.producer) : undefined;
    const [to, only] = [named?.peer ?? target.peer, named?.source ?? target.source];
    const isTarget = ({ peer, identity }: Peer) =>
      to ? to === peer : !target.producer && ![peer, identity].some((name) => target.allExcept?.includes(name));
    for (const peer of [...this.peers.values()].filter(isTarget)) {
      const sources = UNANNOUNCED.filter((source) => (lasting || !isMuted) && (only ?? source) === source);
      this.apply(isMuted ? "mediaMuted" : "mediaUnmuted", { peer: peer.peer, sources });
      for (const producer of !isMuted ? [] : named ? [named] : this.producers.values())
        if (producer.peer === peer.peer && (only ?? producer.source) === producer.source) producer.paused = true;
    }
  }

  /** Apply an event. Return false for a message that was received before, as after a partition of the cluster. */
  apply(type: string, { epoch: _epoch, seq: _seq, prev: _prev, ...params }: any): boolean {
    const isYou = params.peer === this.you?.peer;
    const peer = this.peers.get(params.peer);
    const producer = this.producers.get(params.id);
    const sender = this.peers.get(params.from);
    if (type === "message") return this.#recordMessage(params.id);
    else if (type === "messagesDeleted") this.#recordDeletion(params);
    else if (type === "peerJoined" && !isYou) this.peers.set(params.peer, peerOf(params));
    else if (type === "peerLeft") this.peers.delete(params.peer);
    else if (type === "peerSuspended" && peer) peer.suspended = true;
    else if (type === "peerResumed" && peer) peer.suspended = false;
    else if (type === "peerQuality") Object.assign((isYou ? this.you : peer) ?? {}, { quality: params.score });
    else if (type === "peerRole" && peer) Object.assign(peer, { role: params.role, grants: params.grants ?? {} });
    else if (type === "mediaMuted" && peer) peer.muted = [...new Set([...peer.muted, ...(params.sources ?? [])])];
    else if (type === "mediaUnmuted" && peer) peer.muted = peer.muted.filter((source) => !params.sources?.includes(source));
    else if ((type === "transportOffer" || type === "transportAnswer") && sender) sender.muted = params.muted ?? [];
    else if (type === "peerUpdated" && (peer ?? isYou))
      Object.assign(peer ?? this.you ?? {}, { name: params.name ?? "", attributes: params.attributes ?? {} });
    else if (type === "roomUpdated" && this.details)
      Object.assign(this.details, {
        attributes: params.attributes ?? {}, maxPeers: params.maxPeers, listedPeers: params.listedPeers, chat: params.chat,
      });
    else if (type === "audienceSize" && this.details) {
      this.details.audience = params.size;
      if (this.you && !this.you.grants["hidden"]) this.you.unlisted = params.listed <= this.peers.size - this.seatless.length;
    } else if (type === "producerAdded" && !isYou) this.producers.set(params.id, { paused: false, ...params });
    else if (type === "producerClosed") (this.producers.delete(params.id), this.#ownProducers.delete(params.id));
    else if (type === "producerUpdated" && producer) producer.metadata = params.metadata ?? "";
    else if (type === "producerPaused" && producer) producer.paused = params.paused ?? true;
    else if (type === "producerResumed" && producer) producer.paused = false;
    else if (type === "leaseTaken") this.leases.set(params.name, params);
    else if (type === "leaseEnded" && [undefined, this.leases.get(params.name)?.number].includes(params.number)) this.leases.delete(params.name);
    else if (type === "roomLocked" && this.details) this.details.locked = params.mode ?? true;
    else if (type === "roomUnlocked" && this.details) this.details.locked = false;
    else if ((type === "recordingStarted" || type === "recordingEnded") && this.details) this.details.recorded = type === "recordingStarted";
    else if (type === "youRole" && this.you) Object.assign(this.you, { role: params.role, grants: params.grants });
    return true;
  }

  /**
   * Replace the state with the snapshot in a join reply. Return the differences as events, so that listeners need no separate code for
   * snapshots. `fresh` means a new session, for which the loss of your own producers is not reported as `producerClosed`.
   */
  replace(reply: JoinResult, fresh: boolean): RoomEvent[] {
    const [peers, producers, own, before] = [this.peers, this.producers, this.#ownProducers, this.#propertyEvents()];
    const isSameRoom = this.details?.id === reply.room.id;
    [this.you, this.details] = [{ ...reply.you, id: reply.you.peer }, reply.room];
    this.peers = new Map(reply.peers.map((peer) => [peer.peer, peerOf(peer)]));
    this.producers = new Map(
      reply.producers.filter(({ peer }) => peer !== reply.you.peer).map((producer) => [producer.id, { ...producer }]),
    );
    for (const peer of isSameRoom ? peers.values() : []) if (!this.peers.has(peer.id)) this.#keepSeatless(peer, producers);
    this.#ownProducers = new Set((reply.you.producers ?? []).map(({ id }) => id));
    const events: RoomEvent[] = [];
    if (!fresh && reply.you.producers)
      for (const id of own)
        if (!this.#ownProducers.has(id)) events.push(["producerClosed", { id, peer: reply.you.peer, reason: "missed" }]);
    events.push(...this.#membershipChanges(peers, producers), ...this.leases.replace(reply.room.leases), ...this.#propertyChanges(before));
    for (const deletion of reply.deletions ?? [])
      if (this.#recordDeletion(deletion) && before.size) events.push(["messagesDeleted", { ...deletion, by: "hidden" }]);
    for (const message of reply.messages ?? []) if (this.#recordMessage(message.id)) events.push(["message", message]);
    return inRoomOrder(events, reply);
  }

  /** Keep a peer whose session has expired, if the peer may stay. Return whether the event `peerLeft` must be held back. */
  holdsBack({ peer, reason, unlisted }: Events["peerLeft"]): boolean {
    const known = this.peers.get(peer);
    const stays = reason === "timeout" && !unlisted && known !== undefined && known.seatlessMs === undefined && this.mayStay(peer);
    if (stays) known.seatlessMs = 0;
    return stays;
  }

  /** Add a peer whom a snapshot lacks, with its `producers`, if the peer may stay and its identity has no new session. */
  #keepSeatless(peer: Peer, producers: Map<string, Producer>): void {
    if (!this.mayStay(peer.id) || [...this.peers.values()].some(({ identity }) => identity === peer.identity)) return;
    this.peers.set(peer.id, { seatlessMs: 0, ...peer, suspended: true });
    for (const [id, producer] of producers) if (producer.peer === peer.id && !this.producers.has(id)) this.producers.set(id, producer);
  }

  /** Remember the id of a received room message, to drop duplicates. Return false if the message was received before. */
  #recordMessage(id: string): boolean {
    if (this.#messageIds.has(id)) return false;
    this.#messageIds.add(id);
    if (this.#messageIds.size > MAX_MESSAGE_IDS) this.#messageIds.delete(this.#messageIds.keys().next().value ?? "");
    return true;
  }

  /** Remember a deletion among the message ids, which contain no line breaks. Return false if the deletion was received before. */
  #recordDeletion(deletion: Deletion): boolean {
    return this.#recordMessage(`${deletion.identity}\n${deletion.until}\n${deletion.id}`);
  }

  /** Express the current roles, names, attributes, lock, recording and audience as events, keyed by event name and peer id for comparison. */
  #propertyEvents(): Map<string, RoomEvent> {
    const { you, details } = this;
    if (!you || !details) return new Map();
    const { attributes, maxPeers, listedPeers, chat = "participants", audience, locked, lock, recorded } = details;
    const by = "hidden"; // a snapshot does not say who made the change
    const events: RoomEvent[] = [
      ["youRole", { role: you.role, grants: you.grants, by }],
      ["roomUpdated", { attributes, ...(maxPeers && { maxPeers }), ...(listedPeers && { listedPeers }), ...(chat !== "participants" && { chat }), by }],
      ["audienceSize", { size: audience ?? 0, listed: this.peers.size + (you.unlisted ? 0 : 1) }],
      locked ? ["roomLocked", { mode: lock ?? "closed", by }] : ["roomUnlocked", { by }],
      [recorded ? "recordingStarted" : "recordingEnded", {}],
    ];
    for (const member of [you, ...this.peers.values()])
      events.push(["peerUpdated", { peer: member.peer, name: member.name ?? "", attributes: member.attributes ?? {}, by }]);
    for (const { peer, role, grants } of this.peers.values())
      events.push(["peerRole", { peer, role, by, ...(Object.keys(grants).length > 0 && { grants }) }]);
    const peerIdOf = (params: object) => ("peer" in params && params.peer !== you.peer ? params.peer : "");
    return new Map(events.map((event) => [`${event[0]} ${peerIdOf(event[1])}`, event]));
  }

  /** Yield the events of `#propertyEvents` that differ from `before`. Skip new participants, whose properties are in `peerJoined`. */
  *#propertyChanges(before: Map<string, RoomEvent>): Generator<RoomEvent, void> {
    for (const [key, event] of before.size ? this.#propertyEvents() : []) {
      const old = before.get(key);
      const isRoom = key.endsWith(" ");
      const ignored = { peer: "", listed: 0 };
      if (old ? !isDeepEqual({ ...old[1], ...ignored }, { ...event[1], ...ignored }) : isRoom) yield event;
    }
  }

  *#membershipChanges(peers: Map<string, Peer>, producers: Map<string, Producer>): Generator<RoomEvent, void> {
    for (const [id, old] of producers)
      if (!isSame(old, this.producers.get(id))) yield ["producerClosed", { id, peer: old.peer }];
    for (const peer of peers.keys()) if (!this.peers.has(peer)) yield ["peerLeft", { peer, reason: "timeout" }];
    for (const [id, peer] of this.peers) {
      if (!peers.has(id)) yield ["peerJoined", peer];
      if (peer.suspended !== (peers.get(id)?.suspended ?? false))
        yield [peer.suspended ? "peerSuspended" : "peerResumed", { peer: id }];
    }
    for (const [id, producer] of this.producers) {
      const old = producers.get(id);
      if (!isSame(producer, old)) yield ["producerAdded", producer];
      else if (old?.paused !== producer.paused)
        yield [producer.paused ? "producerPaused" : "producerResumed", { ...producer }];
      if (isSame(producer, old) && (old?.metadata ?? "") !== (producer.metadata ?? "")) yield ["producerUpdated", { ...producer }];
    }
  }
}
