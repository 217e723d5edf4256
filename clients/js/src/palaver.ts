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

import { AbsentPeers } from "./palaver-absent-peers.js";
import { ANONYMOUS, Credentials, type Token } from "./palaver-credentials.js";
import { deadline } from "./palaver-deadline.js";
import { Emitter, type KeyOrString } from "./palaver-emitter.js";
import { diagnoseHandshake, ConnectionLost, PalaverError, PeerRefused, RequestRefused } from "./palaver-errors.js";
import { openFirst, RECONNECT_MS, type OpenSocket, type Socket, type SocketClass } from "./palaver-happy-eyeballs.js";
import { NETWORK_CHANGED_MS, Heartbeat, MEDIA_STOPPED_MS } from "./palaver-heartbeat.js";
import { LeaseKeeper } from "./palaver-lease-keeper.js";
import { LateMessages, SentMessages } from "./palaver-message-order.js";
import { PeerRequests, type Answering } from "./palaver-peer-requests.js";
import { joinRetryMs, Reconnector, type ReconnectAttempt } from "./palaver-reconnector.js";
import { newId, PendingRequests } from "./palaver-requests.js";
import type { CallOptions, CallArguments, Result, Saying } from "./palaver-requests.js";
import { Room, type Leases, type RoomDetails, type LocalPeer, type Peer, type Producer } from "./palaver-room.js";
import { type RoomHint, Route } from "./palaver-route.js";
import type { Limits } from "./palaver-subscriptions.js";
import { byteLength, encodeRequest } from "./palaver-text.js";
import { UnreliableChannel } from "./palaver-unreliable-channel.js";
import type { AuthResult, Events, Join, JoinResult, SessionInfo, Verbs } from "./protocol.js";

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
  error?: Error & { reason?: string };
}

/** Event parameters by event name: the events of the protocol, and those that the client itself emits. */
export interface ClientEvents extends Events {
  /** `late` is set if a newer message of the same sender has arrived before, which takes a network fault. */
  message: Events["message"] & { late?: true };
  state: StateChange;
  /** A resume has found the room without its lock, with a stranger, and without these acknowledged messages. They are not repeated. */
  messagesWithheld: { ids: string[] };
  /** The node has sent the full room state. `fresh` means a new session, in which your earlier producers and consumers no longer exist. */
  snapshot: { fresh: boolean };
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

/** Value of `WebSocket.OPEN`. */
const OPEN = 1;
const REQUEST_MS = 15_000;
/** Requests that set up media, and their timeout in ms. A call rebuilds all connections if one fails, which adds work for a busy node. */
const MEDIA_SETUP = ["sdpOffer", "createProducer", "createConsumer", "resumeConsumer"];
const MEDIA_SETUP_MS = 60_000;
/** Size of a join that fits, with its envelope, into a node's default limit before authentication, in bytes. */
const SMALL_JOIN_BYTES = 4096 - 128;
/** Time for which a busy node may hold a join with `keepWaiting`, in ms. */
const KEEP_WAITING_MS = 60_000;
const LEAVE_MS = 2000;
const PEER_REQUEST_MS = 10_000;
/** Close codes of a socket that has been without a session for too long, or for too many requests. A bad token gets an error reply. */
const UNAUTHENTICATED = [4501, 4505];
/** Close codes for an oversized message. Daphne allows only the second. */
const OVERSIZED = [1009, 4409];
const SESSION_ENDS = [4502, 4503, 4504, 4506];
/** Maximum number of redirects during the first join, which ends redirect loops. */
const MAX_REDIRECTS = 4;
/** Time that a silent socket gets to recover before the application is told of it, and before a refusal elsewhere ends the client, in ms. */
const SILENCE_MS = 5000;

/** Socket of the session after its node has missed a heartbeat. The client keeps using the socket until another one has the session. */
interface SilentSocket extends OpenSocket {
  /** Whether a message has arrived since the last missed heartbeat. */
  hasAnswered: boolean;
  /** Latest attempt at another socket, which the application is not told of at first. */
  attempt?: ReconnectAttempt;
  cancelAnnouncement: () => void;
}

/** Signaling client for one participant in one room. The session lasts until `leave`, or until the node closes it permanently. */
export class Palaver extends Emitter<ClientEvents> {
  state: State = "idle";
  iceServers: RTCIceServer[] = [];
  /** Round-trip time of the last heartbeat, in ms; null before the first heartbeat. */
  rttMs: number | null = null;
  /** Limits of the room's node on what a call receives. Empty before the join. */
  limits: Partial<Limits> = {};

