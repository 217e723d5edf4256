/** The cases of `test_message_order.py` for the TypeScript client. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { LateMessages, SentMessages } from "../../../clients/js/dist/palaver-message-order.js";

const { senders, receivers } = JSON.parse(readFileSync(new URL("message-order.json", import.meta.url), "utf-8"));

for (const { name, sent, lossy, deleted, last, repeated } of senders)
  test(`a sender repeats the messages that the room lacks: ${name}`, () => {
    const messages = new SentMessages();
    const numbers = Array.from({ length: sent }, (_, index) => index + 1);
    for (const at of numbers) {
      messages.add(JSON.stringify({ params: { id: `m${at}`, lossy: at === lossy } }), { id: `m${at}`, at });
      if (at === deleted) messages.withdraw();
    }
    assert.deepEqual([...messages.repeatAfter(last)].map((params) => params.repeats.at), numbers.slice(sent - repeated));
  });

for (const { name, messages } of receivers)
  test(`a receiver marks only overtaken messages: ${name}`, () => {
    const late = new LateMessages();
    for (const message of messages) {
      late.correct(message.snapshot ?? []);
      assert.equal(late.record({ identity: "ada", id: "m", ...message }, "snapshot" in message), "late" in message);
    }
  });
