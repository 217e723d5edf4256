/** Server addresses for reconnecting, in the order in which the client tries them. */
/** WebSocket close code and close reason of a lost connection. */
interface CloseCause {
    code?: number;
    message: string;
}
/**
 * Parse the node addresses in the reason of a close with code 4001 (shutdown), best first. If the configured address `home` is encrypted,
 * drop unencrypted addresses, so that tokens are never sent in the clear.
 */
export declare function alternatives(reason: string, home: string): string[];
/** Room that a client will join. With `spreads`, the client asks load balancers for any node, as a member of an audience does. */
export interface RoomHint {
    room?: unknown;
    spreads?: boolean;
}
/**
 * Return the address with `?room=`, by which load balancers and workers pass the socket to the room's owner. An address that already has
 * this parameter stays as it is, so an empty value keeps the room's name out of the logs of proxies.
 */
export declare function withRoomHint(url: string, { room, spreads }?: RoomHint): string;
/**
 * Selector of the node for each reconnection attempt, like `NodeSelector` of the Python client. Call `lost` after a connection is lost,
 * then `next` before each attempt.
 *
 * A node that shuts down names other nodes: the client tries the named nodes first, then the configured address `home`, then the node that
 * shut down. After any other loss the client tries the node with the session, then `home`. Other known nodes of the cluster come last, in
 * the order in which the node has shuffled them for this client, and then former nodes, which may have returned. A silent node comes after
 * some others. When all addresses have been tried, the next round begins.
 */
export declare class Route {
    #private;
    readonly home: string;
    current: string;
    /** Node addresses not yet tried in the current round of reconnection attempts. */
    untried: string[];
    /** `home` is the address of the gateway, with the scheme ws, wss, http or https. */
    constructor(home: string);
    /** Record that the current node has the session, and that `nodes` are the other members of its cluster. */
    setClusterUrls(nodes: readonly string[]): void;
    lost({ code, message }: CloseCause, isSilent?: boolean): void;
    /** Follow a redirect, which is a close with code 4001 that names other nodes. Return whether the error was a redirect. */
    sent(error: CloseCause): boolean;
    /** Begin a round of all addresses except those in `pending`. */
    beginRound(pending?: ReadonlySet<string>): void;
    next(): string;
    /**
     * Stop trying the current node because it has refused the client permanently. The other nodes of its cluster are skipped too,
     * unless the `reason` is a missing login, whose cookie may be for `home` only. Return whether another address is left to try.
     */
    refused(reason?: string): boolean;
}
export {};
