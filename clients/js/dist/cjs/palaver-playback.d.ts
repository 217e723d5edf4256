/** Audio playback in a page: the output device of all media elements. */
export declare const canChooseSpeaker: () => boolean;
/** Return the device id of the chosen audio output, or an empty string for the default output. */
export declare const chosenSpeaker: () => string;
/** Route a media element to the chosen audio output, now and after each change. Return a function that unregisters the element. */
export declare function playThroughSpeaker(player: HTMLMediaElement): () => void;
/** Route a media element to the chosen output after it got an audio track. Chromium rejects `setSinkId` for a stream without audio. */
export declare function restoreSpeaker(player: HTMLMediaElement): void;
export declare function chooseSpeaker(id: string): void;
