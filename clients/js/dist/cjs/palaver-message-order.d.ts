/** Order of one sender's messages across network faults: the sender repeats lost ones, and the receiver marks late ones. */
import type { Events, SendMessage, SendMessageResult } from "./protocol.js";
/** Last acknowledged messages of one session. An owner that was cut off may have acknowledged them alone. */
export declare class SentMessages {
    #private;
    add(text: string, { id, at }: SendMessageResult): void;
    /** Exclude the messages so far from repetition, which could undo a moderator's deletion or reach a stranger. */
    withdraw(): void;
    /** Record the room's last message of this sender, and its chat mode. */
    followResume(lastId?: string | null, chat?: string | null): void;
    /** Record the room's chat mode. When the chat opens, yield the repetitions of the last resume once more. */
    followChat(chat?: string): Generator<SendMessage, void>;
    /** Yield the params that repeat the messages after `lastId`. Yield none for an unknown id, so that none is overtaken. */
    repeatAfter(lastId: string | null | undefined): Generator<SendMessage, void>;
}
/** Detector of messages that arrive after a newer one of their sender. */
export declare class LateMessages {
    #private;
    /** Record a new message, and return whether it is late. Undelayed events never are, whatever the nodes' clocks say. */
    record({ identity, id, at, firstAt }: Events["message"], isInSnapshot: boolean): boolean;
    /** Take the earlier times of known messages from a snapshot. A stalled node accepts a request long after its repetition. */
    correct(snapshot: Events["message"][]): void;
}
