const { Palaver, PalaverError } = require("palaver-rtc");
const { BadSignature, readToken } = require("palaver-rtc/server");

test("a CommonJS test can require both the client and the server entry point of the package", async () => {
  expect(new Palaver("ws://localhost/v1").state).toBe("idle");
  await expect(readToken("no token", {})).rejects.toBeInstanceOf(BadSignature);
  expect(new BadSignature("")).toBeInstanceOf(PalaverError);
});
