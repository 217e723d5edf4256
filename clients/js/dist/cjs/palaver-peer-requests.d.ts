/**
 * Remote procedure calls between participants: one client calls a method at another client and receives the result.
 *
 * Requests and replies are room messages to one peer. The node delivers each message once, even if sockets or nodes fail in between, so no
 * request runs twice.
 */
import { type CallOptions } from "./palaver-requests.js";
import type { Peer } from "./palaver-room.js";
import type { SendMessage } from "./protocol.js";
/** Handler for a method that other participants call with `ask`. Gets the params and the caller, and returns JSON or a promise of JSON. */
export type Answering = (params: any, from: Peer) => unknown;
export declare class PeerRequests {
    #private;
    private readonly send;
    /** Handlers by the name of the method that other participants may call. */
    readonly methods: Map<string, Answering>;
    constructor(send: (message: SendMessage, options?: CallOptions) => Promise<unknown>);
    ask(to: Peer | undefined, method: string, params: unknown, timeoutMs: number): Promise<any>;
    /** Handle a room event. Return true if the event carried a peer's request or reply, and so must not reach the application. */
    handleEvent(type: string, params: any, peers: Map<string, Peer>): boolean;
    /** Reject all pending requests, or only the requests to one peer. */
    fail(error: unknown, peer?: string): void;
}
