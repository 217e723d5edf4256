/** Audio playback in a page: the output device of all media elements, and the user gestures that the autoplay policy requires. */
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
/**
 * DOM events that count as user activation. `pointerdown` on a touch screen does not count, because it may start a scroll (HTML § 6.4.2).
 * Safari sends no `click` for elements that are not clickable, so `touchend` is needed, too.
 */
const ACTIVATIONS = ["touchend", "click", "keydown"];
/**
 * Call `listener` for each tap, click and key press in the page. Return a function that removes the listener.
 *
 * A scroll also ends with `touchend`, but is no activation. A listener must expect that the browser still refuses audio, and should remove
 * itself only after playback has succeeded.
 */
export function onGesture(listener) {
    const controller = new AbortController();
    for (const type of ACTIVATIONS)
        addEventListener(type, listener, { capture: true, passive: true, signal: controller.signal });
    return () => controller.abort();
}
