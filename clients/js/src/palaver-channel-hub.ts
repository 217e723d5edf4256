/** The data channels of a peer-to-peer call: one pair for each name and peer, as far as the grants allow. Loaded by the first `channel`. */

import type { Call } from "./palaver-call.js";
import { ChannelPair, Incoming, PROTOCOL, type PairLink, type PairOwner } from "./palaver-channel-pair.js";
import type { Outgoing } from "./palaver-channel-stream.js";
import { checkOptions, MAX_CHANNELS, type Channel, type ChannelData, type SendOptions } from "./palaver-channel.js";
import { PalaverError } from "./palaver-errors.js";
import type { RemotePeer } from "./palaver-remote-peer.js";

/** Size up to which `send` copies bytes, so that a program can reuse the buffer of a small message without waiting, in bytes. */
const MAX_COPIED_BYTES = 64 << 10;
/** Description of the end of a pair, by the reason of `peerLeft`. */
const DEPARTURES: Readonly<Record<string, string>> = {
  kicked: "the peer was removed from the room",
  replaced: "the peer has joined again",
  timeout: "the peer has lost its connection",
};

type Participant = { role?: string; grants: Record<string, unknown> } | null | undefined;

/**
 * Return the error for a participant who may have no channels. SCTP has no directions, so the node removes the data section of a
 * connection unless both sides may send and receive data.
 */
function obstacleOf(participant: Participant, who: string): PalaverError | undefined {
  const { role, grants = {} } = participant ?? {};
  const need = role === "observer" ? "canPublishData" : ["canPublishData", "canSubscribe"].find((grant) => grants[grant] === false);
  if (!need && !grants["hidden"]) return undefined;
  const cause = grants["hidden"] ? "is hidden" : `lacks the grant ${need}`;
  return new PalaverError(`${who} ${cause}, and so can have no channels`, "forbidden");
}

function toMessage(data: ChannelData): Outgoing | Blob {
  if (data instanceof Blob) return data;
  const isText = typeof data === "string";
  const view = isText ? new TextEncoder().encode(data) : viewOf(data);
  const { length: size } = view;
  const bytes = isText || size > MAX_COPIED_BYTES ? view : view.slice();
  return { size, isText, read: (start, end) => bytes.subarray(start, end) };
}

function viewOf(data: ArrayBufferLike | ArrayBufferView): Uint8Array {
  if (ArrayBuffer.isView(data)) return new Uint8Array(data.buffer, data.byteOffset, data.byteLength);
  if (/ArrayBuffer]$/.test(Object.prototype.toString.call(data))) return new Uint8Array(data);
  throw new PalaverError("a message is a string, an ArrayBuffer, a typed array or a Blob: use JSON.stringify for objects", "invalid_params");
}

/** Everything that the channels have with one peer. */
class Link implements PairLink {
  pc: RTCPeerConnection | undefined;
  readonly incoming = new Map<string, Incoming>();
  readonly pairs = new Map<ChannelGroup, ChannelPair>();
  /** Reason for which the grants forbid channels with this peer. */
  obstacle: PalaverError | undefined;
  /** Whether there is a new reason to offer a data section, even if the peer or the node has rejected the previous one. */
  mayOfferAgain = false;
  /** Connection that `incoming` belongs to. */
  #connection: RemotePeer["connection"];
  readonly #closing = new Set<RTCDataChannel>();
  /** Label and subprotocol of the peer's latest streams that have ended. */
  #retired: string[] = [];

  constructor(private readonly call: Call, readonly remote: RemotePeer) {}

  get peer(): string {
    return this.remote.address.to;
  }

  get identity(): string {
    return this.remote.identity ?? "";
  }

  close(channel: RTCDataChannel): void {
    if (channel.readyState === "closed") return;
    this.#closing.add(channel);
    channel.addEventListener("close", () => {
      this.#closing.delete(channel);
      for (const pair of [...this.pairs.values()]) pair.update();
    });
    channel.close();
  }

