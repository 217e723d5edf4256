/**
 * Playout delay for video that the media node repairs on the publisher's link.
 *
 * A browser sizes its jitter buffer for retransmissions by its own round trip. Repairs take the publisher's round trip, so the frames
 * behind a lost packet arrive late and in a burst, and the browser skips most of them.
 */

/** Interval at which `RepairDelay.update` must be called, in ms. */
export const REPAIR_CHECK_MS = 1000;
/** Interarrival jitter (RFC 3550 § 6.4.1) from which frames count as late, in ms. One frame that is 100 ms late adds about 12 ms. */
const LATE_JITTER_MS = 12;
/** Increase of the delay after an interval with skipped frames or a freeze, its decrease after a calm one, and its limit, in ms. */
const [RISE_MS, FALL_MS, MAX_MS] = [200, 50, 400];
/**
 * Frame rate below which the delay rises gradually, and the rise per interval then, in ms. The picture stands still for as long as the
 * delay rises. Between the few frames of a shared screen, a whole `RISE_MS` would itself be a freeze.
 */
const [SLOW_FRAME_RATE, SLOW_RISE_MS] = [13, 50];
/** Number of intervals without late frames after which the delay begins to fall. */
const CALM_INTERVALS = 5;

/** Score of the node below which a link counts as lossy: about 3 % of loss. */
const LOSSY_SCORE = 4.5;

/** Facts about a received video that its connection does not know. */
export interface VideoContext {
  /** Track that plays in sync with the video. */
  audio: MediaStreamTrack | undefined;
  /** The node's scores for the sender's link and for yours, from 0 to 5. */
  senderScore: number;
  ownScore: number;
}

interface VideoState {
  /** Number of lost packets and NACKs of the video and its audio so far. */
  losses: number;
  /** Number of dropped frames and freezes so far. */
  stutters: number;
  calmIntervals: number;
  /** Delay that the video needs, and the delay that its receiver has reached. */
  neededMs: number;
  delayMs: number;
}

const lossesOf = ({ packetsLost = 0, nackCount = 0 } = {}): number => packetsLost + nackCount;

/** Controller of `jitterBufferTarget`, which it raises when late frames make a video stutter, and resets once frames are punctual. */
export class RepairDelay {
  #videos = new WeakMap<RTCRtpReceiver, VideoState>();
  /** Target that this class has last given to each receiver. Any other value is the application's. */
  #targets = new WeakMap<RTCRtpReceiver, number | null>();

  /** Adjust the receivers of a connection. `contexts` has an entry for each video track in use. */
  async update(pc: RTCPeerConnection, contexts: Map<MediaStreamTrack, VideoContext>): Promise<void> {
    const receivers = pc.getReceivers().filter((receiver) => "jitterBufferTarget" in receiver);
    const videos = receivers.filter(({ track }) => contexts.has(track));
    const entries = videos.length > 0 ? [...(await pc.getStats()).values()] : [];
    const inbound = entries.filter(({ type }) => type === "inbound-rtp");
    const delays = new Map<RTCRtpReceiver, number>();
    for (const video of videos) {
      const context = contexts.get(video.track)!;
      const tracks = [video.track, context.audio];
      const group = receivers.filter(({ track }) => tracks.includes(track));
      const [stats, audioStats] = tracks.map((track) => track && inbound.find(({ trackIdentifier }) => trackIdentifier === track.id));
      if (!stats || !group.every((receiver) => this.#controls(receiver))) continue;
      const delayMs = this.#nextDelay(video, context, stats, lossesOf(stats) + lossesOf(audioStats));
      for (const receiver of group) delays.set(receiver, Math.max(delayMs, delays.get(receiver) ?? 0));
    }
    for (const receiver of receivers) {
      const target = delays.get(receiver) || null;
      if (!this.#controls(receiver) || receiver.jitterBufferTarget === target) continue;
      receiver.jitterBufferTarget = target;
      this.#targets.set(receiver, target);
    }
  }

  #controls(receiver: RTCRtpReceiver): boolean {
    return receiver.jitterBufferTarget === null || receiver.jitterBufferTarget === this.#targets.get(receiver);
  }

  #nextDelay(video: RTCRtpReceiver, { senderScore, ownScore }: VideoContext, stats: RTCInboundRtpStreamStats, losses: number): number {
    const { jitter = 0, framesDropped = 0, freezeCount = 0, framesPerSecond = Infinity } = stats;
    const stutters = framesDropped + freezeCount;
    const state = this.#videos.get(video) ?? { losses, stutters, calmIntervals: 0, neededMs: 0, delayMs: 0 };
    // Busy processors cause jitter, too, and the browser itself allows for repairs on your own link.
    const hasUpstreamLoss = senderScore < LOSSY_SCORE || (losses > state.losses && ownScore >= LOSSY_SCORE);
    const isLate = hasUpstreamLoss && 1000 * jitter >= LATE_JITTER_MS;
    state.calmIntervals = isLate ? 0 : state.calmIntervals + 1;
    if (isLate && stutters > state.stutters) state.neededMs = Math.min(MAX_MS, state.delayMs + RISE_MS);
    if (state.calmIntervals >= CALM_INTERVALS) state.neededMs = Math.max(0, state.delayMs - FALL_MS);
    state.delayMs = Math.min(state.neededMs, state.delayMs + (framesPerSecond < SLOW_FRAME_RATE ? SLOW_RISE_MS : RISE_MS));
    this.#videos.set(video, { ...state, losses, stutters });
    return state.delayMs;
  }
}
