/** Rules of an SFU call for the producers that it subscribes to, and for the connection that carries each of them. Does no I/O. */
import type { Producer } from "./palaver-room.js";
/**
 * Cameras that a call receives. `all`: every camera. `shown`: the cameras of visible tiles. `auto`: like `shown`, and also every camera
 * that has never had a tile, because the application may use the track in another way. Shared screens are always received.
 */
export type VideoPolicy = "all" | "auto" | "shown";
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
    /** Whether the latest `select` left out a video that is needed, because of `MAX_PER_KIND`. */
    isOverLimit: boolean;
    /** `onChange` is called when the visibility of a camera may change the result of `select`. */
    constructor(onChange: () => void);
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
/**
 * Return the index of the connection for the first of `wanted`, and all of `wanted` that belong on that connection. The index after the
 * last of `loads` stands for a new connection. `available` has all producers that the call could receive.
 *
 * Browsers play tracks in sync only within one connection. So a connection reserves space for all tracks of its participants, until there
 * are `MAX_CONNECTIONS`.
 */
export declare function nextBatch(wanted: Producer[], loads: ConnectionLoad[], available: Producer[]): {
    index: number;
    batch: Producer[];
};
