/** The chat of a room, including messages from before you joined. */

import { Emitter } from "./palaver-emitter.js";
import { newId } from "./palaver-requests.js";
import type { Palaver } from "./palaver.js";

const TOPIC = "chat";
/** Maximum length of `Chat.messages`. The oldest messages are dropped. */
const MAX_MESSAGES = 1000;
/** Pattern of a URL without trailing punctuation. Splitting a message by this pattern leaves the URLs at the odd indexes. */
export const LINK = /(https?:\/\/[^\s<>"]*[^\s<>".,;:!?)\]}'])/;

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
export class Chat extends Emitter<{ message: ChatMessage; deleted: ChatMessage[] }> {
  /** All messages, the oldest first. Each change replaces the array. */
  messages: readonly ChatMessage[] = [];
  readonly #client: Palaver;

  /** The chat must be created before the client joins, because the history arrives with the join. */
  constructor(client: Palaver) {
    super();
    this.#client = client;
    client.on("message", ({ topic, id, from, identity, data, at, name }) => {
      if (topic === TOPIC) this.#add(id, from, identity, data, at, name);
    });
    client.on("messagesDeleted", ({ identity, until, id }) => {
      const isDeleted = (message: ChatMessage) => message.identity === identity && message.at <= until && (!id || message.id === id);
      const deleted = this.messages.filter(isDeleted);
      if (deleted.length === 0) return;
      this.messages = this.messages.filter((message) => !isDeleted(message));
      this.emit("deleted", deleted);
    });
  }

  /** Send a message to everybody, including participants who join later. Rejects if the node refuses the message. */
  async say(text: string): Promise<void> {
    const id = newId();
    const { at } = await this.#client.call("sendMessage", { topic: TOPIC, data: text, keep: true, id });
    const { peer = "", identity = "" } = this.#client.you ?? {};
    this.#add(id, peer, identity, text, at);
  }

  #add(id: string, from: string, identity: string, data: unknown, at: number, sender = ""): void {
    const { you, peers } = this.#client;
    const isYou = from === you?.peer || identity === you?.identity;
    const name = (isYou ? you?.name : peers.get(from)?.name || sender) || identity;
    const message = { id, identity, name, text: typeof data === "string" ? data : JSON.stringify(data), at, isYou };
    this.messages = [...this.messages, message].slice(-MAX_MESSAGES);
    this.emit("message", message);
  }
}
