/**
 * Participant of the crowd with livekit-client and its default options, and the globals of a browser that the SDK needs.
 *
 * The SDK knows only one URL, so its connections are spread over the nodes as a load balancer would spread them.
 */

import { Track } from "./peer_connection.mjs";

/** Person by the local address of the person's sockets, which is the host of the URL that the SDK gets. */
const people = new Map();

/** Return a URL of the SDK with the address of the node that the load balancer chooses. */
function balanced(address) {
  const url = new URL(address);
  url.host = new URL(people.get(url.hostname).meeting.nextUrl()).host;
  return url.href;
}

function installGlobals() {
  const { fetch } = globalThis;
  globalThis.fetch = async (address, options) => fetch(balanced(address), options);
  globalThis.WebSocket = Object.assign(function (address, protocols) {
    return people.get(new URL(address).hostname).openSocket(balanced(address), protocols);
  }, { CONNECTING: 0, OPEN: 1, CLOSING: 2, CLOSED: 3 });
  const userAgent = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36";
  Object.defineProperty(globalThis, "navigator", { value: { userAgent, mediaDevices: { enumerateDevices: async () => [] } } });
  globalThis.MediaStream = class {};
  globalThis.MediaStreamTrack = Track;
  globalThis.RTCRtpSender = globalThis.RTCRtpReceiver = class {};
}

/** Return the class of participants, given the path of the SDK's module. */
export async function load(module) {
  installGlobals();
  const { Room, RoomEvent, DisconnectReason, setLogLevel } = await import(module);
  setLogLevel("silent");

  return class LiveKitParticipant {
    #person;
    #sid = null;
    #room = new Room();
    /** Number of sections on which the node sends, and the description in which they were counted. */
    #counted = { description: null, tracks: 0 };

    constructor(person, { token, sources }) {
      this.#person = person;
      people.set(person.address, person);
      this.#room.on(RoomEvent.SignalReconnecting, () => person.record("resuming"));
      this.#room.on(RoomEvent.Reconnecting, () => person.record("joining again"));
      this.#room.on(RoomEvent.Reconnected, () => this.#onConnected());
      this.#room.on(RoomEvent.Disconnected, (reason) => {
        person.record(`disconnected: ${DisconnectReason[reason]}`);
        person.hasLostSeat = true;
      });
      this.#join(token, sources).catch((error) => person.record(`failed: ${error.message}`));
    }

    get peerCount() {
      return this.#room.state === "connected" ? this.#room.remoteParticipants.size : 0;
    }

    get trackCount() {
      const description = this.connections[0]?.remoteDescription;
      if (description !== this.#counted.description)
        this.#counted = { description, tracks: description?.sdp.match(/^a=sendonly/gm)?.length ?? 0 };
      return this.#counted.tracks;
    }

    get connections() {
      const connection = this.#room.engine?.pcManager?.publisher._pc;
      return connection ? [connection] : [];
    }

    /** Send a request that the room's owner has to answer. Chat would need a data channel, which the stand-ins lack. */
    say() {
      return this.#room.localParticipant.setAttributes({ saidAt: String(performance.now()) });
    }

    leave() {
      return this.#room.disconnect();
    }

    async #join(token, sources) {
      await this.#room.connect(`wss://${this.#person.address}`, token);
      const { localParticipant } = this.#room;
      this.#onConnected();
      await Promise.all(Object.entries(sources).map(([source, kind]) => localParticipant.publishTrack(new Track(kind), { source })));
    }

    /** Notice a new session. The SDK needs one for a new media node, so only a new session without that reason is a lost seat. */
    #onConnected() {
      const { sid } = this.#room.localParticipant;
      this.#person.hasLostSeat ||= this.#sid !== null && sid !== this.#sid && !this.#person.hasLostMediaNode;
      this.#sid = sid;
    }
  };
}
