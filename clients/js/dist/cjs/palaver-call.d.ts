/**
 * Base classes of SFU calls and peer-to-peer calls. `Transport` wraps one RTCPeerConnection and does its signaling. `Call` manages the
 * local tracks and announces them in the room as producers.
 */
import { type AbsenceReason } from "./palaver-absence.js";
import { type CallState, type Kind } from "./palaver-call-state.js";
import type { Channel, ChannelOptions } from "./palaver-channel.js";
import { Emitter } from "./palaver-emitter.js";
import { newId } from "./palaver-requests.js";
import { type CallStats } from "./palaver-stats.js";
import type { MissingReason, VideoDemand, VideoPolicy } from "./palaver-subscriptions.js";
import type { ClientEvents, Palaver } from "./palaver.js";
import type { ConsumerLayers, CreateProducer, SdpOffer, SdpOfferResult } from "./protocol.js";
export { newId };
export type Source = "microphone" | "camera" | "screen" | "screenAudio";
export type Tracks = {
    [Name in Source]?: MediaStreamTrack | undefined;
};
/** Options of `call.start`. */
export interface ReceiveOptions {
    /** Cameras to receive from the media node. A peer-to-peer call always receives all. */
    videos?: VideoPolicy | undefined;
}
/** A track that you send in a call. `producer` is the id of the track in the room, and empty until the track is announced to the node. */
export interface Local {
    source: Source;
    kind: "audio" | "video";
    track: MediaStreamTrack;
    muted: boolean;
    /** Whether a moderator has muted the track, independently of your own `muted`. */
    held: boolean;
    producer: string;
}
/**
 * Sender, source and producer id of a remote track. In a peer-to-peer call, `producer` is null, or for a further track of a source an id
 * that only tells the tracks apart.
 */
export interface TrackOf {
    peer: string;
    source: string;
    kind: string;
    producer: string | null;
}
/** A remote track that is on and wanted, but not received because of a limit. */
export type MissingTrack = TrackOf & {
    reason: MissingReason;
};
type LayerReason = NonNullable<ConsumerLayers["reason"]>;
/** Events of `MediaNodeCall` and `PeerToPeerCall`. */
export interface CallEvents {
    track: TrackOf & {
        track: MediaStreamTrack;
    };
    trackEnded: Omit<TrackOf, "kind"> & {
        kind?: string;
    };
    /**
     * The SFU has switched a video's simulcast layer. `spatial` is 0 for the lowest and -1 for none. Reason `line` is low bandwidth, or
     * with `overloaded` a lack of capacity at the SFU.
     */
    layers: TrackOf & {
        spatial: number;
        reason: LayerReason;
        overloaded?: boolean;
    };
    /** The state of the connection to a peer has changed. In an SFU call, `peer` is null and the state combines all connections. */
    connection: {
        peer: string | null;
        state: RTCPeerConnectionState | undefined;
    };
    /** The tracks that the call cannot receive have changed. Carries all of them, as `call.missing` does. */
    missing: {
        tracks: readonly MissingTrack[];
    };
    /** The node has closed one of your tracks, because a moderator ended the track or you lost the permission to send the source. */
    unpublished: {
        source: Source;
    };
    /** The call has muted `sources`, because other people may be listening now. They stay muted until `resumeSending` or `setMuted`. */
    absence: {
        reason: AbsenceReason;
        sources: Source[];
    };
    problem: {
        error: any;
    };
    /** Participants, their tracks, active speakers or the recording state have changed. Carries a new immutable snapshot. */
    state: CallState;
}
/** Label of producers in a peer-to-peer call, whose media do not pass through the media node. */
export declare const P2P = "p2p";
/** Return the track that a sender sends, or will send once a pending `replaceTrack` has resolved. */
export declare const assignedTrack: (sender: RTCRtpSender) => MediaStreamTrack | null;
/** Replace the track of a sender, and record the new track for `assignedTrack`. */
export declare function assignTrack(sender: RTCRtpSender, track: MediaStreamTrack | null): Promise<void>;
/** Time after an SDP answer, or after the loss of the last working connection, within which a connection must succeed, in ms. */
export declare const BLOCKED_MS = 12000;
/** Return the time of the newest RTP packet that any of the connections has played, or 0. */
export declare const newestPacketTime: (connections: RTCPeerConnection[]) => number;
/** Warm up the browser's WebRTC stack with a throwaway connection, because the first RTCPeerConnection takes up to half a second. */
export declare function prepareConnections(): void;
/** Return the delay before a failed connection is replaced, in ms: 1 s, 2 s, 4 s … 15 s. */
export declare const retryMs: (attempt: number) => number;
interface TransportOptions {
    /** Selector of the audio sections that may receive stereo, by index. */
    isStereo?: (section: number) => boolean;
    /** STUN and TURN servers, which apply until the first ICE restart. */
    iceServers?: RTCIceServer[];
    /** Whether all media share one transport from the start. If not, each section gathers candidates, as a peer without BUNDLE needs. */
    isBundled?: boolean;
}
/**
 * Wrapper of one RTCPeerConnection that sends offers and trickles ICE candidates through the node. `name` identifies the connection in the
 * protocol.
 */
