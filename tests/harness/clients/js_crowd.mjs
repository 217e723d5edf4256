/**
 * Program that joins a client of the module in its argument for each `{ url, room, token }` in its first line of input. For each line, it
 * then waits until no client reconnects, and prints the peer id, identity and number of resumes of each client.
 */
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";

const { Palaver } = await import(process.argv[2]);
let people;
for await (const line of createInterface(process.stdin)) {
  people ??= await Promise.all(JSON.parse(line).map(async ({ url, ...request }) => {
    const person = { client: new Palaver(url), resumes: 0 };
    await person.client.join({ ...request, wait: true });
    person.client.on("state", ({ resumed }) => (person.resumes += resumed ? 1 : 0));
    return person;
  }));
  // A request is answered only after the client has noticed a lost socket, and has returned.
  await Promise.allSettled(people.map(({ client }) => client.call("roomInfo", {}, { timeoutMs: 25_000 })));
  while (people.some(({ client }) => client.state === "reconnecting")) await setTimeout(50);
  console.log(JSON.stringify(people.map(({ client: { you, state }, resumes }) => [state === "joined" && you.peer, you.identity, resumes])));
}
process.exit();
