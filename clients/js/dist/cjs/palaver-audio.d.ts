/** Audio settings of calls: redundancy and retransmissions against packet loss, and stereo for the audio of shared screens. */
/**
 * Prefer redundant audio (RED, RFC 2198) in all audio transceivers. Must be called before each offer and answer. With RED, each packet
 * repeats the previous one, which repairs a loss without a retransmission.
 */
export declare function preferRedundancy(pc: RTCPeerConnection): void;
/**
 * Return the SDP with `nack` for Opus, which browsers do not offer. Chromium requests and retransmits lost audio if its remote description
 * has the line, so the local description stays as it is. Retransmissions repair the bursts of loss that are too long for RED.
 */
export declare const withAudioNack: (sdp: string) => string;
/**
 * Return the SDP with Opus `stereo=1` (RFC 7587 § 6.1) in the audio sections that `isStereo` selects by `mid` or by index among the audio
 * sections. A browser sends stereo only if its remote description has the parameter, and plays stereo only if its local description does.
 */
export declare function withStereo(sdp: string, isStereo: (mid: string, index: number) => boolean): string;
