/** Audio levels of the active speakers in a peer-to-peer call, which this page measures so that the node need not relay them. */
import type { ActiveSpeakers } from "./protocol.js";
/** Latest level of each local track that has a level meter, from 0 to 1. */
export declare const localLevels: WeakMap<MediaStreamTrack, number>;
/**
 * Source of `activeSpeakers` events between those of the node, which hears from a speaker only every five seconds.
 *
 * The node alone decides who speaks, and in which order. `levelOf` returns undefined for a peer that this page does not hear.
 */
export declare class SpeakerLevels {
    #private;
    private readonly levelOf;
    private readonly emit;
    constructor(levelOf: (peer: string) => number | undefined, emit: (speakers: ActiveSpeakers) => void);
    /** Schedule the next measurement. The caller must pass every `activeSpeakers` event, from the node or from `emit`. */
    follow({ peers, levels }: ActiveSpeakers): void;
    stop(): void;
}
