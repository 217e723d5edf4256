// @ts-check
/** Subclass of the package's `DevicePublisher` that shows notices when a moderator, the browser or a device changes the local tracks. */

import { translate } from "./demo-language.js";
import { showNotice } from "./demo-notice.js";
import { explainDevice, explainScreen } from "./demo-words.js";
import { DevicePublisher } from "./palaver-device-publisher.js";
import { DEVICES } from "./palaver-devices.js";

/** @typedef {import("./palaver-devices.js").Device} Device */
/** @typedef {import("./palaver-call.js").Source} Source */

export class MeetingPublisher extends DevicePublisher {
  /** @param {import("./palaver-call.js").Call} call @param {import("./palaver-devices.js").Devices} devices */
  constructor(call, devices) {
    super(call, devices);
    this.cleanups.push(
      devices.on("problem", ({ error, missing }) =>
        showNotice(explainDevice(error, missing), {
          topic: "devices",
          isSticky: true,
          isRelevant: () => !missing.some((source) => devices.tracks[source]),
        })),
      call.on("unpublished", ({ source }) => this.#notify(`ended.${source}`, source)),
      call.client.on("youMuted", ({ producers = [] }) => {
        for (const [source, { producer, muted }] of call.local)
          if (producers.includes(producer) && !muted) this.#notify(`muted.${source}`, source);
      }),
      call.client.on("youUnmuteRequested", ({ producers = [] }) => {
        for (const source of DEVICES) {
          const local = call.local.get(source);
          const action = { label: translate("asked.open"), run: () => void this.toggle(source) }; // only you can unmute yourself
          if (local?.muted && producers.includes(local.producer)) this.#notify(`asked.${source}`, source, action);
        }
      }),
    );
  }

  /** Show a notice that disappears when the source is sent again.
   * @param {import("./demo-language.js").Key} key @param {Source} source
   * @param {import("./demo-notice.js").NoticeOptions["action"]} [action] */
  #notify(key, source, action) {
    const isOff = () => {
      const local = this.call.local.get(source);
      return !local || local.muted || local.held;
    };
    showNotice(translate(key), { topic: source, isRelevant: isOff, action });
  }

  /** @override @protected @param {Device} source */
  onUnmuteDenied(source) {
    this.#notify(`held.${source}`, source);
  }

  /** @override @protected @param {Device} source */
  async onUnplugged(source) {
    const isReplaced = await super.onUnplugged(source);
    if (isReplaced) showNotice(translate(`lost.${source}`, { device: this.devices.tracks[source]?.label ?? "" }));
    return isReplaced;
  }

  /** @override @protected @param {any} error */
  onShareFailed(error) {
    const text = explainScreen(error);
    if (text) showNotice(text);
  }
}