export declare class Transport {
    #private;
    readonly client: Palaver;
    readonly name: string;
    readonly address: {
        transport: string;
        to?: string;
    };
    readonly pc: RTCPeerConnection;
    /** Number of the latest offer. Answers and candidates carry this number, so that outdated ones can be dropped. */
    generation: number;
    /** Whether the next offer must restart ICE, because the connection has lost its path. */
    needsRestart: boolean;
    /** `to` is the remote peer in a peer-to-peer call. */
    constructor(client: Palaver, name: string, to?: string, { isStereo, iceServers, isBundled }?: TransportOptions);
    /** Apply the client's current STUN and TURN servers to the connection, for the next ICE gathering. */
    updateIceServers(): void;
    /**
     * Create and send an offer, and return the node's reply. Reject if the connection closes. An offer to the media node is rolled back if the
     * request fails. An offer to a peer stays open, and the next call repeats that offer with the candidates gathered since, unless ICE restarts.
     */
    offer(params: Pick<SdpOffer, "direction">, options?: RTCOfferOptions): Promise<SdpOfferResult>;
    /** Set the local description, with stereo requested in the audio sections that `isStereo` selects. */
    protected setLocalDescription({ type, sdp }: RTCSessionDescriptionInit): Promise<void>;
    /** Await an RTCPeerConnection operation, but reject when the connection closes: browsers never settle it (webrtc-pc § 4.4.1.2). */
    whileOpen<Result>(work: Promise<Result>): Promise<Result>;
    /** SDP of the local description, in the form that is sent to the remote side. */
    get sdp(): string;
    /** Buffer new local ICE candidates until `release`. Discard unsent ones, which are outdated or part of the next description. */
    hold(): void;
    /** Start sending local ICE candidates again after `hold`. Must be called after their offer or answer was sent. */
    release(): void;
    /** Set the remote description, then add the buffered remote candidates. Reject if the connection closes. */
    accept(description: RTCSessionDescriptionInit): Promise<void>;
    addCandidates(candidates: (RTCIceCandidateInit | string | null)[]): Promise<void>;
    /** Whether a local offer awaits its answer. */
    get isOffering(): boolean;
    get isAnswered(): boolean;
    /**
     * Return whether the ICE path is lost, which the browser reports only after seconds. `isSilent` means that incoming RTP has already
     * stopped. Return false while an offer is pending, because a pending offer either restarts ICE or sets up a new connection.
     */
    isPathLost(isSilent: boolean): Promise<boolean>;
    /** Return the sum of these counters over all ICE candidate pairs. */
    protected received(counters: readonly string[]): Promise<number>;
    close(): void;
}
/** Base class of calls, which manages the local tracks and their producers. The subclasses connect to the SFU or to each peer. */
export declare class Call extends Emitter<CallEvents> {
    #private;
    readonly client: Palaver;
    readonly kind: Kind;
    /** Live view of the participants and their tracks, for rendering. */
    readonly state: CallState;
    local: Map<Source, Local>;
    closed: boolean;
    /** Whether no connection has worked since the problem `media_blocked` was emitted. */
    isBlocked: boolean;
    /** Remote tracks that do not fit within the limits. The call receives each of them as soon as there is room. */
    missing: readonly MissingTrack[];
    constructor(client: Palaver);
    /** Unmute the tracks that an absence has muted. Never rejects: failures are emitted as `problem`. */
    resumeSending(): Promise<void>;
    /** Start the periodic check for incoming RTP, which detects a lost network early, and the quality reports. */
    protected watchMedia(): void;
    /** Start to adapt the receive buffers to repairs on the publishers' links. */
    protected watchRepairs(): void;
    /** Whether incoming RTP has stopped after flowing earlier. */
    protected get isSilent(): boolean;
    /** Probe the WebSocket, and keep missing RTP from doing so again for a while. */
    checkSocket(timeoutMs?: number): void;
    /** Whether the call needs a connection, and none works. */
    protected get isCutOff(): boolean;
    /** Start or stop the timer of the problem `media_blocked`. Must be called after each negotiation and each change of a connection. */
    protected checkBlocked(): void;
    /** Restart ICE for each connection that has lost its path. Runs after a session resume and after a network change. */
    restoreMedia(): Promise<void>;
    get connections(): RTCPeerConnection[];
    /** Return the object to which tiles report the visibility of a camera, or undefined if the call receives all cameras. */
    demandOf(_producer: string): VideoDemand | undefined;
    /** Register tracks as the call's local tracks without sending them yet. A new track unpublishes the previous track of the same source. */
    take(tracks: Tracks): void;
    publish(_tracks: Tracks): Promise<void>;
    /** Return a named data channel to all present and later peers, and start the call if needed. Throw unless the call is peer-to-peer. */
    channel(_name: string, _options?: ChannelOptions): Channel;
    /** Replace the track of a source without a new offer, for example after a change of camera. The caller must stop the old track. */
    replace(source: Source, track: MediaStreamTrack): Promise<void>;
    /** Stop sending a source. The caller must stop the track. Never rejects. */
    unpublish(source: Source): Promise<void>;
    /** Return round-trip time, loss and bitrate of sent media and of each peer's media, measured since the previous `stats()`. */
    stats(): Promise<CallStats>;
    /** Add listeners to the client, and remove them when the call closes. */
    listen(listeners: {
        [Name in keyof ClientEvents]?: (params: ClientEvents[Name]) => void;
    }): void;
    /** Announce a local track as a producer in the room. If the node refuses, the track is removed from the call. */
    produce(local: Local, params: Pick<CreateProducer, "transport" | "mid" | "label" | "encodings">): Promise<void>;
    /**
     * Mute or unmute a local track. Return whether other participants receive the track now, which a moderator's mute prevents. Without a
     * socket, return at once: the room learns of the change with the resume.
     */
    setMuted(source: Source, muted: boolean): Promise<boolean>;
    /** Update the RTP senders after a local track was muted, unmuted or removed. Subclasses override this hook. */
    mutedChanged(): void;
    protected localOf(producer: string): Local | undefined;
    /** Remove a local track whose producer was closed by a moderator, or because you lost the right to send it. */
    closedByOther(producer: string): void;
    /** Emit an error as a `problem` event, unless the call is closed. */
    problem(error: any): void;
    /** Close all connections and your producers. The caller must stop the local tracks. */
    close(): void;
}
