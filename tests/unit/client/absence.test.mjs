/** The returns after which devices need consent, as absences.json lists them. test_absence.py runs the same cases in Python. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Emitter, watchAbsence } from "../../../clients/js/dist/index.js";

const CASES = JSON.parse(readFileSync(new URL("absences.json", import.meta.url), "utf-8"));

/** A client as far as the watch looks at it. A peer id is an identity and a number. */
class Client extends Emitter {
  isSocketDead = false;

  join({ room = "garden", you = "me", epoch = 1, audience = 0, peers = [] }) {
    Object.assign(this, { state: "joined", room: { id: room, epoch, audience }, you: { peer: you }, peers: new Map() });
    for (const peer of peers) this.add(peer);
    this.emit("state", { state: "joined" });
  }

  add(peer) {
    this.peers.set(peer, { identity: peer.split(" ")[0] });
  }

  async call() {
    if (this.isSocketDead) throw new Error("no answer");
  }
}

for (const [name, { start = { peers: ["ben 1"] }, steps, reason }] of Object.entries(CASES))
  test(`${name}: ${reason ?? "no question"}`, async ({ mock }) => {
    const [clocks, client, reasons] = [{ wall: 0, monotonic: 0 }, new Client(), []];
    mock.timers.enable({ apis: ["setInterval"] });
    mock.method(Date, "now", () => clocks.wall * 1000);
    mock.method(performance, "now", () => clocks.monotonic * 1000);
    const pass = async (wall, monotonic) => {
      clocks.wall += wall;
      clocks.monotonic += monotonic;
      mock.timers.tick(500);
      await new Promise(setImmediate);
    };
    client.join(start);
    const end = watchAbsence(client, (reason) => reasons.push(reason));
    for (const { join, arrives, offline = 0, wall = 0, monotonic = 0, isSocketDead } of steps) {
      assert.deepEqual(reasons, []);
      client.isSocketDead = isSocketDead;
      if (join) client.join(join);
      if (arrives) (client.add(arrives), client.emit("peerJoined", {}));
      if (offline) client.state = "reconnecting";
      for (let seconds = 0; seconds < offline; seconds += 5) await pass(5, 5);
      await pass(wall, monotonic);
    }
    end();
    assert.deepEqual(reasons, reason ? [reason] : []);
  });
