/** Negotiation with one participant of a peer-to-peer call: offers, answers, glare, and the recovery from their failures. */
import { type Call } from "./palaver-call.js";
import type { ChannelHub } from "./palaver-channel-hub.js";
import { PeerConnection, type PeerAddress } from "./palaver-peer-connection.js";
import type { TransportAnswer, TransportIce, TransportOffer, TransportRejected, TransportRestart } from "./protocol.js";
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
export declare class RemotePeer {
    #private;
    private readonly call;
    private readonly mesh;
    readonly address: PeerAddress;
    connection: PeerConnection | undefined;
    /** Identity of the participant, by which the connection finds the participant's next session. */
    readonly identity: string | undefined;
    /** `generation` is the last one that an earlier call has used with this address. */
    constructor(call: Call, mesh: Mesh, address: PeerAddress, generation: number);
    get generation(): number;
    /** Whether media can flow now, so that the connection is worth keeping without a node. */
    get isConnected(): boolean;
    /** Whether this side waits for neither a description nor a connection. */
    get isSettled(): boolean;
    /** Offer at once, unless the connection works and has no open offer. */
    connect(): void;
    /** Offer after `delayMs`, unless the peer has offered by then. */
    connectAfter(delayMs: number): void;
    /**
     * Keep the connection after either side has got a new session, in which the participant is `peer`. An offer must follow, from which the
     * node learns of the connection and applies its grants. The program gets the same tracks again, after the events of the new session.
     */
    continueWith(peer: string): void;
    /** Send the call's current tracks and channels, with a further offer if one of them has no section. */
    publish(): void;
    assignTracks(): void;
    /** Restart ICE if the path is lost, and make the offer that had to wait for a socket. `isSilent` means that incoming RTP has stopped. */
    restore(isSilent: boolean): Promise<void>;
    /** Apply mutes to the received tracks, report a failed connection, and start or stop the deadline. */
    update(): void;
    close(): void;
    onOffer(offer: TransportOffer): void;
    onAnswer(answer: TransportAnswer): void;
    onCandidates(ice: TransportIce): void;
    /** Repeat an open offer, which the peer has missed. Without one, the peer is about to offer, unless the node only suspects a loss. */
    onRestart(restart: TransportRestart): void;
    onRejected(rejected: TransportRejected): void;
}
