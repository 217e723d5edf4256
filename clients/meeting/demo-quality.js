// @ts-check
/** Connection quality of all participants, from local statistics and from the scores that participants report. */

const MEASURE_MS = 4000;
/** Score below which a connection is rated `bad` or `weak`. The node's quality scores range from 0 to 5. */
const SCORES = /** @type {const} */ ({ bad: 2, weak: 3.5 });
const WORST_FIRST = /** @type {const} */ (["bad", "weak", "good"]);

/** @typedef {import("./palaver-stats.js").Quality} Quality */
/** @typedef {import("./palaver-stats.js").CallStats} CallStats */

/** Monitor that reads the call's statistics every few seconds, and reports the local round-trip time and loss to the node. */
export class QualityMonitor {
  /** @type {CallStats | null} */ #stats = null;
  /** @type {Map<string, number>} by peer */ #scores = new Map();
  #timer;

  /** @param {import("./palaver-call.js").Call} call */
  constructor(call) {
    this.call = call;
    call.listen({
      peerQuality: ({ peer, score }) => {
        this.#scores.set(peer, score);
        call.state.changed();
      },
    });
    this.#timer = setInterval(() => this.#measure().catch(() => {}), MEASURE_MS); // fails while no connection exists
  }

  /** Return a participant's connection quality: the worse of the local measurement and the node's score.
   * @param {{peer: string, isYou: boolean}} who @returns {Quality | undefined} undefined if neither is known */
  qualityOf({ peer, isYou }) {
    const measured = (isYou ? this.#stats?.you : this.#stats?.peers.get(peer))?.quality;
    const score = this.#scores.get(peer);
    const reported = score === undefined ? undefined : score < SCORES.bad ? "bad" : score < SCORES.weak ? "weak" : "good";
    return WORST_FIRST.find((rating) => rating === measured || rating === reported);
  }

  end() {
    clearInterval(this.#timer);
  }

  async #measure() {
    const { you } = (this.#stats = await this.call.stats());
    this.call.state.changed();
    if (you.rttMs !== null) await this.call.client.call("networkQuality", { rttMs: you.rttMs, lossUp: you.loss });
  }
}
