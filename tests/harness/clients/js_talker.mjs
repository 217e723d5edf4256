/** Participant with the TypeScript client that sends increasing numbers, from the first line of its input until the input ends. Prints its events
 * as JSON lines. */
import { Palaver } from "../../../clients/js/dist/index.js";

const [url, token, room, pauseMs] = process.argv.slice(2);
const print = (...told) => console.log(JSON.stringify(told));
const client = new Palaver(url);
client.on("message", ({ identity, data }) => print("read", identity, data));
client.on("state", ({ state }) => state === "joined" && print("joined", client.you.peer));
await client.join({ room, token });

let goesOn = true;
process.stdin.on("end", () => (goesOn = false));
await new Promise((resolve) => process.stdin.on("data", resolve));
for (let number = 1; goesOn; number++) {
  await client.say(number);
  print("said", number);
  await new Promise((resolve) => setTimeout(resolve, Number(pauseMs)));
}
print("done");
