// @ts-check
/** Subclass of the package's `CallController` that creates the user interface of the meeting page for a call, and removes it at the end. */

import { setUpAccessControls } from "./demo-access.js";
import { createCall } from "./demo-call-kind.js";
import { setUpChat } from "./demo-chat.js";
import { listenForShortcuts, setUpControls } from "./demo-controls.js";
import { $ } from "./demo-dom.js";
import { setUpInvitations } from "./demo-invite.js";
import { currentLanguage, isTextKey, withText, translate } from "./demo-language.js";
import { MeetingPublisher } from "./demo-meeting-publisher.js";
import { clearNotices, dropStaleNotices, hasNotice, showNotice } from "./demo-notice.js";
import { openPanel } from "./demo-panels.js";
import { setUpPeopleList } from "./demo-people.js";
import { PictureInPicture } from "./demo-picture-in-picture.js";
import { setUpReactions } from "./demo-reactions.js";
import { setUpRecording } from "./demo-recording.js";
import { isWebinar } from "./demo-roles.js";
import { playNotification } from "./demo-sounds.js";
import { Stage } from "./demo-stage.js";
import { explain } from "./demo-words.js";
import { CallController } from "./palaver-call-controller.js";
import { DEVICES } from "./palaver-devices.js";
import { ConnectionLost } from "./palaver-errors.js";

/** @typedef {import("./palaver-call.js").Call} Call */

/** Close code with which the client gives up a node that has stopped answering. */
const SILENT_NODE = 4003;
/** Interval of the checks for received media after a move, in ms. */
const MEDIA_CHECK_MS = 100;

export class MeetingController extends CallController {
  /** @type {(() => void)[]} */ #cleanups = [];
  #server;
  #redraw = () => (this.call?.state.changed(), drawAbsence(this.view.absence));

