/** Negotiation with one participant of a peer-to-peer call: offers, answers, glare, and the recovery from their failures. */

import { retryMs, type Call, type Source } from "./palaver-call.js";
import type { ChannelHub } from "./palaver-channel-hub.js";
import { PalaverError, RequestRefused } from "./palaver-errors.js";
import { hasBundle, PeerConnection, type PeerAddress } from "./palaver-peer-connection.js";
import { PeerTracks } from "./palaver-peer-tracks.js";
import type { LocalPeer } from "./palaver-room.js";
import type { Palaver } from "./palaver.js";
import type { TransportAnswer, TransportIce, TransportOffer, TransportRejected, TransportRestart } from "./protocol.js";

/** Time after which an unanswered offer is repeated, in ms. Doubles with each repetition, up to `MAX_REPEAT_MS`. */
const [REPEAT_MS, MAX_REPEAT_MS] = [5000, 60_000];
/** Number of unanswered offers in a row after which a peer that has a call counts as silent. */
const SILENT_OFFERS = 2;
/** Time after a negotiation within which the connection must connect, in ms. A browser without remote candidates never gives up. */
const CONNECT_MS = 15_000;
/** Extra delay before the answerer restarts a connection, in ms, so that the offerer can restart the connection first. */
const ANSWERER_DELAY_MS = 5000;
/** Maximum length of the message in `sdpReject`, a limit of the protocol. */
const MAX_CAUSE_LENGTH = 500;
/** Refusals of an answer whose offer the node no longer has. */
const OUTDATED = ["stale_generation", "wrong_state"];

function mayCall(you: LocalPeer | null): boolean {
  const { hidden, canPublish, canSubscribe } = you?.grants ?? {};
  return !hidden && (canSubscribe !== false || (canPublish !== false && you?.role !== "observer"));
}

/** Description or other event of the peer, as far as it identifies a negotiation. */
type Negotiation = Pick<TransportOffer, "transport" | "generation">;

/** Functions of the call that all its peers share. */
export interface Mesh {
  /** Return whether no connection of the call works, which the call reports itself. */
  isCutOff(): boolean;
  checkBlocked(): void;
  /** Return whether the participant announces tracks of a peer-to-peer call. */
  hasCall(peer: string): boolean;
  restoreMedia(): void;
  /** Data channels of the call, once the program has asked for one and their module has loaded. */
  channels?: ChannelHub;
  /** Loading of that module, which signaling waits for, so that the first offer has all sections. Never rejects. */
  loading?: Promise<unknown>;
}

/**
 * Another participant, with the connection to that participant. All signaling steps run one at a time, and the connection may be replaced
 * in any of them.
 *
 * Invariant: while this side has an open offer, owes one, or has a connection that is not connected, a deadline runs, and an offer follows
 * the deadline. No failure therefore needs a recovery of its own. The deadline pauses while either side has no socket, so the call must
 * run `update` after each change of the room or the client's state.
 */
export class RemotePeer {
  connection: PeerConnection | undefined;
  /** Identity of the participant, by which the connection finds the participant's next session. */
  readonly identity: string | undefined;
  readonly #client: Palaver;
  /** Emitter of the received tracks; undefined while the program learns of a new session. */
  #tracks: PeerTracks | undefined;
  #queue: Promise<void> = Promise.resolve();
  #deadline: ReturnType<typeof setTimeout> | undefined;
  #isClosed = false;
  /** Whether this side has to offer, unless the peer does so first. */
  #owesOffer = false;
  /** Whether the peer has rejected the latest description, and so may lack sections that this side has. */
  #isRejected = false;
  /** Whether this side has made the latest offer. */
  #isOfferer = false;
  /** Whether the peer supports BUNDLE, as far as this side knows. */
  #isBundled = true;
  /** Whether the peer has supported sections for screens on the previous connection. */
  #supportsScreens = false;
  /** Whether the peer has sent a description, and has not hung up since. */
  #hasNegotiated = false;
  /** Generation while there is no connection. */
  #generation: number;
  /** Generation under which the current description was first sent. Its repetitions have the same candidates. */
  #firstGeneration = 0;
  /** Generation of the last local offer that the node has delivered, or 0 after a lost glare. */
  #deliveredGeneration = 0;
  /** Generation of the peer's open offer that this side has missed and asked for. */
  #requestedGeneration = 0;
  /** Latest offer of the peer that waits in the queue. */
  #waitingOffer: TransportOffer | undefined;
  /** Number of offers since the last completed negotiation that have failed or missed their deadline. */
  #failedOffers = 0;
  /** Whether the last offer has failed before the node could deliver it. */
  #hasOfferFailed = false;
  /** Number of times that the connection has failed since it was last connected. */
  #failedConnections = 0;
  /** Reasons of the problems that were reported since the connection last worked after a negotiation. */
  readonly #problems = new Set<string>();

