/** Choice of the speaker that plays a call, in browsers that support it. */
/** Return whether this browser lets a page choose a speaker. */
export declare const canChooseSpeaker: () => boolean;
/** Return the device id of the chosen speaker, or an empty text for the default one. */
export declare const chosenSpeaker: () => string;
/** Play an element through the chosen speaker, and follow later choices. Return a function that stops this. */
export declare function playThroughSpeaker(player: HTMLMediaElement): () => void;
/** Route a media element to the chosen output after it got an audio track. Chromium rejects `setSinkId` for a stream without audio. */
export declare function restoreSpeaker(player: HTMLMediaElement): void;
export declare function chooseSpeaker(id: string): void;
