/** A call through the media node (SFU), with one RTCPeerConnection for sending and one for every 32 received tracks. */
import { Call, type Source, type Tracks } from "./palaver-call.js";
import type { Palaver } from "./palaver.js";
/** A call through the media node (SFU). Uploads each local track once, and subscribes to all tracks of the other participants. */
export declare class MediaNodeCall extends Call {
    #private;
    constructor(client: Palaver);
    get connections(): RTCPeerConnection[];
    /** Subscribe to the tracks of all other participants, current and future. */
    start(): void;
    /** Send tracks in addition to those already published. Never rejects: failures are emitted as `problem`. */
    publish(tracks: Tracks): Promise<void>;
    replace(source: Source, track: MediaStreamTrack): Promise<void>;
    mutedChanged(): void;
    close(): void;
    restoreMedia(): Promise<void>;
}
