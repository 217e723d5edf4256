/** Detection of user gestures, after which a browser's autoplay policy allows a page to play audio. */
/**
 * Call `listener` for each tap, click and key press in the page. Return a function that removes the listener.
 *
 * A scroll also ends with `touchend`, but is no activation. A listener must expect that the browser still refuses audio, and should remove
 * itself only after playback has succeeded.
 */
export declare function onGesture(listener: () => void): () => void;
