/** A call through the media node (SFU), with one RTCPeerConnection for sending and one for every 32 received tracks. */
import { Call, type ReceiveOptions, type Source, type Tracks } from "./palaver-call.js";
import type { VideoDemand } from "./palaver-subscriptions.js";
import { type DisplaySize } from "./palaver-viewer.js";
import type { Palaver } from "./palaver.js";
/** A call through the media node (SFU). Uploads each local track once, and subscribes to the tracks of the other participants. */
export declare class MediaNodeCall extends Call {
    #private;
    constructor(client: Palaver);
    get connections(): RTCPeerConnection[];
    demandOf(producer: string): VideoDemand | undefined;
    /** Subscribe to the tracks of the other participants, current and future. */
    start({ videos }?: ReceiveOptions): void;
    /** Send tracks in addition to those already published. Never rejects: failures are emitted as `problem`. */
    publish(tracks: Tracks): Promise<void>;
    replace(source: Source, track: MediaStreamTrack): Promise<void>;
    mutedChanged(): void;
    close(): void;
    restoreMedia(): Promise<void>;
}
/** Adaptive subscription of one video: requests the simulcast layer that fits the displayed size, and pauses an invisible video. */
export declare class LayerRequester {
    #private;
    private readonly client;
    private readonly id;
    private readonly sharpness;
    /** `id` names a video consumer that is not paused. `sharpness` is the number of video pixels to request per displayed pixel. */
    constructor(client: Palaver, id: string, sharpness?: number);
    setSize(size: DisplaySize): void;
    /** Send the last requested size again. Needed after the publisher's layers have changed, because another layer may fit now. */
    repeat(): void;
    end(): void;
}
