"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isLabelled = exports.isOfScreen = exports.SCREEN_AUDIO = exports.kindOf = void 0;
exports.bySource = bySource;
exports.labelled = labelled;
const ORDER = { audio: ["microphone", "screenAudio"], video: ["camera", "screen"] };
const CONTENT = ["main", "slides"];
const kindOf = (source) => (ORDER["audio"]?.includes(source) ? "audio" : "video");
exports.kindOf = kindOf;
exports.SCREEN_AUDIO = 1;
const isOfScreen = (source) => source === "screen" || source === "screenAudio";
exports.isOfScreen = isOfScreen;
function bySource(transceivers) {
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
function labelled(sdp) {
    const count = {};
    return sdp.replace(/^m=(\w+) .*\r?\n(?:[ic]=.*\r?\n)*/gm, (head, kind) => {
        const content = CONTENT[(count[kind] = (count[kind] ?? -1) + 1)];
        return content ? `${head}a=content:${content}\r\n` : head;
    });
}
const isLabelled = (sdp) => /^a=content:main/m.test(sdp);
exports.isLabelled = isLabelled;
