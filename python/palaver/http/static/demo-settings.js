// @ts-check
/** Settings dialog of the meeting page, with the device selectors and the language selector. */

import { $, make } from "./demo-dom.js";
import { LANGUAGES, choose, withText, currentLanguage } from "./demo-language.js";
import { Picker } from "./demo-picker.js";

/** @param {import("./palaver-devices.js").Devices} devices */
export function prepareSettings(devices) {
  new Picker($("call-devices"), devices);
  $("settings-button").onclick = () => {
    void devices.list();
    $("settings").showModal();
  };
  for (const place of document.querySelectorAll(".languages")) offerLanguages(place);
}

/** @param {Element} place */
function offerLanguages(place) {
  const options = Object.entries(LANGUAGES).map(([value, name]) => make("option", { value, lang: value }, name));
  const list = make("select", { name: "language" }, ...options);
  place.append(make("label", { className: "device" }, withText(make("span"), "settings.language"), list));
  list.onchange = () => choose(list.value);
  const show = () => (list.value = currentLanguage());
  addEventListener("languagechosen", show);
  show();
}
