/** Program that runs TypeScript clients for `client_scenarios.py`. Reads `[client, command, ...arguments]` and prints `[client, report]`. */
import { createInterface } from "node:readline";
import { Palaver } from "../../../clients/js/dist/index.js";

const wallClock = Date.now;
const clients = new Map();
const describe = (error) => `${error.reason}: ${error.message}`;

const COMMANDS = {
  join(id, report, { url, room, token, tokenUrl, wait }) {
    const client = new Palaver(url);
    clients.set(id, client);
    let hasJoined = false;
    client.on("state", ({ state, resumed, error }) => {
      if (state === "joined") report(!hasJoined ? "joined" : resumed ? "resumed" : "rejoined");
      else if (error) report(`${state} ${describe(error)}`);
      hasJoined ||= state === "joined";
    });
    client.on("message", ({ identity, data, late }) => report(`message ${identity} ${data.slice(0, 20)}${late ? " late" : ""}`));
    client.on("youToken", () => report("youToken"));
    const fetchToken = () => fetch(tokenUrl).then((answer) => (answer.status === 204 ? undefined : answer.text()));
    client.join({ room, token: token ?? fetchToken, wait }).catch(() => {}); // the state `closed` has the error
  },
  say(id, report, data) {
    const reply = clients.get(id).call("sendMessage", { topic: "chat", data, id: crypto.randomUUID() }, { timeoutMs: 60_000 });
    reply.then(() => report("said"), (error) => report(`unsaid ${describe(error)}`));
  },
  shiftClock: (_id, _report, seconds) => (Date.now = () => wallClock() + 1000 * seconds),
  leave: (id) => clients.get(id)?.leave(),
};

for await (const line of createInterface(process.stdin)) {
  const [id, command, ...given] = JSON.parse(line);
  COMMANDS[command](id, (text) => console.log(JSON.stringify([id, text])), ...given);
}
process.exit();
