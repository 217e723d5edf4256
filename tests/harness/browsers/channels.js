/** Participants with data channels, on top of peer_calls.js. */
() => {
  /** Everybody who has got a channel. */
  globalThis.people = [];

  /** Give a participant of `startCall` the channel `chat`, whose messages go to `inbox` and whose other events go to `events`. */
  globalThis.addChannel = (person, name = "chat", options = {}) => {
    Object.assign(person, { inbox: [], events: [], unsentBytes: 0 });
    person.sections = () => person.call.connections[0].localDescription.sdp.match(/(?<=^m=)\w+/gm);
    person.open = (...parameters) => {
      person.chat = person.call.channel(...parameters);
      person.chat.on("message", ({ data }) => person.inbox.push(data));
      person.chat.on("open", ({ identity }) => person.events.push(`open ${identity}`));
      person.chat.on("close", ({ identity, reason, unsentBytes }) => {
        person.events.push(`close ${identity} ${reason}`);
        person.unsentBytes += unsentBytes;
      });
    };
    person.open(name, options);
    people.push(person);
    return person;
  };

  /** Start a call with a channel and no media. */
  globalThis.chatter = async (client, name) => addChannel(newCall(client), name);

  /** Return Anna and Ben, once their channel is open. */
  globalThis.pair = async (grants) => {
    const both = [await chatter(await join("anna", grants)), await chatter(await join("ben", grants))];
    await until(() => both.every(({ chat }) => chat.peers.length === 1));
    return both;
  };

  /** Send numbered messages, so that one is always on its way. Return a function that stops, and tells whether all have arrived once and in order. */
  globalThis.stream = (sender, receiver) => {
    let [count, isStopped] = [0, false];
    const sending = (async () => {
      while (!isStopped) await Promise.all([sender.chat.send(String(count++).padEnd(20_000)), sender.chat.flush()]);
    })();
    return async () => {
      const last = count + 3;
      await until(() => count > last);
      isStopped = true;
      await sending;
      return receiver.inbox.length === count && receiver.inbox.every((text, index) => Number(text) === index);
    };
  };

  /** Return a function that returns by how many bytes the sent frames and the reading of a Blob were at most ahead of the received frames. */
  globalThis.watchLead = () => {
    const [{ send }, { slice }] = [RTCDataChannel.prototype, Blob.prototype];
    const { get, set } = Object.getOwnPropertyDescriptor(RTCDataChannel.prototype, "onmessage");
    const most = { sent: 0, read: 0 };
    let [sent, received] = [0, 0];
    RTCDataChannel.prototype.send = function (frame) {
      most.sent = Math.max(most.sent, (sent += frame.length - 5) - received);
      send.call(this, frame);
    };
    Blob.prototype.slice = function (start, end) {
      most.read = Math.max(most.read, end - received);
      return slice.call(this, start, end);
    };
    Object.defineProperty(RTCDataChannel.prototype, "onmessage", { get, set(listener) {
      set.call(this, listener && ((event) => ((received += event.data.byteLength - 5), listener(event))));
    } });
    return () => most;
  };

  globalThis.noise = (length) => new Uint8Array(length).map((_, index) => Math.imul(index, 2654435761) >>> 24);
  globalThis.failure = (promise) => promise.then(() => "no failure", ({ reason }) => reason);
  /** Return a hash of a message that also tells text from bytes. */
  globalThis.digest = async (data) =>
    `${typeof data === "string"} ${new Uint32Array(await crypto.subtle.digest("SHA-256", await new Blob([data]).arrayBuffer()))}`;
}
