// @ts-check
/** Early connection of the meeting page, which checks a token or invitation before the user presses "Join", and the guest's stored name. */

import { prepareConnections } from "./palaver-call.js";
import { store, load } from "./palaver-storage.js";
import { Palaver } from "./palaver.js";

const NAME_KEY = "palaver.name";

/** Client that has authenticated early, for reuse by the join. `answered` resolves when the node has replied.
 * @type {{client: Palaver, gateway: string, token: string, answered: Promise<unknown>} | null} */
let ready = null;

/**
 * Authenticate with a token or invitation code, and return its room and name. The connection stays open for `takeClient`. Reject if the
 * node refuses the token, or after three attempts without an answer.
 * @param {string} gateway @param {string} token
 */
export async function checkToken(gateway, token) {
  for (let tries = 1; ; tries++) {
    void ready?.client.leave();
    const client = new Palaver(gateway);
    const answered = client.authenticate(token);
    ready = { client, gateway, token, answered: answered.catch(() => {}) };
    try {
      const { grants, name } = await answered;
      prepareConnections();
      return { room: String(grants.room), name };
    } catch (/** @type {any} */ error) {
      if (tries === 3 || !["timeout", "unreachable"].includes(error.reason)) throw error;
    }
  }
}

/** Return the client that `checkToken` has authenticated with this token, or a new client. @param {string} gateway @param {string} token */
export async function takeClient(gateway, token) {
  const known = ready;
  ready = null;
  if (known?.gateway === gateway && known.token === token) {
    await known.answered;
    if (known.client.state === "open") return known.client;
  }
  void known?.client.leave();
  return new Palaver(gateway);
}

/** Return the display name of the previous visit in this browser. */
export const lastName = () => load(NAME_KEY);

/** @param {string} name */
export const keepName = (name) => store(NAME_KEY, name);
