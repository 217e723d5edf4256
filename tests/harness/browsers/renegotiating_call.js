// Call of three participants in one page: Anna has a plain RTCPeerConnection, Ben uses our client, and Lena livekit-client.
// A track is named "<identity> <source>". Needs livekit-client, and `kept` of harness/browsers/browser.py.
globalThis.renegotiatingCall = (() => {
  const COLOURS = 26;
  const LIVEKIT_SOURCES = { camera: "camera", microphone: "microphone", screen: "screen_share", screenAudio: "screen_share_audio" };
  const colourOf = (number) => [1, 3, 9].map((digit) => 30 + 95 * (Math.floor(((number % COLOURS) + 1) / digit) % 3));
  const kindOf = (source) => (["camera", "screen"].includes(source) ? "video" : "audio");
  const until = async (condition) => {
    while (!(await condition())) await new Promise((done) => setTimeout(done, 30));
  };
  /** Sent tracks by name. A video has the `context` of its canvas. */
  const sent = new Map();
  /** Elements that play the received tracks, by "<receiver>: <track name>". */
  const elements = new Map();
  const problems = [];
  let colours = 0;

  /** Return a steady tone. Chromium's synthetic microphone only beeps, and Firefox runs no AudioContext without a sound card. */
  async function tone() {
    if (navigator.userAgent.includes("Firefox")) return navigator.mediaDevices.getUserMedia({ audio: true });
    const audio = new AudioContext();
    const [oscillator, output] = [audio.createOscillator(), audio.createMediaStreamDestination()];
    oscillator.connect(output);
    oscillator.start();
    return output.stream;
  }

  async function capture(identity, source, height = 90) {
    const canvas = Object.assign(document.createElement("canvas"), { width: (height * 16) / 9, height });
    const context = kindOf(source) === "video" && canvas.getContext("2d");
    if (context) setInterval(() => context.fillRect(0, 0, canvas.width, canvas.height), 200);
    const [track] = (context ? canvas.captureStream() : await tone()).getTracks();
    sent.set(`${identity} ${source}`, { track, context });
    return track;
  }

  function play(receiver, name, track) {
    const element = Object.assign(document.createElement(track.kind), { srcObject: new MediaStream([track]), autoplay: true });
    document.body.append(element);
    elements.set(`${receiver}: ${name}`, element);
  }

  const pixel = new OffscreenCanvas(1, 1).getContext("2d", { willReadFrequently: true });
  function shows(element, colour) {
    pixel.drawImage(element, 0, 0, 1, 1);
    const { data } = pixel.getImageData(0, 0, 1, 1);
    return colour.every((value, channel) => Math.abs(data[channel] - value) < 40);
  }

  /** Return the level of the decoded audio that an element plays, from 0 to 1. */
  async function levelOf(element) {
    const receiver = kept.flatMap((pc) => pc.getReceivers()).find(({ track }) => track === element.srcObject.getTracks()[0]);
    return Math.max(0, ...(receiver ? await statsOf(receiver, "inbound-rtp") : []).map(({ audioLevel = 0 }) => audioLevel));
  }

  const statsOf = async (senderOrReceiver, type) => {
    const report = await senderOrReceiver.getStats();
    return [...report.values()].filter((stats) => stats.type === type).map((stats) => ({ ...stats, codec: report.get(stats.codecId)?.mimeType }));
  };
  const iceUserOf = (description) => description.sdp.match(/a=ice-ufrag:(\S+)/)[1];

  const anna = {
    pc: new RTCPeerConnection(),
    generation: 0,
    /** Transceivers and ids of the sent and received tracks, by track name. */
    tracks: new Map(),
    async negotiate() {
      await this.pc.setLocalDescription();
      const offer = { transport: "both", direction: "send", sdp: this.pc.localDescription.sdp, generation: ++this.generation };
      const { sdp, consumers } = await this.client.call("sdpOffer", offer);
      await this.pc.setRemoteDescription({ type: "answer", sdp });
      return consumers;
    },
    /** Return the mids in the order of the media sections. */
    mids() {
      return [...this.pc.localDescription.sdp.matchAll(/^a=mid:(\S+)/gm)].map(([, mid]) => mid);
    },
    tag() {
      return this.pc.localDescription.sdp.match(/^a=group:BUNDLE (\S+)/m)[1];
    },
    async announce(source, transceiver) {
      await this.negotiate();
      const { id } = await this.client.call("createProducer", { transport: "both", kind: kindOf(source), source, mid: transceiver.mid });
      this.tracks.set(`anna ${source}`, { id, transceiver });
    },
    async publish(source) {
      return this.announce(source, this.pc.addTransceiver(await capture("anna", source), { direction: "sendonly" }));
    },
    async publishSimulcast(source) {
      const sendEncodings = [2, 1].map((scaleResolutionDownBy, index) => ({ rid: `${index}`, scaleResolutionDownBy }));
      await this.announce(source, this.pc.addTransceiver(await capture("anna", source, 360), { direction: "sendonly", sendEncodings }));
    },
    /** Return the number of encodings of a sent track. Browsers drop the encodings that an answer omits. */
    encodings(name) {
      return this.tracks.get(name).transceiver.sender.getParameters().encodings.length;
    },
    /** Send a new track in the section of a received one. */
    async publishBeside(source, received) {
      const { transceiver } = this.tracks.get(received);
      await transceiver.sender.replaceTrack(await capture("anna", source));
      transceiver.direction = "sendrecv";
      await this.announce(source, transceiver);
    },
    /** Subscribe to a track, and return the mid of its section. Add a section only if the node has no free one. */
    async subscribe(name) {
      const find = () => [...this.client.producers.values()]
        .find(({ peer, source }) => `${this.client.peers.get(peer).identity} ${source}` === name);
      await until(find);
      let { id, kind, mid } = await this.client.call("createConsumer", { producer: find().id, transport: "both" });
      if (mid == null) {
        this.pc.addTransceiver(kind, { direction: "recvonly" });
        mid = (await this.negotiate())[id];
      }
      const transceiver = this.pc.getTransceivers().find((transceiver) => transceiver.mid === mid);
      this.tracks.set(name, { id, transceiver });
      play("anna", name, transceiver.receiver.track);
      await this.client.call("resumeConsumer", { id });
      return mid;
    },
    /** End a sent or received track, and stop its transceiver. */
    async stop(name) {
      const { id, transceiver } = this.tracks.get(name);
      await this.client.call(name.startsWith("anna") ? "closeProducer" : "closeConsumer", { id });
      if (name.startsWith("anna")) sent.delete(name);
      transceiver.stop();
      await this.negotiate();
    },
    async setDirection(name, direction) {
      const { transceiver } = this.tracks.get(name);
      transceiver.direction = direction;
      await this.negotiate();
      return transceiver.currentDirection;
    },
    /** Offer only these video codecs in the section of a track, in this order. */
    async prefer(name, ...mimeTypes) {
      const { codecs } = RTCRtpReceiver.getCapabilities("video");
      const preferred = [...mimeTypes, "video/rtx"].flatMap((type) => codecs.filter(({ mimeType }) => mimeType === type));
      this.tracks.get(name).transceiver.setCodecPreferences(preferred);
      await this.negotiate();
    },
    sends(name, mimeType) {
      return until(async () => (await statsOf(this.tracks.get(name).transceiver.sender, "outbound-rtp"))[0]?.codec === mimeType);
    },
    async restartIce() {
      const before = iceUserOf(this.pc.remoteDescription);
      this.pc.restartIce();
      await this.negotiate();
      return iceUserOf(this.pc.remoteDescription) !== before;
    },
    /** Add a data channel, and send lossy messages on the channel until Ben has one. */
    async addDataChannel() {
      const channel = this.pc.createDataChannel("lossy", { ordered: false, maxRetransmits: 0 });
      await this.negotiate();
      const message = { jsonrpc: "2.0", method: "sendMessage", params: { topic: "cursor", data: 1, lossy: true } };
      let hasArrived = false;
      ben.client.on("message", () => (hasArrived = true));
      await until(() => {
        if (channel.readyState === "open") channel.send(JSON.stringify(message));
        return hasArrived;
      });
    },
  };

  const ben = {
    async publish(source) {
      return this.call.publish({ [source]: await capture("ben", source) });
    },
    unpublish(source) {
      sent.delete(`ben ${source}`);
      return this.call.unpublish(source);
    },
  };

  const lena = {
    room: new LivekitClient.Room(),
    async publish(source, height, options) {
      await this.room.localParticipant.publishTrack(await capture("lena", source, height), { source: LIVEKIT_SOURCES[source], ...options });
    },
    async unpublish(source) {
      sent.delete(`lena ${source}`);
      await this.room.localParticipant.unpublishTrack(this.room.localParticipant.getTrackPublication(LIVEKIT_SOURCES[source]).track);
    },
    /** Apply each further answer late, as a busy device does, so that the packets of a new track overtake their answer. */
    delayAnswers(ms) {
      const { pc } = this.room.engine.pcManager.publisher;
      const apply = pc.setRemoteDescription.bind(pc);
      pc.setRemoteDescription = (answer) => new Promise((done) => setTimeout(done, ms)).then(() => apply(answer));
    },
    /** Wait until a track has received a number of packets, and return the number. Firefox counts anew after an interruption. */
    async packetsOf(name, least) {
      const [track] = elements.get(`lena: ${name}`).srcObject.getTracks();
      const receiver = kept.flatMap((pc) => pc.getReceivers()).find((receiver) => receiver.track === track);
      let packets = 0;
      await until(async () => (packets = (await statsOf(receiver, "inbound-rtp"))[0]?.packetsReceived ?? 0) >= least);
      return packets;
    },
    /** Resolve when a track has been subscribed to. */
    receives(name) {
      return until(() => elements.has(`lena: ${name}`));
    },
    /** Resume the session, for which the SDK restarts ICE. */
    async restartIce() {
      const iceUser = () => iceUserOf(this.room.engine.pcManager.publisher.getRemoteDescription());
      const before = iceUser();
      await this.room.simulateScenario("signal-reconnect");
      await until(() => iceUser() !== before && this.room.state === "connected");
    },
  };

  const everybody = {
    async join(url, livekitUrl, room, tokens) {
      const [{ Palaver }, { callOf }] = await Promise.all([import("/palaver.js"), import("/palaver-media.js")]);
      document.body.replaceChildren();
      for (const [identity, participant] of Object.entries({ anna, ben })) {
        participant.client = new Palaver(url);
        await participant.client.join({ room, token: tokens[identity] });
      }
      ben.call = callOf(ben.client);
      ben.call.on("track", ({ peer, source, track }) => play("ben", `${ben.client.peers.get(peer).identity} ${source}`, track));
      ben.call.on("problem", ({ error }) => problems.push(`ben: ${error}`));
      ben.call.start();
      lena.room.on("trackSubscribed", (track, _, { identity }) => {
        const source = Object.keys(LIVEKIT_SOURCES).find((source) => LIVEKIT_SOURCES[source] === track.source);
        play("lena", `${identity} ${source}`, track.mediaStreamTrack);
      });
      lena.room.on("reconnecting", () => problems.push("lena has replaced her connection"));
      await lena.room.connect(livekitUrl, tokens.lena);
    },
    /** Give each video a new colour, and turn on one tone after the other. Return what was not perceived within `ms`. */
    async perceive(ms) {
      const deadline = performance.now() + ms;
      const expect = async (name, what, holds) => {
        for (const receiver of ["anna", "ben", "lena"].filter((identity) => !name.startsWith(identity))) {
          const key = `${receiver}: ${name}`;
          const isPerceived = () => elements.has(key) && holds(elements.get(key));
          await until(async () => (await isPerceived()) || (performance.now() > deadline && problems.push(`${key} is not ${what}`)));
        }
      };
      const [videos, tones] = ["video", "audio"].map((kind) => [...sent].filter(([, { track }]) => track.kind === kind));
      const seen = videos.map(([name, { context }]) => {
        const colour = colourOf(colours++);
        context.fillStyle = `rgb(${colour})`;
        return expect(name, "seen", (element) => shows(element, colour));
      });
      for (const [, { track }] of tones) track.enabled = false;
      for (const [name, { track }] of tones) {
        await expect(name, "silent", async (element) => (await levelOf(element)) < 0.01);
        track.enabled = true;
        await expect(name, "heard", async (element) => (await levelOf(element)) > 0.05);
      }
      await Promise.all(seen);
      return problems;
    },
  };

  return (who, command, ...parameters) => ({ anna, ben, lena, everybody })[who][command](...parameters);
})();
