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

import { Asking } from "./palaver-asking.js";
import type { Answering } from "./palaver-asking.js";
import { Credentials } from "./palaver-credentials.js";
import type { Token } from "./palaver-credentials.js";
import { Emitter } from "./palaver-emitter.js";
import type { Known } from "./palaver-emitter.js";
import type { ClientEvents, State, StateChange } from "./palaver-events.js";
import { askWhy, ConnectionLost, PalaverError, PeerRefused, RequestRefused } from "./palaver-errors.js";
import { CHANGED_MS, Heartbeat, MEDIA_STOPPED_MS } from "./palaver-heartbeat.js";
import { openFirst } from "./palaver-opening.js";
import type { Opened, Socket, SocketClass } from "./palaver-opening.js";
import type { Leases } from "./palaver-leases.js";
import { Lossy } from "./palaver-lossy.js";
import { newId, Requests } from "./palaver-requests.js";
import type { CallOptions, Given, Message, Result, Saying } from "./palaver-requests.js";
import { Room } from "./palaver-room.js";
import type { Head, Myself, Peer, Producer } from "./palaver-room.js";
import { Route } from "./palaver-route.js";
import { waitOutside, WayBack } from "./palaver-way-back.js";
import type { AuthResult, Join, JoinResult, Verbs } from "./protocol.js";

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

/** Value of `WebSocket.OPEN`. */
const OPEN = 1;
const CALL_MS = 15_000;
const ASK_MS = 10_000;
/** Maximum number of redirects in the first attempt. More would mean that the nodes redirect in a circle. */
const MAX_SENT = 4;
/** Time for which a waiting client reuses a token, in ms, before it asks the application for another one. */
const WAITING_TOKEN_MS = 20_000;

/** Session of one participant in one room. It ends with `leave`, or when the node ends it. */
export class Palaver extends Emitter<ClientEvents> {
  state: State = "idle";
  iceServers: RTCIceServer[] = [];
  /** Round-trip time of the last heartbeat. */
  rttMs: number | null = null;

