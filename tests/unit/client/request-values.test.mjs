/** Values that the TypeScript client refuses to send, and those that it sends. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeRequest } from "../../../clients/js/dist/palaver-text.js";

class Point { x = 1; }
class Secret { #x = 1; get x() { return this.#x; } }
const circle = {};
circle.self = circle;

for (const [data, text] of [
  [new ArrayBuffer(1), "data is of type ArrayBuffer, which JSON cannot carry: encode it as text"],
  [{ a: [0, new Uint8Array(1)] }, "data.a[1] is of type Uint8Array"],
  [Buffer.from("a"), "data is of type Uint8Array"],
  [new Blob(["a"]), "data is of type Blob"],
  [new File(["a"], "a"), "data is of type File"],
  [new Map([[1, 2]]), "data is of type Map, which JSON cannot carry: convert it"],
  [new Set([1]), "data is of type Set"],
  [new Error("a"), "data is of type Error"],
  [new Secret(), "data is of type Secret"],
  [new Date(), "data is a Date"],
  [[NaN], "data[0] is NaN"],
  [{ limit: Infinity }, "data.limit is Infinity"],
  [[undefined], "data[0] is undefined"],
  [{ run() {} }, "data.run is a function"],
  [1n, "data is a bigint"],
  [{ toJSON: () => new Set() }, "data is of type Set"],
  [circle, "is circular"],
])
  test(`a value that would change is refused: ${text}`, () =>
    assert.throws(() => encodeRequest("sendMessage", { data }), (error) => error instanceof TypeError && error.message.includes(text)));

test("JSON values, instances with fields and results of toJSON are sent", () => {
  const data = [null, {}, Object.create(null), { absent: undefined }, new Point(), { toJSON: () => 1 }, "\ud83d"];
  assert.deepEqual(JSON.parse(encodeRequest("sendMessage", { data })).params.data, [null, {}, {}, {}, { x: 1 }, 1, "\ufffd"]);
});
