/** Audio settings of calls: redundancy and retransmissions against packet loss, and stereo for the audio of shared screens. */

/**
 * Prefer redundant audio (RED, RFC 2198) in all audio transceivers. Must be called before each offer and answer. With RED, each packet
 * repeats the previous one, which repairs a loss without a retransmission.
 */
export function preferRedundancy(pc: RTCPeerConnection): void {
  const codecs = globalThis.RTCRtpReceiver?.getCapabilities?.("audio")?.codecs ?? [];
  const isRedundant = ({ mimeType }: RTCRtpCodec) => mimeType.toLowerCase() === "audio/red";
  if (!codecs.some(isRedundant)) return; // Firefox does not support RED
  const preferred = [...codecs.filter(isRedundant), ...codecs.filter((codec) => !isRedundant(codec))];
  for (const transceiver of pc.getTransceivers())
    if (transceiver.receiver.track.kind === "audio" && transceiver.direction !== "stopped") transceiver.setCodecPreferences?.(preferred);
}

/**
 * Return the SDP with `nack` for Opus, which browsers do not offer. Chromium requests and retransmits lost audio if its remote description
 * has the line, so the local description stays as it is. Retransmissions repair the bursts of loss that are too long for RED.
 */
export const withAudioNack = (sdp: string): string => sdp.replace(/^a=rtpmap:(\d+) opus\/.*/gim, "$&\r\na=rtcp-fb:$1 nack");

/**
 * Return the SDP with Opus `stereo=1` (RFC 7587 § 6.1) in the audio sections that `isStereo` selects by `mid` or by index among the audio
 * sections. A browser sends stereo only if its remote description has the parameter, and plays stereo only if its local description does.
 */
export function withStereo(sdp: string, isStereo: (mid: string, index: number) => boolean): string {
  let index = 0;
  return sdp.replace(/^m=audio .*\r\n(?:(?!m=).*\r\n)*/gm, (section) => {
    const mid = /^a=mid:(\S+)/m.exec(section)?.[1] ?? "";
    if (!isStereo(mid, index++)) return section;
    const opus = /^a=rtpmap:(\d+) opus\//im.exec(section)?.[1];
    return section.replace(new RegExp(`^a=fmtp:${opus} (?!(?:.*;)? *stereo=).*`, "m"), "$&;stereo=1");
  });
}