  #WebSocket: SocketClass | undefined;
  #socket: Socket | null = null;
  #requests = new Requests();
  #room = new Room();
  #asking = new Asking((params, options) => this.call("sendMessage", params, options));
  #lossy = new Lossy((type, params) => this.#event(type, params));
  /** Whether the media node supports data channels. */
  #hasDataChannels = false;
  #seq = 0;
  #ticket: string | null = null;
  #ticketFrom = "";
  #route: Route;
  #request: Omit<JoinRequest, "token" | "wait"> | null = null;
  readonly #credentials = new Credentials();
  #heartbeat = new Heartbeat();
  /** Aborts the attempts to open a socket. */
  #opening: AbortController | null = null;
  #wake = () => {};
  /** Check the socket after the network has changed or the page became visible. It may be dead although no event has said so. */
  readonly #changed = ({ type }: Event) => {
    this.#wake();
    this.#heartbeat.look(type === "online" || type === "offline" ? CHANGED_MS : undefined);
  };
  /** Leave the room when the page closes. A page in the back/forward cache keeps its session, because the user may return. */
  readonly #hidden = (event: Event) => {
    if ("persisted" in event && event.persisted) return;
    this.#sendLeave();
    this.#end(new ConnectionLost(1000, "the page was closed"));
  };
  #endedBy: Error | null = null;
  #over: (why: unknown) => void = () => {};
  /** Rejects with the reason when the client closes, to end other waits. */
  readonly #ended = new Promise<never>((_, reject) => (this.#over = reject));

  /** `url` is the address of the gateway, `wss://…/v1` or `https://…/v1`. Without a global `WebSocket`, as before Node 22, give a class. */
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

  get you(): Myself | null {
    return this.#room.you;
  }

  get room(): Head | null {
    return this.#room.head;
  }

  /** All other participants by peer id. */
  get peers(): Map<string, Peer> {
    return this.#room.peers;
  }

  /** Producers of all other participants. */
  get producers(): Map<string, Producer> {
    return this.#room.producers;
  }

  /** Leases of the room and their holders, as in `leases.get("wheel")?.peer`. */
  get leases(): Leases {
    return this.#room.leases;
  }

  /**
   * Connect and join the room. May be called once. Rejects with RequestRefused or ConnectionLost if the first attempt fails, unless `wait`
   * is set. A `token` that is a function is called at each attempt.
   */
  async join({ token, wait = false, ...rest }: JoinRequest): Promise<void> {
    await this.#begin("join", token, () => this.#enter(rest, wait));
  }

  /**
   * Connect with a token without joining a room, for requests that need none. `join` may follow. Rejects as `join` does. The client closes
   * after a failure, and after a lost connection before `join`.
   */
  authenticate(token: Token): Promise<AuthResult> {
    return this.#begin("authenticate", token, async () => {
      const result = await this.#authenticate();
      this.#become("open");
      for (const message of this.#requests.messages) this.#send(message);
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

  /**
   * Send a request and return its result. The request waits while the client connects, and is sent again after a resume. That is safe
   * because all methods of the protocol are idempotent, if you choose the `id` of what you create. If the node asks for a later attempt,
   * the client makes it within `timeoutMs`.
   */
  call<Verb extends Known<Verbs>>(method: Verb, ...given: Given<Verb>): Promise<Result<Verb>>;
  async call(method: string, params: any = {}, { timeoutMs = CALL_MS }: CallOptions = {}): Promise<any> {
    const ends = Date.now() + timeoutMs;
    for (;;) {
      if (this.state === "closed" || this.state === "idle") {
        const cause = this.#endedBy ? `the session has ended: ${this.#endedBy.message}` : "not in a room";
        throw new PalaverError(`${method}: ${cause}`, "wrong_state");
      }
      try {
        return await this.#call(method, params, ends - Date.now(), ["joined", "open"].includes(this.state), (result) => {
          this.#room.replied(method, params, result);
          if (method === "refreshToken") this.#credentials.keep(result.token ?? params.token);
          if (result.iceServers) this.iceServers = result.iceServers;
          this.emit("changed", {});
          return result;
        });
      } catch (error) {
        const waitMs = error instanceof RequestRefused ? error.waitMs : null;
        if (waitMs === null || Date.now() + waitMs > ends) throw error;
        await this.#pause(waitMs);
      }
    }
  }

  /**
   * Send text or other JSON to everybody, or to the peers in `to`, and return the id of the message. Receivers get one event `message`,
   * even if connections fail. With `keep`, participants who join later get it, too. A `lossy` message may be dropped: it takes a data
   * channel to the media node if there is one. Rejects with RequestRefused if `to` names nobody in the room.
   */
  async say(data: unknown, { topic = "chat", ...how }: Saying = {}): Promise<string> {
    const message = { topic, data, ...how, id: newId() };
    if (how.lossy && !how.keep && this.#room.takesMessage(how.to) && this.#lossy.send(message)) return message.id;
    return (await this.call("sendMessage", message)).id;
  }

  /** Add the data channel for lossy messages to a new connection with the media node, if the node supports it. For calls. */
  carryLossy(pc: RTCPeerConnection): void {
    if (this.#hasDataChannels) this.#lossy.open(pc);
  }

  /** Check at once whether the node still answers, because media have stopped. If it does not, the client reconnects. For calls. */
  checkSocket(): void {
    this.#heartbeat.look(MEDIA_STOPPED_MS);
  }

  /**
   * Call a method at another participant, where it runs once at most. Rejects with PeerRefused, with the reason `timeout`, or as `call`
   * does.
   */
  async ask(peer: string, method: string, params: unknown = null, { timeoutMs = ASK_MS }: CallOptions = {}): Promise<any> {
    return this.#asking.ask(this.peers.get(peer), method, params, timeoutMs);
  }

  /**
   * Offer a method to the other participants. `answering` gets the params and the caller, and returns JSON or a promise of it. It may throw
   * PeerRefused. Return a function that withdraws the method.
   */
  answer(method: string, answering: Answering): () => void {
    this.#asking.methods.set(method, answering);
    return () => void this.#asking.methods.delete(method);
  }

  /** Leave the room and close the client. Never rejects. */
  async leave(): Promise<void> {
    if (this.state === "joined") await this.call("leave", {}, { timeoutMs: 2000 }).catch(() => {});
    else this.#sendLeave();
    this.#end(new ConnectionLost(1000, "you left"));
  }

  /** Send `leave` without waiting for the reply. Also needed during a join, because the node may have created the session already. */
  #sendLeave(): void {
    if (this.#request && this.state !== "closed") this.#call("leave", {}, CALL_MS, true, () => {}).catch(() => {});
  }

  // ---- requests

  #call<Result>(
    method: string, params: object, timeoutMs: number, send: boolean, onResult: (result: any) => Result,
  ): Promise<Result> {
    const { message, reply } = this.#requests.make(method, params, timeoutMs, onResult);
    if (send) this.#send(message);
    return reply;
  }

  #send(message: Message): void {
    if (this.#socket?.readyState === OPEN) this.#socket.send(message.text);
  }

  /** Wait for `ms`. Rejects at once when the client closes. */
  async #pause(ms: number): Promise<void> {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const wait = new Promise<void>((resolve) => (timer = setTimeout(resolve, ms)));
    await Promise.race([wait, this.#ended]).finally(() => clearTimeout(timer));
  }

  // ---- the socket

  /** Start the client for `join` or `authenticate`. Rejects at once if `leave` is called meanwhile. */
  async #begin<Result>(verb: string, token: Token, enter: () => Promise<Result>): Promise<Result> {
    const isFirst = this.state === "idle" || (this.state === "open" && verb === "join");
    if (!isFirst) throw new PalaverError(`${verb} may be called once`, "wrong_state");
    if (!this.#WebSocket && !globalThis.WebSocket)
      throw new PalaverError("no WebSocket here: take Node 22, or give a class, new Palaver(url, { WebSocket })", "unsupported");
    this.#credentials.begin(token);
    this.#watch("addEventListener");
    this.#become("connecting");
    try {
      return await Promise.race([enter(), this.#ended]);
    } catch (error) {
      this.#end(error);
      throw error;
    }
  }

  async #authenticate(): Promise<AuthResult> {
    await this.#connect();
    return this.#call("auth", { token: await this.#credentials.token() }, CALL_MS, true, (reply) => reply);
  }

  /** Join for the first time: follow redirects, and retry while a node is not ready or, with `isPatient`, the room admits nobody. */
  async #enter({ room, ...request }: Omit<JoinRequest, "token">, isPatient: boolean): Promise<void> {
    let ends = Date.now() + CALL_MS;
    for (let sent = 0; ; ) {
      try {
        await this.#connect();
        this.#request ??= { ...request, room: room ?? String((await this.#authenticate()).grants.room) };
        await this.#attempt();
        return;
      } catch (error: any) {
        // Only `unavailable` is worth a quick retry. A full room names no time, and a banned client must learn the reason at once.
        const soonMs = error instanceof RequestRefused && error.reason === "unavailable" ? error.waitMs : null;
        const waitMs = isPatient ? waitOutside(error) : null;
        if (soonMs !== null && Date.now() + soonMs < ends) {
          if (this.#socket) this.#lost(this.#socket, 1000);
          await this.#pause(soonMs);
        } else if (sent < MAX_SENT && this.#route.sent(error)) {
          sent++;
          this.#route.next();
        } else if (waitMs !== null) {
          if (this.#socket && !error.reason.startsWith("room_")) this.#lost(this.#socket, 1000); // another node may answer
          this.#become("waiting", { error });
          await this.#pause(waitMs);
          [ends, sent] = [Date.now() + CALL_MS, 0];
        } else throw error;
      }
    }
  }

  /** Open the first socket, unless one is open already. */
  async #connect(): Promise<void> {
    if (this.#socket) return;
    await this.#open((race) => openFirst([this.url].values(), race, this.#WebSocket)).catch(async (lost: ConnectionLost) => {
      throw this.state !== "closed" && lost.code === 1006 ? await askWhy(lost, this.url) : lost;
    });
  }

  async #attempt(): Promise<void> {
    const ticket = this.#ticket;
    const call = this.room?.call; // a room that has to be created again keeps its kind of call
    const token = await this.#credentials.token(this.state === "waiting" ? WAITING_TOKEN_MS : 0);
    const params = { ...this.#request, ...(call && { call }), token };
    const join = (params: object): Promise<void> =>
      this.#socket ? this.#call("join", params, CALL_MS, true, (reply) => this.#joined(reply)) : Promise.reject(new ConnectionLost(1006));
    if (ticket) {
      const resume = { ticket, lastSeq: this.#seq, epoch: this.room?.epoch };
      try {
        return await join({ ...params, resume, producers: undefined, offer: undefined }); // a resumed session still has them
      } catch (error) {
        if (!(error instanceof RequestRefused) || error.retry !== "never") throw error;
        // Another node may not know the ticket, which does not make it invalid at the node that issued it.
        if (this.url === this.#ticketFrom) this.#ticket = null; // already used, or expired
      }
    }
    return join(params);
  }

  async #open(open: (race: AbortController) => Promise<Opened>): Promise<void> {
    this.#opening = new AbortController();
    const { url, socket } = await open(this.#opening);
    if (this.state === "closed") {
      socket.close(1000);
      throw new ConnectionLost(1000, "you left");
    }
    this.#route.current = url;
    this.#socket = socket;
    socket.onmessage = ({ data }) => this.#message(socket, data);
    socket.onclose = ({ code, reason }) => this.#lost(socket, code, reason);
  }

  /** Close a socket and handle its loss, whether or not the other side knows about it. */
  #lost(socket: Socket, code: number, text = ""): void {
    if (socket !== this.#socket) return;
    this.#socket = null;
    this.#heartbeat.stop();
    socket.close(code >= 4000 ? code : 1000);
    const error = new ConnectionLost(code, text);
    // A node that refuses a token replies to the request first. A close with 4501 before that means that the token was not checked in time.
    if (code === 4501 && this.state !== "joined") Object.assign(error, { reason: "timeout", final: false });
    this.#requests.fail(error, (method) => ["auth", "join", "heartbeat"].includes(method)); // a resume sends the others again
    if (this.state === "open" || (this.state === "joined" && error.final)) this.#end(error);
    else if (this.state !== "joined") return; // the current attempt gets the error
    else void this.#reconnect(error);
  }

  async #reconnect(loss: ConnectionLost): Promise<void> {
    let cause: Error = loss;
    const way = new WayBack(loss, this.#route, (next) => this.#become("reconnecting", next));
    this.#wake = () => way.wake();
    for (;;) {
      try {
        await this.#open((race) => way.open(cause, race, this.#WebSocket));
        await this.#attempt();
        return;
      } catch (error: any) {
        cause = error;
        this.#route.sent(error);
        if ((this.state as State) === "closed") return;
        const isFull = error.reason === "limit"; // a limit of this node, not of the others
        if (error.final || (error.retry === "never" && !this.#route.refused(isFull))) return this.#end(error);
        const socket = this.#socket;
        if (socket) this.#lost(socket, 1000);
      }
    }
  }

  #end(error: any): void {
    if (this.state === "closed") return;
    this.#endedBy = error;
    this.#watch("removeEventListener");
    this.#become("closed", { error });
    this.#over(error);
    this.#wake();
    this.#opening?.abort();
    this.#heartbeat.stop();
    const socket = this.#socket;
    this.#socket = null;
    socket?.close(1000);
    this.#requests.fail(error);
    this.#asking.fail(error);
    this.#credentials.release();
  }

  /** Add or remove the listeners for changes of the page and its network. */
  #watch(how: "addEventListener" | "removeEventListener"): void {
    for (const change of ["online", "offline", "pageshow"]) globalThis[how]?.(change, this.#changed);
    globalThis.document?.[how]("visibilitychange", this.#changed);
    globalThis[how]?.("pagehide", this.#hidden);
  }

  #become(state: State, detail: Partial<StateChange> = {}): void {
    this.state = state;
    this.emit("state", { state, ...detail });
  }

  // ---- messages

  #message(socket: Socket, data: string): void {
    if (socket !== this.#socket) return;
    this.#heartbeat.heard();
    try {
      const parsed = JSON.parse(data);
      for (const message of Array.isArray(parsed) ? parsed : [parsed]) {
        if (socket !== this.#socket) return; // the previous message has closed the socket
        if (message.method !== undefined) this.#event(message.method, message.params ?? {});
        else this.#requests.settle(message);
      }
    } catch (error) {
      console.error("not a message of this protocol", error);
      this.#lost(socket, 1002, "not a message of this protocol");
    }
  }

  #event(type: string, params: any, replayed = false): void {
    if (params.seq !== undefined) {
      const gap = !replayed && (params.prev !== this.#seq || params.epoch !== this.room?.epoch);
      if (gap) {
        if (this.#socket) this.#lost(this.#socket, 4010, "an event is missing");
        return;
      }
      this.#seq = params.seq;
    }
    if (type === "peerLeft")
      for (const { id, peer } of [...this.producers.values()])
        if (peer === params.peer) this.#event("producerClosed", { id, peer, reason: params.reason });
    if (type === "youToken") void this.#credentials.aged(this, params.token);
    if (!this.#room.apply(type, params) || this.#asking.hears(type, params, this.peers)) return;
    this.emit(type, params);
    this.emit("changed", {});
  }

  #joined(reply: JoinResult): void {
    [this.#ticket, this.#ticketFrom] = [reply.session.ticket, this.url];
    this.#route.know(reply.nodes ?? []);
    this.iceServers = (reply.iceServers ?? []) as RTCIceServer[];
    this.#hasDataChannels = reply.dataChannels ?? false;
    const again = this.you !== null;
    const resumed = again && reply.resumed;
    if (!resumed && again) {
      const lost = new PalaverError("the session was lost", "rejoined");
      this.#requests.fail(lost);
      this.#asking.fail(lost);
    }
    const waiting = this.#requests.messages;
    this.state = "joined"; // set before the events, because their listeners may send requests
    if (resumed && Array.isArray(reply.missed)) {
      this.#room.head = reply.room;
      for (const { method, params } of reply.missed as { method: string; params: any }[]) this.#event(method, params, true);
    } else {
      const changes = this.#room.replace(reply, !resumed);
      this.emit("snapshot", { fresh: !resumed });
      for (const [type, params] of changes) if (!this.#asking.hears(type, params, this.peers)) this.emit(type, params);
      this.emit("changed", {});
    }
    this.#seq = reply.seq;
    for (const message of waiting) this.#send(message);
    if (this.#credentials.isUnsent) void this.#credentials.renew(this); // `setToken` was called while the join was in flight
    const silent = () => this.#socket && this.#lost(this.#socket, 4003, "the server is silent");
    this.#heartbeat.start(reply.session.pingMs, () => this.#beat(), silent, () => this.rttMs ?? 0);
    this.emit("state", { state: "joined", resumed: Boolean(resumed) });
  }

  #beat(): void {
    const t = Date.now();
    this.call("heartbeat", { t, rttMs: this.rttMs ?? undefined, seqSeen: this.#seq }).then(
      ({ serverTime, nodes }) => {
        if (nodes) this.#route.know(nodes);
        this.rttMs = Date.now() - t;
        if (this.#credentials.aging(this.iceServers, serverTime / 1000)) void this.#credentials.renew(this);
      },
      () => {},
    );
  }
}
