/**
 * Simulcast layers and bitrates of sent video, and the capture resolution of the camera.
 *
 * A camera opens at 360p, which suits calls that encode the video once per receiver. The camera switches to 720p if the SFU accepts
 * simulcast.
 */
import type { Local, Source } from "./palaver-call.js";
import type { Palaver } from "./palaver.js";
import type { Encoding } from "./protocol.js";
/** Initial capture resolution of a camera, in pixels. */
export declare const CAMERA_CONSTRAINTS: {
    width: {
        ideal: number;
    };
    height: {
        ideal: number;
    };
};
/** Allow an SFU call to raise the resolution of a camera track to 720p. */
export declare function allowUpgrade(track: MediaStreamTrack): void;
/** Return the simulcast layers to offer for a track, the smallest first. */
export declare function encodingsOf(source: Source, track: MediaStreamTrack): RTCRtpEncodingParameters[];
/** Return whether an idle sender can be reused for these encodings: the sender must have as many encodings, or exactly one. */
export declare const canReuse: (sender: RTCRtpSender, wanted: RTCRtpEncodingParameters[]) => boolean;
/** Set the encodings of a reused sender. A sender with a single encoding gets the highest layer. */
export declare function setEncodings(sender: RTCRtpSender, wanted: RTCRtpEncodingParameters[]): Promise<void>;
/** Activate the simulcast layers up to the index `top`, and deactivate higher layers after a delay. The lowest layer always stays on. */
export declare function sendUpTo(sender: RTCRtpSender, top: number): void;
/** Simulcast state of the videos sent to the SFU: whether the SFU accepts simulcast, and which layers were announced to the room. */
export declare class SimulcastState {
    #private;
    private readonly client;
    constructor(client: Palaver);
    /** Record whether the SFU's SDP answer accepts simulcast. */
    readAnswer(sdp: string): void;
    /** Return the encodings to announce for a local track, empty for audio and without simulcast, and record them as announced. */
    encodingsToAnnounce(local: Local, sender: RTCRtpSender): Encoding[];
    /** Raise a published video to the highest resolution that the SFU can use, and announce changed encodings to the room. */
    raiseResolution(local: Local, sender: RTCRtpSender): Promise<void>;
}
