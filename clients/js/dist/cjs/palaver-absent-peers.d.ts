/** Peers who have lost their node, but whose peer-to-peer connection still works. The rules are those of absent_peers.py. */
import type { Room } from "./palaver-room.js";
import type { KeepPeers, KeepPeersResult } from "./protocol.js";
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
export declare class AbsentPeers {
    #private;
    private readonly room;
    private readonly host;
    constructor(room: Room, host: Host);
    /** Keep the peers for whom `isConnected` is true. Return a function that ends this. */
    keep(isConnected: (peer: string) => boolean): () => void;
    /** End the stay of a peer whose identity has joined again. Must be called between applying and emitting `peerJoined`. */
    followReturn(identity: string): void;
    /** Tell the node of the absent peers. Must be called after each join, so that a kick finds them at once. */
    report(): void;
}
export {};
