/**
 * Browser client for version 1 of the palaver protocol. It joins a room, resumes the session after a lost socket, and limits the time that
 * a request may wait. No dependencies.
 *
 *     const client = new Palaver("wss://call.example/v1");
 *     client.on("peerJoined", (peer) => …);          // every event of the room, by its name in the protocol
 *     client.on("state", ({ state, error }) => …);   // joined, reconnecting, closed
 *     await client.join({ room: "garden", token });
 *     await client.call("roomInfo", {});
 *     await client.leave();
 *
 * `peers` and `producers` mirror the room. After a reconnect the client receives the missed events, or a snapshot that it converts into the
 * same events, so listeners need no second code path. When a node shuts down, the client continues at another one.
 */
import type { Answering } from "./palaver-asking.js";
import type { Token } from "./palaver-credentials.js";
import { Emitter } from "./palaver-emitter.js";
import type { Known } from "./palaver-emitter.js";
import type { ClientEvents, State, StateChange } from "./palaver-events.js";
import { ConnectionLost, PalaverError, PeerRefused, RequestRefused } from "./palaver-errors.js";
import type { SocketClass } from "./palaver-opening.js";
import type { Leases } from "./palaver-leases.js";
import type { CallOptions, Given, Result, Saying } from "./palaver-requests.js";
import type { Head, Myself, Peer, Producer } from "./palaver-room.js";
import type { AuthResult, Join, Verbs } from "./protocol.js";
export { ConnectionLost, Emitter, PalaverError, PeerRefused, RequestRefused };
export type { Answering, CallOptions, ClientEvents, Leases, Peer, Producer, Saying, State, StateChange };
export interface JoinRequest extends Omit<Join, "token" | "resume" | "room"> {
    /** Name of the room. The default is the room of the token or invitation. */
    room?: string | undefined;
    /** A token, or the code of an invitation. */
    token: Token;
    /** Wait outside while the room is locked and nobody has admitted you, while it is not open yet, or while no node answers. */
    wait?: boolean | undefined;
}
/** Session of one participant in one room. It ends with `leave`, or when the node ends it. */
export declare class Palaver extends Emitter<ClientEvents> {
    #private;
    state: State;
    iceServers: RTCIceServer[];
    /** Round-trip time of the last heartbeat. */
    rttMs: number | null;
    /** `url` is the address of the gateway, `wss://…/v1` or `https://…/v1`. Without a global `WebSocket`, as before Node 22, give a class. */
    constructor(url: string, { WebSocket }?: {
        WebSocket?: SocketClass | undefined;
    });
    /** Address of the current node: the one given to the constructor, or another one after a redirect or reconnect. */
    get url(): string;
    get you(): Myself | null;
    get room(): Head | null;
    /** All other participants by peer id. */
    get peers(): Map<string, Peer>;
    /** Producers of all other participants. */
    get producers(): Map<string, Producer>;
    /** Leases of the room and their holders, as in `leases.get("wheel")?.peer`. */
    get leases(): Leases;
    /**
     * Connect and join the room. May be called once. Rejects with RequestRefused or ConnectionLost if the first attempt fails, unless `wait`
     * is set. A `token` that is a function is called at each attempt.
     */
    join({ token, wait, ...rest }: JoinRequest): Promise<void>;
    /**
     * Connect with a token without joining a room, for requests that need none. `join` may follow. Rejects as `join` does. The client closes
     * after a failure, and after a lost connection before `join`.
     */
    authenticate(token: Token): Promise<AuthResult>;
    /**
     * Replace the token that was given to `join` by a newer one for the same identity and room. A joined client sends the new token to the
     * node at once; a client that waits or reconnects uses the new token for its next attempt.
     */
    setToken(token: Token): void;
    /**
     * Send a request and return its result. The request waits while the client connects, and is sent again after a resume. That is safe
     * because all methods of the protocol are idempotent, if you choose the `id` of what you create. If the node asks for a later attempt,
     * the client makes it within `timeoutMs`.
     */
    call<Verb extends Known<Verbs>>(method: Verb, ...given: Given<Verb>): Promise<Result<Verb>>;
    /**
     * Send text or other JSON to everybody, or to the peers in `to`, and return the id of the message. Receivers get one event `message`,
     * even if connections fail. With `keep`, participants who join later get it, too. A `lossy` message may be dropped: it takes a data
     * channel to the media node if there is one. Rejects with RequestRefused if `to` names nobody in the room.
     */
    say(data: unknown, { topic, ...how }?: Saying): Promise<string>;
    /** Add the data channel for lossy messages to a new connection with the media node, if the node supports it. For calls. */
    carryLossy(pc: RTCPeerConnection): void;
    /** Check at once whether the node still answers, because media have stopped. If it does not, the client reconnects. For calls. */
    checkSocket(): void;
    /**
     * Call a method at another participant, where it runs once at most. Rejects with PeerRefused, with the reason `timeout`, or as `call`
     * does.
     */
    ask(peer: string, method: string, params?: unknown, { timeoutMs }?: CallOptions): Promise<any>;
    /**
     * Offer a method to the other participants. `answering` gets the params and the caller, and returns JSON or a promise of it. It may throw
     * PeerRefused. Return a function that withdraws the method.
     */
    answer(method: string, answering: Answering): () => void;
    /** Leave the room and close the client. Never rejects. */
    leave(): Promise<void>;
}
