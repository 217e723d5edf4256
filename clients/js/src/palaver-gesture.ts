/** Detection of user gestures, after which a browser's autoplay policy allows a page to play audio. */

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
export function onGesture(listener: () => void): () => void {
  const controller = new AbortController();
  for (const type of ACTIVATIONS) addEventListener(type, listener, { capture: true, passive: true, signal: controller.signal });
  return () => controller.abort();
}
