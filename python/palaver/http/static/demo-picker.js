// @ts-check
/** Drop-down lists to choose microphone, camera and speaker. */

import { make } from "./demo-dom.js";
import { withText } from "./demo-language.js";
import { play } from "./demo-sounds.js";

/** @typedef {import("./palaver-devices.js").DeviceKind} DeviceKind */

const KINDS = /** @type {const} */ (["microphone", "camera", "speaker"]);

/** Drop-down list for each kind of device, and a button that plays a test tone, appended to the element `place`. */
export class Picker {
  /** @param {HTMLElement} place @param {import("./palaver-devices.js").Devices} devices */
  constructor(place, devices) {
    const lists = KINDS.map((kind) => {
      const list = make("select", { name: kind, onchange: () => devices.choose(kind, list.value) });
      place.append(make("label", { className: "device" }, withText(make("span"), `device.${kind}`), list));
      return list;
    });
    const test = make("button", { type: "button", className: "quiet test", onclick: () => play("test").catch(() => {}) });
    place.append(withText(test, "device.test"));
    const draw = () => KINDS.forEach((kind, n) => this.#draw(lists[n], devices.options[kind]));
    devices.on("options", draw);
    draw();
  }

  /** Fill a drop-down list with devices, and hide the list if there are none.
   * @param {HTMLSelectElement} list @param {readonly import("./palaver-devices.js").DeviceOption[]} options */
  #draw(list, options) {
    list.replaceChildren(...options.map(({ id, label, isChosen }) => make("option", { value: id, selected: isChosen }, label)));
    /** @type {HTMLElement} */ (list.parentElement).hidden = options.length === 0;
  }
}
