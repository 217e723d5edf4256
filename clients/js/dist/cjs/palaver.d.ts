/**
 * Browser client for version 1 of the palaver protocol. The client joins a room, sends requests with timeouts, and resumes
 * the session after a lost socket.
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
import { type Token } from "./palaver-credentials.js";
import { Emitter, type KeyOrString } from "./palaver-emitter.js";
import { ConnectionLost, PalaverError, PeerRefused, RequestRefused } from "./palaver-errors.js";
import { type SocketClass } from "./palaver-happy-eyeballs.js";
import { type Answering } from "./palaver-peer-requests.js";
import { type ReconnectAttempt } from "./palaver-reconnector.js";
import type { CallOptions, CallArguments, Result, Saying } from "./palaver-requests.js";
import { type Leases, type RoomDetails, type LocalPeer, type Peer, type Producer } from "./palaver-room.js";
import type { Limits } from "./palaver-subscriptions.js";
import type { AuthResult, Events, Join, Verbs } from "./protocol.js";
export { ConnectionLost, Emitter, PalaverError, PeerRefused, RequestRefused };
export type { Answering, CallOptions, Leases, Peer, Producer, Saying };
/** State of the client. `open`: authenticated, but in no room. `waiting`: retrying the join, as the room is locked, or a node busy or away. */
export type State = "idle" | "connecting" | "open" | "waiting" | "joined" | "reconnecting" | "closed";
/**
 * Payload of the event `state`. `resumed` is set in the state `joined`; `error` in `closed`, `waiting` and `reconnecting`; `attempt`,
 * `waitMs` and `url` in `reconnecting`.
 */
