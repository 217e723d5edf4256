/** What a viewer's call does about a sender's poor link: its receive buffers, and its ratings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RepairDelay } from "../../../clients/js/dist/cjs/palaver-repair-delay.js";
import { Emitter, MediaNodeCall, PeerToPeerCall } from "../../../clients/js/dist/index.js";

/** Connection with one participant's camera and microphone, and another participant's microphone. */
class Connection {
  receivers = ["camera", "microphone", "other"].map((id) => ({ track: { id }, jitterBufferTarget: null }));
  video = { type: "inbound-rtp", trackIdentifier: "camera", framesDropped: 0, packetsReceived: 0, packetsLost: 0 };
  context = { audio: this.receivers[1].track };
  contexts = new Map([[this.receivers[0].track, this.context]]);
  delay = new RepairDelay();
  getReceivers = () => this.receivers;
  getStats = async () => new Map([["video", { ...this.video }]]);

  /** Let some intervals pass, and return the targets of the receivers. */
  async play(intervals, { jitter = 0.002, dropped = 0, lost = 0, senderScore = 4, ownScore = 5 } = {}) {
    Object.assign(this.context, { senderScore, ownScore });
    for (let interval = 0; interval < intervals; interval++) {
      this.video.jitter = jitter;
      this.video.framesDropped += dropped;
      this.video.packetsLost += lost;
      await this.delay.update(this, this.contexts);
    }
    return this.receivers.map(({ jitterBufferTarget }) => jitterBufferTarget);
  }
}

const LATE = { jitter: 0.03, dropped: 3 };

test("a video and its audio are delayed together, and only while frames are late", async () => {
  const pc = new Connection();
  assert.deepEqual(await pc.play(3), [null, null, null]);
  assert.deepEqual(await pc.play(1, LATE), [200, 200, null]);
  assert.deepEqual(await pc.play(30, { jitter: LATE.jitter }), [200, 200, null]);
  assert.deepEqual(await pc.play(30, LATE), [400, 400, null]);
  assert.deepEqual(await pc.play(15), [null, null, null]);
});

test("the delay of a video with few frames rises gradually", async () => {
  const pc = new Connection();
  pc.video.framesPerSecond = 10;
  await pc.play(1);
  assert.deepEqual(await pc.play(1, LATE), [50, 50, null]);
  assert.deepEqual(await pc.play(30, { jitter: LATE.jitter }), [200, 200, null]);
});

test("a slow decoder, jitter without loss, and loss on your own link cause no delay", async () => {
  for (const conditions of [{ dropped: 3 }, { ...LATE, senderScore: 5 }, { ...LATE, senderScore: 5, ownScore: 4, lost: 5 }])
    assert.deepEqual(await new Connection().play(5, conditions), [null, null, null]);
});

test("loss that neither score shows, as between media nodes, causes a delay", async () => {
  assert.deepEqual(await new Connection().play(2, { ...LATE, senderScore: 5, lost: 5 }), [200, 200, null]);
});

test("audio loses its delay when the video ends", async () => {
  const pc = new Connection();
  await pc.play(3, LATE);
  pc.contexts.clear();
  assert.deepEqual(await pc.play(1), [null, null, null]);
});

test("an application's own target stays, and leaves both tracks to the application", async () => {
  const pc = new Connection();
  await pc.play(3, LATE);
  pc.receivers[1].jitterBufferTarget = 0;
  assert.deepEqual(await pc.play(3, LATE), [null, 0, null]);
});

/** Return your rating and Ann's, given the node's ratings, after 15 % of Ann's packets have not arrived. */
async function ratings(Call, yours, anns) {
  const pc = new Connection();
  const call = new Call(Object.assign(new Emitter(), { peers: new Map(), producers: new Map() }));
  const ann = { peer: "ann", quality: anns, tracks: { camera: { id: "camera" } } };
  call.state = { participants: [{ peer: "me", isYou: true, quality: yours }, ann] };
  Object.defineProperty(call, "connections", { value: [pc] });
  await call.stats();
  Object.assign(pc.video, { packetsReceived: 85, packetsLost: 15 });
  const { you, peers } = await call.stats();
  return [you.quality, peers.get("ann").quality];
}

test("through the media node, stats() blames the participant whose link loses packets", async () => {
  assert.deepEqual(await ratings(MediaNodeCall, "good", "weak"), ["good", "weak"]);
  assert.deepEqual(await ratings(MediaNodeCall, "weak", "good"), ["weak", "good"]);
});

test("peer to peer, stats() rates the path to each peer", async () => {
  assert.deepEqual(await ratings(PeerToPeerCall, "weak", "weak"), ["good", "bad"]);
});
