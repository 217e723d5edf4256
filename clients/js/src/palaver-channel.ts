/** The program's handle of a named data channel. The code that does the work loads on demand, so that a page without channels stays small. */

import type { ChannelGroup } from "./palaver-channel-hub.js";
import { Emitter } from "./palaver-emitter.js";

export interface ChannelOptions {
  /** Whether each message arrives, and in order. The default is true. With false, messages may be lost or overtake each other. */
  reliable?: boolean | undefined;
  /** Size of the largest message that a peer may send, in bytes. The default is 256 MiB. */
  maxMessageBytes?: number | undefined;
}

export type ChannelData = string | ArrayBufferLike | ArrayBufferView | Blob;

export interface SendOptions {
  /** Ids of the receivers. The default is all of `peers`. */
  to?: readonly string[] | undefined;
}

export interface ChannelEvents {
  /** The peer has asked for the same name, and messages can flow both ways. */
  open: { peer: string };
  message: { peer: string; data: string | Uint8Array<ArrayBuffer> };
  /** `reason` is meant for programs, and `message` for people. The peer has not acknowledged `unsentBytes`, and may lack them. */
  close: { peer: string; reason: string; message: string; unsentBytes: number };
}

/** Named channel to every present and later peer that asks for the same name. Created by `call.channel`. */
export class Channel extends Emitter<ChannelEvents> {
  #group: ChannelGroup | undefined;
  readonly #loaded: Promise<ChannelGroup>;

  constructor(readonly name: string, load: (channel: Channel) => Promise<ChannelGroup>) {
    super();
    this.#loaded = load(this);
    this.#loaded.then((group) => (this.#group = group), () => {}); // the call reports the failure
  }

  /** Ids of the peers to which the channel is open. */
  get peers(): string[] {
    return this.#group?.peers ?? [];
  }

  /**
   * Send a message, and resolve when there is room for more. Reject if a peer in `to` is not open, or closes first. Bytes beyond 64 KiB are not
   * copied, and must not change until then.
   */
  async send(data: ChannelData, options?: SendOptions): Promise<void> {
    return (this.#group ?? (await this.#loaded)).send(data, options);
  }

  /** Resolve when the receivers have acknowledged everything sent so far. Reject if messages were lost, also before this call. */
  async flush(): Promise<void> {
    return this.#group?.flush();
  }

  /** Close the channel to all peers at once. Await `flush` first, or the last messages may be lost. */
  close(): void {
    if (this.#group) this.#group.close();
    else this.#loaded.then((group) => group.close(), () => {});
  }
}
