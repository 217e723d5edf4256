/** Audio playback in a page: the output device of all media elements, and the user gestures that the autoplay policy requires. */
export declare const canChooseSpeaker: () => boolean;
/** Return the device id of the chosen audio output, or an empty string for the default output. */
export declare const chosenSpeaker: () => string;
/** Route a media element to the chosen audio output, now and after each change. Return a function that unregisters the element. */
export declare function playThroughSpeaker(player: HTMLMediaElement): () => void;
/** Route a media element to the chosen output after it got an audio track. Chromium rejects `setSinkId` for a stream without audio. */
export declare function restoreSpeaker(player: HTMLMediaElement): void;
export declare function chooseSpeaker(id: string): void;
/**
 * Call `listener` for each tap, click and key press in the page. Return a function that removes the listener.
 *
 * A scroll also ends with `touchend`, but is no activation. A listener must expect that the browser still refuses audio, and should remove
 * itself only after playback has succeeded.
 */
export declare function onGesture(listener: () => void): () => void;