  #WebSocket: SocketClass | undefined;
  /** Socket that has the session, or on which the client joins or resumes. */
  #socket: Socket | null = null;
  #silent: SilentSocket | null = null;
  /** Whether a resume was sent beside a silent socket. The node then closes that socket with 4504, even if its reply gets lost. */
  #mayReplaceItself = false;
  /** Sign that a decision has ended the session, such as a close code. Ends the client only if the session is gone. */
  #suspectedEnd: ConnectionLost | null = null;
  /** Whether the node confirms the ends of sessions, so that a close code alone ends nothing. */
  #doubtsCloseCodes = false;
  /** Latest session, which a join names when it replaces that session. */
  #previous: Join["previous"];
  #reconnector: Reconnector | null = null;
  /** Whether a node has failed the current join or resume, so that a load balancer should not select it by room again. */
  #needsOtherNode = false;
  /** Timeout of a join, in ms. Doubles after each timeout, because a slow line may need longer for a large reply. */
  #joinMs = REQUEST_MS;
  #requests = new PendingRequests(this.#send.bind(this), () => ["joined", "open"].includes(this.state) || this.#silent !== null);
  #authenticatedSocket: Socket | null = null;
  #room = new Room();
  #peerRequests = new PeerRequests((params, options) => this.call("sendMessage", params, options));
  #leaseKeeper = new LeaseKeeper(
    this.#room.leases,
    (method, params, expiresAt) => this.#request(method, params, expiresAt && Math.round(expiresAt - performance.now())),
    this.#onEvent.bind(this),
  );
  #absentPeers = new AbsentPeers(this.#room, {
    isJoined: () => this.state === "joined",
    keepPeers: (params, timeoutMs) => this.call("keepPeers", params, { timeoutMs }),
    handleEvent: (type, params) => this.#onEvent(type, params),
  });
  #unreliableChannel = new UnreliableChannel((type, params) => this.#onEvent(type, params));
  /** Whether the media node supports data channels. */
  #hasDataChannels = false;
  #seq = 0;
  #sentMessages = new SentMessages();
  #lateMessages = new LateMessages();
  #ticket: string | null = null;
  #ticketIssuer = "";
  #session: SessionInfo | null = null;
  #route: Route;
  #joinParams: Omit<JoinRequest, "token" | "wait"> | null = null;
  #heartbeat = new Heartbeat();
  /** Controller that aborts the connection attempts in progress. */
  #opening: AbortController | null = null;
  /** Probe the socket after a change of network or page visibility, because the socket may be dead without a close event. */
  readonly #onNetworkChange = ({ type }: Event) => {
    this.#reconnector?.wake();
    this.#heartbeat.probe(type === "online" || type === "offline" ? NETWORK_CHANGED_MS : undefined);
  };
  /** Leave the room when the page closes. A page in the back/forward cache keeps its session, because the user may return. */
  readonly #onPageHide = (event: Event) => {
    if ("persisted" in event && event.persisted) return;
    this.#sendLeave({ mayReturn: true }); // a page cannot tell its end from a reload
    this.#end(new ConnectionLost(1000, "the page was closed"));
  };
  #closeError: Error | null = null;
  #rejectEnded: (reason: unknown) => void = () => {};
  /** Promise that rejects when the client closes. Other waits race against this promise. */
  readonly #ended = new Promise<never>((_, reject) => (this.#rejectEnded = reject));
  readonly #credentials = new Credentials(this.#ended);

  /** `url` is the gateway's address, `wss://…/v1` or `https://…/v1`. The option `WebSocket` replaces the global class. */
  constructor(url: string, { WebSocket }: { WebSocket?: SocketClass | undefined } = {}) {
    super();
    this.#WebSocket = WebSocket;
    this.#route = new Route(url);
    this.#ended.catch(() => {}); // avoids an unhandled rejection
  }

  /** Address of the current node: the one given to the constructor, or another one after a redirect or reconnect. */
  get url(): string {
    return this.#route.current;
  }

  get you(): LocalPeer | null {
    return this.#room.you;
  }

  get room(): RoomDetails | null {
    return this.#room.details;
  }

  /** All other participants by peer id. */
  get peers(): Map<string, Peer> {
    return this.#room.peers;
  }

  /** Published tracks of all other participants, by producer id. */
  get producers(): Map<string, Producer> {
    return this.#room.producers;
  }

  /** Leases of the room and their holders, as in `leases.get("wheel")?.peer`. */
  get leases(): Leases {
    return this.#room.leases.prune();
  }

  /**
   * Connect and join the room. May be called once. Rejects with RequestRefused or ConnectionLost if the first attempt fails, unless `wait`
   * is set. A `token` that is a function is called first, and again when its token is refused or about to expire.
   */
  async join({ token, anonymous, wait = false, ...rest }: JoinRequest): Promise<void> {
    if (anonymous && !token && !rest.room) throw new PalaverError("an anonymous join needs a `room`", "invalid_params");
    await this.#start("join", token || (anonymous ? ANONYMOUS : ""), () => this.#joinFirstTime(rest, wait));
  }

  /**
   * Connect with a token without joining a room, for requests that need none. `join` may follow. Rejects as `join` does. The client closes
   * after a failure, and after a lost connection before `join`. `room` is the room of that join, for load balancers, if the token does not
   * name it.
   */
  authenticate(token: Token = "", room?: string): Promise<AuthResult> {
    return this.#start("authenticate", token, async () => {
      const result = await this.#authenticate(room);
      this.state = "open";
      this.#requests.resume();
      this.#setState("open");
      return result;
    });
  }

  /**
   * Replace the token that was given to `join` by a newer one for the same identity and room. A joined client sends the new token to the
   * node at once; a client that waits or reconnects uses the new token for its next attempt.
   */
  setToken(token: Token): void {
    void this.#credentials.replace(this, token);
  }

  /** Return the current token, for HTTP requests to the node. A guest's token is the invitation code with the guest's id. */
  readonly getToken = (): Promise<string | undefined> => this.#credentials.token();

  /**
   * Send a protocol request and return the result. The request is queued while the client connects, and is sent again after a resume, which
   * is safe because all built-in methods are idempotent if the caller chooses the `id` of created objects. A method of the application
   * (`app.…`) may then run twice. If the node asks for a retry after a delay, the client retries within `timeoutMs`. Messages,
   * attributes, moderation and `app.` methods take effect in the order of their calls. Reject with a TypeError for a value that is not JSON.
   */
  call<Verb extends KeyOrString<Verbs>>(method: Verb, ...args: CallArguments<Verb>): Promise<Result<Verb>>;
  async call(method: string, params: any = {}, { timeoutMs }: CallOptions = {}): Promise<any> {
    if (method !== "claim" && method !== "release") return this.#request(method, params, timeoutMs);
    return this.#leaseKeeper.call(method, params, performance.now() + (timeoutMs ?? REQUEST_MS)).finally(() => this.emit("changed", {}));
  }

  async #request(method: string, params: any, timeoutMs?: number): Promise<any> {
    if (this.state === "closed" || this.state === "idle") {
      const cause = this.#closeError ? `the session has ended: ${this.#closeError.message}` : "not in a room";
      throw new PalaverError(`${method}: ${cause}`, "wrong_state");
    }
    const options = { timeoutMs: timeoutMs ?? (MEDIA_SETUP.includes(method) ? MEDIA_SETUP_MS : REQUEST_MS), isPatient: timeoutMs === undefined };
    return this.#requests.run(method, params, options, (result, text) => {
      if (method === "sendMessage" && params.id) this.#sentMessages.add(text, result);
      this.#room.applyReply(method, params, result);
      if (method === "refreshToken") this.#credentials.storeRenewed(result.token ?? params.token);
      if (result.iceServers && !method.startsWith("app.")) this.iceServers = result.iceServers;
      this.emit("changed", {});
      return result;
    });
  }

  /**
   * Send a JSON value to all participants, or to the peers in `to`, and return the message id. Receivers get exactly one `message` event,
   * even if connections fail. With `keep`, participants who join later get the message, too. A `lossy` message may be dropped, and uses
   * the SFU's data channel if there is one. Reject with RequestRefused if `to` names nobody in the room.
   */
  async say(data: unknown, { topic = "chat", ...delivery }: Saying = {}): Promise<string> {
    if (data === undefined) throw new TypeError("say: data is undefined, which JSON cannot carry: send null");
    if (typeof delivery.to === "string" && delivery.to !== "moderators") throw new TypeError('say: `to` takes an array of peer ids, or "moderators"');
    const message = { topic, data, ...delivery, id: newId() };
    const isLossy = delivery.lossy && !delivery.keep && this.#room.acceptsMessage(delivery.to);
    if (isLossy && this.#unreliableChannel.send(message)) return message.id;
    return (await this.call("sendMessage", message)).id;
  }

  /** Add the data channel for lossy messages to a new connection with the SFU, if the SFU supports it. Used by `MediaNodeCall`. */
  carryLossy(pc: RTCPeerConnection): void {
    if (this.#hasDataChannels) this.#unreliableChannel.open(pc);
  }

  /** Keep peers in the room who lose their node while `isConnected` is true. Return a function that ends this. Used by `PeerToPeerCall`. */
  keepPeers(isConnected: (peer: string) => boolean): () => void {
    return this.#absentPeers.keep(isConnected);
  }

  /** Make the SFU send a packet. Return false if there is no open data channel for that. Used by `MediaNodeCall`. */
  probeMediaNode(): boolean {
    return this.#unreliableChannel.probe();
  }

  /** Send a heartbeat with a short timeout, and look for another node if there is no reply. Used by calls when incoming RTP stops. */
  checkSocket(timeoutMs = MEDIA_STOPPED_MS): void {
    this.#heartbeat.probe(timeoutMs);
  }

  /**
   * Call a method that another participant provides with `answer`, and return the result. The method runs at most once. Reject with
   * PeerRefused, with the reason `timeout`, or with an error of `call`.
   */
  async ask(peer: string, method: string, params: unknown = null, { timeoutMs = PEER_REQUEST_MS }: CallOptions = {}): Promise<any> {
    return this.#peerRequests.ask(this.peers.get(peer), method, params, timeoutMs);
  }

  /**
   * Provide a method that other participants can call with `ask`. `handler` gets the params and the caller, and returns JSON or throws
   * PeerRefused. Return a function that removes the method.
   */
  answer(method: string, handler: Answering): () => void {
    this.#peerRequests.methods.set(method, handler);
    return () => void this.#peerRequests.methods.delete(method);
  }

  /** Leave the room and close the client, after up to 2 s for calls that wait for their turn. Never rejects. */
  async leave(): Promise<void> {
    const backlog = this.state === "joined" && this.#requests.drain();
    if (backlog) await Promise.race([backlog, this.#sleep(LEAVE_MS)]).catch(() => {});
    if (this.state === "joined") await this.call("leave", {}, { timeoutMs: LEAVE_MS }).catch(() => {});
    else this.#sendLeave();
    this.#end(new ConnectionLost(1000, "you left"));
  }

  /** Send `leave` without waiting for the reply. Also needed during a join, because the node may have created the session already. */
  #sendLeave(params = {}): void {
    if (this.#joinParams && this.state !== "closed") this.#callNow("leave", params).catch(() => {});
  }

  // ---- requests

  /** Send a request without waiting for a join or resume. */
  #callNow(method: string, params: object, onResult = (result: any) => result, timeoutMs = REQUEST_MS): Promise<any> {
    return this.#requests.run(method, params, { timeoutMs, isDirect: true }, onResult);
  }

  /** Send a request on the socket that has the session, an `auth` or `join` on the new one, and `leave` on both. */
  #send(method: string, text: string): void {
    if (method === "leave" || method === "disconnect") this.#doubtsCloseCodes = false;
    if (method === "leave") this.#leaseKeeper.setPeer("", "left");
    if (method === "leave") this.#suspectedEnd = new ConnectionLost(1000, "you left");
    const sockets = ["auth", "join"].includes(method) || !this.#silent ? [this.#socket] : [this.#silent.socket, method === "leave" ? this.#socket : null];
    for (const socket of sockets) if (socket?.readyState === OPEN) socket.send(text);
  }

  /** Wait for `ms`. Rejects at once when the client closes. */
  async #sleep(ms: number): Promise<void> {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const wait = new Promise<void>((resolve) => (timer = setTimeout(resolve, ms)));
    await Promise.race([wait, this.#ended]).finally(() => clearTimeout(timer));
  }

  // ---- the socket

  /** Run the first connection for `join` or `authenticate`, and close the client if that fails. Reject at once if `leave` is called. */
  async #start<Result>(verb: string, token: Token, connect: () => Promise<Result>): Promise<Result> {
    const isFirst = this.state === "idle" || (this.state === "open" && verb === "join");
    if (!isFirst) throw new PalaverError(`${verb} may be called once, even if it fails: create a new client`, "wrong_state");
    if (!this.#WebSocket && !globalThis.WebSocket)
      throw new PalaverError("no WebSocket here: take Node 26, or give a class, new Palaver(url, { WebSocket })", "unsupported");
    this.#credentials.set(token);
    this.#watchPage("addEventListener");
    this.#setState("connecting");
    try {
      return await Promise.race([connect(), this.#ended]);
    } catch (error) {
      this.#end(error);
      throw error;
    }
  }

  async #authenticate(room?: string): Promise<AuthResult> {
    await this.#connect(room);
    return this.#sendAuth(await this.#credentials.token()).catch(this.#credentials.rethrow);
  }

  #sendAuth(token: string | undefined): Promise<AuthResult> {
    return this.#callNow("auth", { token }, (reply) => {
      [this.#authenticatedSocket, this.#requests.maxBytes] = [this.#socket, reply.limits?.messageBytes ?? Infinity];
      return reply;
    });
  }

  /** Join for the first time. Follow redirects, retry while a node is unavailable, and with `shouldWait` also after transient refusals. */
  async #joinFirstTime({ room, ...request }: Omit<JoinRequest, "token">, shouldWait: boolean): Promise<void> {
    let expiresAt = performance.now() + REQUEST_MS;
    for (let redirects = 0, wasRefused = false, isQueued = false; ; ) {
      try {
        await this.#connect(room);
        this.#joinParams ??= { ...request, room: room ?? String((await this.#authenticate()).grants.room) };
        await this.#joinOrResume(isQueued);
        return;
      } catch (error: any) {
        // Only these reasons are retried quickly. A full room gives no delay, and a banned client must report the ban at once.
        let quickRetryMs = ["unavailable", "rate_limited"].includes(error.reason) ? error.waitMs ?? null : null;
        if (wasRefused && UNAUTHENTICATED.includes(error.code)) quickRetryMs = 0;
        wasRefused = error instanceof RequestRefused;
        const waitMs = shouldWait ? joinRetryMs(error) : null;
        isQueued = shouldWait && Boolean(error.data?.busy);
        if (quickRetryMs !== null && !isQueued && performance.now() + quickRetryMs < expiresAt) {
          await this.#sleep(quickRetryMs);
        } else if (redirects < MAX_REDIRECTS && this.#route.sent(error)) {
          redirects++;
          this.#route.next();
        } else if (waitMs !== null) {
          if (error.retry !== "same" && error.reason !== "room_locked") this.#dropSocket(1000); // another node may answer
          this.#needsOtherNode ||= error.retry === "elsewhere";
          this.#setState("waiting", { error });
          await this.#sleep(waitMs);
          [expiresAt, redirects] = [performance.now() + REQUEST_MS, 0];
        } else throw error;
      }
    }
  }

  /** Open the first socket, unless one is open already. */
  async #connect(room?: string): Promise<void> {
    if (this.#socket) return;
    const timeoutMs = this.state === "waiting" ? () => RECONNECT_MS : undefined;
    const hint = await this.#prepare(room);
    await this.#open((race) => openFirst([this.url].values(), race, this.#WebSocket, hint, { timeoutMs })).catch(async (lost: ConnectionLost) => {
      // After a slow handshake, the diagnosis would only be further work for a busy node.
      throw this.state !== "closed" && lost.code === 1006 && !lost.isSlow ? await diagnoseHandshake(lost, this.url) : lost;
    });
  }

  /** Get a token, and return the hint for a new socket. The token comes first, because a node closes a socket that sends none in time. */
  async #prepare(room = this.#joinParams?.room): Promise<RoomHint> {
    await Promise.race([this.#credentials.token(), this.#ended]);
    return { room: room ?? this.#credentials.room, spreads: this.#credentials.isViewer || Boolean(this.room?.audience) || this.#needsOtherNode };
  }

  async #joinOrResume(keepWaiting = false): Promise<void> {
    const [socket, ticket] = [this.#socket, this.#ticket];
    const call = this.room?.call; // a room that has to be created again keeps its kind of call
    const token = await this.#credentials.token();
    const params = { ...this.#joinParams, ...(call && { call }), ...(keepWaiting && { keepWaiting }), token };
    const join = async (params: object): Promise<void> => {
      const sendJoin = () => {
        if (!socket || socket !== this.#socket) throw new ConnectionLost(1006);
        return this.#callNow("join", params, this.#onJoined.bind(this), this.#joinMs + (keepWaiting ? KEEP_WAITING_MS : 0));
      };
      const isNew = socket && socket === this.#socket && socket !== this.#authenticatedSocket;
      // `wrong_state` means that a header of the handshake, or a refused join, has authenticated the socket.
      const reply = isNew && byteLength(encodeRequest("join", params)) > SMALL_JOIN_BYTES
        ? this.#sendAuth(token).then(sendJoin, (error) => (error.reason === "wrong_state" ? sendJoin() : Promise.reject(error)))
        : sendJoin();
      reply.catch((error) => error.reason === "timeout" && !error.code && (this.#joinMs = Math.min(2 * this.#joinMs, 4 * REQUEST_MS)));
      if (this.#silent) {
        this.#mayReplaceItself = true;
        this.#announceSilence();
      }
      return reply.catch(this.#credentials.rethrow).catch((error) => {
        const { move, closeCode = 4503 } = error.data ?? {};
        if (move) {
          this.#ticket = null;
          this.#onEvent("youMoved", move);
        }
        // The end of a temporary ban brings nobody back.
        const hasEnded = error.reason === "session_ended" || (this.#previous && error.reason === "banned" && error.retry === "same");
        throw hasEnded ? new ConnectionLost(move ? 4010 : closeCode, error.message) : error;
      });
    };
    if (ticket) {
      const resume = { ticket, lastSeq: this.#seq, epoch: this.room?.epoch };
      try {
        return await join({ ...params, resume, producers: undefined, offer: undefined }); // a resumed session keeps its media
      } catch (error) {
        if (!(error instanceof RequestRefused) || error.retry !== "never" || this.#silent?.hasAnswered) throw error;
        if (this.#suspectedEnd) throw this.#suspectedEnd;
        if (this.#reconnector && error.reason === "not_found") this.#reconnector.seat = null;
        // Another node may not know the ticket, which does not make it invalid at the node that issued it.
        if (this.url === this.#ticketIssuer && error.reason === "not_found") this.#ticket = null; // already used, or expired
      }
    }
    return join({ ...params, previous: this.#previous });
  }

  async #open(open: (race: AbortController) => Promise<OpenSocket>): Promise<void> {
    this.#opening = new AbortController();
    const { url, socket } = await open(this.#opening);
    if (this.state === "closed") {
      socket.close(1000);
      throw new ConnectionLost(1000, "you left");
    }
    this.#route.current = url;
    this.#socket = socket;
    socket.onmessage = ({ data }) => this.#onMessage(socket, data);
    socket.onclose = ({ code, reason }) => this.#isInUse(socket) && this.#dropSocket(code, reason, socket, this.#doubtsCloseCodes);
  }

  /** Whether a `join` awaits its reply. */
  get #isJoining(): boolean {
    return this.#requests.sent.some(({ method }) => method === "join");
  }

  #isInUse(socket: Socket): boolean {
    return socket === this.#socket || socket === this.#silent?.socket;
  }

  /** Close a socket, by default the current one, because it is lost or unusable. Then reconnect, or close the client if the loss is final. */
  #dropSocket(code: number, text = "", socket = this.#socket, isInDoubt = false): void {
    if (!socket) return;
    const silent = socket === this.#silent?.socket ? this.#silent : null;
    const hadSession = silent !== null || (this.state === "joined" && !this.#silent);
    if (silent) this.#takeSilent();
    else this.#socket = null;
    if (hadSession) this.#heartbeat.stop();
    socket.close(code >= 4000 ? code : 1000);
    const error = new ConnectionLost(code, text);
    if (!hadSession && UNAUTHENTICATED.includes(code)) Object.assign(error, { reason: "timeout", final: false });
    if (isInDoubt) Object.assign(error, { final: false }); // a proxy may have chosen the code, so ask the node by a resume
    if (hadSession && (OVERSIZED.includes(code) || code === 4505)) {
      // Requests have caused the close. They fail, and the session goes on.
      if (code === 4505) this.#sentMessages.withdraw();
      else this.#requests.failLargest(error.message);
      Object.assign(error, { final: false });
    }
    const mayHaveEnded = hadSession && (isInDoubt ? SESSION_ENDS.includes(code) : code === 4504 && this.#mayReplaceItself);
    if (mayHaveEnded) this.#suspectedEnd = new ConnectionLost(code, text);
    const isLost = (method: string) => (method === "heartbeat" ? hadSession : !silent && ["auth", "join"].includes(method));
    this.#requests.fail(error, isLost); // a resume sends the others again
    if (this.state === "open" || (hadSession && error.final && !mayHaveEnded)) this.#end(error);
    else if (silent) this.#announceSilence(silent);
    else if (hadSession) void this.#reconnect(error);
    else if (error.reason !== "timeout") this.#reconnector?.wake(); // a pending join handles the error; a pause is for this node only
  }

  /** Resume on a socket whose session the node has detached. The node ignores all requests before the next `join`. */
  #onReset(socket: Socket, reason: string): void {
    if (this.state !== "joined" || this.#silent || this.#isJoining) return this.#dropSocket(4010, reason, socket);
    const error = new ConnectionLost(4010, reason);
    this.#heartbeat.stop();
    this.#requests.fail(error, (method) => method === "heartbeat");
    void this.#reconnect(error);
    this.#setState("reconnecting", { attempt: 0, waitMs: 0, error, url: this.url });
  }

  /** Look for another socket after a missed heartbeat, and keep the current one. After a change of network, the node is not to blame. */
  #onSilence(hasNetworkChanged: boolean): void {
    if (this.#silent) this.#silent.hasAnswered = false;
    if (this.#silent || !this.#socket) return;
    const cancelAnnouncement = deadline(SILENCE_MS, () => this.#announceSilence());
    [this.#silent, this.#socket] = [{ socket: this.#socket, url: this.url, hasAnswered: false, cancelAnnouncement }, null];
    void this.#reconnect(new ConnectionLost(4003, "the server is silent"), !hasNetworkChanged);
  }

  /** Enter the state `reconnecting`, once the silence is more than a short stall of the node. */
  #announceSilence(silent = this.#silent): void {
    if (silent && this.state === "joined") this.#setState("reconnecting", silent.attempt);
  }

  /** Stop treating a socket as silent, and return that socket. */
  #takeSilent(): Socket | undefined {
    const silent = this.#silent;
    this.#silent = null;
    silent?.cancelAnnouncement();
    return silent?.socket;
  }

  /** Give up the search for another socket, if there is one, and continue on the socket that was silent. */
  #returnToSilent(): void {
    if (!this.#silent) return;
    this.#stopReconnecting();
    this.#dropSocket(1000);
    this.#route.current = this.#silent.url;
    this.#socket = this.#takeSilent() ?? null;
    if (this.state === "reconnecting") this.#setState("joined", { resumed: true });
  }

  #stopReconnecting(): void {
    this.#reconnector?.wake();
    this.#reconnector = null;
    this.#opening?.abort();
  }

  async #reconnect(loss: ConnectionLost, isSilent = false): Promise<void> {
    let cause: PalaverError = loss;
    const onAttempt = (attempt: ReconnectAttempt) => {
      if (this.#silent && this.state === "joined") this.#silent.attempt = attempt;
      else this.#setState("reconnecting", attempt);
    };
    const reconnector = (this.#reconnector = new Reconnector(loss, this.#route, onAttempt, isSilent, this.#ticket ? this.#session : null));
    const isStopped = () => this.#reconnector !== reconnector;
    while (!isStopped()) {
      try {
        if (!this.#socket) await this.#open((race) => reconnector.open(cause, race, this.#WebSocket, () => this.#prepare()));
        await this.#joinOrResume();
        return;
      } catch (error: any) {
        if (isStopped()) return;
        if (this.#silent?.hasAnswered) return this.#returnToSilent();
        cause = error;
        this.#route.sent(error);
        this.#announceSilence();
        const isFull = error.reason === "limit"; // another node may have space, or this one later
        const isFinal = error.final || (error.retry === "never" && !isFull && !this.#route.refused(error.reason));
        if (isStopped()) return; // a listener has left the room
        this.#needsOtherNode ||= error.retry !== "same" && !(error instanceof ConnectionLost) && error.reason !== "token_unavailable";
        if (error.retry === "same") await reconnector.pauseOnSocket(error);
        else this.#dropSocket(1000);
        if (isFinal && this.#silent) await reconnector.pause(SILENCE_MS);
        if (isFinal && !isStopped()) this.#end(error);
      }
    }
  }

  #end(error: any): void {
    if (this.state === "closed") return;
    this.#closeError = error;
    this.#watchPage("removeEventListener");
    this.#setState("closed", { error });
    this.#leaseKeeper.setPeer("");
    this.#rejectEnded(error);
    this.#stopReconnecting();
    this.#takeSilent()?.close(1000);
    this.#heartbeat.stop();
    const socket = this.#socket;
    this.#socket = null;
    socket?.close(1000);
    this.#requests.fail(error);
    this.#peerRequests.fail(error);
    this.#credentials.release();
  }

  /** Add or remove the listeners for changes of the page and its network. */
  #watchPage(method: "addEventListener" | "removeEventListener"): void {
    for (const change of ["online", "offline", "pageshow"]) globalThis[method]?.(change, this.#onNetworkChange);
    globalThis.document?.[method]("visibilitychange", this.#onNetworkChange);
    globalThis[method]?.("pagehide", this.#onPageHide);
  }

  #setState(state: State, detail: Partial<StateChange> = {}): void {
    this.state = state;
    this.emit("state", { state, ...detail });
  }

  // ---- messages

  #onMessage(socket: Socket, data: string): void {
    if (!this.#isInUse(socket)) return;
    if (socket === this.#silent?.socket) {
      this.#silent.hasAnswered = true;
      if (!this.#isJoining) this.#returnToSilent();
    }
    if (socket !== this.#socket || !this.#silent) this.#heartbeat.onMessage();
    try {
      const parsed = JSON.parse(data);
      for (const message of Array.isArray(parsed) ? parsed : [parsed]) {
        if (!this.#isInUse(socket)) return; // the previous message has closed the socket
        if (message.method === "socketKeepalive" && message.params?.nodes) this.#route.setClusterUrls(message.params.nodes);
        if (message.method === "socketKeepalive") continue;
        if (message.method === "socketReset") this.#onReset(socket, message.params.reason);
        else if (message.method === "socketClosing") this.#dropSocket(message.params.code, message.params.reason, socket);
        else if (message.method !== undefined) this.#onEvent(message.method, message.params ?? {});
        else this.#requests.settle(message);
      }
    } catch (error) {
      console.error("not a message of this protocol", error);
      if (this.#isInUse(socket)) this.#dropSocket(1002, "not a message of this protocol", socket);
    }
  }

  #onEvent(type: string, params: any, replayed = false): void {
    if (params.seq !== undefined) {
      const hasGap = !replayed && (params.prev !== this.#seq || params.epoch !== this.room?.epoch);
      if (hasGap) return this.#dropSocket(4010, "an event is missing", this.#silent?.socket);
      this.#seq = params.seq;
    }
    if (type === "peerLeft" && this.#room.holdsBack(params)) {
      if (!this.peers.get(params.peer)?.suspended) this.#onEvent("peerSuspended", { peer: params.peer });
      return;
    }
    if (type === "peerLeft")
      for (const { id, peer } of [...this.producers.values()])
        if (peer === params.peer) this.#onEvent("producerClosed", { id, peer, reason: params.reason });
    if (type === "youToken") void this.#credentials.handleExpiry(this, params.token);
    // Deferred, because the event may be one of several in the reply to a resume.
    if (type === "youMoved") queueMicrotask(() => this.#followMove(params));
    if (!this.#room.apply(type, params) || this.#intercept(type, params)) return;
    if (type === "peerJoined") this.#absentPeers.followReturn(params.identity);
    this.#deliver(type, params, false);
    this.emit("changed", {});
  }

  /** Emit an event of the room, and mark a late message. */
  #deliver(type: string, params: any, isInSnapshot: boolean): void {
    if (type === "message" && this.#lateMessages.record(params, isInSnapshot)) params.late = true;
    else if (type === "messagesDeleted" && params.identity === this.you?.identity) this.#sentMessages.withdraw();
    else if (type === "roomUpdated") this.#requests.repeatMessages(this.#sentMessages.followChat(params.chat), REQUEST_MS);
    this.emit(type, params);
  }

  /** Pass an event to the parts of the client. Return true if the application must not get the event. */
  #intercept(type: string, params: any): boolean {
    return this.#peerRequests.handleEvent(type, params, this.peers) || this.#leaseKeeper.handleEvent(type, params);
  }

  /** Leave the room, and join the destination of a move as a new session with the same name and attributes. */
  #followMove({ room, roomEpoch, token }: Events["youMoved"]): void {
    const { name, attributes } = this.you ?? {};
    this.#joinParams = { ...this.#joinParams, room, ...(name && { name }), ...(attributes && { attributes }) };
    // Only a client that follows late yields to a newer device.
    this.#previous &&= { ...this.#previous, epoch: roomEpoch, ...(this.#ticket && { joinedAt: null }) };
    this.#ticket = null;
    this.#leaseKeeper.setPeer("", "left");
    this.#returnToSilent();
    if (token) this.#credentials.storeForNewRoom(token);
    if (this.#socket?.readyState === OPEN) this.#socket.send(JSON.stringify({ jsonrpc: "2.0", method: "leave", params: {} }));
    this.#dropSocket(4010, "moved to another room");
  }

  #onJoined(reply: JoinResult): void {
    [this.#needsOtherNode, this.#joinMs] = [false, REQUEST_MS];
    [this.#ticket, this.#ticketIssuer, this.#session] = [reply.session.ticket, this.url, reply.session];
    [this.#mayReplaceItself, this.#suspectedEnd, this.#doubtsCloseCodes] = [false, null, Boolean(reply.session.confirmsEnds)];
    this.#previous = { ticket: this.#ticket, lastSeq: 0, epoch: reply.room.epoch, joinedAt: reply.you.joinedAt ?? null };
    this.#takeSilent()?.close(4003);
    this.#requests.fail(new ConnectionLost(4003), (method) => method === "heartbeat");
    this.#route.setClusterUrls(reply.nodes ?? []);
    this.iceServers = (reply.iceServers ?? []) as RTCIceServer[];
    this.#hasDataChannels = reply.dataChannels ?? false;
    this.limits = reply.limits ?? {};
    this.#authenticatedSocket = this.#socket;
    [this.#requests.maxBytes, this.#requests.nodeHasQueues] = [reply.limits?.["messageBytes"] ?? Infinity, Boolean(reply.session.hasQueues)];
    const hadJoined = this.you !== null;
    const resumed = hadJoined && reply.resumed;
    if (!resumed && hadJoined) {
      const lost = new PalaverError("the session was lost", "rejoined");
      this.#requests.fail(lost);
      this.#peerRequests.fail(lost);
      this.#sentMessages = new SentMessages();
    }
    this.#leaseKeeper.setPeer(reply.you.peer);
    this.#sentMessages.followResume(); // a missed event must not cause the previous repetitions
    const withheld = resumed && !Array.isArray(reply.missed) ? this.#withholdMessages(reply) : [];
    this.state = "joined";
    // Before the events, because their listeners may send newer requests.
    this.#requests.resume(this.#sentMessages.repeatAfter(reply.you.lastMessage), REQUEST_MS);
    if (resumed && Array.isArray(reply.missed)) {
      this.#room.details = reply.room;
      for (const { method, params } of reply.missed as { method: string; params: any }[])
        if (!(params.seq <= this.#seq)) this.#onEvent(method, params, true); // the previous socket may have delivered some meanwhile
    } else {
      this.#lateMessages.correct(reply.messages ?? []);
      const changes = this.#room.replace(reply, !resumed);
      this.emit("snapshot", { fresh: !resumed });
      for (const [type, params] of changes) if (!this.#intercept(type, params)) this.#deliver(type, params, true);
      this.emit("changed", {});
    }
    this.#seq = reply.seq;
    if (withheld.length > 0) this.emit("messagesWithheld", { ids: withheld });
    this.#sentMessages.followResume(reply.you.lastMessage, reply.room.chat);
    if (this.#credentials.isDue) void this.#credentials.renew(this); // `setToken` was called while the join was in flight
    const onTimeout = (timeoutMs: number) => this.#onSilence(timeoutMs === NETWORK_CHANGED_MS);
    this.#heartbeat.start(reply.session.pingMs, (mayWait) => this.#sendHeartbeat(mayWait), onTimeout, () => this.rttMs ?? 0);
    this.#absentPeers.report();
    // A node of release 0.8 does not say whether its snapshot is complete.
    const mayLack = resumed && !Array.isArray(reply.missed) && reply.mayLackMessages !== false;
    this.emit("state", { state: "joined", resumed: Boolean(resumed), ...(mayLack && { mayLackMessages: true }) });
  }

  /**
   * Give up the messages that were meant for a locked room, if the snapshot has no lock, and a stranger. Return the ids of those that a node
   * has acknowledged. The calls of the others fail.
   */
  #withholdMessages({ room, peers, you }: JoinResult): string[] {
    const known = new Set([...this.peers.values()].map(({ identity }) => identity));
    if (!this.room?.locked || room.locked || peers.every(({ identity }) => known.has(identity))) return [];
    const ids = [...this.#sentMessages.repeatAfter(you.lastMessage)].map(({ id }) => id ?? "");
    this.#sentMessages.withdraw();
    const conflict = { code: -32008, message: "the room has lost its lock, and has a stranger", data: { reason: "conflict" } };
    this.#requests.fail(new RequestRefused("sendMessage", conflict), (method) => method === "sendMessage");
    return ids;
  }

  /** Send a heartbeat. Return the size of the unanswered requests, which may still be ahead of the heartbeat, in bytes. */
  #sendHeartbeat(mayWait: boolean): number {
    const [sentAt, bytesAhead] = [performance.now(), this.#requests.sent.reduce((sum, { bytes }) => sum + bytes, 0)];
    const timestamp = Date.now();
    this.call("heartbeat", { t: timestamp, rttMs: this.rttMs ?? undefined, seqSeen: this.#seq, mayWait }).then(
      ({ t, serverTime, nodes }) => {
        if (nodes) this.#route.setClusterUrls(nodes);
        this.rttMs = Math.max(0, Math.round(performance.now() - sentAt - (t - timestamp))); // the node adds its wait to `t`
        this.#heartbeat.wasMissed = false;
        if (this.#credentials.needsIceServers(this.iceServers, serverTime / 1000) || this.#credentials.isDue) void this.#credentials.renew(this);
      },
      () => {},
    );
    return bytesAhead;
  }
}
