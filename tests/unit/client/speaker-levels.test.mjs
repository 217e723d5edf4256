/** The `activeSpeakers` events that a page in a peer-to-peer call emits between those of the node. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SpeakerLevels } from "../../../clients/js/dist/cjs/palaver-speaker-levels.js";

/** Return a meter on a virtual clock that follows Ann and Ben, its events, and a function that measures these levels once. */
function meterOfTwo({ mock }) {
  mock.timers.enable({ apis: ["setTimeout"] });
  const [heard, emitted] = [{}, []];
  const meter = new SpeakerLevels((peer) => heard[peer], (speakers) => {
    emitted.push(speakers);
    meter.follow(speakers);
  });
  meter.follow({ peers: ["ann", "ben"], levels: [0.2, 0.1] });
  function measure(levels) {
    Object.assign(heard, levels);
    mock.timers.tick(400);
  }
  return { meter, emitted, measure };
}

test("a change of 3 dB is emitted in the node's order, with the node's level for a peer that is not heard", (context) => {
  const { emitted, measure } = meterOfTwo(context);
  for (const ann of [0.25, 0.05, 0.06, 0.3]) measure({ ann });
  assert.deepEqual(emitted, [[0.05, 0.1], [0.3, 0.1]].map((levels) => ({ peers: ["ann", "ben"], levels })));
});

test("nothing is emitted after the node has reported silence, or after the call", (context) => {
  const { meter, emitted, measure } = meterOfTwo(context);
  meter.follow({ peers: [] });
  measure({ ann: 0.9 });
  meter.follow({ peers: ["ann"], levels: [0.2] });
  meter.stop();
  measure({ ann: 0.9 });
  assert.deepEqual(emitted, []);
});
