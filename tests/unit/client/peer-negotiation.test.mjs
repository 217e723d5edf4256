/** The negotiation with a peer, in virtual time: no loss, refusal or exception keeps a call from negotiating again. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { refusal, sdpOf, startCall, track } from "./scripted-peer.mjs";

const WITH_SCREEN = ["audio main", "video main", "video slides"];
const fail = (error) => () => Promise.reject(error);

test("an unanswered offer is repeated on its connection at doubling intervals, and a peer without a call is no problem", async (context) => {
  const { pass, offerTimes, sent, connections, problems } = await startCall(context);
  await pass(200);
  assert.deepEqual(offerTimes(), [0, 5, 15, 35, 75, 135, 195]);
  assert.deepEqual(sent("sdpOffer").map(({ generation }) => generation), [1, 2, 3, 4, 5, 6, 7]);
  assert.deepEqual([connections.length, new Set(sent("sdpOffer").map(({ sdp }) => sdp)).size, problems], [1, 1, []]);
});

test("a peer that announces tracks and does not answer is one problem", async (context) => {
  const { client, pass, problems } = await startCall(context);
  client.producers.set("c", { peer: "ben", source: "camera", label: "p2p" });
  await pass(14);
  assert.deepEqual(problems, []);
  await pass(100);
  assert.deepEqual(problems.map(({ reason, peer, message }) => [reason, peer, message]), [["peer_silent", "ben", "ben does not answer offers"]]);
});

test("a peer that has answered before and misses the offer of a screen is a problem, and gets the screen when it answers", async (context) => {
  const { connect, publish, pass, reasons, emit, offerTimes, connections } = await startCall(context);
  await connect();
  await publish({ screen: track("video") });
  await pass(15);
  await emit("transportAnswer", { sdp: sdpOf(WITH_SCREEN) });
  await pass(100);
  assert.deepEqual([reasons(), offerTimes(), connections.length], [["peer_silent"], [0, 0, 5, 15], 1]);
});

test("the deadline pauses while either side has no socket, and a snapshot repeats the offer at once", async (context) => {
  const { client, emit, pass, offerTimes } = await startCall(context);
  client.peers.get("ben").suspended = true;
  await emit("peerSuspended");
  await pass(20);
  client.peers.get("ben").suspended = false;
  client.state = "reconnecting";
  await emit("state", { state: "reconnecting" });
  await pass(20);
  client.state = "joined";
  client.emit("snapshot", { fresh: false });
  await emit("state", { state: "joined", resumed: true });
  await pass(5);
  assert.deepEqual(offerTimes(), [0, 40, 45]);
});

test("a connection that never connects restarts ICE, and is a problem although another connection works", async (context) => {
  const { emit, connections, pass, problems } = await startCall(context, { peers: ["ben", "cleo"] });
  for (const from of ["ben", "cleo"]) await emit("transportAnswer", { from, sdp: sdpOf() });
  connections[0].become("connected");
  await pass(15);
  assert.deepEqual(connections.map(({ iceRestarts }) => iceRestarts), [0, 1]);
  assert.deepEqual(problems.map(({ reason, peer }) => [reason, peer]), [["peer_unreachable", "cleo"]]);
});

for (const error of [refusal("rate_limited", { retry: "same" }), refusal("limit"), refusal("timeout")])
  test(`an offer that fails with ${error.reason} is one problem, and is repeated`, async (context) => {
    const { pass, replies, connect, offerTimes, reasons } = await startCall(context, { replies: { sdpOffer: fail(error) } });
    await pass(10);
    delete replies.sdpOffer;
    await pass(5);
    await connect();
    await pass(100);
    assert.deepEqual([offerTimes(), reasons()], [[0, 5, 15], [error.reason]]);
  });

test("a participant who may not call sends no forbidden request, and calls once that is allowed", async (context) => {
  const { client, pass, emit, offerTimes, reasons } = await startCall(context, { you: { grants: { canPublish: false, canSubscribe: false } } });
  await pass(20);
  client.you.grants = {};
  await emit("youRole");
  assert.deepEqual([offerTimes(), reasons()], [[20], ["forbidden"]]);
});

test("a connection that can no longer create offers is replaced at the second try, with all tracks", async (context) => {
  const { connect, connections, publish, pass, sent, problems } = await startCall(context);
  await connect();
  connections[0].isBroken = true;
  await publish({ screen: track("video") });
  assert.deepEqual([connections[0].connectionState, problems[0].message], ["connected", "the connection is broken"]);
  await pass(15);
  assert.deepEqual([connections[0].connectionState, sent("sdpOffer").at(-1).sdp.includes("slides")], ["closed", true]);
});

test("the loser of a glare asks for a missed offer, and refuses it if the peer does not repeat it", async (context) => {
  const replies = { sdpOffer: fail(refusal("conflict")), iceRestart: () => ({ generation: 8 }) };
  const { pass, sent, offerTimes, problems } = await startCall(context, { you: { peer: "ada" }, replies });
  assert.deepEqual([sent("iceRestart").length, sent("sdpReject")], [1, []]);
  await pass(5);
  assert.deepEqual(sent("sdpReject").map(({ generation }) => generation), [7]);
  await pass(10);
  assert.deepEqual([offerTimes(), problems], [[0, 5, 15], []]);
});

for (const [peer, answers] of [["ada", 1], ["me", 0]])
  test(`in a glare with "ben", "${peer}" sends ${answers} answers`, async (context) => {
    const { emit, sent } = await startCall(context, { you: { peer } });
    await emit("transportOffer", { sdp: sdpOf() });
    assert.equal(sent("sdpAnswer").length, answers);
  });

test("a newcomer is called after 2 s, unless it offers", async (context) => {
  const { join, emit, pass, sent } = await startCall(context, { peers: [] });
  for (const peer of ["ben", "cleo"]) await join(peer);
  await pass(1);
  await emit("transportOffer", { sdp: sdpOf(), generation: 1 });
  await pass(2);
  assert.deepEqual(sent("sdpOffer").map(({ to, at }) => [to, at]), [["cleo", 2]]);
});

test("a repeated offer is answered on the same connection, and an answer that the node has lost leads to an offer", async (context) => {
  const { join, emit, pass, sent, replies, connections, offerTimes, problems } = await startCall(context, { peers: [] });
  await join("ben");
  await emit("transportOffer", { sdp: sdpOf(), generation: 1 });
  replies.sdpAnswer = fail(refusal("wrong_state"));
  await emit("transportOffer", { sdp: sdpOf(), generation: 2 });
  await pass(5);
  assert.deepEqual([sent("sdpAnswer").length, connections.length, offerTimes(), problems], [2, 1, [5], []]);
});

test("an offer with another transport id replaces the unanswered one, and the id stays", async (context) => {
  const { emit, publish, sent } = await startCall(context);
  await emit("transportOffer", { transport: "call", sdp: sdpOf(["video"]) });
  await publish({ microphone: track("audio") });
  assert.deepEqual([...sent("sdpAnswer"), ...sent("sdpOffer")].map(({ transport }) => transport), ["call", "p2p", "call"]);
});

test("other transport ids belong to a program that listens to offers", async (context) => {
  const { client, emit, sent } = await startCall(context);
  client.on("transportOffer", () => {});
  await emit("transportOffer", { transport: "files", sdp: sdpOf() });
  assert.deepEqual([sent("sdpAnswer"), sent("sdpReject")], [[], []]);
});

test("a rejected offer is a problem with its cause, and is not repeated before the next reason", async (context) => {
  const { emit, pass, publish, offerTimes, problems } = await startCall(context);
  await emit("transportRejected", { message: "no such codec" });
  await pass(100);
  await publish({ camera: track("video") });
  assert.deepEqual(offerTimes(), [0, 100]);
  assert.match(problems[0].message, /^ben .*: no such codec$/);
});

test("unusable answers are refused with their cause, also at a node without that method, and only one further offer follows", async (context) => {
  const { emit, pass, sent, reasons, offerTimes } = await startCall(context, { replies: { sdpReject: fail(refusal("method_not_found")) } });
  for (const seconds of [5, 100]) {
    await emit("transportAnswer", { sdp: `${sdpOf()}unusable` });
    await pass(seconds);
  }
  assert.deepEqual(sent("sdpReject").map(({ generation, message }) => [generation, message]), [[1, "no such codec"], [2, "no such codec"]]);
  assert.deepEqual([offerTimes(), reasons()], [[0, 5], ["sdp_rejected"]]);
});

test("an unusable offer with a new fingerprint leaves a working connection alone", async (context) => {
  const { connect, emit, call, connections, sent } = await startCall(context);
  await connect();
  await emit("transportOffer", { sdp: sdpOf(["video"], "unusable"), generation: 2 });
  assert.deepEqual([call.connections, connections[1].connectionState, sent("sdpReject").length], [[connections[0]], "closed", 1]);
});

test("further tracks of a source have ids of their own, end singly, and follow the producer of their section", async (context) => {
  const { client, call, emit, connect } = await startCall(context);
  const events = [];
  for (const type of ["track", "trackEnded"]) call.on(type, ({ source, producer }) => events.push(`${type} ${source} ${producer}`));
  await connect();
  await emit("transportOffer", { sdp: sdpOf(["audio", "video", "video", "audio"]), generation: 2 });
  const cameras = () => call.state.participants[1].cameras.map(({ id }) => id);
  assert.deepEqual(cameras(), ["camera", "ben/2"]);
  for (const mid of ["1", "2"]) client.producers.set(mid, { peer: "ben", source: "camera", mid, paused: mid === "1" });
  await emit("producerPaused");
  assert.deepEqual(cameras(), ["ben/2"]);
  await emit("transportOffer", { sdp: sdpOf(["audio", "video", "video", "audio"]).replace(/9( RTP\r\na=mid:2)/, "0$1"), generation: 3 });
  assert.deepEqual(events.slice(1), ["track camera null", "track camera ben/2", "track microphone ben/3", "trackEnded camera ben/2"]);
});

test("a screen without a producer is not played beyond the peer's grants", async (context) => {
  const { client, call, emit, connect } = await startCall(context);
  await connect();
  await emit("transportOffer", { sdp: sdpOf(WITH_SCREEN), generation: 2 });
  const isOn = () => call.state.participants[1].on.screen;
  assert.equal(isOn(), true);
  client.peers.get("ben").grants = { canPublishSources: ["camera"] };
  await emit("peerRole");
  assert.equal(isOn(), false);
});

test("a track whose announcement has timed out is announced again, and sent", async (context) => {
  const { connect, publish, replies, pass, connections } = await startCall(context, { replies: { createProducer: fail(new Error("timeout")) } });
  const camera = track("video");
  await connect();
  await publish({ camera });
  delete replies.createProducer;
  await pass(1);
  assert.equal(connections[0].getTransceivers()[1].sender.track, camera);
});

test("a snapshot brings a moderator's mute and its end", async (context) => {
  const { client, call, connect, publish, emit, connections } = await startCall(context);
  const [camera, sent] = [track("video"), []];
  await connect();
  await publish({ camera });
  for (const [self, moderator] of [[false, true], [true, false], [false, false]]) {
    client.you.producers = [{ id: call.local.get("camera").producer, paused: self || moderator, pausedBy: { self, moderator } }];
    await emit("snapshot", { fresh: false });
    sent.push(connections[0].getTransceivers()[1].sender.track);
  }
  assert.deepEqual(sent, [null, null, camera]);
});

test("a section whose answer was rejected is offered when a track needs it", async (context) => {
  const { connect, emit, pass, publish, offerTimes } = await startCall(context);
  await connect();
  await emit("transportOffer", { sdp: sdpOf(WITH_SCREEN), generation: 2 });
  await emit("transportRejected", { generation: 2, message: "no such codec" });
  await pass(100);
  await publish({ screen: track("video") });
  assert.deepEqual(offerTimes(), [0, 100]);
});

test("a call that is closed because of a snapshot offers nothing to the peers of that snapshot", async (context) => {
  const { client, call, emit, pass, offerTimes } = await startCall(context);
  call.on("problem", () => call.close());
  client.room.call = "node";
  await emit("snapshot", { fresh: true });
  await pass(10);
  assert.deepEqual([offerTimes(), call.connections], [[0], []]);
});
