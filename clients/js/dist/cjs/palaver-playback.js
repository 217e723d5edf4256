"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.chosenSpeaker = exports.canChooseSpeaker = void 0;
exports.playThroughSpeaker = playThroughSpeaker;
exports.restoreSpeaker = restoreSpeaker;
exports.chooseSpeaker = chooseSpeaker;
const players = new Set();
let speaker = "";
const canChooseSpeaker = () => "setSinkId" in (globalThis.HTMLMediaElement?.prototype ?? {});
exports.canChooseSpeaker = canChooseSpeaker;
const chosenSpeaker = () => speaker;
exports.chosenSpeaker = chosenSpeaker;
function playThroughSpeaker(player) {
    players.add(player);
    restoreSpeaker(player);
    return () => void players.delete(player);
}
function restoreSpeaker(player) {
    if (speaker && players.has(player))
        setSink(player);
}
function chooseSpeaker(id) {
    speaker = id;
    players.forEach(setSink);
}
function setSink(player) {
    void player.setSinkId?.(speaker).catch(() => { });
}
