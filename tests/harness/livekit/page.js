// Participant with livekit-client. It has the commands of python_sdk.py, and `display` for the CSS of a video element.
globalThis.participant = (() => {
  const { Room, RoomEvent, Track, DisconnectReason, VideoQuality } = LivekitClient;
  const room = globalThis.createRoom?.(LivekitClient) ?? new Room({ singlePeerConnection: true });
  const messages = [];
  const received = {};
  const heights = {};
  const log = [];
  let played; // keys of `received` for the only tracks that get an element, which saves processor time
  const names = { camera: "camera", microphone: "microphone", screen_share: "screen", screen_share_audio: "screenAudio" };
  const hex = async (bytes) =>
    [...new Uint8Array(await crypto.subtle.digest("SHA-256", bytes))].map((byte) => byte.toString(16).padStart(2, "0")).join("");

  room.on(RoomEvent.TrackSubscribed, (track, _, { identity }) => {
    const key = `${identity} ${track.kind}`;
    if (played && !played.includes(key)) return;
    const element = track.attach();
    document.body.append(element);
    const count = (_, frame) => {
      received[key] = (received[key] ?? 0) + 1;
      if (track.kind !== "video") return;
      heights[identity] = frame.height;
      element.requestVideoFrameCallback(count);
    };
    if (track.kind === "video") element.requestVideoFrameCallback(count);
    else element.addEventListener("timeupdate", count);
  });
  room.on(RoomEvent.DataReceived, (data, who, _, topic) =>
    messages.push([who?.identity ?? "", topic ?? "", new TextDecoder().decode(data)]));
  room.on(RoomEvent.Reconnecting, () => log.push("reconnecting"));
  room.on(RoomEvent.SignalReconnecting, () => log.push("reconnecting"));
  room.on(RoomEvent.TrackSubscriptionFailed, (sid) => log.push(`not subscribed to ${sid}`));
  room.on(RoomEvent.Moved, () => log.push("moved"));
  room.on(RoomEvent.Reconnected, () => log.push("reconnected"));
  room.on(RoomEvent.Disconnected, (reason) => log.push(`disconnected ${DisconnectReason[reason]}`));
  room.registerTextStreamHandler("text", async (reader, { identity }) =>
    messages.push([identity, "text", await reader.readAll()]));
  room.registerByteStreamHandler("file", async (reader, { identity }) => {
    const bytes = await new Blob(await reader.readAll()).arrayBuffer();
    messages.push([identity, "file", await hex(bytes)]);
  });

  // Chromium's synthetic camera sometimes delivers nothing after two pages have restarted it at once.
  const film = (height) => {
    const canvas = Object.assign(document.createElement("canvas"), { width: (height * 16) / 9, height });
    const context = canvas.getContext("2d");
    let number = 0;
    setInterval(() => {
      context.fillStyle = `hsl(${(number += 10)} 80% 50%)`;
      context.fillRect(0, 0, canvas.width, canvas.height);
    }, 100);
    return canvas.captureStream().getVideoTracks()[0];
  };

  const me = room.localParticipant;
  const publication = (source) => me.getTrackPublication(Object.keys(names).find((name) => names[name] === source));
  const camera = (identity) => room.remoteParticipants.get(identity).getTrackPublication(Track.Source.Camera);
  const commands = {
    async join(url, token, options) {
      room.options.singlePeerConnection = options.singlePeerConnection ?? true;
      room.options.adaptiveStream = options.adaptiveStream ?? false;
      room.options.dynacast = options.dynacast ?? false;
      played = options.played;
      me.registerRpcMethod("greet", async ({ callerIdentity, payload }) => `${callerIdentity} says ${payload}`);
      await room.connect(url, token, { autoSubscribe: options.autoSubscribe ?? true });
    },
    state() {
      const everybody = [me, ...room.remoteParticipants.values()];
      const participants = everybody.map(({ identity, sid, name, metadata, attributes, trackPublications }) => [identity, {
        sid, name, metadata: metadata ?? "", attributes,
        tracks: Object.fromEntries([...trackPublications.values()].map((track) => [names[track.source], !track.isMuted])),
      }]);
      const speakers = room.activeSpeakers.map(({ identity }) => identity);
      const subscribed = everybody.slice(1).flatMap(({ trackPublications }) => [...trackPublications.values()].filter(({ track }) => track)).length;
      const canPublish = me.permissions?.canPublish;
      return { room: room.name, canPublish, subscribed, participants: Object.fromEntries(participants), received, heights, speakers, messages, log };
    },
    async publish() {
      await me.publishTrack(film(180), { source: Track.Source.Camera, name: "picture" });
      await me.setMicrophoneEnabled(true);
    },
    show: () => me.publishTrack(film(90), { source: Track.Source.Camera }),
    speak() {
      // The beeps of Chromium's synthetic microphone are too short to count as speech.
      const context = new AudioContext();
      const [tone, output] = [context.createOscillator(), context.createMediaStreamDestination()];
      tone.connect(output);
      tone.start();
      return me.publishTrack(output.stream.getAudioTracks()[0], { source: Track.Source.Microphone });
    },
    simulcast: () => me.publishTrack(film(540), { source: Track.Source.Camera, degradationPreference: "maintain-resolution" }),
    publishCamera: (options) => me.publishTrack(film(180), { source: Track.Source.Camera, ...options }),
    subscribeTo: (identity) => room.remoteParticipants.get(identity).trackPublications.forEach((track) => track.setSubscribed(true)),
    quality: (identity, name) => camera(identity).setVideoQuality(VideoQuality[name]),
    display(identity, style) {
      camera(identity).track.attachedElements[0].style = style;
    },
    unpublish: (source) => me.unpublishTrack(publication(source).track),
    mute: (source, isMuted) => publication(source)[isMuted ? "mute" : "unmute"](),
    restrict: (identities) =>
      me.setTrackSubscriptionPermissions(!identities, identities?.map((participantIdentity) => ({ participantIdentity, allowAll: true }))),
    async describe(name, metadata, attributes) {
      await me.setName(name);
      await me.setMetadata(metadata);
      await me.setAttributes(attributes);
    },
    say: (text, topic, to, reliable) =>
      me.publishData(new TextEncoder().encode(text), { reliable, topic, destinationIdentities: to }),
    call: (identity, payload) => me.performRpc({ destinationIdentity: identity, method: "greet", payload }),
    text: (text, to) => me.sendText(text, { topic: "text", destinationIdentities: to }),
    async file(size, to) {
      const bytes = new Uint8Array(size);
      for (let at = 0; at < size; at += 65536) crypto.getRandomValues(bytes.subarray(at, at + 65536));
      await me.sendFile(new File([bytes], "file"), { topic: "file", destinationIdentities: to });
      return hex(bytes);
    },
    leave: () => room.disconnect(),
  };
  return async ([name, ...parameters]) => {
    const result = await commands[name](...parameters);
    return name === "state" || typeof result === "string" ? result : null;
  };
})();
