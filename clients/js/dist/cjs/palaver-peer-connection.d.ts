/** One RTCPeerConnection of a peer-to-peer call: its media sections, the tracks in them, and the watch for failure and silence. */
import { Transport, type Source } from "./palaver-call.js";
import type { Palaver } from "./palaver.js";
/** Transport id and peer id, which identify a connection at the node. */
export interface PeerAddress {
    transport: string;
    to: string;
}
export declare const isScreen: (source: Source) => boolean;
/** Return whether all media sections of a description share one transport (RFC 9143). */
export declare function hasBundle(sdp: string): boolean;
/** Connection to one peer. `RemotePeer` decides when to negotiate, and when to replace the connection. */
export declare class PeerConnection extends Transport {
    #private;
    readonly address: PeerAddress;
    readonly isBundled: boolean;
    /** Called when a received track gets or loses media, when the peer opens a data channel, and when the attempt to connect has failed. */
    onChange: () => void;
    /** Whether the peer labels its sections with `a=content`. Other peers would take a screen for a second camera. */
    supportsScreens: boolean;
    /** Data channels that the peer has opened, and that the call's channels have not taken over. */
    readonly dataChannels: Set<RTCDataChannel>;
    /** With `isBundled`, the connection gathers candidates only once, but refuses descriptions without BUNDLE. */
    constructor(client: Palaver, address: PeerAddress, isBundled: boolean);
    get isOffering(): boolean;
    /** Whether the connection has a negotiated section, and so is meant to connect. */
    get isInUse(): boolean;
    get isConnected(): boolean;
    /** Whether the connection is in use, and has connected or is about to. */
    get isWorking(): boolean;
    get hasFailed(): boolean;
    /** Return whether the peer has closed DTLS, or the handshake has failed. No ICE restart repairs either. */
    hasDtlsState(state: "closed" | "failed"): boolean;
    /** Return whether a remote description has a new fingerprint, which means that the peer has replaced its connection. */
    isReplacedBy(sdp: string): boolean;
    /**
     * Return whether this connection is the one to answer an offer. A connection's first own offer is never rolled back: Chromium then
     * gathers no candidates for the answer, or stops playing the video that the connection has received so far.
     */
    canAnswer(sdp: string): boolean;
    protected setLocalDescription(description: RTCSessionDescriptionInit): Promise<void>;
    /** Local description, with `a=content:slides` in the sections of a screen and `a=content:main` in the others, even in that for data. */
    get sdp(): string;
    accept(description: RTCSessionDescriptionInit): Promise<void>;
    /** Apply an offer in place of an open local one, and set the answer as local description. Reject if the connection closes. */
    answer(sdp: string, tracks: Map<Source, MediaStreamTrack>): Promise<void>;
    /** Give up the open offer. The browser keeps that offer until the next description, because a rollback may stop the media. */
    withdrawOffer(): void;
    /** Tracks that the peer may send, in the order of their arrival. */
    get receivedTracks(): {
        source: Source;
        mid: string | null;
        track: MediaStreamTrack;
        receiver: RTCRtpReceiver;
    }[];
    /** Add a section for each of these sources that has none. Return whether one was added, which needs an offer. */
    addSections(sources: Source[]): boolean;
    /** Give each sender the track of its source, or none. */
    assignTracks(tracks: Map<Source, MediaStreamTrack>): void;
    /** Tell the node the outcome of the attempt to connect, and whether the connection carries data. A success is final. */
    report(outcome: "connected" | "failed"): void;
    /** Call `onSilence` once the peer has sent neither media nor ICE checks for `PEER_SILENT_MS`. Further calls have no effect. */
    watchForSilence(onSilence: () => void): void;
    close(): void;
}
