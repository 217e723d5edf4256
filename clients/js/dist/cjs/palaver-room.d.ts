/** The client's mirror of the room state, kept up to date from events, replies and snapshots. */
import { Leases } from "./palaver-leases.js";
import type { Events, JoinResult, PeerInfo, ProducerInfo, RoomProperties, OwnPeerInfo } from "./protocol.js";
/**
 * Another participant of the room. `peer` is an alias of `id`. `muted` lists the sources that a moderator muted before they had a producer.
 */
export type Peer = PeerInfo & {
    id: string;
    attributes: Record<string, string>;
    suspended: boolean;
    muted: Source[];
};
/** The local participant. `peer` is an alias of `id`. */
export type Myself = OwnPeerInfo & {
    id: string;
};
type Source = ProducerInfo["source"];
export type Producer = ProducerInfo;
/** Properties of the room. `locked` is a Boolean after a snapshot, and the lock mode after a `roomLocked` event. */
export type Head = Omit<RoomProperties, "locked" | "maxPeers" | "leases"> & {
    locked: boolean | "closed" | "knock";
    maxPeers?: number | null;
};
/** Name and params of an event that the client synthesizes by comparing a snapshot with the previous state. */
type RoomEvent = {
    [Name in keyof Events]: [type: Name, params: Events[Name]];
}[keyof Events];
/** Mirror of the room state. `peers` and `producers` contain only other participants and their producers. */
export declare class Room {
    #private;
    you: Myself | null;
    head: Head | null;
    peers: Map<string, Peer>;
    producers: Map<string, ProducerInfo>;
    readonly leases: Leases;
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
}
export {};
