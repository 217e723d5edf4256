/** Program that joins a room with the TypeScript client for each line of its input, and prints the client's events as JSON lines. An empty line
 * makes the client leave. */
import { createInterface } from "node:readline";
import { Palaver } from "../../../clients/js/dist/index.js";

Math.random = () => 0; // no random delay before a reconnect

/** Delay parallel connection attempts. On a busy machine, a node may need more than the usual 0.3 s to answer. Shorten the wait after a failed join. */
const later = globalThis.setTimeout;
globalThis.setTimeout = (call, ms, ...given) => later(call, { 300: 10_000, 3000: 10 }[ms] ?? ms, ...given);

/** Listeners for changes of the network. A closed client must have removed its own. */
const ears = new Set();
globalThis.addEventListener = (_type, ear) => ears.add(ear);
globalThis.removeEventListener = (_type, ear) => ears.delete(ear);

/** WebSocket class that ends the process after an error without a listener, as the `ws` package does. */
class Strict extends globalThis.WebSocket {
  constructor(...given) {
    super(...given);
    this.addEventListener("error", () => this.onerror || process.exit(1));
  }
}
delete globalThis.WebSocket;

const print = (told) => console.log(JSON.stringify(told));

function join({ url, asks, wait }) {
  const client = new Palaver(url, { WebSocket: Strict });
  /** Events held back until the client has an answer, so that the order of the output is fixed. */
  let held = asks ? [] : null;
  const say = (name, params = {}) => (held ? held.push([name, params]) : print([name, params]));
  const ends = ({ code, reason }) => say("closed", { code, reason });
  const answered = (name, params) => {
    print([name, params]);
    held.splice(0).forEach(print);
    held = null;
  };

  let hasJoined = false;
  const emit = client.emit.bind(client);
  client.emit = (type, detail) => {
    emit(type, detail);
    if (!hasJoined) hasJoined = detail.state === "joined";
    else if (type !== "state") say(type, detail);
    else if (detail.state === "reconnecting") say("reconnecting", { url: detail.url });
    else if (detail.state === "joined") say(detail.resumed ? "resumed" : "rejoined");
    else ends(detail.error);
  };
  client.join({ room: "r", token: "token", wait }).then(
    () =>
      asks &&
      client.call("echo", { x: 1 }, { timeoutMs: 5000 }).then(
        (result) => answered("answered", result),
        ({ reason }) => answered("refused", { reason }),
      ),
    ends,
  );
  return client;
}

let client;
for await (const line of createInterface(process.stdin)) {
  if (line) client = join(JSON.parse(line));
  else {
    await client.leave();
    print(["left", { ears: ears.size }]);
  }
}
