// @ts-check
/** Subclass of the package's `CallController` that creates the user interface of the meeting page for a call, and removes it at the end. */

import { PictureInPicture } from "./demo-apart.js";
import { ScreenWakeLock } from "./demo-awake.js";
import { ChatPanel } from "./demo-chat.js";
import { Controls } from "./demo-controls.js";
import { AccessPanel } from "./demo-door.js";
import { $ } from "./demo-dom.js";
import { ActivityNotices } from "./demo-happenings.js";
import { prepareInvitation } from "./demo-invite.js";
import { Keys } from "./demo-keys.js";
import { callAmong } from "./demo-kind.js";
import { isKnown, withText, translate } from "./demo-language.js";
import { clearNotices, notice, dropStaleNotices } from "./demo-notice.js";
import { show } from "./demo-panels.js";
import { People } from "./demo-people.js";
import { QualityMonitor } from "./demo-quality.js";
import { Reactions } from "./demo-reactions.js";
import { Recording } from "./demo-recording.js";
import { MeetingPublisher } from "./demo-sending.js";
import { Sharing } from "./demo-sharing.js";
import { Stage } from "./demo-stage.js";
import { explain } from "./demo-words.js";
import { DEVICES } from "./palaver-devices.js";
import { CallController } from "./palaver-call-controller.js";

/** @typedef {import("./palaver-call.js").Call} Call */

export class MeetingController extends CallController {
  /** @type {{end: () => void}[]} components that need cleanup */ #parts = [];
  #redraw = () => this.call?.state.changed();

  /** @param {import("./palaver-call-controller.js").Where} where its `call` applies if you create the room
   * @param {import("./palaver-devices.js").Devices} devices @param {import("./palaver.js").Palaver} client before it joins
   * @param {{records?: boolean, name: string}} about whether the node can record calls, and your name in the token */
  constructor(where, devices, client, { records = false, name }) {
    super(where, devices, client);
    this.preferredKind = where.call ?? undefined;
    new AccessPanel(client, this.guests);
    new ChatPanel(this.chat);
    client.on("snapshot", () => client.you && (client.you.name ||= name));
    client.on("state", ({ state }) => this.#showState(state));
    this.on("call", ({ call, publisher }) => this.#begin(call, /** @type {MeetingPublisher} */ (publisher), records));
    addEventListener("languagechosen", this.#redraw);
    show(null);
  }

  /** @override @protected */
  makeCall() {
    const preferred = this.preferredKind;
    this.preferredKind = undefined; // applies to the first call only, because a recreated room has its own kind
    return callAmong(this.client, preferred);
  }

  /** @override @protected @param {Call} call */
  makePublisher(call) {
    return new MeetingPublisher(call, this.devices);
  }

  /** @param {Call} call @param {MeetingPublisher} sending @param {boolean} records */
  #begin(call, sending, records) {
    const { client } = this;
    this.#end();
    const lines = new QualityMonitor(call);
    const stage = new Stage(call, lines);
    this.#parts = [new PictureInPicture(call, stage), new ScreenWakeLock(), lines, stage, new Keys(call, sending)];
    new Controls(call, sending);
    new Sharing(call, sending);
    new Reactions(call, stage);
    new People(call, lines);
    new Recording(call, records);
    new ActivityNotices(call);
    call.on("state", dropStaleNotices);
    call.on("problem", ({ error }) => {
      if (error.reason === "other_call") return;
      if (call.isBlocked) return notice(explain(error), { about: "media", stays: true, holds: () => call.isBlocked });
      const isDisconnected = () => call.state.participants.some(({ isYou, connection }) => !isYou && connection !== "connected");
      // A temporary error is over when the media connect again.
      if (error.retry !== "never" && isDisconnected()) notice(explain(error), { about: "media", stays: true, holds: isDisconnected });
      else notice(explain(error), { stays: error.retry === "never" });
    });
    prepareInvitation(client);
    const onlyWatches = () => client.you?.grants.canPublish === false || client.you?.role === "observer";
    if (onlyWatches()) notice(translate("told.onlyWatching"), { holds: onlyWatches });
    else if (DEVICES.some((source) => this.devices.wanted.has(source) && !this.maySend(source))) notice(translate("reason.forbidden"));
  }

  /** @param {string} state */
  #showState(state) {
    const key = `state.${state}`;
    if (isKnown(key)) withText($("state"), key);
    $("state").dataset.state = state;
    if (state !== "closed") return;
    removeEventListener("languagechosen", this.#redraw);
    this.#end();
    clearNotices();
  }

  #end() {
    for (const part of this.#parts.splice(0)) part.end();
  }
}
