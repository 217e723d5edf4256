/** Choice of the speaker that plays a call, in browsers that support it. */
const players = new Set();
let speaker = "";
/** Return whether this browser lets a page choose a speaker. */
export const canChooseSpeaker = () => "setSinkId" in (globalThis.HTMLMediaElement?.prototype ?? {});
/** Return the device id of the chosen speaker, or an empty text for the default one. */
export const chosenSpeaker = () => speaker;
/** Play an element through the chosen speaker, and follow later choices. Return a function that stops this. */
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
/** Set the speaker of an element. If the speaker was unplugged, the element keeps the default one. */
function apply(player) {
    void player.setSinkId?.(speaker).catch(() => { });
}
