/**
 * Mapping of sources to the SDP media sections of a peer-to-peer connection. The first audio and video sections carry microphone and
 * camera. The second ones carry a shared screen, and are added at the first screen share.
 *
 * Clients signal support for this layout with `a=content` (RFC 4796). Clients without the attribute would take a second video for another
 * camera, so they are sent no second video.
 */
const ORDER = { audio: ["microphone", "screenAudio"], video: ["camera", "screen"] };
const CONTENT = ["main", "slides"];
export const kindOf = (source) => (ORDER["audio"]?.includes(source) ? "audio" : "video");
/** Index, among the audio sections, of the section for the audio of a shared screen. */
export const SCREEN_AUDIO = 1;
export const isOfScreen = (source) => source === "screen" || source === "screenAudio";
/** Map each track source, such as camera or screen, to its transceiver, by kind and order. Stopped transceivers are skipped. */
export function bySource(transceivers) {
    const sections = new Map();
    for (const transceiver of transceivers) {
        if (transceiver.direction === "stopped")
            continue;
        const source = ORDER[transceiver.receiver.track.kind]?.find((source) => !sections.has(source));
        if (source)
            sections.set(source, transceiver);
    }
    return sections;
}
/** Return the SDP with `a=content:main` in the first section of each kind, and `a=content:slides` in the second. */
export function labelled(sdp) {
    const count = {};
    return sdp.replace(/^m=(\w+) .*\r?\n(?:[ic]=.*\r?\n)*/gm, (head, kind) => {
        const content = CONTENT[(count[kind] = (count[kind] ?? -1) + 1)];
        return content ? `${head}a=content:${content}\r\n` : head;
    });
}
export const isLabelled = (sdp) => /^a=content:main/m.test(sdp);
