/** Detection of a media node that no longer answers while the WebSocket still works. */
import { type Call } from "./palaver-call.js";
/** Ask for another media node whenever the call's own is silent. `onCheck` gets the end of each check that follows steady RTP. */
export declare function watchForSilence(call: Call, epoch: () => number, onCheck: (end: Promise<void>) => void): Promise<void>;
