import { Palaver } from "palaver-rtc";

const [url, token] = process.argv.slice(2);
const client = new Palaver(url);

client.on("message", ({ identity, data }) => console.log(`${identity}:`, data));
client.on("state", ({ state, error }) => console.log(state, error?.reason ?? ""));
process.once("SIGINT", () => client.leave());

await client.join({ room: "garden", token });
await client.say("Hello from Node");
