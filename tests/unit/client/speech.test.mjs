/** The `audioLevel` requests that a page sends for its user's speech, depending on the node's replies. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SpeechReporter } from "../../../clients/js/dist/cjs/palaver-audio-level.js";

/** Return a reporter on a virtual clock, its requests as [seconds, holdMs], and a function that measures a level for some seconds. */
function microphone({ mock }, reply) {
  let now = 0;
  mock.timers.enable({ apis: ["setTimeout"] });
  mock.method(performance, "now", () => now);
  const sent = [];
  const reporter = new SpeechReporter(async ({ holdMs }) => {
    sent.push([now / 1000, holdMs]);
    return reply(holdMs);
  });
  async function measure(level, seconds) {
    for (let step = 0; step < 10 * seconds; step++) {
      reporter.onLevel(level);
      await Promise.resolve();
      now += 100;
      mock.timers.tick(100);
    }
  }
  return { reporter, sent, measure };
}

test("speech is reported at its start, every five seconds and at its end, but not for a short pause", async (context) => {
  const { sent, measure } = microphone(context, (holdMs) => ({ holdMs }));
  for (const [level, seconds] of [[0.2, 2], [0, 1], [0.2, 3], [0, 2], [0.2, 1]]) await measure(level, seconds);
  assert.deepEqual(sent, [[0, 7000], [5, 7000], [7.4, 0], [8, 7000]]);
});

test("a node that does not hold reports gets one every second", async (context) => {
  const { sent, measure } = microphone(context, () => ({}));
  await measure(0.2, 3);
  await measure(0, 3);
  assert.deepEqual(sent, [[0, 7000], [1, 7000], [2, 7000]]);
});

test("speech that the media node detects is not reported until the connection changes", async (context) => {
  const { reporter, sent, measure } = microphone(context, () => ({ holdMs: 0 }));
  for (const level of [0.2, 0, 0.2]) await measure(level, 10);
  reporter.reset();
  await measure(0.2, 1);
  assert.deepEqual(sent, [[0, 7000], [30, 7000]]);
});
