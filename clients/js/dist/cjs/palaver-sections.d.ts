/**
 * Mapping of sources to the SDP media sections of a peer-to-peer connection. The first audio and video sections carry microphone and
 * camera. The second ones carry a shared screen, and are added at the first screen share.
 *
 * Clients signal support for this layout with `a=content` (RFC 4796). Clients without the attribute would take a second video for another
 * camera, so they are sent no second video.
 */
import type { Source } from "./palaver-call.js";
export declare const kindOf: (source: Source) => "audio" | "video";
/** Index, among the audio sections, of the section for the audio of a shared screen. */
export declare const SCREEN_AUDIO = 1;
export declare const isOfScreen: (source: Source) => boolean;
/** Map each track source, such as camera or screen, to its transceiver, by kind and order. Stopped transceivers are skipped. */
export declare function bySource(transceivers: RTCRtpTransceiver[]): Map<Source, RTCRtpTransceiver>;
/** Return the SDP with `a=content:main` in the first section of each kind, and `a=content:slides` in the second. */
export declare function labelled(sdp: string): string;
export declare const isLabelled: (sdp: string) => boolean;
