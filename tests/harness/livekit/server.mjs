// Server with livekit-server-sdk, which takes commands from stdin as JSON lines: [method, …arguments].
import { createInterface } from "node:readline";
import { AccessToken, RoomConfiguration, RoomServiceClient, TrackSource, WebhookReceiver } from "livekit-server-sdk";
import { EgressClient, EncodedFileOutput, ImageOutput } from "livekit-server-sdk";

const [url, key, secret] = process.argv.slice(2);
const client = new RoomServiceClient(url, key, secret);
const egress = new EgressClient(url, key, secret);
const receiver = new WebhookReceiver(key, secret);

const others = {
  async createToken(options, kind, grants, roomConfig) {
    const token = new AccessToken(key, secret, options);
    const sources = grants.canPublishSources.map((name) => TrackSource[name.toUpperCase()]);
    token.addGrant({ ...grants, canPublishSources: sources });
    token.kind = kind;
    token.roomConfig = new RoomConfiguration(roomConfig);
    return token.toJwt();
  },
  startEgress: (room, file, images, options) =>
    egress.startRoomCompositeEgress(room, { file: EncodedFileOutput.fromJson(file), images: ImageOutput.fromJson(images) }, options),
  stopEgress: (id) => egress.stopEgress(id),
  receive: (body, authorization) => receiver.receive(body, authorization),
  sendData: (room, data, kind, options) => client.sendData(room, Buffer.from(data, "base64"), kind, options),
};

for await (const line of createInterface({ input: process.stdin })) {
  const [method, ...args] = JSON.parse(line);
  let answer;
  try {
    answer = { result: (await (others[method] ?? client[method].bind(client))(...args)) ?? null };
  } catch (error) {
    answer = { error: error.code ?? String(error) };
  }
  console.log(JSON.stringify(answer, (_, value) => (typeof value === "bigint" ? String(value) : value)));
}
