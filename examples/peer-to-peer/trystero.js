import { createTopicStrategy } from "@trystero-p2p/core";
import { Palaver } from "palaver-rtc";

const joinRoom = createTopicStrategy({
  init: () => new Palaver("ws://127.0.0.1:7880/v1"),
  async subscribeTopic(client, topic, onMessage, { kind, rootTopic }) {
    const stop = client.on("message", (message) => message.topic === topic && onMessage(topic, message.data));
    if (kind !== "self") return stop;
    await client.join({ room: `anonymous-${rootTopic}`, anonymous: true }); // "self" is a room's first subscription
    return () => client.leave();
  },
  publishTopic: async (client, topic, data) => void (await client.say(data, { topic })),
});

const rtcConfig = await (await fetch("http://127.0.0.1:7880/ice-servers")).json(); // replaces the public STUN servers
const room = joinRoom({ appId: "my-app", rtcConfig }, "garden");
const chat = room.makeAction("chat");
room.onPeerJoin(({ peerId }) => chat.send("Hello!", { target: peerId }));
chat.onMessage((text) => document.body.append(text));
