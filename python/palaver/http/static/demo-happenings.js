// @ts-check
/** Notices and sounds when participants join, leave or raise a hand. Events in quick succession share one notice. */

import { translate } from "./demo-language.js";
import { notice, hasNotice } from "./demo-notice.js";
import { ring } from "./demo-sounds.js";

/** @typedef {"came"|"left"|"hand"} Activity */

export class ActivityNotices {
  /** @type {Map<string, {name: string, hand: boolean}>} by peer */ #people = new Map();
  /** Number of events that the visible notice of each kind covers. */ #counts = { came: 0, left: 0, hand: 0 };

  /** @param {import("./palaver-call.js").Call} call */
  constructor(call) {
    const { client } = call;
    call.on("state", ({ participants }) => {
      this.#people = new Map(participants.map(({ peer, name, attributes }) => [peer, { name, hand: Boolean(attributes.hand) }]));
    });
    call.listen({
      peerJoined: ({ peer, identity, name }) => peer !== client.you?.peer && this.#notify("came", name || identity),
      peerLeft: ({ peer }) => this.#notify("left", this.#people.get(peer)?.name),
      peerUpdated: ({ peer, attributes }) => {
        const known = this.#people.get(peer);
        if (attributes?.hand && !known?.hand && peer !== client.you?.peer) this.#notify("hand", known?.name);
      },
    });
  }

  /** @param {Activity} activity @param {string} [name] */
  #notify(activity, name = translate("somebody")) {
    const count = (this.#counts[activity] = hasNotice(activity) ? this.#counts[activity] + 1 : 1);
    notice(translate(`told.${activity}`, { name, count }), { about: activity, isShort: true });
    if (count === 1) ring(activity);
  }
}
