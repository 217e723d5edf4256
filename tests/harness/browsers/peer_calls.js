/** Participants of peer-to-peer calls that share one page: calls of the browser client, and plain RTCPeerConnections. */
async (url) => {
  const [{ Palaver }, { callOf }] = await Promise.all([import("/palaver.js"), import("/palaver-media.js")]);
  const cleanups = [];

  globalThis.until = async (holds) => {
    while (!holds()) await new Promise((later) => setTimeout(later, 20));
  };
  globalThis.cleanUp = () => Promise.all(cleanups.splice(0).map((cleanup) => cleanup()));

  /** Return a moving picture that its width identifies. */
  globalThis.video = (width) => {
    const context = Object.assign(document.createElement("canvas"), { width, height: 48 }).getContext("2d");
    const timer = setInterval(() => {
      context.fillStyle = `hsl(${performance.now()} 90% 50%)`;
      context.fillRect(0, 0, width, 48);
    }, 100);
    cleanups.push(() => clearInterval(timer));
    return context.canvas.captureStream().getVideoTracks()[0];
  };

  /** Return the width of the next frame of a track, or undefined if the track ends. */
  globalThis.widthOf = async (track) => {
    const frames = new MediaStreamTrackProcessor({ track }).readable.getReader();
    const { value: frame } = await frames.read();
    const width = frame?.displayWidth;
    frame?.close();
    await frames.cancel();
    return width;
  };

  /** Join the current room. While `client.isAway` is set, new sockets fail. */
  globalThis.join = async (identity, grants = {}) => {
    const client = new Palaver(url, {
      WebSocket: class extends WebSocket {
        constructor(address, protocols) {
          client.socket = super(client.isAway ? url.replace("/v1", "/away") : address, protocols);
        }
      },
    });
    await client.join({ token: await tokenFor(identity, grants), call: "p2p" });
    cleanups.push(() => client.leave());
    return client;
  };

  /** Create a call of the browser client. */
  globalThis.newCall = (client) => {
    const call = callOf(client);
    const person = { client, call, id: client.you.peer, problems: [] };
    call.on("problem", ({ error }) => person.problems.push(error));
    cleanups.push(() => call.close());
    person.view = (identity) => call.state.participants.find((participant) => participant.identity === identity);
    /** Wait for a frame of a participant's camera or screen, and return its width. */
    person.sees = async (identity, source = "camera") => {
      await until(() => person.view(identity)?.tracks[source]?.muted === false);
      return (await widthOf(person.view(identity).tracks[source])) ?? person.sees(identity, source);
    };
    return person;
  };

  /** Start a call of the browser client, which sends a camera of this width. */
  globalThis.startCall = async (client, width) => {
    const person = newCall(client);
    person.call.start();
    if (width) await person.call.publish({ camera: video(width) });
    return person;
  };

  /** Connect an RTCPeerConnection to the peer `to`, with trickled candidates. Without `hasBundle`, it neither offers nor accepts BUNDLE. */
  globalThis.plainPeer = (client, to, { transport = "p2p", hasBundle = true } = {}) => {
    const peer = { pc: null, generation: 0, rejections: [] };
    const send = (method, params) => client.call(method, { transport, to, generation: peer.generation, ...params });
    const edit = (sdp) => (hasBundle ? sdp : sdp.replace(/a=group:BUNDLE.*\r\n/, ""));
    const fingerprintOf = (sdp) => /a=fingerprint:.*/.exec(sdp)?.[0];
    const open = () => {
      peer.pc?.close();
      peer.pc = new RTCPeerConnection();
      peer.pc.onicecandidate = ({ candidate }) => candidate && send("iceCandidate", { candidates: [candidate.toJSON()] }).catch(() => {});
    };
    let queue = Promise.resolve();
    const on = (type, step) => client.on(type, (event) => {
      if (event.from === to && event.transport === transport) queue = queue.then(() => step(event)).catch(console.error);
    });
    open();
    cleanups.push(() => peer.pc.close());
    on("transportAnswer", ({ sdp }) => peer.pc.setRemoteDescription({ type: "answer", sdp }));
    on("transportIce", ({ candidates }) => Promise.allSettled(candidates.map((candidate) => peer.pc.addIceCandidate(candidate))));
    on("transportRejected", ({ message }) => peer.rejections.push(message));
    on("transportOffer", async ({ sdp, generation }) => {
      if (peer.pc.remoteDescription && fingerprintOf(peer.pc.remoteDescription.sdp) !== fingerprintOf(sdp)) open();
      peer.generation = generation;
      if (peer.refusal) return send("sdpReject", { message: peer.refusal });
      await peer.pc.setRemoteDescription({ type: "offer", sdp: edit(sdp) });
      if (peer.camera && !peer.pc.getSenders().some(({ track }) => track)) peer.pc.addTrack(peer.camera);
      await peer.pc.setLocalDescription();
      await send("sdpAnswer", { sdp: peer.editAnswer?.(peer.pc.localDescription.sdp) ?? peer.pc.localDescription.sdp });
    });
    /** Offer. `editSent` changes the description that the other side gets. */
    peer.offer = async (editSent = (sdp) => sdp) => {
      peer.generation++;
      const sdp = edit((await peer.pc.createOffer()).sdp);
      await peer.pc.setLocalDescription({ type: "offer", sdp });
      await send("sdpOffer", { direction: "p2p", sdp: editSent(sdp) });
    };
    /** Wait for a frame of the first received video, and return its width. */
    peer.sees = async () => {
      const received = () => peer.pc.getReceivers().find(({ track }) => track.kind === "video" && !track.muted);
      await until(() => peer.pc.connectionState === "connected" && received());
      return widthOf(received().track);
    };
    return peer;
  };
}
