/** Participant with the TypeScript client, which obeys the same commands as follower.py. */
import { createInterface } from "node:readline";

import { Palaver } from "../../clients/js/dist/index.js";

let client;
let unread = 0;
let wake = () => {};
const commands = {
  async join(url, token, room) {
    client = new Palaver(url);
    await client.join({ room, token });
    for (const name of ["message", "peerJoined", "peerLeft"]) client.on(name, () => wake(unread++));
  },
  async receive(count) {
    while (unread < count) await new Promise((resolve) => (wake = resolve));
    unread -= count;
  },
  send: (count, data, peer) => Promise.all(Array.from({ length: count }, () => client.say(data, { to: [peer] }))),
  leave: () => client.leave(),
};
for await (const line of createInterface(process.stdin)) {
  const [name, ...parameters] = JSON.parse(line);
  await commands[name](...parameters);
  console.log();
}
