/** Participant of the crowd with Palaver's browser client, who joins as the meeting page does. */

import { Track } from "./peer_connection.mjs";

/** Return the class of participants, given the directory of the client's modules. */
export async function load(folder) {
  const { Palaver } = await import(`${folder}/palaver.js`);
  const { MediaNodeCall } = await import(`${folder}/palaver-media-node.js`);

  return class PalaverParticipant {
    /** Peer id of the current session. */
    peer = null;
    #person;
    #client;
    #call = null;
    #producers = new Set();

    /** Join, and publish a track for each kind in `sources`, by its source. */
    constructor(person, { room, token, sources }) {
      this.#person = person;
      this.#client = new Palaver(person.meeting.nextUrl(), {
        WebSocket: function (address, protocols) {
          return person.openSocket(address, protocols);
        },
      });
      this.#client.on("state", (change) => this.#onState(change));
      this.#client.on("peerLeft", ({ peer }) => person.meeting.onPeerLeft(peer));
      this.#client.join({ room, token, wait: true }).then(() => this.#startMedia(sources), () => {}); // `#onState` records the failure
    }

    /** Number of other participants, which is 0 outside of the room. */
    get peerCount() {
      return this.#client.state === "joined" ? this.#client.peers.size : 0;
    }

    get trackCount() {
      return this.#producers.size;
    }

    get connections() {
      return this.#call?.connections ?? [];
    }

    /** Send a request that the room's owner has to answer. */
    say() {
      return this.#client.say("Can you hear me?");
    }

    async leave() {
      await this.#client.leave();
      this.#call?.close();
    }

    #onState({ state, error, resumed }) {
      const person = this.#person;
      if (state === "joined") {
        if (this.peer !== null) person.record(resumed ? "resumed" : "joined anew");
        person.hasLostSeat ||= this.peer !== null && !resumed;
        this.peer = this.#client.you.id;
      } else if (error) person.record(`${state}: ${error.reason} ${error.status ?? error.code ?? ""}`.trim());
      person.hasLostSeat ||= state === "closed";
    }

    #startMedia(sources) {
      const tracks = Object.entries(sources).map(([source, kind]) => [source, new Track(kind)]);
      if (tracks.length === 0 || this.#person.hasLeft) return;
      this.#call = new MediaNodeCall(this.#client);
      this.#call.on("track", ({ producer }) => this.#producers.add(producer));
      this.#call.on("trackEnded", ({ producer }) => this.#producers.delete(producer));
      this.#call.on("problem", ({ error }) => {
        const isFault = !error.reason || error.reason === "bad_sdp"; // of the client or of a stand-in
        this.#person.record(`media problem: ${isFault ? error.message : error.reason}`);
      });
      this.#call.start();
      void this.#call.publish(Object.fromEntries(tracks));
    }
  };
}
