/** Participant with the TypeScript client that answers requests of others, and requests a greeting from each new one. Prints the answers as JSON
 * lines. */
import { Palaver, PeerRefused } from "../../../clients/js/dist/index.js";

const [url, token, room] = process.argv.slice(2);
const print = (...told) => console.log(JSON.stringify(told));
const client = new Palaver(url);
const steps = [];

client.answer("step", ({ number, step }, { identity }) => {
  if (!client.leases.holds("wheel", number)) throw new PeerRefused("stale", `${identity} does not drive any more`, { step });
  steps.push(step);
  return steps.length;
});
client.answer("steps", async () => steps);
client.answer("secret", () => { throw new Error("the password is hunter2"); });
client.answer("large", () => "x".repeat(20_000));
client.answer("never", () => new Promise(() => {}));
client.answer("leave", () => client.leave());

client.on("message", ({ topic }) => print("message", topic));
client.on("peerJoined", ({ peer }) => {
  const greet = client.ask(peer, "greet", { from: "robot" }, { timeoutMs: 30_000 });
  greet.then((said) => print("greeted", said), ({ reason, message }) => print("refused", reason, message));
});
await client.join({ room, token });
print("joined", client.you.peer);
