/** Audio playback in a page: the output device of all media elements. */
const players = new Set();
let speaker = "";
export const canChooseSpeaker = () => "setSinkId" in (globalThis.HTMLMediaElement?.prototype ?? {});
/** Return the device id of the chosen audio output, or an empty string for the default output. */
export const chosenSpeaker = () => speaker;
/** Route a media element to the chosen audio output, now and after each change. Return a function that unregisters the element. */
export function playThroughSpeaker(player) {
    players.add(player);
    restoreSpeaker(player);
    return () => void players.delete(player);
}
/** Route a media element to the chosen output after it got an audio track. Chromium rejects `setSinkId` for a stream without audio. */
export function restoreSpeaker(player) {
    if (speaker && players.has(player))
        setSink(player);
}
export function chooseSpeaker(id) {
    speaker = id;
    players.forEach(setSink);
}
/** Route a media element to the chosen audio output. If that device was unplugged, the element keeps its current output. */
function setSink(player) {
    void player.setSinkId?.(speaker).catch(() => { });
}
