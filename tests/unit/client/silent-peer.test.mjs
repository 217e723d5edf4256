/** The connection to a peer that has fallen silent, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { startCall } from "./scripted-peer.mjs";

async function connectedCall(context) {
  const started = await startCall(context);
  await started.connect();
  await started.pass(3, "bytesReceived");
  return started;
}

test("a connection is closed after 30 s of silence, and a new one is offered", async (context) => {
  const { connections, offerTimes, pass } = await connectedCall(context);
  await pass(5);
  connections[0].become("disconnected");
  await pass(24);
  assert.equal(connections[0].connectionState, "disconnected");
  await pass(1);
  assert.equal(connections[0].connectionState, "closed");
  assert.deepEqual([connections.length, connections[1].signalingState, offerTimes().at(-1)], [2, "have-local-offer", 33]);
});

test("without a socket, a silent connection is closed, and the new one is offered after the resume", async (context) => {
  const { client, connections, offerTimes, emit, pass } = await connectedCall(context);
  client.state = "reconnecting";
  connections[0].become("disconnected");
  await pass(30);
  assert.deepEqual([connections[0].connectionState, offerTimes()], ["closed", [0]]);
  client.state = "joined";
  await emit("state", { state: "joined", resumed: true });
  assert.deepEqual([connections.length, offerTimes()], [2, [0, 33]]);
});

for (const counter of ["bytesReceived", "responsesReceived", undefined])
  test(`a working connection outlasts the socket, if the browser counts ${counter ?? "nothing"}`, async (context) => {
    const { client, connections, pass } = await connectedCall(context);
    client.state = "reconnecting";
    await pass(90, counter);
    if (counter) connections[0].become("disconnected"); // the silence begins only now
    await pass(20);
    assert.equal(connections.length, 1);
  });

test("a working connection is not negotiated again because the node suspects a lost answer", async (context) => {
  const { offerTimes, emit, pass } = await connectedCall(context);
  await emit("transportRestart", { from: "ben", transport: "p2p", generation: 2, reason: "lost" });
  await pass(20, "bytesReceived");
  assert.deepEqual(offerTimes(), [0]);
});