  /** @param {import("./palaver-call-controller.js").Where} options whose `call` applies if you create the room
   * @param {import("./palaver-devices.js").Devices} devices @param {import("./palaver.js").Palaver} client before it joins
   * @param {{records?: boolean, name: string}} context whether the node can record calls, and your name in the token */
  constructor(options, devices, client, { records = false, name }) {
    super({ ...options, videos: "shown" }, devices, client);
    this.preferredKind = options.call ?? undefined;
    this.records = records;
    setUpAccessControls(client, this.guests);
    setUpChat(this.chat, client);
    this.#server = new ServerStatus(client, () => this.call?.connections ?? []);
    client.on("snapshot", () => client.you && (client.you.name ||= name));
    client.on("youMoved", ({ room }) => showNotice(translate("notice.moved", { room })));
    client.on("state", ({ state }) => this.#showState(state));
    this.on("call", ({ call, publisher }) => this.#setUp(call, publisher, records));
    this.on("view", ({ absence }) => drawAbsence(absence));
    for (const id of ["turn-on", "stay-off"]) $(id).onclick = () => this.confirmDevices(id === "turn-on");
    addEventListener("languagechosen", this.#redraw);
    openPanel(null);
  }

  /** @override @protected */
  makeCall() {
    const preferred = this.preferredKind;
    this.preferredKind = undefined; // applies to the first call only, because a recreated room has its own kind
    return createCall(this.client, preferred, this.records);
  }

  /** @override @protected @param {Call} call */
  makePublisher(call) {
    return new MeetingPublisher(call, this.devices);
  }

  /** @param {Call} call @param {import("./palaver-device-publisher.js").DevicePublisher} publisher @param {boolean} records */
  #setUp(call, publisher, records) {
    const { client } = this;
    this.#tearDown();
    const stage = new Stage(call);
    const pip = new PictureInPicture(call, stage);
    this.#cleanups = [() => pip.end(), keepScreenAwake(), () => stage.end(), listenForShortcuts(call, publisher)];
    setUpControls(call, publisher);
    setUpReactions(call, stage);
    setUpPeopleList(call);
    setUpRecording(call, records);
    setUpActivityNotices(call);
    call.on("state", dropStaleNotices);
    call.on("state", () => client.state === "joined" && this.#showState(client.state));
    call.on("problem", ({ error }) => showProblem(call, error));
    setUpInvitations(client);
    const onlyWatches = () => client.you?.grants.canPublish === false || client.you?.role === "observer";
    if (onlyWatches())
      showNotice(translate(isWebinar(client) ? "notice.inAudience" : "notice.onlyWatching"), { topic: "stage", isRelevant: onlyWatches });
    else if (DEVICES.some((source) => this.devices.wanted.has(source) && !this.maySend(source))) showNotice(translate("reason.forbidden"));
    let wasWatching = onlyWatches();
    call.listen({
      youRole: () => {
        if (wasWatching === onlyWatches()) return;
        wasWatching = onlyWatches();
        if (wasWatching) return showNotice(translate("notice.inAudience"), { topic: "stage", isRelevant: onlyWatches });
        if (!this.maySend("microphone")) return;
        const action = { label: translate("asked.open"), run: () => void publisher.toggle("microphone") };
        showNotice(translate("notice.maySpeak"), { topic: "stage", action, isRelevant: () => !call.local.has("microphone") });
      },
    });
  }

  /** @param {string} state */
  #showState(state) {
    const shown = state === "joined" && this.call ? mediaState(this.call) : state;
    const key = `state.${shown}`;
    if (isTextKey(key) && $("state").dataset.shown !== shown) withText($("state"), key);
    Object.assign($("state").dataset, { state, shown });
    if (state === "joined") this.#server.setMediaConnected(shown === "joined" && !awaitsMediaNode(this.call));
    if (state !== "closed") return;
    removeEventListener("languagechosen", this.#redraw);
    this.#tearDown();
    clearNotices();
  }

  #tearDown() {
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
  }
}

/** Address of the node that has the page's WebSocket, and the notice after a move to another address. */
class ServerStatus {
  #host = "";
  #connections;
  /** Start of the current reconnect by `performance.now`. NaN if the node fell silent at an unknown time. @type {number | null} */
  #lostAt = null;
  /** Latest move, until its duration is known. @type {{lostAt: number, awaitsMedia: boolean} | null} */
  #move = null;

  /** @param {import("./palaver.js").Palaver} client @param {() => RTCPeerConnection[]} connections returns the call's connections */
  constructor(client, connections) {
    this.#connections = connections;
    client.on("state", ({ state, error }) => {
      if (state === "joined") return this.#onJoined(client.url);
      this.#move = null;
      if (state === "reconnecting") this.#lostAt ??= error instanceof ConnectionLost && error.code !== SILENT_NODE ? performance.now() : NaN;
    });
  }

  /** Show the duration of a move once its media have reconnected. @param {boolean} isConnected */
  setMediaConnected(isConnected) {
    if (!this.#move) return;
    if (!isConnected) this.#move.awaitsMedia = true;
    else if (this.#move.awaitsMedia) this.#endMove(performance.now() - this.#move.lostAt);
  }

  /** @param {string} url */
  #onJoined(url) {
    const { host } = new URL(url, location.href);
    const hasMoved = this.#host && host !== this.#host;
    this.#move = hasMoved ? { lostAt: this.#lostAt ?? NaN, awaitsMedia: false } : null;
    this.#host = host;
    this.#lostAt = null;
    for (const element of document.querySelectorAll(".server-address")) element.textContent = host;
    if (!this.#move) return;
    this.#showMove(NaN);
    void this.#endMoveIfMediaContinue(this.#move);
  }

  /** Show the duration of the resume alone if a packet proves that the media were not interrupted. The state of a connection is no proof,
   * because the client learns only after its resume that its media node is lost, too.
   * @param {{lostAt: number, awaitsMedia: boolean}} move */
  async #endMoveIfMediaContinue(move) {
    const resumeMs = performance.now() - move.lostAt;
    const connections = this.#connections().filter((pc) => pc.currentRemoteDescription);
    const isUndecided = () => this.#move === move && !move.awaitsMedia;
    const before = await receivedBytes(connections);
    while (connections.length > 0 && (await receivedBytes(connections)) <= before) {
      if (!isUndecided() || connections.every((pc) => pc.signalingState === "closed")) return;
      await new Promise((done) => setTimeout(done, MEDIA_CHECK_MS));
    }
    if (isUndecided()) this.#endMove(resumeMs);
  }

  /** @param {number} ms */
  #endMove(ms) {
    this.#move = null;
    if (!Number.isNaN(ms)) this.#showMove(ms);
  }

  /** @param {number} ms duration of the move, or NaN if it is unknown */
  #showMove(ms) {
    const sentences = [translate("server.moved", { server: this.#host })];
    if (!Number.isNaN(ms)) {
      const duration = (Math.ceil(ms / 100) / 10).toLocaleString(currentLanguage(), { style: "unit", unit: "second", unitDisplay: "long" });
      sentences.push(translate("server.duration", { duration }));
    }
    showNotice(sentences.join(" "), { topic: "server" });
  }
}

/** Return the number of bytes that these connections have received. @param {RTCPeerConnection[]} connections */
async function receivedBytes(connections) {
  const reports = await Promise.all(connections.map((pc) => pc.getStats().catch(() => new Map()))); // may fail for a closed connection
  const pairs = reports.flatMap((report) => [...report.values()]).filter(({ type }) => type === "candidate-pair");
  return pairs.reduce((sum, { bytesReceived = 0 }) => sum + bytesReceived, 0);
}

/** Show or hide the question after an absence. The question does not take the focus, so the key that wakes a laptop cannot answer.
 * @param {import("./palaver-call-controller.js").View["absence"]} absence */
function drawAbsence(absence) {
  if (!absence && $("absence").contains(document.activeElement)) $("room-name").focus();
  $("absence").hidden = !absence;
  if (!absence) return;
  const question = translate(`absence.${absence.reason}`);
  if ($("question").textContent !== question) $("question").textContent = question; // screen readers read each change aloud
  $("turn-on").textContent = translate("absence.turnOn", { devices: absence.sources.map((name) => translate(`device.${name}`)).join(", ") });
}

/** Return the state to show while signaling works. The page must not say "Connected" while nothing can be heard.
 * @param {Call} call */
function mediaState(call) {
  if (call.isBlocked) return "blocked";
  // A peer that never answers, such as a chat bot, has no media to wait for.
  const expected = call.connections.filter((pc) => call.kind === "node" || pc.currentRemoteDescription);
  return expected.length > 0 && expected.every(({ connectionState }) => connectionState !== "connected") ? "connecting" : "joined";
}

/** Return whether any connection to the media node is not connected, in either direction. @param {Call | null} call */
function awaitsMediaNode(call) {
  return call?.kind === "node" && call.connections.some(({ connectionState }) => connectionState !== "connected");
}

/** @param {Call} call @param {any} error */
function showProblem(call, error) {
  if (error.reason === "other_call") return;
  if (call.isBlocked) return showNotice(explain(error), { topic: "media", isSticky: true, isRelevant: () => call.isBlocked });
  const isDisconnected = () => call.state.participants.some(({ isYou, connection }) => !isYou && connection !== "connected");
  // A temporary error is over when the media connect again.
  if (error.retry !== "never" && isDisconnected()) showNotice(explain(error), { topic: "media", isSticky: true, isRelevant: isDisconnected });
  else showNotice(explain(error), { isSticky: error.retry === "never" });
}

/** Show a notice and play a sound when participants join, leave or raise a hand. Events in quick succession share one notice.
 * @param {Call} call */
function setUpActivityNotices(call) {
  const { client } = call;
  /** @type {Map<string, {name: string, hand: boolean}>} by peer */ let people = new Map();
  /** Number of events that the visible notice of each kind covers. */
  const counts = { joined: 0, left: 0, hand: 0 };

  /** @param {keyof typeof counts} activity @param {string} [name] */
  function notify(activity, name = translate("somebody")) {
    const count = (counts[activity] = hasNotice(activity) ? counts[activity] + 1 : 1);
    showNotice(translate(`activity.${activity}`, { name, count }), { topic: activity, isShort: true });
    if (count === 1) playNotification(activity);
  }

  call.on("state", ({ participants }) => {
    people = new Map(participants.map(({ peer, name, attributes }) => [peer, { name, hand: Boolean(attributes.hand) }]));
  });
  call.listen({
    // With an audience, a join is mostly a viewer who becomes listed.
    peerJoined: ({ peer, identity, name }) => peer !== client.you?.peer && !client.room?.audience && notify("joined", name || identity),
    peerLeft: ({ peer, unlisted }) => !unlisted && notify("left", people.get(peer)?.name),
    peerUpdated: ({ peer, attributes }) => {
      const known = people.get(peer);
      if (attributes?.hand && !known?.hand && peer !== client.you?.peer) notify("hand", known?.name);
    },
  });
}

/** Hold a screen wake lock, because most phones stop camera and microphone when the screen locks. Return a function that releases it. */
function keepScreenAwake() {
  /** @type {Promise<WakeLockSentinel | undefined> | undefined} */ let lock;
  const request = () => {
    if (!document.hidden) lock = navigator.wakeLock?.request("screen").catch(() => undefined); // refused when the battery is low
  };
  document.addEventListener("visibilitychange", request); // browsers release the lock when the page is hidden
  request();
  return () => {
    document.removeEventListener("visibilitychange", request);
    void lock?.then((sentinel) => sentinel?.release());
  };
}
