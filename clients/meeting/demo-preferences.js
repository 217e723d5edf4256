// @ts-check
/** Checkboxes of the settings dialog (`data-choice`), whose values persist in localStorage. */

import { store, load } from "./palaver-storage.js";

/** @type {Record<string, HTMLInputElement>} by name */ const checkboxes = {};

/** @param {"sounds"|"keys"} name */
export const isEnabled = (name) => checkboxes[name].checked;

for (const box of /** @type {NodeListOf<HTMLInputElement>} */ (document.querySelectorAll("[data-choice]"))) {
  const name = box.dataset.choice ?? "";
  const key = `palaver.off.${name}`;
  checkboxes[name] = box;
  box.checked = !load(key);
  box.onchange = () => store(key, box.checked ? "" : "off");
}
