/** Audio playback in a page: the output device of all media elements. */

const players = new Set<HTMLMediaElement>();
let speaker = "";

export const canChooseSpeaker = (): boolean => "setSinkId" in (globalThis.HTMLMediaElement?.prototype ?? {});

/** Return the device id of the chosen audio output, or an empty string for the default output. */
export const chosenSpeaker = (): string => speaker;

/** Route a media element to the chosen audio output, now and after each change. Return a function that unregisters the element. */
export function playThroughSpeaker(player: HTMLMediaElement): () => void {
  players.add(player);
  restoreSpeaker(player);
  return () => void players.delete(player);
}

/** Route a media element to the chosen output after it got an audio track. Chromium rejects `setSinkId` for a stream without audio. */
export function restoreSpeaker(player: HTMLMediaElement): void {
  if (speaker && players.has(player)) setSink(player);
}

export function chooseSpeaker(id: string): void {
  speaker = id;
  players.forEach(setSink);
}

/** Route a media element to the chosen audio output. If that device was unplugged, the element keeps its current output. */
function setSink(player: HTMLMediaElement): void {
  void player.setSinkId?.(speaker).catch(() => {});
}
