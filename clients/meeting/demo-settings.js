// @ts-check
/** Settings dialog of the meeting page, and the selectors for devices and language, which the lobby has, too. */

import { $, make } from "./demo-dom.js";
import { LANGUAGES, chooseLanguage, withText, currentLanguage } from "./demo-language.js";
import { playSound } from "./demo-sounds.js";
import { DEVICE_KINDS } from "./palaver-devices.js";

/** @param {import("./palaver-devices.js").Devices} devices */
export function setUpSettings(devices) {
  addDeviceSelectors($("call-devices"), devices);
  $("settings-button").onclick = () => {
    void devices.list();
    $("settings").showModal();
  };
  for (const parent of document.querySelectorAll(".languages")) addLanguageSelector(parent);
}

/** Append a drop-down list for each kind of device, and a button that plays a test tone. Lists without devices are hidden.
 * @param {HTMLElement} parent @param {import("./palaver-devices.js").Devices} devices */
export function addDeviceSelectors(parent, devices) {
  for (const kind of DEVICE_KINDS) {
    const list = make("select", { name: kind, onchange: () => devices.choose(kind, list.value) });
    const row = parent.appendChild(make("label", { className: "device" }, withText(make("span"), `device.${kind}`), list));
    const draw = () => {
      const options = devices.options[kind];
      list.replaceChildren(...options.map(({ id, label, isChosen }) => make("option", { value: id, selected: isChosen }, label)));
      row.hidden = options.length === 0;
    };
    devices.on("options", draw);
    draw();
  }
  const test = make("button", { type: "button", className: "quiet test", onclick: () => playSound("test").catch(() => {}) });
  parent.append(withText(test, "device.test"));
}

/** @param {Element} parent */
function addLanguageSelector(parent) {
  const options = Object.entries(LANGUAGES).map(([value, name]) => make("option", { value, lang: value }, name));
  const list = make("select", { name: "language" }, ...options);
  parent.append(make("label", { className: "device" }, withText(make("span"), "settings.language"), list));
  list.onchange = () => chooseLanguage(list.value);
  const show = () => (list.value = currentLanguage());
  addEventListener("languagechosen", show);
  show();
}
