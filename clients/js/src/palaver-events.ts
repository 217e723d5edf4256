/** Events and connection states of the client. */

import type { Attempt } from "./palaver-reconnector.js";
import type { Events } from "./protocol.js";

/** State of the client. `open`: authenticated, but in no room. `waiting`: retrying the join, as the room is locked or no node answers. */
export type State = "idle" | "connecting" | "open" | "waiting" | "joined" | "reconnecting" | "closed";

/**
 * Payload of the event `state`. `resumed` is set in the state `joined`; `error` in `closed`, `waiting` and `reconnecting`; `attempt`,
 * `waitMs` and `url` in `reconnecting`.
 */
export interface StateChange extends Partial<Omit<Attempt, "error">> {
  state: State;
  resumed?: boolean;
  error?: Error & { reason?: string };
}

/** Event parameters by event name: the events of the protocol, and three that the client itself emits. */
export interface ClientEvents extends Events {
  state: StateChange;
  /** The node has sent the full room state. `fresh` means a new session, in which your earlier producers and consumers no longer exist. */
  snapshot: { fresh: boolean };
  /** `you`, `room`, `peers` or `producers` may have changed, through an event or one of your requests. */
  changed: object;
}