export interface StateChange extends Partial<Omit<ReconnectAttempt, "error">> {
    state: State;
    resumed?: boolean;
    /** Set with `resumed` if the room may have dropped messages that this client has missed. */
    mayLackMessages?: true;
    error?: Error & {
        reason?: string;
    };
}
/** Event parameters by event name: the events of the protocol, and those that the client itself emits. */
export interface ClientEvents extends Events {
    /** `late` is set if a newer message of the same sender has arrived before, which takes a network fault. */
    message: Events["message"] & {
        late?: true;
    };
    state: StateChange;
    /** A resume has found the room without its lock, with a stranger, and without these acknowledged messages. They are not repeated. */
    messagesWithheld: {
        ids: string[];
    };
    /** The node has sent the full room state. `fresh` means a new session, in which your earlier producers and consumers no longer exist. */
    snapshot: {
        fresh: boolean;
    };
    /** `you`, `room`, `peers` or `producers` may have changed, through an event or one of your requests. */
    changed: object;
}
export interface JoinRequest extends Omit<Join, "token" | "resume" | "room" | "keepWaiting"> {
    /** Name of the room. The default is the room of the token or invitation. */
    room?: string | undefined;
    /** A token, or the code of an invitation. Without one, the application's `authenticate` decides by the page's cookies. */
    token?: Token | undefined;
    /** Whether to join anonymously if there is no `token`. The node's `anonymous.origins` and `anonymous.rooms` must allow that. */
    anonymous?: boolean | undefined;
    /** Whether to repeat the join until it succeeds while a moderator has to admit you, the room is not open yet, or the node is busy or away. */
    wait?: boolean | undefined;
}
/** Signaling client for one participant in one room. The session lasts until `leave`, or until the node closes it permanently. */
export declare class Palaver extends Emitter<ClientEvents> {
    #private;
    state: State;
    iceServers: RTCIceServer[];
    /** Round-trip time of the last heartbeat, in ms; null before the first heartbeat. */
    rttMs: number | null;
    /** Limits of the room's node on what a call receives. Empty before the join. */
    limits: Partial<Limits>;
    /** `url` is the gateway's address, `wss://…/v1` or `https://…/v1`. The option `WebSocket` replaces the global class. */
    constructor(url: string, { WebSocket }?: {
        WebSocket?: SocketClass | undefined;
    });
    /** Address of the current node: the one given to the constructor, or another one after a redirect or reconnect. */
    get url(): string;
    get you(): LocalPeer | null;
    get room(): RoomDetails | null;
    /** All other participants by peer id. */
    get peers(): Map<string, Peer>;
    /** Published tracks of all other participants, by producer id. */
    get producers(): Map<string, Producer>;
    /** Leases of the room and their holders, as in `leases.get("wheel")?.peer`. */
    get leases(): Leases;
    /**
     * Connect and join the room. May be called once. Rejects with RequestRefused or ConnectionLost if the first attempt fails, unless `wait`
     * is set. A `token` that is a function is called first, and again when its token is refused or about to expire.
     */
    join({ token, anonymous, wait, ...rest }: JoinRequest): Promise<void>;
    /**
     * Connect with a token without joining a room, for requests that need none. `join` may follow. Rejects as `join` does. The client closes
     * after a failure, and after a lost connection before `join`. `room` is the room of that join, for load balancers, if the token does not
     * name it.
     */
    authenticate(token?: Token, room?: string): Promise<AuthResult>;
    /**
     * Replace the token that was given to `join` by a newer one for the same identity and room. A joined client sends the new token to the
     * node at once; a client that waits or reconnects uses the new token for its next attempt.
     */
    setToken(token: Token): void;
    /** Return the current token, for HTTP requests to the node. A guest's token is the invitation code with the guest's id. */
    readonly getToken: () => Promise<string | undefined>;
    /**
     * Send a protocol request and return the result. The request is queued while the client connects, and is sent again after a resume, which
     * is safe because all built-in methods are idempotent if the caller chooses the `id` of created objects. A method of the application
     * (`app.…`) may then run twice. If the node asks for a retry after a delay, the client retries within `timeoutMs`. Messages,
     * attributes, moderation and `app.` methods take effect in the order of their calls. Reject with a TypeError for a value that is not JSON.
     */
    call<Verb extends KeyOrString<Verbs>>(method: Verb, ...args: CallArguments<Verb>): Promise<Result<Verb>>;
    /**
     * Send a JSON value to all participants, or to the peers in `to`, and return the message id. Receivers get exactly one `message` event,
     * even if connections fail. With `keep`, participants who join later get the message, too. A `lossy` message may be dropped, and uses
     * the SFU's data channel if there is one. Reject with RequestRefused if `to` names nobody in the room.
     */
    say(data: unknown, { topic, ...delivery }?: Saying): Promise<string>;
    /** Add the data channel for lossy messages to a new connection with the SFU, if the SFU supports it. Used by `MediaNodeCall`. */
    carryLossy(pc: RTCPeerConnection): void;
    /** Keep peers in the room who lose their node while `isConnected` is true. Return a function that ends this. Used by `PeerToPeerCall`. */
    keepPeers(isConnected: (peer: string) => boolean): () => void;
    /** Make the SFU send a packet. Return false if there is no open data channel for that. Used by `MediaNodeCall`. */
    probeMediaNode(): boolean;
    /** Send a heartbeat with a short timeout, and look for another node if there is no reply. Used by calls when incoming RTP stops. */
    checkSocket(timeoutMs?: number): void;
    /**
     * Call a method that another participant provides with `answer`, and return the result. The method runs at most once. Reject with
     * PeerRefused, with the reason `timeout`, or with an error of `call`.
     */
    ask(peer: string, method: string, params?: unknown, { timeoutMs }?: CallOptions): Promise<any>;
    /**
     * Provide a method that other participants can call with `ask`. `handler` gets the params and the caller, and returns JSON or throws
     * PeerRefused. Return a function that removes the method.
     */
    answer(method: string, handler: Answering): () => void;
    /** Leave the room and close the client, after up to 2 s for calls that wait for their turn. Never rejects. */
    leave(): Promise<void>;
}
