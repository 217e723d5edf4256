/** Selection of the audio output device for all media elements of a page, in browsers with `setSinkId`. */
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
        apply(player);
}
export function chooseSpeaker(id) {
    speaker = id;
    players.forEach(apply);
}
/** Route a media element to the chosen audio output. If that device was unplugged, the element keeps its current output. */
function apply(player) {
    void player.setSinkId?.(speaker).catch(() => { });
}
