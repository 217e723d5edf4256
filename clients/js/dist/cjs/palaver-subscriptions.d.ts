/** Rules of an SFU call for the producers that it subscribes to, and for the connection that carries each of them. Does no I/O. */
import type { WireError } from "./palaver-errors.js";
import type { Producer } from "./palaver-room.js";
/**
 * Cameras that a call receives. `all`: every camera. `shown`: the cameras of visible tiles. `auto`: like `shown`, and also every camera
 * that has never had a tile, because the application may use the track in another way. Shared screens are always received.
 */
export type VideoPolicy = "all" | "auto" | "shown";
/** Limits of a node on one participant: number of consumers, number of connections, and size of an offer in bytes. */
export interface Limits {
    consumers: number;
    mediaTransports: number;
    sdpBytes: number;
}
/** Limit because of which a track is not received: one of the node, or `client` for the 112 tracks per kind of `auto` and `shown`. */
export type MissingReason = keyof Limits | "client";
/** Limits of a node that announces none. */
export declare const DEFAULT_LIMITS: Limits;
/** Return the limit that a refusal names, if that limit is lower than assumed. */
export declare function limitInRefusal({ data }: Partial<WireError>, assumed: Limits): Partial<Limits> | undefined;
/** Limits on receiving. `connections` is what the sending connection leaves of `mediaTransports`. */
export type Capacity = Omit<Limits, "mediaTransports"> & {
    connections: number;
};
/** Maximum number of received audio tracks, and of received videos, unless the policy is `all`. */
export declare const MAX_PER_KIND: number;
/** Visibility of one remote camera in all its tiles. Each `Viewer` of the camera reports here, also while the camera has no track. */
export declare class VideoDemand {
    #private;
    /** Whether a tile has ever reported for the camera. */
    hasTile: boolean;
    /** Whether the camera is new or has just been hidden, so that a tile may show it in a moment. */
    isPending: boolean;
    constructor(onChange: () => void);
    get isVisible(): boolean;
    report(viewer: object, isVisible: boolean): void;
}
/** Selector of the producers that a call receives, by the visibility of cameras and by who has spoken. */
export declare class SubscriptionSelector {
    #private;
    private readonly onChange;
    policy: VideoPolicy;
    /** Producers that the latest `select` left out because of `MAX_PER_KIND`, although they are needed. */
    omitted: Producer[];
    /** `onChange` is called when the visibility of a camera may change the result of `select`. */
    constructor(onChange: () => void);
    /** Whether the latest `select` left out a video that is needed. */
    get isOverLimit(): boolean;
    demandOf(producer: string): VideoDemand;
    recordSpeakers(peers: string[]): void;
    forgetProducer(producer: string): void;
    forgetPeer(peer: string): void;
    /** Return the producers to receive, the most urgent first. `received` has the ids of the producers that have a consumer now. */
    select(producers: Producer[], received: {
        has(id: string): boolean;
    }): Producer[];
}
/** Producers that a receiving connection carries, and its media sections, used or not. */
export interface ConnectionLoad {
    producers: Producer[];
    sections: {
        kind: string;
    }[];
}
/** Return whether one connection can have a media section for each of `items`. */
export declare const fitsInOffer: (items: {
    kind: string;
}[], { sdpBytes }: Capacity) => boolean;
/**
 * Return the kinds of the spare media sections for an offer that adds sections of the kinds `added` to a connection, so that the next
 * participants need no offer. `load` includes the additions. A call of two has no spare sections, and neither has a node with small offers.
 */
export declare function spareSections({ producers, sections }: ConnectionLoad, added: string[], { sdpBytes }: Capacity): string[];
/**
 * Distribute `wanted` over the connections, audio first. Return the index of the connection for the first of `wanted` that fits, the
 * producers that belong on that connection, the producers that fit nowhere, and the loads afterwards. An index after the last of `loads`
 * stands for a new connection. `available` has all producers that the call could receive.
 *
 * Browsers play tracks in sync only within one connection. So a connection reserves space for all tracks of its participants, until no
 * further connection is allowed.
 */
export declare function nextBatch(wanted: Producer[], loads: ConnectionLoad[], available: Producer[], capacity?: Capacity): {
    index: number;
    batch: Producer[];
    unplaced: Producer[];
    planned: ConnectionLoad[];
};
/** Next action of a call: end subscriptions, close a connection, subscribe on a connection, or report what does not fit. */
export type Step = {
    type: "unsubscribe";
    producers: Producer[];
} | {
    type: "close";
    index: number;
} | {
    type: "subscribe";
    index: number;
    producers: Producer[];
} | {
    type: "done";
    missing: Map<Producer, MissingReason>;
};
/**
 * Return the next step towards receiving as much of `selected` as fits: audio before video, and otherwise in the given order.
 *
 * A media section keeps its kind. If a track fits only in place of sections of the other kind, the connection is closed and set up again,
 * which interrupts its other tracks for a moment.
 */
export declare function nextStep(selected: Producer[], loads: ConnectionLoad[], available: Producer[], capacity: Capacity): Step;
