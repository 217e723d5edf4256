/**
 * Playout delay for video that the media node repairs on the publisher's link.
 *
 * A browser sizes its jitter buffer for retransmissions by its own round trip. Repairs take the publisher's round trip, so the frames
 * behind a lost packet arrive late and in a burst, and the browser skips most of them.
 */
/** Interval at which `RepairDelay.update` must be called, in ms. */
export declare const REPAIR_CHECK_MS = 1000;
/** Facts about a received video that its connection does not know. */
export interface VideoContext {
    /** Track that plays in sync with the video. */
    audio: MediaStreamTrack | undefined;
    /** The node's scores for the sender's link and for yours, from 0 to 5. */
    senderScore: number;
    ownScore: number;
}
/** Controller of `jitterBufferTarget`, which it raises when late frames make a video stutter, and resets once frames are punctual. */
export declare class RepairDelay {
    #private;
    /** Adjust the receivers of a connection. `contexts` has an entry for each video track in use. */
    update(pc: RTCPeerConnection, contexts: Map<MediaStreamTrack, VideoContext>): Promise<void>;
}