  /** `generation` is the last one that an earlier call has used with this address. */
  constructor(private readonly call: Call, private readonly mesh: Mesh, readonly address: PeerAddress, generation: number) {
    this.#client = call.client;
    this.identity = call.client.peers.get(address.to)?.identity;
    this.#tracks = new PeerTracks(call, address);
    this.#generation = generation;
  }

  get generation(): number {
    return this.connection?.generation ?? this.#generation;
  }

  /** Whether media can flow now, so that the connection is worth keeping without a node. */
  get isConnected(): boolean {
    return this.connection !== undefined && this.connection.isConnected && this.connection.isWorking;
  }

  /** Whether this side waits for neither a description nor a connection. */
  get isSettled(): boolean {
    const { connection } = this;
    return !this.#owesOffer && !connection?.isOffering && !(connection?.isInUse && !connection.isConnected);
  }

  /** Local tracks to send. Sources that are muted or not announced send nothing. */
  get #sentTracks(): Map<Source, MediaStreamTrack> {
    const sent = [...this.call.local.values()].filter(({ producer, muted, held }) => producer && !muted && !held);
    return new Map(sent.map(({ source, track }) => [source, track]));
  }

  /** Whether the program uses channels, and neither side has media. */
  get #isDataOnly(): boolean {
    const { mesh, call, address, connection } = this;
    return !!mesh.channels && call.local.size === 0 && !mesh.hasCall(address.to) && !connection?.receivedTracks.length;
  }

  get #name(): string {
    const participant = this.#client.peers.get(this.address.to);
    return participant?.name || (participant?.identity ?? this.address.to);
  }

  // ---- reasons to negotiate

  /** Offer at once, unless the connection works and has no open offer. */
  connect(): void {
    void this.#enqueue(() => (this.connection && this.isSettled ? this.#offerMissing() : this.#offerAgain()));
  }

  /** Offer after `delayMs`, unless the peer has offered by then. */
  connectAfter(delayMs: number): void {
    this.#owesOffer = true;
    this.#setDeadline(delayMs);
    this.update();
  }

  /**
   * Keep the connection after either side has got a new session, in which the participant is `peer`. An offer must follow, from which the
   * node learns of the connection and applies its grants. The program gets the same tracks again, after the events of the new session.
   */
  continueWith(peer: string): void {
    this.#tracks?.update([]);
    [this.#tracks, this.address.to, this.#owesOffer] = [undefined, peer, true];
    this.#firstGeneration = this.#deliveredGeneration = this.#requestedGeneration = this.#failedOffers = 0;
    queueMicrotask(() => {
      if (this.#isClosed) return;
      this.#tracks ??= new PeerTracks(this.call, this.address);
      this.update();
      this.call.emit("connection", { peer: this.address.to, state: this.connection?.pc.connectionState });
    });
  }

  /** Send the call's current tracks and channels, with a further offer if one of them has no section. */
  publish(): void {
    this.assignTracks();
    void this.#enqueue(() => (this.connection || this.#owesOffer ? this.#offerMissing() : this.#offer()));
  }

  assignTracks(): void {
    this.connection?.assignTracks(this.#sentTracks);
  }

  /** Restart ICE if the path is lost, and make the offer that had to wait for a socket. `isSilent` means that incoming RTP has stopped. */
  async restore(isSilent: boolean): Promise<void> {
    const { connection, generation } = this;
    const isLost = connection?.isInUse && (await connection.isPathLost(isSilent).catch(() => false));
    await this.#enqueue(async () => {
      if (this.generation !== generation) return; // one of the peers has offered since
      if (isLost) connection.needsRestart = true;
      await (isLost || !this.connection || this.#owesOffer ? this.#offer() : this.#offerMissing());
    });
  }

  /** Apply mutes to the received tracks, report a failed connection, and start or stop the deadline. */
  update(): void {
    if (this.#isClosed) return;
    const { connection } = this;
    const isReachable = this.#client.state === "joined" && !this.#client.peers.get(this.address.to)?.suspended;
    if (!isReachable || this.isSettled) this.#clearDeadline();
    else if (!this.#deadline && (this.#owesOffer || connection?.isOffering))
      this.#setDeadline(Math.min(MAX_REPEAT_MS, REPEAT_MS * 2 ** this.#failedOffers));
    else if (!this.#deadline) this.#setRestartDeadline(CONNECT_MS);
    if (isReachable && connection?.hasFailed && !this.mesh.isCutOff())
      this.#report("peer_unreachable", `nothing gets through to ${this.#name}: the node may offer no TURN server, or a firewall may be in the way`);
    this.#tracks?.update(this.connection?.receivedTracks ?? []);
    if (!this.#isClosed) this.mesh.channels?.update(this);
  }

  close(): void {
    this.#isClosed = true;
    this.#clearDeadline();
    this.#disconnect();
  }

  // ---- events of the peer

  onOffer(offer: TransportOffer): void {
    this.#waitingOffer = offer;
    void this.#enqueue(async () => {
      const newest = this.#waitingOffer;
      if (newest === offer) this.#waitingOffer = undefined;
      else if (newest?.transport === offer.transport) return;
      await this.#answer(offer);
    });
  }

  onAnswer(answer: TransportAnswer): void {
    this.#handle(answer, async () => {
      const { connection } = this;
      if (connection?.isOffering && answer.generation === connection.generation) await this.#accept(connection, answer);
    });
  }

  onCandidates(ice: TransportIce): void {
    this.#handle(ice, async () => {
      if (ice.generation >= this.#firstGeneration) await this.connection?.addCandidates(ice.candidates ?? []);
    });
  }

  /** Repeat an open offer, which the peer has missed. Without one, the peer is about to offer, unless the node only suspects a loss. */
  onRestart(restart: TransportRestart): void {
    this.#handle(restart, async () => {
      if (this.connection?.isOffering) await this.#offer();
      else if (restart.reason !== "lost" || !this.connection?.isAnswered) this.#owesOffer = true;
    });
  }

  onRejected(rejected: TransportRejected): void {
    this.#handle(rejected, async () => {
      if (rejected.generation >= this.#firstGeneration) {
        this.#isRejected = true;
        this.#abandon();
      }
      this.#report("sdp_rejected", `${this.#name} cannot use the description of this side: ${rejected.message}`);
    });
  }

  #handle({ transport }: Negotiation, step: () => Promise<void>): void {
    void this.#enqueue(async () => (transport === this.address.transport ? step() : undefined));
  }

  /** Run a signaling step after all earlier ones. Never rejects. */
  #enqueue(step: () => Promise<void>): Promise<void> {
    return (this.#queue = this.#queue.then(async () => {
      if (this.mesh.loading) await this.mesh.loading;
      if (this.#isClosed) return;
      await step().catch((error) => this.#reportError(error));
      this.update();
      this.mesh.checkBlocked();
    }));
  }

  // ---- the deadline

  #setDeadline(delayMs: number): void {
    this.#clearDeadline();
    const deadline = setTimeout(() => this.#enqueue(async () => (this.#deadline === deadline ? this.#onDeadline() : undefined)), delayMs);
    this.#deadline = deadline;
  }

  /** Set the deadline of a connection. The answerer restarts, too, because after offers of the node neither side may be the offerer. */
  #setRestartDeadline(delayMs: number): void {
    this.#setDeadline(delayMs + (this.#isOfferer ? 0 : ANSWERER_DELAY_MS));
  }

  #clearDeadline(): void {
    clearTimeout(this.#deadline);
    this.#deadline = undefined;
  }

  async #onDeadline(): Promise<void> {
    this.#clearDeadline();
    if (this.#hasOfferFailed || this.connection?.isOffering) this.#failedOffers++;
    const hasCall = this.#hasNegotiated || this.mesh.hasCall(this.address.to);
    if (hasCall && !this.#hasOfferFailed && this.#failedOffers >= SILENT_OFFERS) this.#report("peer_silent", `${this.#name} does not answer offers`);
    await this.#offerAgain();
  }

  // ---- offers of this side

  /** Offer, with an ICE restart if the connection should be connected and is not. */
  #offerAgain(): Promise<void> {
    if (this.connection?.isInUse && !this.connection.isConnected) this.connection.needsRestart = true;
    return this.#offer();
  }

  /** Offer sections for the local tracks that have none, such as a shared screen, and for channels. An open offer has to be answered first. */
  async #offerMissing(): Promise<void> {
    const { connection } = this;
    if (!connection || connection.isOffering) return;
    const lacksData = this.mesh.channels?.addSection(this);
    if (!connection.addSections([...this.call.local.keys()]) && !lacksData && !this.#isRejected) return;
    this.assignTracks();
    await this.#offer();
  }

  /** Send an offer, or repeat the open one. If this side has no socket, or the peer no session, only note that an offer is due. */
  async #offer(): Promise<void> {
    if (this.#isClosed) return;
    this.#owesOffer = !this.#isDataOnly || this.mesh.channels?.isWanted(this) === true;
    if (!this.#owesOffer) return this.#disconnect(); // the node would refuse the only section
    if (this.#client.state !== "joined" || this.#client.peers.get(this.address.to)?.seatlessMs !== undefined) return;
    this.#hasOfferFailed = false;
    try {
      // The node closes a socket after too many forbidden requests.
      if (!mayCall(this.#client.you)) throw new PalaverError("you may neither send nor receive in a peer-to-peer call", "forbidden");
      const connection = this.#connectionToOffer();
      if (!connection.isOffering || connection.needsRestart) this.#firstGeneration = connection.generation + 1;
      this.#isOfferer = true;
      await connection.offer({ direction: "p2p" });
      [this.#deliveredGeneration, this.#owesOffer] = [connection.generation, false];
    } catch (error: any) {
      await this.#onOfferFailed(error);
    } finally {
      this.#clearDeadline(); // the next one counts from now
    }
  }

  /** Return the connection, or a new one if there is none or the existing one is beyond repair. */
  #connectionToOffer(): PeerConnection {
    const hasHungUp = this.connection?.hasDtlsState("closed");
    if (hasHungUp) this.#hasNegotiated = false;
    if (this.connection && !hasHungUp && !this.connection.hasDtlsState("failed")) return this.connection;
    const connection = this.#use(new PeerConnection(this.#client, this.address, this.#isBundled));
    connection.supportsScreens = this.#supportsScreens;
    // Turning on a device later needs no offer. With a section for each track, the next offers of both sides cannot cross again.
    if (!this.#isDataOnly) connection.addSections(["microphone", "camera", ...this.call.local.keys()]);
    this.mesh.channels?.addSection(this);
    this.assignTracks();
    return connection;
  }

  async #onOfferFailed(error: any): Promise<void> {
    const { connection } = this;
    if (error.reason === "conflict") {
      [this.#deliveredGeneration, this.#isOfferer] = [0, false];
      if (!this.#waitingOffer) this.#requestOffer().catch(() => {}); // the deadline leads here again
    } else if (error.reason === "stale_generation" && connection) {
      connection.generation = Number(error.data.generation);
      if (!this.#waitingOffer) await this.#offer();
    } else {
      this.#hasOfferFailed = true;
      // After an error of the browser, a working connection gets one more try.
      if (!(error instanceof PalaverError) && (!connection?.isWorking || this.#failedOffers > 0)) this.#disconnect();
      throw error;
    }
  }

  /** Ask for the peer's open offer, which wins but has not arrived. Refuse that offer if the peer has ignored the previous request. */
  async #requestOffer(): Promise<void> {
    const generation = (await this.#client.call("iceRestart", this.address, { timeoutMs: REPEAT_MS })).generation - 1;
    const wasIgnored = generation === this.#requestedGeneration && this.connection?.isOffering && !this.#waitingOffer;
    this.#requestedGeneration = generation;
    if (wasIgnored) await this.#client.call("sdpReject", { ...this.address, generation, message: "the offer was missed, and not repeated" });
  }

  /** Apply the answer to the open offer, or offer a new connection if only a new one can take that answer. */
  async #accept(connection: PeerConnection, answer: TransportAnswer): Promise<void> {
    const lacksBundle = connection.isBundled && !connection.isAnswered && !hasBundle(answer.sdp);
    if (lacksBundle) this.#isBundled = false;
    if (lacksBundle || connection.hasDtlsState("closed") || connection.isReplacedBy(answer.sdp)) {
      this.#disconnect();
      return this.#offer();
    }
    try {
      await connection.accept({ type: "answer", sdp: answer.sdp });
    } catch (error: any) {
      if (error.reason === "closed") return;
      this.#abandon();
      return this.#reject(answer, "answer", error.message);
    }
    this.#onNegotiated();
    if (!connection.isInUse) this.#report("sdp_rejected", `${this.#name} accepts none of the offered media`);
    await this.#offerMissing();
  }

  // ---- offers of the peer

  async #answer(offer: TransportOffer): Promise<void> {
    const { connection } = this;
    if (offer.transport !== this.address.transport && connection?.isWorking)
      return this.#reject(offer, "offer", `there is already a connection with the transport id "${this.address.transport}"`);
    if (this.#isOvertaken(offer)) return;
    const wasOffering = connection?.isOffering;
    try {
      const answering = await this.#applyOffer(offer);
      this.#onNegotiated();
      const reply = this.#client.call("sdpAnswer", { ...this.address, sdp: answering.sdp, generation: offer.generation });
      answering.release();
      this.update();
      await reply;
    } catch (error: any) {
      this.#clearDeadline();
      this.#owesOffer ||= wasOffering === true; // the peer's offer has displaced that of this side
      return this.#onAnswerFailed(offer, error);
    }
    await this.#offerMissing();
  }

  /** Return whether the open local offer has replaced an offer of the peer. In a glare, the offer of the larger peer id wins. */
  #isOvertaken({ transport, generation }: TransportOffer): boolean {
    if (transport !== this.address.transport || !this.connection?.isOffering) return false;
    const wins = (this.#client.you?.peer ?? "") > this.address.to;
    return wins ? generation <= this.#deliveredGeneration : generation < this.#deliveredGeneration;
  }

  /**
   * Apply an offer, and return the connection that has the answer. A new connection replaces the old one only if the offer is usable. The
   * fault may be the old connection's: after some unusable descriptions, Chromium refuses all later ones.
   */
  async #applyOffer({ sdp, transport, generation }: TransportOffer): Promise<PeerConnection> {
    const old = transport === this.address.transport && this.connection?.canAnswer(sdp) ? this.connection : undefined;
    const isApplied = await old?.answer(sdp, this.#sentTracks).then(() => true, () => false);
    const connection = old && isApplied ? old : this.#use(await this.#answerWithNewConnection(sdp));
    this.assignTracks(); // a track may have been muted meanwhile
    connection.generation = this.#firstGeneration = generation;
    [this.address.transport, this.#isBundled, this.#isOfferer, this.#deliveredGeneration] = [transport, connection.isBundled, false, 0];
    return connection;
  }

  async #answerWithNewConnection(sdp: string): Promise<PeerConnection> {
    const connection = new PeerConnection(this.#client, this.address, hasBundle(sdp));
    try {
      if (!this.#isClosed) await connection.answer(sdp, this.#sentTracks);
      if (this.#isClosed) throw new PalaverError("the connection was closed", "closed");
      return connection;
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  /** Tell the peer if its offer can never be answered. After a failure of the request, offer unless the peer repeats its offer. */
  #onAnswerFailed(offer: TransportOffer, error: any): void {
    const isOutdated = OUTDATED.includes(error.reason);
    const isFinal = error instanceof RequestRefused ? error.retry === "never" && error.reason !== "not_found" : !(error instanceof PalaverError);
    if (isFinal && !isOutdated) return this.#reject(offer, "offer", error.message);
    this.#owesOffer = true;
    if (!isOutdated) this.#reportError(error);
  }

  #onNegotiated(): void {
    [this.#hasNegotiated, this.#failedOffers] = [true, 0];
    this.#owesOffer = this.#hasOfferFailed = this.#isRejected = false;
    if (this.connection?.isConnected) this.#problems.clear();
    this.#clearDeadline();
  }

  // ---- rejections and problems

  /** Refuse a description of the peer, and report the cause. If that leaves no connection, try once to offer a new one. */
  #reject({ transport, generation }: Negotiation, type: string, cause: string): void {
    const message = [...(cause || "unusable")].slice(0, MAX_CAUSE_LENGTH).join("");
    // The description may be outdated, and a node before release 0.9 does not know the method.
    this.#client.call("sdpReject", { transport, to: this.address.to, generation, message }).catch(() => {});
    this.#owesOffer ||= !this.connection && !this.#problems.has("sdp_rejected");
    this.#report("sdp_rejected", `the ${type} of ${this.#name} cannot be used: ${cause}`);
  }

  /** Give up the current negotiation until the next reason to offer. Keep a connection that an earlier negotiation has made work. */
  #abandon(): void {
    const { connection } = this;
    this.#owesOffer = false;
    this.#clearDeadline();
    if (connection?.isConnected || (connection?.isOffering && connection.isWorking)) connection.withdrawOffer();
    else this.#disconnect();
  }

  #report(reason: string, message: string): void {
    this.#reportError(new PalaverError(message, reason));
  }

  /** Emit `problem`, but for each reason only once until the connection works. */
  #reportError(error: any): void {
    const reason = error.reason ?? error.name;
    // After `not_found`, the event `peerLeft` is on its way.
    if (this.#isClosed || ["closed", "not_found"].includes(reason) || this.#problems.has(reason)) return;
    this.#problems.add(reason);
    this.call.problem(Object.assign(error, { peer: this.address.to }));
  }

  // ---- the connection

  /** Close the current connection, and continue with this one. */
  #use(connection: PeerConnection): PeerConnection {
    this.#disconnect();
    this.connection = connection;
    connection.generation = this.#generation;
    connection.onChange = () => this.update();
    connection.pc.onconnectionstatechange = () => this.#onConnectionState(connection);
    return connection;
  }

  #disconnect(): void {
    this.#generation = this.generation;
    this.#supportsScreens = this.connection?.supportsScreens ?? this.#supportsScreens;
    this.connection?.close();
    this.connection = undefined;
    this.#tracks?.update([]);
  }

  #onConnectionState(connection: PeerConnection): void {
    const state = connection.pc.connectionState;
    if (state === "connected" || state === "failed") connection.report(state);
    if (state === "connected") {
      this.#failedConnections = 0;
      this.#problems.clear();
      connection.watchForSilence(() => this.#replaceSilent());
    }
    if (state === "failed") {
      this.#owesOffer = true;
      this.#setRestartDeadline(retryMs(this.#failedConnections++));
    }
    if (state === "disconnected" && this.#isOfferer && this.#client.state === "joined") this.mesh.restoreMedia();
    this.update();
    this.mesh.checkBlocked();
    this.call.emit("connection", { peer: this.address.to, state });
  }

  /** Close the connection to a silent peer, and offer a new one, which only the peer's page can answer. */
  #replaceSilent(): void {
    this.#disconnect();
    this.mesh.checkBlocked();
    this.connect();
  }
}
