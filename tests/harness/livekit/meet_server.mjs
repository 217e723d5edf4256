// Server for the replay of LiveKit Meet, which takes commands from stdin as JSON lines: [name, …arguments].
import { createInterface } from "node:readline";
import { AccessToken, EgressClient, EgressStatus, EncodedFileOutput } from "livekit-server-sdk";

const [url, key, secret] = process.argv.slice(2);
const egress = new EgressClient(url, key, secret);

const commands = {
  token(room, identity, name) {
    const token = new AccessToken(key, secret, { identity, name, metadata: "", ttl: "5m" });
    token.addGrant({ room, roomJoin: true, canPublish: true, canPublishData: true, canSubscribe: true });
    return token.toJwt();
  },
  async record(room, filepath, s3) {
    const file = EncodedFileOutput.fromJson({ filepath, s3 });
    return (await egress.startRoomCompositeEgress(room, { file }, { layout: "speaker" })).egressId;
  },
  statuses: async (roomName) => (await egress.listEgress({ roomName })).map(({ status }) => EgressStatus[status]),
  stop: async (id) => (await egress.stopEgress(id)).egressId,
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...parameters] = JSON.parse(line);
  console.log(JSON.stringify(await commands[name](...parameters).then((result) => ({ result }), (error) => ({ error: String(error) }))));
}
