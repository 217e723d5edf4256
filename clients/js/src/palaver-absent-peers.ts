/** Peers who have lost their node, but whose peer-to-peer connection still works. The rules are those of absent_peers.py. */

import type { Peer, Room } from "./palaver-room.js";
import type { KeepPeers, KeepPeersResult } from "./protocol.js";

/** Interval of `keepPeers`, in ms. One request keeps a seat for 5 s. */
const KEEP_MS = 2000;
/** Time for which a peer stays without a seat while this client has one, in ms. Newcomers and operators do not see such a peer. */
const SEATLESS_MS = 120_000;
/** Maximum number of peers in one `keepPeers`, a limit of the protocol. */
const MAX_PEERS = 100;

interface Host {
  isJoined(): boolean;
  keepPeers(params: KeepPeers, timeoutMs: number): Promise<KeepPeersResult>;
  /** Apply and emit an event as if the node had sent it. */
  handleEvent(type: string, params: object): void;
}

/**
 * Keeper of absent peers. It asks the node to keep their seats. A peer who loses the seat nevertheless, as in a restart of the node, stays
 * in the room's mirror as suspended, until the same identity joins again, the connection fails, or the node names a reason against it.
 */
export class AbsentPeers {
  #isConnected: ((peer: string) => boolean) | null = null;
  /** Peers that the node has refused to keep in its latest reply. */
  #refused = new Set<string>();

  constructor(private readonly room: Room, private readonly host: Host) {
    room.mayStay = (peer) => !this.#refused.has(peer) && this.#isConnected?.(peer) === true;
  }

  /** Keep the peers for whom `isConnected` is true. Return a function that ends this. */
  keep(isConnected: (peer: string) => boolean): () => void {
    this.#isConnected = isConnected;
    const timer = setInterval(() => (this.#expire(), this.report()), KEEP_MS);
    return () => {
      clearInterval(timer);
      if (this.#isConnected !== isConnected) return;
      this.#isConnected = null;
      for (const peer of this.room.seatless) this.#release(peer, "timeout");
    };
  }

  /** End the stay of a peer whose identity has joined again. Must be called between applying and emitting `peerJoined`. */
  followReturn(identity: string): void {
    for (const peer of this.room.seatless) if (peer.identity === identity) this.#release(peer, "timeout");
  }

  /** Tell the node of the absent peers. Must be called after each join, so that a kick finds them at once. */
  report(): void {
    if (this.host.isJoined()) this.#askNode().catch(() => {}); // the next report repeats a failed request
  }

  #expire(): void {
    const { room, host } = this;
    for (const peer of room.seatless) {
      peer.seatlessMs = (peer.seatlessMs ?? 0) + (host.isJoined() ? KEEP_MS : 0);
      if (peer.seatlessMs > SEATLESS_MS || !room.mayStay(peer.id)) this.#release(peer, "timeout");
    }
  }

  async #askNode(): Promise<void> {
    const { room, host } = this;
    const absent = [...room.peers.values()].filter(({ peer, suspended }) => suspended && this.#isConnected?.(peer)).slice(0, MAX_PEERS);
    const peers = absent.map(({ peer, identity, joinedAt = 0 }) => ({ peer, identity, joinedAt }));
    const { kept } = peers.length > 0 ? await host.keepPeers({ peers }, KEEP_MS) : { kept: {} as KeepPeersResult["kept"] };
    this.#refused = new Set(peers.map(({ peer }) => peer).filter((peer) => !kept[peer]));
    for (const peer of room.seatless) {
      if (this.#refused.has(peer.id)) this.#release(peer, "kicked");
      else this.#mute(peer, kept[peer.id] ?? []);
    }
  }

  /** Apply the mutes of a peer without a seat, for whom the node sends no events. */
  #mute({ peer, muted: known }: Peer, muted: Peer["muted"]): void {
    const sources = muted.filter((source) => !known.includes(source));
    if (sources.length === 0) return;
    const producers = [...this.room.producers.values()].filter((producer) => producer.peer === peer && sources.includes(producer.source));
    for (const { id } of producers) this.host.handleEvent("producerPaused", { id, peer, by: "hidden" });
    this.host.handleEvent("mediaMuted", { peer, producers: producers.map(({ id }) => id), by: "hidden", sources });
  }

  #release({ peer, identity }: Peer, reason: "timeout" | "kicked"): void {
    this.host.handleEvent("peerLeft", { peer, reason, identity });
  }
}
