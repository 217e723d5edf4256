/** Simulcast layers: which layers a publisher sends, and which layer a subscriber requests. */
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { encodingsOf, allowUpgrade, SimulcastState, sendUpTo } from "../../../clients/js/dist/palaver-simulcast.js";
import { LayerRequester } from "../../../clients/js/dist/palaver-media-node.js";

/** A camera that can do `most` lines. */
function camera(height, most = height) {
  let size = { width: (height * 16) / 9, height };
  return {
    kind: "video",
    getSettings: () => size,
    getCapabilities: () => ({ height: { max: most } }),
    applyConstraints: async ({ width, height }) => void (size = { width: width.ideal, height: height.ideal }),
  };
}

class Sender {
  constructor(encodings) {
    this.encodings = encodings;
  }
  getParameters() {
    return { encodings: this.encodings.map((one) => ({ ...one })) };
  }
  async setParameters({ encodings }) {
    this.encodings = encodings;
  }
}

/** Notes what it is asked for. */
const listener = () => {
  const heard = [];
  return { heard, call: async (method, params) => void heard.push([method, params]) };
};

test("simulcast sends three layers for a large video, two for a smaller one and one for a tiny one", () => {
  const scales = (source, track) => encodingsOf(source, track).map((one) => one.scaleResolutionDownBy);
  assert.deepEqual(scales("camera", camera(720)), [4, 2, 1]);
  assert.deepEqual(scales("camera", camera(360, 1080)), [2, 1]);
  assert.deepEqual([scales("screen", camera(1080)), scales("screen", camera(480))], [[4, 2, 1], [2, 1]]);
  assert.deepEqual([scales("camera", camera(180)), scales("screen", camera(200))], [[1], [1]]);
  const opened = camera(360, 1080);
  allowUpgrade(opened);
  assert.deepEqual(scales("camera", opened), [4, 2, 1]);
});

test("the lowest simulcast layer of a screen share is capped at 150 kbit/s at any resolution", () => {
  for (const lines of [480, 720, 1080, 2160]) assert.equal(encodingsOf("screen", camera(lines))[0].maxBitrate, 150_000);
});

test("the client raises the camera resolution and announces its layers only if the SFU accepts simulcast", async () => {
  const client = listener();
  for (const [answer, height] of [["a=simulcast:recv f\r\n", 360], ["a=simulcast:recv q;h;f\r\n", 720]]) {
    const [track, layers] = [camera(360, 1080), new SimulcastState(client)];
    allowUpgrade(track);
    const local = { kind: "video", producer: "cam", track };
    const sender = new Sender(encodingsOf("camera", track));
    layers.readAnswer(`v=0\r\n${answer}`);
    const sizes = layers.encodingsToAnnounce(local, sender).map((one) => one.scaleResolutionDownTo.maxHeight);
    assert.deepEqual(sizes, height === 720 ? [180, 360, 720] : []);
    await layers.raiseResolution(local, sender);
    assert.equal(track.getSettings().height, height);
  }
  assert.deepEqual(client.heard, []);
});

test("a publisher disables unwatched simulcast layers after a delay, but never the lowest", () => {
  mock.timers.enable({ apis: ["setTimeout"] });
  const sender = new Sender([{ rid: "q" }, { rid: "h" }, { rid: "f" }]);
  const active = () => sender.encodings.map((one) => one.active !== false);
  sendUpTo(sender, 0);
  mock.timers.tick(4000);
  assert.deepEqual(active(), [true, true, true]);
  mock.timers.tick(1000);
  assert.deepEqual(active(), [true, false, false]);
  sendUpTo(sender, 1);
  mock.timers.tick(0);
  assert.deepEqual(active(), [true, true, false]);
  sendUpTo(sender, -Infinity);
  mock.timers.tick(5000);
  assert.deepEqual(active(), [true, false, false]);
  mock.timers.reset();
});

test("a subscriber requests a layer once its tile size has settled, and pauses the video while it is hidden", () => {
  mock.timers.enable({ apis: ["setTimeout"] });
  const client = listener();
  const requester = new LayerRequester(client, "c");
  for (const width of [300, 310, 640]) requester.setSize({ width, height: 180 });
  mock.timers.tick(200);
  requester.setSize({ width: 630, height: 170 });
  mock.timers.tick(200);
  requester.setSize(null);
  mock.timers.tick(2000);
  requester.setSize({ width: 640, height: 180 });
  mock.timers.tick(0);
  assert.deepEqual(client.heard, [
    ["preferredLayers", { id: "c", width: 640, height: 192 }],
    ["pauseConsumer", { id: "c" }],
    ["resumeConsumer", { id: "c" }],
  ]);
  mock.timers.reset();
});
