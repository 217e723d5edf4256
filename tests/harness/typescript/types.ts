/** What the types of palaver-rtc allow; each line below a mark has to be an error. */
import { Palaver, RequestRefused, type Producer } from "palaver-rtc";
import { PalaverCall } from "palaver-rtc/element";
import { Admin, ANY_ROOM, makeToken, readWebhook, type TokenOptions } from "palaver-rtc/server";

const client = new Palaver("ws://localhost/v1");
const hand: Promise<number> = client.call("updatePeer", { attributes: { hand: null } }).then(({ version }) => version);
const maybe = ["ada", undefined][1];
const named: Promise<unknown> = client.call("updatePeer", { name: maybe }).then(() => client.say({ x: 1 }, { topic: maybe, lossy: true }));
client.on("producerAdded", ({ id, source }) => console.log(id, source === "screen"));
client.on("state", ({ state, error }) => console.log(state === "closed", error?.reason));
client.on("ofTomorrow", ({ anything }) => console.log(anything));
const left: Promise<string | undefined> = readWebhook("{}", null, {}).then(({ participant }) => participant?.name);
void new Admin("http://localhost", "token").kick("demo", { identity: "mallory", ban: { ttlS: 600 } });
const later: Promise<any> = client.call("ofTomorrow", { anything: 1 }, { timeoutMs: 5 });
const own = ({ kind }: Producer, error: unknown) => kind === "data" || (error instanceof RequestRefused && error.retry === "same");
const words: Record<string, string> = PalaverCall.words;
// @ts-expect-error: no such field
client.on("producerAdded", ({ colour }) => console.log(colour));
// @ts-expect-error: it needs a transport
void client.call("createProducer", { kind: "audio", source: "microphone" });
// @ts-expect-error: no such kind
void client.call("createProducer", { transport: "t", kind: "smell", source: "microphone" });
// @ts-expect-error: params are missing
void client.call("closeProducer");
// @ts-expect-error: it is a number
const text: Promise<string> = client.call("updatePeer").then(({ version }) => version);
const options: TokenOptions[] = [
  { seconds: 60, name: maybe, canPublish: false, roomConfig: { maxParticipants: 2 }, claims: { tenant: 7 } },
  // @ts-expect-error: the option is `seconds`
  { ttl: 60 },
  // @ts-expect-error: no such role
  { role: "observor" },
  // @ts-expect-error: no such grant
  { video: { publish: false } },
];
void makeToken("prod", "secret", "ada", ANY_ROOM, options[0]);
// Calls that may be rejected are deprecated, but compile.
void makeToken("prod", "secret", "ada");
void makeToken("prod", "secret", "ada", maybe, { tenant: 7, can_publish: false });
export { hand, later, left, named, options, own, text, words };
