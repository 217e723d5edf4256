/** Detection of the returns to a room after which no device may send without its user's consent. The rules are those of absence.py. */
import type { Palaver } from "./palaver.js";
export type AbsenceReason = "away" | "strangers";
type Listener = (reason: AbsenceReason) => void;
/**
 * Call `listener` after a long absence (`away`), and when the room has started again with other people (`strangers`). The call comes before
 * media connections are restored, so a track that the listener mutes reaches nobody. Return a function that ends the watch.
 */
export declare function watchAbsence(client: Palaver, listener: Listener): () => void;
export {};
