/** The chat of a room, including messages from before you joined. */
import { Emitter } from "./palaver-emitter.js";
import type { Palaver } from "./palaver.js";
/** Pattern of a URL without trailing punctuation. Splitting a message by this pattern leaves the URLs at the odd indexes. */
export declare const LINK: RegExp;
export interface ChatMessage {
    id: string;
    identity: string;
    /** Name of the sender when the message arrived, or the identity of a sender without a name. */
    name: string;
    /** Unescaped user input, which must be inserted into a page as text, never as HTML. */
    text: string;
    /** Time of the message in milliseconds since the Unix epoch. */
    at: number;
    isYou: boolean;
}
/**
 * Chat of one client. Emits `message` for each message, including your own and those from before you joined, and `deleted` with the
 * messages that a moderator has deleted.
 */
export declare class Chat extends Emitter<{
    message: ChatMessage;
    deleted: ChatMessage[];
}> {
    #private;
    /** All messages, the oldest first. Each change replaces the array. */
    messages: readonly ChatMessage[];
    /** The chat must be created before the client joins, because the history arrives with the join. */
    constructor(client: Palaver);
    /** Send a message to everybody, including participants who join later. Rejects if the node refuses the message. */
    say(text: string): Promise<void>;
}
