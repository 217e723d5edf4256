/**
 * Entry point for audio and video in a joined room. SFU calls and peer-to-peer calls have the same interface:
 *
 *     const call = callOf(client);                   // a MediaNodeCall or a PeerToPeerCall, as the room requires
 *     call.on("track", ({ peer, source, producer, track }) => …);
 *     call.on("trackEnded", ({ peer, source, producer }) => …);
 *     call.on("connection", ({ peer, state }) => …); // peer is null in a MediaNodeCall
 *     call.on("unpublished", ({ source }) => …);     // a moderator has ended one of your tracks
 *     call.on("absence", ({ reason, sources }) => …); // your tracks were muted: ask the user, then call.resumeSending()
 *     call.on("problem", ({ error }) => …);
 *     call.start();
 *     await call.publish({ microphone: audioTrack, camera: videoTrack });   // either may be missing, or come later
 *     await call.setMuted("camera", true);
 *     call.close();
 *
 * MediaNodeCall sends each track once, to the media node, and receives all others from there. PeerToPeerCall has a connection to each
 * participant and suits small calls.
 */

import { PalaverError } from "./palaver-errors.js";
import { MediaNodeCall } from "./palaver-media-node.js";
import { PeerToPeerCall } from "./palaver-peer-to-peer.js";
import type { Palaver } from "./palaver.js";

export { MediaNodeCall, PeerToPeerCall };

/** Latest peer-to-peer call of each client. Two calls would answer each other's offers, and neither would connect. */
const peerCalls = new WeakMap<Palaver, PeerToPeerCall>();

/**
 * Create a `MediaNodeCall` or a `PeerToPeerCall`, as `client.room.call` requires. Throw `wrong_state` before the client has joined.
 * Return the client's peer-to-peer call again while that is open.
 *
 * After a reconnect the room may have been created again with the other kind of call. The call then emits the problem `other_call`, and the
 * application must close the call and create a new one.
 */
export function callOf(client: Palaver): MediaNodeCall | PeerToPeerCall {
  if (!client.room) throw new PalaverError("the room says what kind of call it has: join first", "wrong_state");
  const earlier = peerCalls.get(client);
  if (client.room.call === "p2p" && earlier && !earlier.closed) return earlier;
  const call = client.room.call === "p2p" ? new PeerToPeerCall(client) : new MediaNodeCall(client);
  if (call instanceof PeerToPeerCall) peerCalls.set(client, call);
  call.listen({
    snapshot: () => {
      if ((client.room?.call ?? "node") !== call.kind) call.problem(new PalaverError("the room has another kind of call by now", "other_call"));
    },
  });
  return call;
}
