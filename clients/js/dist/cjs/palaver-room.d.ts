/** The client's mirror of the room state, kept up to date from events, replies and snapshots. */
import type { Events, JoinResult, Lease, PeerInfo, ProducerInfo, RoomProperties, OwnPeerInfo } from "./protocol.js";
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
export type LocalPeer = OwnPeerInfo & Pick<PeerInfo, "quality"> & {
    id: string;
};
type Source = ProducerInfo["source"];
export type Producer = ProducerInfo;
/** Properties of the room. `locked` is a Boolean after a snapshot, and the lock mode after a `roomLocked` event. */
export type RoomDetails = Omit<RoomProperties, "locked" | "maxPeers" | "leases"> & {
    locked: boolean | "closed" | "knock";
    maxPeers?: number | null;
};
/** Name and params of an event that the client synthesizes by comparing a snapshot with the previous state. */
type RoomEvent = {
    [Name in keyof Events]: [type: Name, params: Events[Name]];
}[keyof Events];
/**
 * Map from the name of each lease to its holder and its fencing token, `number`. A lease is a named lock in a room, such as the control of
 * a robot, that one participant holds at a time.
 */
export declare class Leases extends Map<string, Lease> {
    #private;
    /** Test for a lease that this client may no longer show as its own, although no event has said so yet. Set by the client. */
    isVoid?: (name: string, lease: Lease) => boolean;
    /** Remove the leases for which `isVoid` is true. */
    prune(): this;
    set(name: string, { peer, number }: Lease): this;
    /**
     * Check the fencing token `number` that came with a command: return false if the sender has since lost the lease `name`.
     *
     * A token newer than the known ones is accepted, because the command may have overtaken the event `leaseTaken`.
     */
    holds(name: string, number: number): boolean;
    /** Replace all leases with the leases of a room snapshot. Yield the differences as `leaseEnded` and `leaseTaken` events. */
    replace(leases?: Record<string, Lease>): Generator<RoomEvent, void>;
}
/** Mirror of the room state. `peers` and `producers` contain only other participants and their producers. */
export declare class Room {
    #private;
    you: LocalPeer | null;
    details: RoomDetails | null;
    peers: Map<string, Peer>;
    producers: Map<string, ProducerInfo>;
    readonly leases: Leases;
    /** Test whether a peer may stay without a session. Set by `AbsentPeers`. */
    mayStay: (_peer: string) => boolean;
    /** Peers who stay in `peers` although their session has ended. See `AbsentPeers`. */
    get seatless(): Peer[];
    /** Apply the result of a request of this client, because the node sends no event to the participant who caused a change. */
    applyReply(method: string, params: any, result: any): void;
    /**
     * Return whether the node will accept a message to these receivers. Needed for the data channel, on which the node reports no errors.
     */
    acceptsMessage(to: readonly string[] | string | null | undefined): boolean;
    /** Apply an event. Return false for a message that was received before, as after a partition of the cluster. */
    apply(type: string, { epoch: _epoch, seq: _seq, prev: _prev, ...params }: any): boolean;
    /**
     * Replace the state with the snapshot in a join reply. Return the differences as events, so that listeners need no separate code for
     * snapshots. `fresh` means a new session, for which the loss of your own producers is not reported as `producerClosed`.
     */
    replace(reply: JoinResult, fresh: boolean): RoomEvent[];
    /** Keep a peer whose session has expired, if the peer may stay. Return whether the event `peerLeft` must be held back. */
    holdsBack({ peer, reason, unlisted }: Events["peerLeft"]): boolean;
}
export {};