  isClosing(label: string): boolean {
    return [...this.#closing].some((channel) => channel.label === label && channel.readyState !== "closed");
  }

  retire(label: string, protocol: string): void {
    this.#retired = [`${label} ${protocol}`, ...this.#retired].slice(0, MAX_CHANNELS);
    const incoming = this.incoming.get(label);
    if (incoming?.channel.protocol === protocol) incoming.close();
  }

  /** Follow the grants and the peer's connection. Return whether an obstacle has ended. */
  update(): boolean {
    const { you, peers } = this.call.client;
    const { connection } = this.remote;
    const previous = this.obstacle;
    const obstacle = (this.obstacle = obstacleOf(you, you?.identity ?? "") ?? obstacleOf(peers.get(this.peer), this.identity));
    if (obstacle && !previous) for (const pair of [...this.pairs.values()]) pair.end(obstacle, obstacle.message);
    if (connection !== this.#connection) for (const channels of [this.incoming, this.#closing]) channels.clear();
    [this.#connection, this.pc] = [connection, obstacle ? undefined : connection?.pc];
    if (connection) this.#collect(connection.dataChannels);
    for (const pair of [...this.pairs.values()]) {
      pair.update();
      if (this.remote.isSettled) pair.confirmPeer();
    }
    return previous !== undefined && !obstacle;
  }

  /** Take over the data channels that the peer has opened. Those of other protocols are left to the program. */
  #collect(channels: Set<RTCDataChannel>): void {
    for (const [label, { channel }] of this.incoming) if (channel.readyState !== "open") this.incoming.delete(label);
    for (const channel of channels) {
      channels.delete(channel);
      if (!PROTOCOL.test(channel.protocol) || channel.readyState !== "open") continue;
      const [incoming, older] = [new Incoming(channel, () => this.obstacle), this.incoming.get(channel.label)];
      if (this.#retired.includes(`${channel.label} ${channel.protocol}`)) incoming.close();
      else if (!older && this.incoming.size >= MAX_CHANNELS) incoming.close(`a peer can have at most ${MAX_CHANNELS} channels`);
      else {
        this.incoming.set(channel.label, incoming);
        older?.close();
      }
    }
  }
}

/** The pairs of one channel, which do the work of its methods. */
export class ChannelGroup implements PairOwner {
  /** Latest loss of reliable messages that neither `send` nor `flush` has thrown. */
  #loss: PalaverError | undefined;
  #isClosed = false;
  /** Functions that let the pending calls of `waitForPeer` look again. */
  readonly #waiting: (() => void)[] = [];

  constructor(private readonly hub: ChannelHub, readonly channel: Channel) {
    channel.on("open", () => this.#wake());
  }

  get #pairs(): ChannelPair[] {
    return [...this.hub.links.values()].flatMap(({ pairs }) => pairs.get(this) ?? []);
  }

  get peers(): string[] {
    return this.#pairs.flatMap(({ peer }) => peer ?? []);
  }

  async waitForPeer(): Promise<string> {
    for (;;) {
      this.#checkOpen();
      const [peer] = this.peers;
      if (peer !== undefined) return peer;
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
  }

  #wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  #checkOpen(): void {
    if (this.#isClosed || this.hub.call.client.state === "closed") throw new PalaverError(`the channel "${this.channel.name}" is closed`, "closed");
  }

  /** Queue a message for all its receivers, or for none. Resolve when each of them has taken it, or reject then if one in `to` has closed. */
  async send(data: ChannelData, options: SendOptions = {}): Promise<void> {
    checkOptions("send", options, ["to"]);
    const { to } = options;
    if (to !== undefined && !(Array.isArray(to) && [...to].every((id) => typeof id === "string")))
      throw new PalaverError("`to` is an array of peer ids, which are strings", "invalid_params");
    const message = toMessage(data);
    this.#checkOpen();
    const obstacle = obstacleOf(this.hub.call.client.you, "this participant");
    if (obstacle) throw obstacle;
    for (const outcome of await Promise.allSettled(this.#choosePairs(to).map((pair) => pair.send(message))))
      if (outcome.status === "rejected" && (to || this.#isClosed || outcome.reason.reason === "unreadable")) this.#throwLoss(outcome.reason);
  }

  /** Return the open pairs with the peers in `to`, or all of them. Throw if a receiver is missing. */
  #choosePairs(to: SendOptions["to"]): ChannelPair[] {
    const open = this.#pairs.filter(({ peer }) => peer !== undefined);
    if (to) return [...new Set(to.map((id) => open.find((pair) => pair.peer === id || pair.link.peer === id) ?? this.#refuse(id)))];
    if (open.length > 0 || !this.channel.options.reliable) return open;
    throw new PalaverError(`the channel "${this.channel.name}" is open to nobody: await waitForPeer(), or wait for the event "open"`, "not_open");
  }

  onLoss(error: PalaverError): void {
    this.#loss = error;
  }

  #throwLoss(error: PalaverError): never {
    if (error === this.#loss) this.#loss = undefined;
    throw error;
  }

  /** Throw the reason for which the channel is not open to a peer. */
  #refuse(peer: string): never {
    const link = [...this.hub.links.values()].find((candidate) => candidate.peer === peer);
    const cause = link?.obstacle ?? link?.pairs.get(this)?.lastError;
    const message = cause?.message ?? (link ? "the peer has not asked for it, or is not connected yet" : "there is no such peer in the room");
    const reason = link?.obstacle?.reason ?? (link ? "not_open" : "not_found");
    throw Object.assign(new PalaverError(`the channel "${this.channel.name}" is not open to ${peer}: ${message}`, reason), { peer });
  }

  async flush(): Promise<void> {
    const earlierLoss = this.#loss;
    await Promise.all(this.#pairs.map((pair) => pair.flush())).catch((error) => this.#throwLoss(error));
    if (earlierLoss) this.#throwLoss(earlierLoss);
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#wake();
    this.hub.groups.delete(this.channel.name);
    for (const { pairs } of [...this.hub.links.values()]) {
      const pair = pairs.get(this);
      pairs.delete(this);
      pair?.dispose(new PalaverError("this side has closed the channel", "closed"), this.hub.call.closed);
    }
  }
}

/** All channels of a call. The call must report each change of a peer with `update`, and its end with `remove`. */
export class ChannelHub {
  readonly groups = new Map<string, ChannelGroup>();
  readonly links = new Map<RemotePeer, Link>();

  /** `remotes` is the call's live table of peers. */
  constructor(readonly call: Call, private readonly remotes: ReadonlyMap<string, RemotePeer>) {}

  /** Open a channel to all peers. */
  add(channel: Channel): ChannelGroup {
    this.groups.get(channel.name)?.close(); // the program has closed that channel while this module was loading
    const group = new ChannelGroup(this, channel);
    this.groups.set(channel.name, group);
    if (this.call.closed) group.close();
    const obstacle = obstacleOf(this.call.client.you, "this participant");
    if (obstacle) this.call.problem(obstacle);
    for (const remote of this.remotes.values()) this.#offer(this.#linkTo(remote));
    return group;
  }

  /** Return whether there are channels that the grants allow with a peer. */
  isWanted(remote: RemotePeer): boolean {
    return this.groups.size > 0 && !this.update(remote).obstacle;
  }

  /** Create the data channels on a peer's connection. Return whether the connection lacks their section, which needs an offer. */
  addSection(remote: RemotePeer): boolean {
    if (!this.isWanted(remote)) return false;
    const link = this.#linkTo(remote);
    const { sdp = "" } = link.pc?.currentRemoteDescription ?? {};
    const { mayOfferAgain } = link;
    link.mayOfferAgain = false;
    return !link.pc?.sctp && (mayOfferAgain || !sdp.includes("m=application"));
  }

  update(remote: RemotePeer): Link {
    const link = this.#linkTo(remote);
    if (link.update()) this.#offer(link);
    return link;
  }

  /** End the pairs with a peer who is gone. `reason` is that of `peerLeft`. */
  remove(remote: RemotePeer, reason = "closed"): void {
    const pairs = [...(this.links.get(remote)?.pairs.values() ?? [])];
    const message = this.call.client.state === "closed" ? "this side has left the room" : (DEPARTURES[reason] ?? "the peer has left the room");
    this.links.delete(remote);
    for (const pair of pairs) pair.dispose(new PalaverError(message, reason));
  }

  close(): void {
    for (const group of [...this.groups.values()]) group.close();
  }

  #offer(link: Link): void {
    link.mayOfferAgain = true;
    link.remote.publish();
  }

  /** Return the link to a peer, with a pair for each channel. */
  #linkTo(remote: RemotePeer): Link {
    const link = this.links.get(remote) ?? new Link(this.call, remote);
    this.links.set(remote, link);
    if (link.pairs.size < this.groups.size)
      for (const group of this.groups.values())
        if (!link.pairs.has(group)) link.pairs.set(group, new ChannelPair(group, link));
    return link;
  }
}
