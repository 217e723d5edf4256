/** Size, timeouts, values and errors of `say` and `ask` with a real node. `test_client_calls.py` runs this file. */
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { after, test } from "node:test";
import { Palaver } from "../../../clients/js/dist/index.js";
import { Admin } from "../../../clients/js/dist/server.js";

const [url, adaToken, benToken] = process.argv.slice(2);
const [ada, ben] = [new Palaver(url), new Palaver(url)];
await ben.join({ room: "hall", token: benToken });
await ada.join({ room: "hall", token: adaToken });
after(() => Promise.all([ada.leave(), ben.leave()]));
ben.answer("echo", async (params) => params);
const ask = (...args) => ada.ask(ben.you.peer, ...args);
const numbers = [...Array(300).keys()];

test("a burst of asks to an instant handler succeeds", async () =>
  assert.deepEqual(await Promise.all(numbers.map((number) => ask("echo", number))), numbers));

test("an ask beyond the limit of running handlers names the limit", async () => {
  const finishers = [];
  let asks;
  await new Promise((resolve) => {
    ben.answer("slow", () => new Promise((finish) => finishers.push(finish) === 100 && setTimeout(resolve, 2)));
    asks = numbers.slice(0, 100).map(() => ask("slow"));
  });
  await assert.rejects(ask("echo"), { reason: "limit", message: /runs 100 handlers: await earlier/ });
  for (const finish of finishers) finish();
  await Promise.all(asks);
});

test("an oversized message fails at the limit of the node, and delays no other", { timeout: 5000 }, async () => {
  const data = (excess) => ["é\n\ud800", 1e21, 1e-6, "x".repeat(16_384 - 24 + excess)];
  await Promise.all([...numbers.map(() => assert.rejects(ada.say(data(1)), { reason: "too_large" })), ada.say(data(0))]);
  await assert.rejects(ada.call("sendMessage", { topic: "a", data: data(1) }), { reason: "too_large" });
});

test("a timeout beyond the range of timers does not expire at once", async () => {
  const later = () => new Promise((resolve) => setTimeout(resolve, 20));
  ben.answer("later", later);
  const server = createServer((_, response) => later().then(() => response.setHeader("Connection", "close").end("{}"))).listen(0, "127.0.0.1").unref();
  await new Promise((resolve) => server.once("listening", resolve));
  for (const timeoutMs of [Infinity, 2 ** 31]) {
    await ask("later", null, { timeoutMs });
    await ada.call("claim", { name: "wheel" }, { timeoutMs });
    await new Admin(`http://127.0.0.1:${server.address().port}`, "token", { timeoutMs }).call("GET", "rooms");
  }
});

test("numbers of every size arrive", async () => {
  const values = [2 ** 63, -(2 ** 63), 2 ** 64, 1e20, 1e21, 1.5e-6, -1e-7, 0, 10.000001, '\\"18446744073709552000 1e+21'];
  assert.deepEqual(await ask("echo", values), values);
});

test("errors name what the caller wrote", async () => {
  await assert.rejects(ask("echo", { a: NaN }), { name: "TypeError", message: /^echo: params\.a is NaN/ });
  await assert.rejects(ada.say("hello", { to: ben.you.peer }), { name: "TypeError", message: /`to` takes an array/ });
});
