/** Order of one sender's messages across network faults: the sender repeats lost ones, and the receiver marks late ones. */
import type { Events, SendMessageResult } from "./protocol.js";
/** Last acknowledged messages of one session. An owner that was cut off may have acknowledged them alone. */
export declare class SentMessages {
    #private;
    /** Id of the last message that the room has, while its closed chat may have refused the later ones. */
    refusedAfter: string | null | undefined;
    add(text: string, { id, at }: SendMessageResult): void;
    /** Exclude the messages so far from repetition, which could undo a moderator's deletion. */
    withdraw(): void;
    /** Yield notifications that repeat the messages after `lastId`. Yield none for an unknown id, so that none is overtaken. */
    repeatAfter(lastId: string | null | undefined): Generator<string, void>;
}
/** Detector of messages that arrive after a newer one of their sender. */
export declare class LateMessages {
    #private;
    /** Record a new message, and return whether it is late. Undelayed events never are, whatever the nodes' clocks say. */
    record({ identity, id, at, firstAt }: Events["message"], isInSnapshot: boolean): boolean;
    /** Take the earlier times of known messages from a snapshot. A stalled node accepts a request long after its repetition. */
    correct(snapshot: Events["message"][]): void;
}
