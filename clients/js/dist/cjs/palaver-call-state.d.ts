/** View model of a call: participants, their tracks, and problems with bandwidth, derived from the room and the connections. */
import type { Call, Source } from "./palaver-call.js";
import type { Quality } from "./palaver-stats.js";
import type { MissingReason, VideoDemand } from "./palaver-subscriptions.js";
export declare const SOURCES: readonly ["microphone", "camera", "screen", "screenAudio"];
/** A video that the SFU sends in a lower resolution or not at all. `isReported` becomes true after `REDUCED_DELAY_MS`. */
interface ReducedVideo {
    peer: string;
    source: string;
    level: "small" | "none" | "codec";
    isReported: boolean;
    overloaded?: boolean | undefined;
}
/** Kind of call: over the media node, or peer to peer. */
export type Kind = "node" | "p2p";
/** One camera of another participant. */
export interface Camera {
    /** Id of the producer. In a peer-to-peer call, an id that only tells the participant's cameras apart. */
    id: string;
    /** Label that the publisher has given the camera, or an empty string. */
    label: string;
    /** Video of the camera; undefined while the call does not receive it. */
    track: MediaStreamTrack | undefined;
    /** Why the video is not received in full, as in `Participant.reduced`. */
    reduced: ReducedVideo["level"] | undefined;
    /** Object to which a `Viewer` reports whether the camera is visible. */
    demand: VideoDemand | undefined;
}
/** A participant of a call with the tracks and flags needed to render a tile. */
export interface Participant {
    id: string;
    /** Id of the participant in the room. Equal to `id`, except in the tile of a further camera. */
    peer: string;
    identity: string;
    /** Display name, or the identity of a participant without a name. */
    name: string;
    role: string;
    attributes: Record<string, string>;
    isYou: boolean;
    /** Whether the participant has lost the connection to the server, and may reconnect. */
    suspended: boolean;
    /** Whether the participant is an active speaker. */
    speaks: boolean;
    /** Whether each source is published and not muted. */
    on: Record<Source, boolean>;
    /** Main track of each source, which is the newest unpaused track. The track of a source that is not `on` is frozen or silent. */
    tracks: Partial<Record<Source, MediaStreamTrack>>;
    /** Additional tracks of a source that has several, such as music beside a microphone, or a second camera. */
    more?: {
        source: Source;
        track: MediaStreamTrack;
    }[];
    /** Cameras that are on, the oldest first, or else the newest paused one. Absent for you. */
    cameras?: Camera[];
    /** Whether the participant sends or has announced any media. */
    sends: boolean;
    /** Kind of call that the participant uses, `node` or `p2p`. Participants with different kinds exchange no media. */
    call: string;
    /** State of the connection that carries the participant's media. */
    connection: RTCPeerConnectionState | undefined;
    /** The node's rating of the participant's own connection, by its worse direction. Absent before the first measurement. */
    quality?: Quality;
    /** Videos that you do not receive in full: `small` or `none` for lack of bandwidth, `codec` if your browser cannot decode them. */
    reduced?: Partial<Record<Source, "small" | "none" | "codec">>;
    /** Whether a video is `reduced` because the media node is overloaded, and not because of your bandwidth. */
    overloaded?: boolean;
    /** Whether the participant publishes end-to-end encrypted tracks, which this client does not receive. */
    encrypted?: boolean;
    /** Sources with a track that you do not receive because of a limit, and the name of the limit. Absent if there are none. */
    missing?: Partial<Record<Source, MissingReason>>;
}
/** Return all tracks of one source of a participant, the main track first. All audio tracks should be played together. */
export declare const tracksOf: ({ tracks, more }: Participant, source: Source) => MediaStreamTrack[];
/**
 * Participants, active speakers and recording state of a call, for rendering. `call.state` is always current.
 *
 * The event `state` carries a new immutable snapshot after each change. Unchanged parts remain the same objects, so that frameworks that
 * compare by identity, such as React, only render what has changed.
 */
export interface CallState {
    /** Participants in the order of arrival, but you first. */
    participants: Participant[];
    /** Peer ids of the active speakers, the loudest first. */
    speakers: string[];
    /** Whether the call is being recorded. Applications must show a recording to all participants. */
    recorded: boolean;
    /** Number of people in the room's audience, who are not among the `participants` that the others see. */
    audience: number;
    /** Schedule a `state` event, to render again after a change outside of the call. The call schedules the event for its own changes. */
    changed(): void;
}
/** Implementation of `call.state` that computes its properties on access, and batches the changes of one task into one `state` event. */
export declare class CallStateTracker implements CallState {
    #private;
    speakers: string[];
    constructor(call: Call);
    changed(): void;
    get recorded(): boolean;
    get audience(): number;
    get participants(): Participant[];
}
export {};
