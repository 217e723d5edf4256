// @ts-check
/**
 * Choice between an SFU call and a peer-to-peer call. Normally the room's `call` property decides. Other clients may ignore that
 * property, so the page follows the first participant whose kind of call is known from an attribute or a producer. At a node
 * that records, only the room decides, because no participant must take the others' media out of a recording.
 */

import { MediaNodeCall, PeerToPeerCall, callOf } from "./palaver-media.js";

/** @typedef {import("./palaver-call-state.js").Kind} Kind */
/** @typedef {import("./palaver.js").Palaver} Palaver */

/** @param {Palaver} client after it has joined @param {Kind} [preferred] from the join link
 * @param {boolean} [records] whether the node can record calls @returns {Kind} */
export function chooseCallKind({ room, peers, producers }, preferred, records) {
  if (records) return room?.call ?? "node";
  const labels = new Map([...producers.values()].map(({ peer, label }) => [peer, label === "p2p" ? "p2p" : "node"]));
  const kinds = [...peers.values()].map(({ peer, attributes }) => attributes?.call ?? labels.get(peer));
  const announced = kinds.find((kind) => kind === "node" || kind === "p2p");
  return /** @type {Kind} */ (announced ?? ((peers.size > 0 && preferred) || room?.call) ?? "node");
}

/** Create the call, and announce its kind in the attribute `call`. @param {Palaver} client @param {Kind} [preferred]
 * @param {boolean} [records] */
export function createCall(client, preferred, records) {
  const kind = chooseCallKind(client, preferred, records);
  const CallClass = kind === "p2p" ? PeerToPeerCall : MediaNodeCall;
  const call = kind === client.room?.call ? callOf(client) : new CallClass(client);
  // The request fails for participants who may not change their attributes. It would take a viewer out of the audience.
  const announce = () => void (client.you?.unlisted || client.call("updatePeer", { attributes: { call: kind } }).catch(() => {}));
  call.listen({ snapshot: ({ fresh }) => fresh && announce() });
  announce();
  return call;
}
