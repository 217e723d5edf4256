"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.withAudioNack = void 0;
exports.preferRedundancy = preferRedundancy;
exports.withStereo = withStereo;
function preferRedundancy(pc) {
    const codecs = globalThis.RTCRtpReceiver?.getCapabilities?.("audio")?.codecs ?? [];
    const isRedundant = ({ mimeType }) => mimeType.toLowerCase() === "audio/red";
    if (!codecs.some(isRedundant))
        return;
    const preferred = [...codecs.filter(isRedundant), ...codecs.filter((codec) => !isRedundant(codec))];
    for (const transceiver of pc.getTransceivers())
        if (transceiver.receiver.track.kind === "audio" && transceiver.direction !== "stopped")
            transceiver.setCodecPreferences?.(preferred);
}
const withAudioNack = (sdp) => sdp.replace(/^a=rtpmap:(\d+) opus\/.*/gim, "$&\r\na=rtcp-fb:$1 nack");
exports.withAudioNack = withAudioNack;
function withStereo(sdp, isStereo) {
    let index = 0;
    return sdp.replace(/^m=audio .*\r\n(?:(?!m=).*\r\n)*/gm, (section) => {
        const mid = /^a=mid:(\S+)/m.exec(section)?.[1] ?? "";
        if (!isStereo(mid, index++))
            return section;
        const opus = /^a=rtpmap:(\d+) opus\//im.exec(section)?.[1];
        return section.replace(new RegExp(`^a=fmtp:${opus} (?!(?:.*;)? *stereo=).*`, "m"), "$&;stereo=1");
    });
}
